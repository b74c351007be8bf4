/**
 * Tracks how much of a peer's copy of a log is known to match ours, and the search for the first entry that differs.
 *
 * Each entry contains the hash of the previous one. So one equal hash vouches for all entries up to it, and a binary
 * search finds the first entry in which two histories differ. A device that was copied, or restored to an older state,
 * writes such histories: see docs/internals/membership.md.
 *
 * The comparison uses ordinary requests for single entries. A device that has
 * dropped old entries still knows the hash of the last one it dropped, because its oldest entry contains it.
 */

/** An entry of the peer's copy. */
export interface Point {
  seq: number
  hash: Buffer
}

/** Several recent points are kept, because a busy writer announces new ones before its earlier entries arrive. */
const MAX_POINTS = 16

export class Agreement {
  /** The peer's entries match ours up to this one. */
  upTo = 0
  /** The hashes that the peer has announced for its copy, sorted by seq. */
  readonly points: Point[] = []
  /**
   * The peer's entry `hi` differs from ours, and `theirs` is its signed header. The entries up to `lo` match, or one
   * side has dropped them.
   */
  search: { lo: number; hi: number; theirs: Buffer | undefined } | null = null
  /** The peer's entries match those of a batch that the host is judging, up to `upTo`. */
  traced: { batch: object; upTo: number } | undefined
  /** The search has found the first entry that differs. */
  isApart = false
  /** A received entry is waiting until it is known whether the peer's entry `wanted` matches ours. */
  wanted = 0
  wantedMs = 0
  /** When an entry was requested for comparison, or 0 if no request is outstanding. */
  askedMs = 0

  say(point: Point): void {
    const last = this.points.at(-1)
    // The peer's copy has become shorter: it has resynced.
    if (last && point.seq < last.seq) this.points.length = 0
    else if (last?.seq === point.seq) this.points.pop()
    this.points.push(point)
    if (this.points.length > MAX_POINTS) this.points.shift()
  }

  want(seq: number, nowMs: number): void {
    if (this.wanted <= this.upTo) this.wantedMs = nowMs
    this.wanted = Math.max(this.wanted, seq)
  }

  agree(seq: number): void {
    this.upTo = Math.max(this.upTo, seq)
    // The peer has adopted our history.
    if (this.search && seq >= this.search.hi) {
      this.search = null
      this.isApart = false
    }
  }

  differ(seq: number, theirs?: Buffer): void {
    if (!this.search) this.search = { lo: 0, hi: seq, theirs }
    else if (seq < this.search.hi || (seq === this.search.hi && theirs)) Object.assign(this.search, { hi: seq, theirs })
  }

  /** Whether both peers have announced the same hash for an entry at or after `seq`. */
  shares(other: Agreement, seq: number): boolean {
    return this.points.some((p) => p.seq >= seq && other.points.some((o) => o.seq === p.seq && o.hash.equals(p.hash)))
  }
}
