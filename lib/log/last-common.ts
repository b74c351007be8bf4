/**
 * Finds the common prefix of two copies of one log. A log forks when its device is copied, or restored to an older
 * state.
 *
 * Rebase needs this because equal numbers may mean different changes in the two copies.
 */
import { SHORT_HASH_BYTES } from './dropped-hashes.js'
import type { Log } from './log.js'

/** A copy of a log: its index among the incarnations of `log`. */
export interface Copy {
  log: Log
  inc: number
}

/** The entries between `same` and `differs` cannot be compared, because one of the copies has no hash of them. */
export interface Comparison {
  /** The last entry that is known to be the same in both copies, or 0. */
  same: number
  /** The first entry that is known to differ. */
  differs: number | undefined
}

/** Compares the entries that both copies have, or once had. */
export function lastCommon(a: Copy, b: Copy): Comparison {
  const end = Math.min(a.log.head(a.inc).seq, b.log.head(b.inc).seq)
  const result: Comparison = { same: 0, differs: undefined }
  const seqs = hashedUpTo(b, end)
  // Bisect: if an entry is equal, so are all before it. Entries that only `b` has a hash of are skipped.
  for (let lo = 0, hi = seqs.length; lo < hi;) {
    const middle = (lo + hi) >>> 1
    let at = middle
    while (at < hi && !hashOf(a, seqs[at])) at++
    if (at === hi) hi = middle
    else if (hashOf(a, seqs[at])!.equals(hashOf(b, seqs[at])!)) [result.same, lo] = [seqs[at], at + 1]
    else [result.differs, hi] = [seqs[at], middle]
  }
  return result
}

/** The entries up to `end` whose hash a copy knows, in order. */
function hashedUpTo({ log, inc }: Copy, end: number): number[] {
  const from = Math.max(1, log.head(inc).first - 1)
  const seqs = log.dropped.seqsUpTo(inc, Math.min(end, from - 1))
  for (let seq = from; seq <= end; seq++) seqs.push(seq)
  return seqs
}

function hashOf({ log, inc }: Copy, seq: number): Buffer | undefined {
  return log.hashAt(inc, seq)?.subarray(0, SHORT_HASH_BYTES) ?? log.dropped.get(inc, seq)
}
