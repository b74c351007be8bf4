/**
 * How long an answer of the cluster is waited for, and how many calls are asked for at once. A dead member is to be given
 * up soon, and a slow link must still carry the largest call, so both adapt to what the link has shown.
 */
import { PAGE_KEYS } from './cluster.js'

/** An answer that needs a majority takes some milliseconds; after a member has died, a second or two. */
const SHORTEST_MS = 2000
const LONGEST_MS = 300_000
/** For small requests. A link on which they take longer is of no use. */
const LONGEST_SMALL_MS = 16_000
const FIRST_PAGE_KEYS = 32
/** The wait shrinks by this factor with each probe that is answered. */
const DECAY = 0.9

export class LinkPace {
  answerMs = SHORTEST_MS
  pageKeys = FIRST_PAGE_KEYS

  /** A page or a large call took too long. */
  tooLarge(): void {
    this.answerMs = Math.min(LONGEST_MS, this.answerMs * 2)
    this.pageKeys = Math.ceil(this.pageKeys / 4)
  }

  /** No member has answered a small request in time. */
  tooFar(): void {
    this.answerMs = Math.max(this.answerMs, Math.min(LONGEST_SMALL_MS, this.answerMs * 2))
  }

  /** A full page has come. */
  paged(tookMs: number): void {
    if (tookMs < this.answerMs / 4) this.pageKeys = Math.min(PAGE_KEYS, this.pageKeys * 2)
  }

  probed(tookMs: number): void {
    this.answerMs = Math.max(SHORTEST_MS, this.answerMs * DECAY, Math.min(LONGEST_SMALL_MS, 3 * tookMs))
  }
}
