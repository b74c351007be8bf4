/** Tells from other devices' changes, or from the date alone, that a clock is far off. */
import type { DeviceStatus } from '../api.js'
import { formatSpan } from './wording.js'

/** dfs did not exist before this, so an earlier time means that the clock was never set. */
export const EARLIEST_MS = Date.UTC(2025, 0, 1)
/** `dfs doctor` also reports smaller differences. */
const FAR_OFF_MS = 86_400_000
const ADVICE = 'which misdates files and the history; run `dfs doctor`'

export function clockWarnings(nowMs: number, devices: readonly DeviceStatus[]): string[] {
  if (nowMs < EARLIEST_MS) return [`the clock of this device says ${new Date(nowMs).getUTCFullYear()}, ${ADVICE}`]
  return devices.flatMap(({ name, isAway, clockSkewMs: ms = 0 }) =>
    isAway || Math.abs(ms) < FAR_OFF_MS
      ? []
      : `the clock of ${name} was ${formatSpan(Math.abs(ms))} ${ms > 0 ? 'ahead of' : 'behind'} this one, ${ADVICE}`,
  )
}
