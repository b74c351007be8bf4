/**
 * Finds the common prefix of two copies of one log. A log forks when its device is copied, or restored to an older
 * state.
 *
 * Rebase needs this because equal numbers may mean different changes in the two copies.
 */
import type { Log } from './log.js'

/** A copy of a log: its index among the incarnations of `log`. */
export interface Copy {
  log: Log
  inc: number
}

/** Returns the last entry that both copies have, or undefined if the entries that they still hold do not show it. */
export function lastCommon(a: Copy, b: Copy): number | undefined {
  let hi = Math.min(a.log.head(a.inc).seq, b.log.head(b.inc).seq)
  let lo = Math.max(a.log.head(a.inc).first, b.log.head(b.inc).first) - 1
  const isSame = (seq: number): boolean | undefined => {
    const [one, other] = [hashOf(a, seq), hashOf(b, seq)]
    return one && other && one.equals(other)
  }
  const atEnd = isSame(hi)
  if (hi === 0 || atEnd) return hi
  // The last entry differs. Bisect: if an entry is equal, so are all before it.
  if (atEnd === undefined || (lo > 0 && !isSame(lo))) return undefined
  while (hi - lo > 1) {
    const middle = Math.floor((lo + hi) / 2)
    if (isSame(middle)) lo = middle
    else hi = middle
  }
  return lo
}

function hashOf({ log, inc }: Copy, seq: number): Buffer | undefined {
  const head = log.head(inc)
  return head.seq === seq ? head.hash : log.hashAt(inc, seq)
}
