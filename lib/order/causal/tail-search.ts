/** Finds the unsettled entries that concern a name or an inode, without decoding the ops of the others. */
import type { Use } from '../../tree/uses.js'
import type { FootprintIndex } from './footprint-index.js'
import type { Timeline } from './timeline.js'

/** The footprints of so many ops are indexed in about 10 ms. */
const PREPARED_OPS = 10_000

export class TailSearch {
  readonly #timeline: Timeline
  readonly #index: FootprintIndex

  constructor(timeline: Timeline, index: FootprintIndex) {
    this.#timeline = timeline
    this.#index = index
  }

  /** Indexes a part of the entries from position `start` on. Returns true if another turn is needed. */
  prepare(start: number): boolean {
    return this.#index.cover(this.#timeline.tail.slice(start), PREPARED_OPS) === 'unfinished'
  }

  /** The positions from `start` on of the entries that have one of the uses, in order. It may include further ones. */
  positionsOf(uses: readonly Use[], start: number): number[] {
    const { tail } = this.#timeline
    const entries = tail.slice(start)
    if (this.#index.cover(entries) !== 'complete') return entries.map((_, i) => start + i)
    const users = new Set(uses.flatMap((use) => this.#index.usersOf(use) ?? []))
    return entries.flatMap((entry, i) => (users.has(entry) ? start + i : []))
  }
}
