/** Decides when conditions become alerts. Durations count only the time in which the daemon ran and was awake. */
import type { Alert, Condition } from './alert.js'

const REPEAT_MS = 7 * 86_400_000
/** A condition that keeps growing is reported at most this often. */
const GROWN_EVERY_MS = 3_600_000
/** A condition that returns within this time has not ended. */
const ENDED_AFTER_MS = 600_000

export interface Times {
  wallMs: number
  awakeMs: number
}

/** The times are those of `Times.awakeMs`, except for `sent.wallMs`. */
interface Tracked {
  condition: Condition
  /** Since when it has been worse than what was last sent. */
  sinceMs?: number | undefined
  goneMs?: number | undefined
  sent?: Times & { count: number }
}

/** By code. */
export type Schedule = Record<string, Tracked>

/** Updates the schedule. Returns the alerts to send, and the waking time at which to look again. */
export function advance(
  schedule: Schedule,
  conditions: readonly Condition[],
  now: Times,
): { alerts: Alert[]; nextMs: number } {
  const alerts: Alert[] = []
  let nextMs = Infinity
  const isDue = (atMs: number): boolean => {
    if (atMs > now.awakeMs) nextMs = Math.min(nextMs, atMs)
    return atMs <= now.awakeMs
  }
  const send = ({ afterMs: _, count: __, ...rest }: Condition, state: Alert['state']): void =>
    void alerts.push({ state, ...rest, atMs: now.wallMs })

  for (const [code, tracked] of Object.entries(schedule)) {
    if (conditions.some((one) => one.code === code)) continue
    tracked.sinceMs = undefined
    if (tracked.sent) {
      tracked.sent.count = 0
      if (!isDue((tracked.goneMs ??= now.awakeMs) + ENDED_AFTER_MS)) continue
      send(tracked.condition, 'ended')
    }
    delete schedule[code]
  }
  for (const condition of conditions) {
    const tracked = (schedule[condition.code] = {
      ...schedule[condition.code],
      condition,
      goneMs: undefined,
    } as Tracked)
    const { sent } = tracked
    if (sent) sent.count = Math.min(sent.count, condition.count)
    tracked.sinceMs = condition.count > (sent?.count ?? 0) ? (tracked.sinceMs ?? now.awakeMs) : undefined
    const worseAtMs = Math.max(
      (tracked.sinceMs ?? Infinity) + condition.afterMs,
      sent ? sent.awakeMs + GROWN_EVERY_MS : 0,
    )
    if (!isDue(worseAtMs) && !(sent && Math.abs(now.wallMs - sent.wallMs) >= REPEAT_MS)) continue
    send(condition, sent ? 'repeated' : 'begun')
    Object.assign(tracked, { sinceMs: undefined, sent: { ...now, count: condition.count } })
  }
  return { alerts, nextMs }
}
