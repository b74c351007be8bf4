/** The watches of a client. One call at a time fetches the events of all of them (lib/service/session-watches.ts). */
import type { Watch } from '../api.js'
import type { WatchBatch } from '../calls/results.js'
import { WatchBuffer } from '../node-fs/watch-buffer.js'

export interface WatchCalls {
  fetch(): Promise<WatchBatch[]>
  close(handle: number): Promise<void>
}

export class RemoteWatches {
  readonly #calls: WatchCalls
  readonly #open = new Map<number, WatchBuffer>()
  /** Watches whose handles are not known yet. Their first events may arrive before the handle. */
  readonly #starting = new Set<Promise<unknown>>()
  #isFetching = false

  constructor(calls: WatchCalls) {
    this.#calls = calls
  }

  /** Takes the pending call that starts a watch, and resolves to its handle. */
  add(start: Promise<number>): Promise<Watch> {
    const added = start.then((handle) => {
      const buffer = new WatchBuffer(() => (this.#open.delete(handle) ? this.#calls.close(handle) : undefined))
      this.#open.set(handle, buffer)
      if (!this.#isFetching) void this.#fetch()
      return buffer
    })
    const settled: Promise<unknown> = added.catch(() => {}).then(() => this.#starting.delete(settled))
    this.#starting.add(settled)
    return added
  }

  async #fetch(): Promise<void> {
    this.#isFetching = true
    try {
      while (this.#open.size > 0) {
        const batches = await this.#calls.fetch()
        await Promise.all(this.#starting)
        for (const { handle, events } of batches) for (const event of events) this.#open.get(handle)?.push(event)
      }
    } catch (error) {
      for (const buffer of this.#open.values()) buffer.fail(error as Error)
    }
    this.#isFetching = false
  }
}
