/**
 * Lets small content overtake large content, so that a note does not wait for a video.
 *
 * Small chunks are requested at a reader's priority, a limited amount at a time so that real readers hardly notice.
 * They are requested in the order in which they were written: programs write data before whatever refers to it (a
 * git object before the ref), so an interrupted transfer leaves a consistent state. While nothing large is in the
 * way, small chunks take their normal turn.
 */
import { knob } from '../../knobs.js'
import { sealedLength } from '../../seal/chunk.js'
import { keyOf } from '../messages.js'
import type { WantedChunk } from './chunk-exchange.js'

/** A chunk up to this size is small whatever it belongs to. */
const SMALL_CHUNK_BYTES = 32 * 1024
/** All chunks of a file up to this size are small. */
export const SMALL_FILE_BYTES = 256 * 1024
/** Limits on outstanding requests. */
const MAX_UNDER_WAY = knob('small-first.MAX_UNDER_WAY', 64)
const MAX_UNDER_WAY_BYTES = 256 * 1024
/** The oldest chunks beyond this number take their normal turn. */
const MAX_QUEUED = knob('small-first.MAX_QUEUED', 32_768)
/** With fewer bytes wanted than this, small chunks are not held up. */
const BUSY_BYTES = 256 * 1024

export class SmallFirst {
  readonly #isLacking: (id: Buffer) => boolean
  /** Plaintext lengths by `keyOf`, oldest first. */
  readonly #queued = new Map<string, number>()
  /** Plaintext lengths by `keyOf`. */
  readonly #underWay = new Map<string, number>()
  #underWayBytes = 0
  /** A large chunk was named since the queue was last empty. It may not have been requested yet. */
  #hasLarge = false

  /** `isLacking` tells whether a chunk should be on this device and is not. */
  constructor(isLacking: (id: Buffer) => boolean) {
    this.#isLacking = isLacking
  }

  /** Notes a chunk that may be missing here. `fileBytes` is the size of its file, if known. */
  named(id: Buffer, bytes: number, fileBytes = Infinity): void {
    if (bytes > SMALL_CHUNK_BYTES && fileBytes > SMALL_FILE_BYTES) {
      this.#hasLarge = true
      return
    }
    this.#queued.set(keyOf(id), bytes)
    if (this.#queued.size <= MAX_QUEUED.value) return
    for (const oldest of this.#queued.keys()) {
      this.#queued.delete(oldest)
      if (this.#queued.size <= MAX_QUEUED.value / 2) break
    }
  }

  /**
   * Returns the chunks to request now. `wantedBytes` is the total of all chunks that are requested or queued. Call it
   * before the same chunks are requested in the background: once a peer has queued them behind large ones, it cannot
   * reorder them. The queue waits while `mayTake` refuses the bytes of its first chunk.
   */
  next(wantedBytes: number, mayTake: (bytes: number) => boolean = () => true): WantedChunk[] {
    if (!this.#hasLarge && wantedBytes < BUSY_BYTES) this.#queued.clear()
    const out: WantedChunk[] = []
    for (const [key, bytes] of this.#queued) {
      if (this.#underWay.size >= MAX_UNDER_WAY.value || this.#underWayBytes >= MAX_UNDER_WAY_BYTES) return out
      const id = Buffer.from(key, 'latin1')
      const isDue = !this.#underWay.has(key) && this.#isLacking(id)
      if (isDue && !mayTake(bytes)) return out
      this.#queued.delete(key)
      if (!isDue) continue
      this.#underWay.set(key, bytes)
      this.#underWayBytes += bytes
      out.push({ id, ...(bytes > 0 && { sealedBytes: sealedLength(bytes) }) })
    }
    this.#hasLarge = false
    return out
  }

  /** A chunk has arrived, or its request has ended. Returns true if it was one of those that `next` returned. */
  ended(key: string): boolean {
    this.#underWayBytes -= this.#underWay.get(key) ?? 0
    return this.#underWay.delete(key)
  }
}
