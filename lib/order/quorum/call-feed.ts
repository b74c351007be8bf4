/** Delivers a cluster's calls to the follower, in order and without gaps. */
import type { Timers } from '../../clock.js'
import type { Cluster, Page } from './cluster.js'
import { isTimeout } from './etcd-client.js'
import type { LinkPace } from './link-pace.js'
import type { Decided, Follower } from './sequencer.js'

const NEEDS_LINK =
  'this device was offline for too long to catch up from the cluster; connect it to another device to get the missing changes'

/** Its methods reject with the follower's error if the follower rejects. */
export class CallFeed {
  /** All calls up to this place were delivered to the follower. */
  givenTo = 0
  readonly #cluster: Cluster
  readonly #follower: Follower
  readonly #pace: LinkPace
  readonly #timers: Timers
  #taken = Promise.resolve()

  constructor(cluster: Cluster, follower: Follower, pace: LinkPace, timers: Timers) {
    this.#cluster = cluster
    this.#follower = follower
    this.#pace = pace
    this.#timers = timers
  }

  /** Resolves when the follower has processed all delivered calls. After a failure, the feed delivers nothing more. */
  get taken(): Promise<void> {
    return this.#taken
  }

  /**
   * Delivers all calls, starting with the follower's last one, which shows whether the cluster has the same history.
   */
  async begin(): Promise<void> {
    const { place } = this.#follower
    const page = await this.#page(place, place + 1)
    const isDropped = page.first === place + 1 || place === this.#cluster.era?.base
    this.#follower.confirm(isDropped ? place : undefined)
    await this.give(page.calls, page.upTo)
    if (page.isMore) await this.catchUp()
  }

  /** Delivers all calls that the cluster has now, and returns their number. */
  async catchUp(): Promise<number> {
    let count = 0
    for (let isMore = true; isMore;) {
      const page = await this.#page(this.givenTo + 1, this.givenTo + 1)
      isMore = page.isMore
      count += page.calls.length
      await this.give(page.calls, page.upTo)
    }
    return count
  }

  /** Delivers calls, possibly for the second time. No call may be missing up to `upTo`. */
  give(calls: Decided[], upTo: number): Promise<void> {
    this.givenTo = Math.max(this.givenTo, upTo)
    return (this.#taken = this.#taken.then(() => this.#follower.take(calls, upTo)))
  }

  /** `needed`: the first place that must not have been dropped. */
  async #page(from: number, needed: number): Promise<Page> {
    const askedMs = this.#timers.nowMs()
    const page = await this.#cluster.page(from, this.#pace.pageKeys).catch((e: unknown) => {
      if (isTimeout(e)) this.#pace.tooLarge()
      throw e
    })
    if (page.first > needed) throw new Error(NEEDS_LINK)
    if (page.isMore) this.#pace.paged(this.#timers.nowMs() - askedMs)
    return page
  }
}
