/** Checks the clock and the version of dfs against the other devices. */
import type { DeviceStatus, DriveStatus } from '../../lib/api.js'
import { EARLIEST_MS } from '../../lib/status/clock-warning.js'
import { formatSpan, listOf } from '../../lib/status/wording.js'
import { failed, ok, skipped, warning, type Outcome } from './check.js'

const TOLERANCE_MS = 120_000
const SET_CLOCK = 'turn on time synchronization, for example with `sudo timedatectl set-ntp true`.'

/** `writtenMs`: when the store was last written. `devices`: undefined without a daemon. */
export function checkClock(
  nowMs: number,
  writtenMs: number | undefined,
  devices: readonly DeviceStatus[] = [],
): Outcome {
  const now = `${new Date(nowMs).toISOString().slice(0, 16).replace('T', ' ')} UTC`
  if (nowMs < EARLIEST_MS)
    return failed(`The clock says ${now}, which is in the past.`, `Set the clock, and ${SET_CLOCK}`)
  const skewed = devices.flatMap(({ name, clockSkewMs: ms }) =>
    ms
      ? [`The clock of ${name} was at least ${formatSpan(Math.abs(ms))} ${ms > 0 ? 'ahead of' : 'behind'} this one.`]
      : [],
  )
  if (skewed.length > 0)
    return warning(
      `${skewed.join(' ')} Wrong clocks affect the history, and which version of a conflict keeps the name.`,
      `On each device, ${SET_CLOCK}`,
    )
  if (writtenMs !== undefined && writtenMs > nowMs + TOLERANCE_MS)
    return warning(
      `The clock says ${now}, which is ${formatSpan(writtenMs - nowMs)} before the store was last written.`,
      `Check the clock, and ${SET_CLOCK}`,
    )
  return ok(`${now}. Nothing indicates that this is wrong.`)
}

/** Devices exchange the features that they support, not version numbers. */
export function checkVersions({ verdict, network }: DriveStatus, devices: readonly DeviceStatus[]): Outcome {
  if (!verdict) return skipped('The daemon is too old to compare versions.')
  const reasons = [...Object.keys(network?.refused ?? {}), ...(network?.dials ?? []).map((d) => d.lastError ?? '')]
  if (reasons.some((reason) => /version/.test(reason)))
    return failed(
      'A device was refused because its version of dfs uses another protocol.',
      'Install the same version of dfs on all devices.',
    )
  const others = devices.filter((d) => !d.isThisDevice && (d.isConnected || !d.isAway))
  const named = (version: DeviceStatus['version']): string[] =>
    others.filter((d) => d.version === version).map((d) => d.name)
  const [older, newer, same] = [named('older'), named('newer'), named('same')]
  if (older.length > 0)
    return warning(
      `An older version of dfs runs on ${listOf(older)}.`,
      'Upgrade dfs there, and restart its daemon. Until then, the drive cannot use newer features with that device.',
    )
  if (newer.length > 0)
    return warning(`A newer version of dfs runs on ${listOf(newer)}.`, 'Upgrade dfs on this device.')
  if (same.length === 0) return skipped('The versions of other devices are not known here.')
  return ok(`dfs on ${listOf(same)} supports the same features as here.`)
}
