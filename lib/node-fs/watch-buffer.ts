/** Holds the events of a watch until its reader asks for them. */
import type { Watch, WatchEvent } from '../api.js'

/** As inotify's default queue. */
const MAX_EVENTS = 16_384
const OVERFLOW: WatchEvent = { type: 'rename', name: null }

export class WatchBuffer implements Watch {
  readonly #release: () => void | Promise<void>
  #events: WatchEvent[] = []
  #end: { error?: Error } | undefined
  readonly #readers: (() => void)[] = []

  /** `release` is called once, by `close`. */
  constructor(release: () => void | Promise<void>) {
    this.#release = release
  }

  get isOpen(): boolean {
    return this.#end === undefined
  }

  /** An event that repeats the previous one is dropped. So are those that do not fit, which the reader is told. */
  push(event: WatchEvent): void {
    const last = this.#events.at(-1)
    if (this.#end || this.#events.length > MAX_EVENTS) return
    if (event.type === 'change' && last?.type === 'change' && event.name && last.name?.equals(event.name)) return
    this.#events.push(this.#events.length === MAX_EVENTS ? OVERFLOW : event)
    this.#wake()
  }

  /** The reader gets the error after the events that are waiting. */
  fail(error: Error): void {
    this.#end ??= { error }
    this.#wake()
  }

  async next(): Promise<WatchEvent[]> {
    while (this.#events.length === 0 && !this.#end) await new Promise<void>((resolve) => this.#readers.push(resolve))
    if (this.#events.length === 0 && this.#end?.error) throw this.#end.error
    return this.#events.splice(0)
  }

  async close(): Promise<void> {
    const wasClosed = this.#end !== undefined && !this.#end.error
    this.#end = {}
    this.#events = []
    this.#wake()
    if (!wasClosed) await this.#release()
  }

  #wake(): void {
    for (const wake of this.#readers.splice(0)) wake()
  }
}
