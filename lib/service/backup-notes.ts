/**
 * Lets the devices of a drive know which of them have a working backup. The note is a setting of the device. It has no
 * time, because it would then change the drive after each run, and no run would find the drive unchanged.
 */
import type { DeviceStatus } from '../api.js'
import { systemTimers } from '../clock.js'
import type { Drive } from '../drive.js'
import { decodeZ32 } from '../keys/zbase32.js'
import { tidyingOf } from '../replica/after-merge.js'
import { isDependable } from '../status/backup-warnings.js'
import { Alarm } from '../util/alarm.js'

const SOON_MS = 1000
/** A backup becomes overdue without any event. */
const EVERY_MS = 3_600_000
/** A device that is off makes no backups, and cannot withdraw its note. */
const SILENT_MS = 7 * 86_400_000

/** Keeps the note of this device up to date until the drive is closed. */
export function keepBackupNote(drive: Drive): void {
  const alarm = drive.life.own('intake', new Alarm(systemTimers))
  const update = (): void => void drive.tasks.run('backups', () => updateBackupNote(drive))
  drive.life.own('intake', new Alarm(systemTimers)).every(EVERY_MS, update)
  // Each change of a backup is committed, and so is the arrival of a second device.
  drive.journal.synced.on(() => void (alarm.isSet || alarm.after(SOON_MS, update)))
  alarm.after(SOON_MS, update)
}

export function updateBackupNote(drive: Drive): void {
  const { settings, device, members, engine, journal } = drive
  if (tidyingOf(drive) !== 'now' || journal.isShortOfRoom) return
  const hasBackup = drive.backupJobs.list().some(isDependable)
  if (hasBackup === (settings.ofDevice(device.publicKey, 'has-backup') !== undefined)) return
  if ((hasBackup && members.writers().length < 2) || !engine.answersSoon) return
  settings.setOfDevice(device.publicKey, 'has-backup', hasBackup ? 'yes' : null)
}

export function isBackedUpElsewhere(drive: Drive, devices: readonly DeviceStatus[]): boolean {
  // The others back up nothing that a removed device writes.
  if (drive.membership.isRemoved) return false
  return devices.some(({ device, isThisDevice, isAway, isConnected, lastSeenMs }) => {
    const isAround = isConnected || drive.clock.nowMs() - (lastSeenMs ?? 0) < SILENT_MS
    return (
      !isThisDevice && !isAway && isAround && drive.settings.ofDevice(decodeZ32(device), 'has-backup') !== undefined
    )
  })
}
