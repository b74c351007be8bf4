/**
 * Returns the memory of pooled buffers to the system once they have been unused for a while. On its next use, such a
 * buffer reads as zeros and costs one page fault per page, which is the cost that pooling avoids under load.
 */
import { addon } from './addon.js'

/** A buffer's memory is released between one and two of these intervals after its last use. */
const IDLE_MS = 1000

export class IdleMemory {
  readonly #free: () => readonly Uint8Array[]
  readonly #idleMs: number
  /** The number of buffers at the bottom of the stack that were not taken since the last check. */
  #untouched = Infinity
  #timer: NodeJS.Timeout | undefined

  /** `free` returns the buffers that are currently unused, as a stack whose last element is taken next. */
  constructor(free: () => readonly Uint8Array[], idleMs = IDLE_MS) {
    this.#free = free
    this.#idleMs = idleMs
  }

  /** Records that a buffer was taken or put back, with `below` other buffers under it in the stack. */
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
      // Without the addon, the memory stays allocated.
    }
  }
}

/** Returns the free pages between malloc's blocks to the system. Takes a few milliseconds. */
export function trimHeap(): void {
  try {
    ;(addon() as { trimHeap(): void }).trimHeap()
  } catch {
    // Without the addon, the pages stay allocated.
  }
}
