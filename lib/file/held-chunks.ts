/**
 * Protects chunks that flushes are about to reference from garbage collection. A flush may reference a chunk that
 * another flush has sealed, even after that flush has ended and its file has been deleted.
 *
 * Invariant: a chunk with a number is pinned as long as any flush holds it.
 */
import type { LocalChunk } from '../log/ops.js'

/** The counts are stored on the chunk, because V8 would keep rebuilding a Map as thousands of chunks come and go. */
export interface HeldChunk extends LocalChunk {
  /** The number of flushes that hold the chunk. */
  holds?: number
  /** The chunk number under which it is pinned. */
  pin?: number
}

export class HeldChunks {
  /** By chunk number: how many objects pin that chunk. */
  readonly pinned = new Map<number, number>()

  /** Call it when another flush is about to reference the chunk. */
  hold(chunk: HeldChunk): void {
    chunk.holds = (chunk.holds ?? 0) + 1
    this.#pin(chunk)
  }

  /** The chunk may have been assigned a number since it was first held. */
  #pin(chunk: HeldChunk): void {
    if (chunk.pin || chunk.num === 0) return
    chunk.pin = chunk.num
    this.pinned.set(chunk.num, (this.pinned.get(chunk.num) ?? 0) + 1)
  }

  /** Call it when a flush has referenced the chunk, or no longer will. */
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
