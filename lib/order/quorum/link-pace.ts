/**
 * The request timeout and the page size for the cluster. A dead member should be abandoned quickly, but a slow link
 * must still carry the largest call, so both values adapt to the link's observed speed.
 */
import { PAGE_KEYS } from './cluster.js'

/** A request that needs a majority takes a few milliseconds, or a second or two after a member has died. */
const SHORTEST_MS = 2000
const LONGEST_MS = 300_000
/** The longest timeout for small requests. A link on which they take longer is unusable. */
const LONGEST_SMALL_MS = 16_000
const FIRST_PAGE_KEYS = 32
/** The timeout shrinks by this factor with each successful probe. */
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

  /** A full page has arrived. */
  paged(tookMs: number): void {
    if (tookMs < this.answerMs / 4) this.pageKeys = Math.min(PAGE_KEYS, this.pageKeys * 2)
  }

  probed(tookMs: number): void {
    this.answerMs = Math.max(SHORTEST_MS, this.answerMs * DECAY, Math.min(LONGEST_SMALL_MS, 3 * tookMs))
  }
}
