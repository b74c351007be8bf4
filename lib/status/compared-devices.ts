/** Compares the clocks of other devices with ours, for `dfs doctor`. */
import type { DeviceStatus } from '../api.js'
import type { Clock } from '../clock.js'
import { decodeZ32 } from '../keys/zbase32.js'
import type { Log } from '../log/log.js'
import type { Reports } from '../placement/reports.js'

/** Smaller differences between clocks are not reported. */
const MIN_SKEW_MS = 120_000

interface ComparisonHost {
  readonly clock: Pick<Clock, 'nowMs'>
  readonly log: Log
  readonly journal: { readonly incarnation: number }
  readonly reports: Pick<Reports, 'of'>
}

/** Adds `clockSkewMs` where it is known. */
export function comparedDevices(host: ComparisonHost, devices: DeviceStatus[]): DeviceStatus[] {
  return devices.map((device) => {
    if (device.isThisDevice) return device
    const key = decodeZ32(device.device)
    const logs = [...host.log.heads().keys()].filter((inc) => host.log.deviceOf(inc).equals(key))
    const wroteMs = Math.max(0, ...logs.map((inc) => host.log.lastClockMs(inc)))
    const skewMs = clockSkewMs(host, key, wroteMs)
    return {
      ...device,
      ...(Math.abs(skewMs) >= MIN_SKEW_MS && { clockSkewMs: Math.round(skewMs) }),
    }
  })
}

/**
 * Devices do not exchange the time, but causality gives a lower bound. A device's last log entry was written before
 * now, and a report that covers our last entry was made after that entry.
 */
function clockSkewMs({ clock, log, journal, reports }: ComparisonHost, device: Buffer, wroteMs: number): number {
  const nowMs = clock.nowMs()
  if (wroteMs > nowMs) return wroteMs - nowMs
  const own = journal.incarnation
  const report = reports.of(device.toString('hex'))
  const ownMs = log.lastClockMs(own)
  const isCovered = report?.logs.get(log.incarnationId(own).toString('latin1')) === log.head(own).seq
  return report && isCovered && ownMs <= nowMs ? Math.min(0, report.clockMs - ownMs) : 0
}
