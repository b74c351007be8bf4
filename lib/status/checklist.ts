/** What a safe drive needs, for the page and `dfs doctor`. */
import type { ChecklistItem, DeviceStatus, DriveStatus } from '../api.js'
import type { BackupStatus } from '../api/backups.js'
import { isDependable } from './backup-warnings.js'

const SEAL_ADVICE = 'Run `dfs passphrase --keyring` on a desktop, or `dfs passphrase` elsewhere.'

/** What only the daemon knows. */
export interface Surroundings {
  isBackedUpElsewhere?: boolean
  /** Whether a passphrase or the keyring protects the key file. */
  isSealed?: boolean
  /** Whether the drive comes back after a reboot. Absent if dfs cannot tell. */
  autostart?: Pick<ChecklistItem, 'isDone' | 'advice'>
}

export function checklistOf(
  status: DriveStatus,
  devices: readonly DeviceStatus[],
  hasAlerts: boolean,
  { isBackedUpElsewhere = false, isSealed, autostart }: Surroundings = {},
): ChecklistItem[] {
  if (status.keyKind !== 'full' || status.backupCopyMs !== undefined) return []
  const { backups = [] } = status
  return [
    {
      code: 'key',
      title: 'A saved key',
      isDone: status.isKeyChecked === true,
      advice: 'Keep the output of `dfs key` somewhere else, then run `dfs key --check`.',
    },
    ...(isSealed === undefined
      ? []
      : [{ code: 'seal' as const, title: 'A sealed store', isDone: isSealed, advice: SEAL_ADVICE }]),
    {
      code: 'device',
      title: 'A second device',
      isDone: devices.some(({ isThisDevice, role, isAway }) => !isThisDevice && role !== 'guest' && !isAway),
      advice: 'Run `dfs invite` here, and `dfs join WORDS` on another machine.',
    },
    {
      code: 'backup',
      title: 'A backup',
      isDone: backups.some(isDependable) || isBackedUpElsewhere,
      advice: backupAdvice(backups),
    },
    {
      code: 'alerts',
      title: 'Alerts',
      isDone: hasAlerts,
      advice: 'Run `dfs alerts desktop on`, or `dfs alerts command PROGRAM` on a server.',
    },
    ...(autostart ? [{ code: 'service' as const, title: 'Automatic start', ...autostart }] : []),
  ]
}

function backupAdvice(backups: readonly BackupStatus[]): string {
  if (backups.length === 0) return 'Run `dfs backup add NAME FOLDER` and `dfs backup run`, here or on another device.'
  if (backups.every(({ isInMemory }) => isInMemory))
    return 'A backup in memory does not count. Mount a disk, and run `dfs backup add NAME FOLDER`.'
  return backups.every(({ isOnStoreDisk }) => isOnStoreDisk)
    ? 'A backup on the same disk as the store does not count. Mount another disk, and run `dfs backup add NAME FOLDER`.'
    : 'Run `dfs backup run`, and see `dfs status` if that does not help.'
}
