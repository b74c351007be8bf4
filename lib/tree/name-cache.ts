/**
 * Maps a directory and a name's key to an inode number. It is an open-addressing table over typed arrays, with 32 bytes
 * per slot, so that the garbage collector has nothing to trace. Its owner limits its size.
 */

export const KEY_BYTES = 16
/** A power of two. */
const MIN_SLOTS = 256
const SLOT_BYTES = 32
/** A slot has the directory (0: empty) and the inode as doubles, then the key. */
const SLOT_NUMBERS = SLOT_BYTES / 8
const KEY_AT = 16

export class NameCache {
  #bytes = new Uint8Array(MIN_SLOTS * SLOT_BYTES)
  #numbers = new Float64Array(this.#bytes.buffer)
  #slots = MIN_SLOTS
  #size = 0

  get size(): number {
    return this.#size
  }

  /** Returns undefined if the name is not cached. */
  get(parent: number, key: Uint8Array): number | undefined {
    const at = this.#find(parent, key, 0) * SLOT_NUMBERS
    return this.#numbers[at] === 0 ? undefined : this.#numbers[at + 1]
  }

  /** The key is at `from` in `keys`. */
  set(parent: number, keys: Uint8Array, ino: number, from = 0): void {
    const slot = this.#find(parent, keys, from)
    const at = slot * SLOT_NUMBERS
    this.#numbers[at + 1] = ino
    if (this.#numbers[at] !== 0) return
    this.#numbers[at] = parent
    for (let i = 0, to = slot * SLOT_BYTES + KEY_AT; i < KEY_BYTES; i++) this.#bytes[to + i] = keys[from + i]
    if (++this.#size * 2 > this.#slots) this.#grow()
  }

  clear(): void {
    this.#numbers.fill(0)
    this.#size = 0
  }

  /** The slot that has the name, or the empty one where it belongs. Keys are hashes already. */
  #find(parent: number, keys: Uint8Array, from: number): number {
    const bytes = this.#bytes
    const mask = this.#slots - 1
    for (let slot = (keys[from] | (keys[from + 1] << 8) | (keys[from + 2] << 16)) & mask; ; slot = (slot + 1) & mask) {
      const there = this.#numbers[slot * SLOT_NUMBERS]
      if (there === 0) return slot
      if (there !== parent) continue
      let same = 0
      for (const at = slot * SLOT_BYTES + KEY_AT; same < KEY_BYTES && bytes[at + same] === keys[from + same];) same++
      if (same === KEY_BYTES) return slot
    }
  }

  #grow(): void {
    const [bytes, numbers, slots] = [this.#bytes, this.#numbers, this.#slots]
    this.#slots *= 2
    this.#bytes = new Uint8Array(this.#slots * SLOT_BYTES)
    this.#numbers = new Float64Array(this.#bytes.buffer)
    this.#size = 0
    for (let slot = 0; slot < slots; slot++) {
      const at = slot * SLOT_NUMBERS
      if (numbers[at] !== 0) this.set(numbers[at], bytes, numbers[at + 1], slot * SLOT_BYTES + KEY_AT)
    }
  }
}
