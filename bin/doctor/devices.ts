/** Checks the clock and the version of dfs against the other devices. */
import type { DeviceStatus } from '../../lib/api.js'
import { EARLIEST_MS } from '../../lib/status/clock-warning.js'
import { upgradeFindings } from '../../lib/status/upgrade-findings.js'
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

export function checkVersions(devices: readonly DeviceStatus[]): Outcome {
  const mismatch = upgradeFindings(devices).at(0)
  if (mismatch) return failed(mismatch.text, mismatch.advice!)
  const same = devices.filter((d) => d.version === 'same' && (d.isConnected || !d.isAway)).map((d) => d.name)
  if (same.length === 0) return skipped('The versions of other devices are not known here.')
  return ok(`dfs on ${listOf(same)} has the same protocol number as here.`)
}
