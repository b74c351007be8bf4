/**
 * Memory for bytes that programs wrote and the store does not have yet. Slabs of
 * shared memory, filled from front to back in the order of the writes, so that a
 * run of small random writes lies together and can be sealed as one chunk, and
 * so that workers cut, hash and seal without a copy.
 *
 * A slab is counted by the ranges that lie in it and goes back to the pool when
 * the last one is gone.
 */
import { IdleMemory } from '../util/idle-memory.js'
import { Signal } from '../util/signal.js'

export const SLAB_BYTES = 4 << 20
/** Recycled slabs kept: fresh shared memory costs a page fault each 4 KiB. */
const KEEP_SLABS = 12
/** So many in use mean that programs stream; that is told so often at most. */
const STREAM_SLABS = 6
const STREAM_TOLD_MS = 2000

export class Slab {
  readonly memory = new SharedArrayBuffer(SLAB_BYTES)
  readonly bytes = Buffer.from(this.memory)
  /** Bytes handed out from the front. */
  used = 0
  refs = 0
}

export class SlabPool {
  readonly #free: Slab[] = []
  readonly #idle = new IdleMemory(() => this.#free.map(({ bytes }) => bytes))
  #inUse = 0
  #toldMs = -Infinity
  /** Programs stream: the daemon needs more memory than at any other time. */
  readonly streaming = new Signal()

  /** A slab with one reference, its maker's. */
  take(): Slab {
    if (++this.#inUse >= STREAM_SLABS && performance.now() - this.#toldMs >= STREAM_TOLD_MS) {
      this.#toldMs = performance.now()
      this.streaming.emit()
    }
    const slab = this.#free.pop() ?? new Slab()
    this.#idle.used(this.#free.length)
    slab.used = 0
    slab.refs = 1
    return slab
  }

  release(slab: Slab): void {
    if (--slab.refs > 0) return
    if (slab.refs < 0) throw new Error('invariant: slab released too often')
    this.#inUse--
    this.#idle.used(this.#free.length)
    if (this.#free.length < KEEP_SLABS) this.#free.push(slab)
  }
}
