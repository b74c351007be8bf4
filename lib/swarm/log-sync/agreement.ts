/**
 * How much of a peer's copy of a log is known to be the same as ours, and the search for the first entry that is not.
 *
 * An entry holds the hash of the one before it. So one equal hash vouches for everything up to it, and of two histories the
 * first entry that differs is found by halving. A device that was copied, or put back to an older state, writes such
 * histories: see docs/membership.md.
 *
 * Comparing uses ordinary requests for single entries, so devices with an older dfs answer, too. A device that has
 * dropped old entries still knows the hash of the last one: its oldest entry names it.
 */

/** An entry of the peer's copy. */
export interface Point {
  seq: number
  hash: Buffer
}

/** The latest points are kept: a writer that goes on all the time has new ones before we have its old entries. */
const MAX_POINTS = 16

export class Agreement {
  /** The peer's entries up to here are ours. */
  upTo = 0
  /** Of what the peer has said about its copy, in the order of seq. */
  readonly points: Point[] = []
  /** The peer has another entry `hi`, of which `theirs` is the signed header; those up to `lo` are the same, or one side has dropped them. */
  search: { lo: number; hi: number; theirs: Buffer | undefined } | null = null
  /** The search has come to its end. */
  isApart = false
  /** An entry that is here waits until it is known whether the peer has the same entry `wanted`. */
  wanted = 0
  wantedMs = 0
  /** When an entry was asked for to be compared; 0: none is on its way. */
  askedMs = 0

  say(point: Point): void {
    const last = this.points.at(-1)
    // It began anew with less.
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
    // It has taken the history that we have.
    if (this.search && seq >= this.search.hi) {
      this.search = null
      this.isApart = false
    }
  }

  differ(seq: number, theirs?: Buffer): void {
    if (!this.search) this.search = { lo: 0, hi: seq, theirs }
    else if (seq < this.search.hi || (seq === this.search.hi && theirs)) Object.assign(this.search, { hi: seq, theirs })
  }

  /** Whether both peers have said the same of an entry at or behind `seq`. */
  shares(other: Agreement, seq: number): boolean {
    return this.points.some((p) => p.seq >= seq && other.points.some((o) => o.seq === p.seq && o.hash.equals(p.hash)))
  }
}
