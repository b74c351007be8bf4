/**
 * The watches of one connection. A single waiting call fetches the events of all of them, because a connection may have
 * only a few calls under way.
 */
import type { Watch } from '../api.js'
import type { WatchBatch } from '../calls/results.js'

/** A call returns after this time without events, so that a proxy does not take the connection for dead. */
const WAIT_MS = 30_000

export class SessionWatches {
  /** At most one batch of each watch, which is not read further until that has been taken. */
  #ready: { batch: WatchBatch; taken: () => void }[] = []
  #wake = (): void => {}

  /** Reads the watch until it ends. */
  async follow(handle: number, watch: Watch): Promise<void> {
    for (;;) {
      const events = await watch.next().catch(() => [])
      if (events.length === 0) return
      await new Promise<void>((taken) => {
        this.#ready.push({ batch: { handle, events }, taken })
        this.#wake()
      })
    }
  }

  /** Resolves when there are events, after a while, or when `signal` is aborted. */
  async wait(signal: AbortSignal | undefined): Promise<void> {
    this.#wake()
    if (this.#ready.length > 0 || signal?.aborted) return
    await new Promise<void>((resolve) => {
      const wake = (): void => {
        clearTimeout(timer)
        signal?.removeEventListener('abort', wake)
        resolve()
      }
      const timer = setTimeout(wake, WAIT_MS)
      signal?.addEventListener('abort', wake)
      this.#wake = wake
    })
  }

  take(): WatchBatch[] {
    const ready = this.#ready.splice(0)
    for (const { taken } of ready) taken()
    return ready.map(({ batch }) => batch)
  }

  /** Drops the events of a watch that was closed. */
  forget(handle: number): void {
    this.#ready = this.#ready.filter(({ batch }) => batch.handle !== handle)
  }
}
