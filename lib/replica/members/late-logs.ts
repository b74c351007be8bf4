/**
 * The entries that a device has written after the end of its log, while it is set aside. They never enter the log. It
 * reapplies them when it resyncs, and until then the user can have their files copied from a storage device or a mailbox.
 */
import type { Log, LogName } from '../../log/log.js'
import type { Settings } from '../../tree/settings.js'
import type { Fencing } from './fencing.js'

export interface LateLogsHost {
  readonly log: Log
  readonly fencing: Fencing
  readonly settings: Pick<Settings, 'ofDevice'>
}

/** The last entry that counts of a log whose device is set aside. Infinity for any other log. */
export function asideEndOf({ log, fencing }: LateLogsHost, { incarnation, device }: LogName): number {
  const inc = log.find(incarnation)
  return inc >= 0 && fencing.isAway(device) && !fencing.isReplaced(inc) ? fencing.cap(inc) : Infinity
}

/** Whether a device has copied the files up to `position`, the sum of the last late entries of the logs. */
export function isRecovered({ fencing, settings }: LateLogsHost, device: Buffer, position: number): boolean {
  const [round, copied] = settings.ofDevice(device, 'recovered-aside')?.split(' ').map(Number) ?? []
  return round === fencing.nextRound(device, false) && position <= copied
}

/** The round tells this absence from earlier ones. */
export function noteRecovered(
  { fencing, settings }: LateLogsHost & { settings: Settings },
  device: Buffer,
  position: number,
): void {
  settings.setOfDevice(device, 'recovered-aside', `${fencing.nextRound(device, false)} ${position}`)
}
