/**
 * Chunks that flushes are about to name: gc leaves them alone. A flush may name what another has sealed, and that one may have ended,
 * and its file be gone.
 *
 * Invariant: a chunk with a number is pinned as long as any flush holds it.
 */
import type { LocalChunk } from '../log/ops.js'

/** The counts are the chunk's own: V8 would build a map anew again and again, as thousands come and go. */
export interface HeldChunk extends LocalChunk {
  /** Flushes that hold it. */
  holds?: number
  /** The number that is pinned for it. */
  pin?: number
}

export class HeldChunks {
  /** By number: how many objects stand for the chunk. */
  readonly pinned = new Map<number, number>()

  /** One more flush is about to name it. */
  hold(chunk: HeldChunk): void {
    chunk.holds = (chunk.holds ?? 0) + 1
    this.#pin(chunk)
  }

  /** It may have got a number since it was held. */
  #pin(chunk: HeldChunk): void {
    if (chunk.pin || chunk.num === 0) return
    chunk.pin = chunk.num
    this.pinned.set(chunk.num, (this.pinned.get(chunk.num) ?? 0) + 1)
  }

  /** One of them has named it, or will not. */
  letGo(chunk: HeldChunk): void {
    if (!chunk.holds) return
    if (--chunk.holds > 0) return this.#pin(chunk)
    if (!chunk.pin) return
    const pins = this.pinned.get(chunk.pin)! - 1
    if (pins === 0) this.pinned.delete(chunk.pin)
    else this.pinned.set(chunk.pin, pins)
    chunk.pin = 0
  }
}
