/** What the prefetcher and its sources of guesses expect of each other. */
import type { ReadExtent } from '../../tree/rows.js'
import type { Tree } from '../../tree/tree.js'
import type { Listings } from './listings.js'

export interface Guesser {
  /** When the program last read something that concerns this guesser. */
  readonly lastReadMs: number
  /** Returns an extent to fetch, 'working' after a step that found none, or 'idle' until the program reads again. */
  next(): ReadExtent | 'working' | 'idle'
}

export interface GuesserHost {
  readonly tree: Tree
  readonly listings: Listings
  /** The most that may be fetched ahead of a program. */
  readonly horizonBytes: number
  /** As FlightLimit.roundTripWorthBytes. */
  readonly roundTripWorthBytes: number
  /** Whether the extent's chunk is on other devices only, and nobody has requested it. */
  isMissing(extent: ReadExtent): boolean
}
