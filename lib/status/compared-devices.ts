/** Compares the versions and clocks of other devices with ours, for `dfs doctor`. */
import type { DeviceStatus, PeerStatus } from '../api.js'
import type { Clock } from '../clock.js'
import { decodeZ32 } from '../keys/zbase32.js'
import type { Log } from '../log/log.js'
import type { DriveEngine } from '../order/engine.js'
import type { Reports } from '../placement/reports.js'
import { KNOWN } from '../replica/members/features.js'
import type { Settings } from '../tree/settings.js'

/** Smaller differences between clocks are not reported. */
const MIN_SKEW_MS = 120_000

interface ComparisonHost {
  readonly clock: Pick<Clock, 'nowMs'>
  readonly log: Log
  readonly journal: { readonly incarnation: number }
  readonly engine: Pick<DriveEngine, 'ownLog'>
  readonly reports: Pick<Reports, 'of'>
  readonly settings: Pick<Settings, 'known'>
}

/** Adds `release`, `version` and `clockSkewMs` where they are known. */
export function comparedDevices(host: ComparisonHost, devices: DeviceStatus[], peers: PeerStatus[]): DeviceStatus[] {
  return devices.map((device) => {
    if (device.isThisDevice) return { ...device, release: releaseOf(KNOWN) }
    const key = decodeZ32(device.device)
    const logs = [...host.log.heads().keys()].filter((inc) => host.log.deviceOf(inc).equals(key))
    const wroteMs = Math.max(0, ...logs.map((inc) => host.log.lastClockMs(inc)))
    const stated = host.settings.known(key)
    // A device states its features when it first writes, unless its dfs predates them.
    const isStated = stated.length > 0 || (wroteMs > 0 && host.engine.ownLog !== undefined)
    const features = peers.find((peer) => peer.device === device.device)?.features ?? (isStated ? stated : undefined)
    const skewMs = clockSkewMs(host, key, wroteMs)
    return {
      ...device,
      ...(features && { release: releaseOf(features), version: versionOf(features) }),
      ...(Math.abs(skewMs) >= MIN_SKEW_MS && { clockSkewMs: Math.round(skewMs) }),
    }
  })
}

export function releaseOf(features: readonly string[]): string {
  const releases = features.flatMap((name) => /^release-(\d+)-(\d+)$/.exec(name)?.slice(1).join('.') ?? [])
  return releases.sort((a, b) => a.localeCompare(b, 'en', { numeric: true })).at(-1) ?? '0.1'
}

function versionOf(features: readonly string[]): NonNullable<DeviceStatus['version']> {
  if (KNOWN.some((feature) => !features.includes(feature))) return 'older'
  return features.length > KNOWN.length ? 'newer' : 'same'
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
