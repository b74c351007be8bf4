/** Selects the parts of the status that deserve an alert. Their texts name no files, because lock screens show them. */
import type { DeviceStatus, DriveStatus, Finding } from '../api.js'
import { faultWarnings } from '../status/fault-text.js'
import { lastSeenText, listOf, plural } from '../status/wording.js'
import type { Condition } from './alert.js'

const MINUTE_MS = 60_000
const HOUR_MS = 60 * MINUTE_MS
const DAY_MS = 24 * HOUR_MS
const ABSENT_MS = 14 * DAY_MS

/** The level of a finding says nothing here: every file that a laptop saves offline is in danger for a while. */
const DELAYS: [afterMs: number, codes: Finding['code'][]][] = [
  [0, ['lost', 'damaged', 'disk-full', 'removed', 'diverged', 'trees-differ', 'late-files', 'below-mount']],
  // Redundant conflict copies disappear by themselves.
  [MINUTE_MS, ['conflicts']],
  // The user may be about to upgrade the other device.
  [MINUTE_MS, ['upgrade']],
  [
    HOUR_MS,
    ['no-quorum', 'no-spare-voter', 'other-drive', 'backend', 'mailbox', 'resyncing', 'suspended', 'not-receiving'],
  ],
  [DAY_MS, ['only-here', 'few-copies', 'incomplete', 'paused']],
]

export function conditionsOf(status: DriveStatus, devices: readonly DeviceStatus[], nowMs: number): Condition[] {
  const { verdict, conflicts = 0, lost } = status
  const special: Partial<Record<Finding['code'], Partial<Condition>>> = {
    conflicts: {
      count: conflicts,
      text: `Changes on two devices at once have caused ${plural(conflicts, 'conflict')}.`,
    },
    lost: {
      count: lost?.files,
      text: `No device has the contents of ${plural(lost?.files ?? 0, 'file')}.`,
      advice: 'Run `dfs status` to list them.',
    },
    'trees-differ': { text: 'This device and another have the same changes, but different files.' },
  }
  const found = (verdict ? [verdict, ...verdict.others] : []).flatMap(({ code, level, title, text, advice }) => {
    const afterMs = DELAYS.find(([, codes]) => codes.includes(code))?.[0]
    if (afterMs === undefined || (level !== 'warning' && level !== 'danger')) return []
    return { code, level, title, text, advice, afterMs, count: 1, ...special[code] }
  })
  const unique = found.filter((one, i) => found.findIndex(({ code }) => code === one.code) === i)
  return [...unique, ...ofBackups(status), ...ofDevices(devices, nowMs), ...ofRestarts(status, nowMs)]
}

function warning(code: string, title: string, text: string, count: number, afterMs: number): Condition[] {
  return count > 0
    ? [{ code, level: 'warning', title, text, advice: 'Run `dfs status` for the details.', afterMs, count }]
    : []
}

function ofBackups({ backups = [] }: DriveStatus): Condition[] {
  const kinds = {
    damaged: backups.filter((one) => one.isDamaged || one.missingSets),
    ahead: backups.filter((one) => one.aheadSets),
    overdue: backups.filter((one) => one.isOverdue && !one.progress),
    failed: backups.filter((one) => (one.failure || one.incompleteMs || one.isEmpty) && !one.isOverdue),
  }
  // A daemon that has just started is about to run an overdue backup, and a failed one is tried again.
  const delays: Record<string, number> = { damaged: 0, ahead: 10 * MINUTE_MS, overdue: 10 * MINUTE_MS, failed: HOUR_MS }
  return Object.entries(kinds).flatMap(([kind, list]) => {
    const title = kind === 'ahead' ? 'Backup has other changes' : `Backup ${kind}`
    const text = `${title}: ${listOf(list.map(({ name }) => name))}.`
    return warning(`backup-${kind}`, title, text, list.length, delays[kind])
  })
}

function ofDevices(devices: readonly DeviceStatus[], nowMs: number): Condition[] {
  const absent = devices.filter((d) => d.role !== 'guest' && !d.isAway && nowMs - (d.lastSeenMs ?? nowMs) > ABSENT_MS)
  return absent.length > 0
    ? warning('absent', 'Device absent', `${lastSeenText(absent, nowMs)}.`, absent.length, HOUR_MS)
    : []
}

function ofRestarts({ faults }: DriveStatus, nowMs: number): Condition[] {
  if (!faults?.recent.some(({ isFatal }) => isFatal)) return []
  const [text] = faultWarnings(faults, nowMs)
  return warning('restarted', 'Restarted', `${text[0].toUpperCase()}${text.slice(1)}.`, faults.restarts, 0)
}
