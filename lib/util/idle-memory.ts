/**
 * Memory that is kept to be used again goes back to the system once nothing has needed it for a while. Its pages come anew, as
 * zeros, when it is used next: a page fault each, which is what keeping it saves while there is work.
 */
import { addon } from './addon.js'

/** A buffer goes between this time and twice as long after its last use. */
const IDLE_MS = 1000

export class IdleMemory {
  readonly #free: () => readonly Uint8Array[]
  readonly #idleMs: number
  /** So many at the bottom of the stack were not taken since the last look. */
  #untouched = Infinity
  #timer: NodeJS.Timeout | undefined

  /** `free`: the buffers that nobody uses when it is called, as a stack whose last one is taken next. */
  constructor(free: () => readonly Uint8Array[], idleMs = IDLE_MS) {
    this.#free = free
    this.#idleMs = idleMs
  }

  /** A buffer was taken or put back, and `below` others lie under its place in the stack. */
  used(below = 0): void {
    this.#untouched = Math.min(this.#untouched, below)
    this.#timer ??= setTimeout(() => this.#look(), this.#idleMs).unref()
  }

  #look(): void {
    const idle = this.#free().slice(0, this.#untouched)
    this.#timer = this.#untouched === Infinity ? undefined : this.#timer!.refresh()
    this.#untouched = Infinity
    try {
      const { discard } = addon() as { discard(bytes: Uint8Array): number }
      for (const bytes of idle) discard(bytes)
    } catch {
      // Without an addon they stay.
    }
  }
}

/** Gives back the free pages between malloc's blocks. Takes some milliseconds. */
export function trimHeap(): void {
  try {
    ;(addon() as { trimHeap(): void }).trimHeap()
  } catch {
    // Without an addon they stay.
  }
}
