/**
 * A map that forgets old entries. It holds at least the `capacity / 2` most recently set, and at most `capacity`.
 *
 * A Map that deletes its first key for each new one would hold exactly the latest entries. But V8 skips over all
 * deleted keys to find the first one, which takes 20 µs with 65,536 entries. Empty maps are not searched, because
 * hashing an inode number calls into C++.
 */
export class RecentMap<K, V> {
  readonly #half: number
  #young = new Map<K, V>()
  #old = new Map<K, V>()

  constructor(capacity: number) {
    this.#half = Math.ceil(capacity / 2)
  }

  has(key: K): boolean {
    return (this.#young.size > 0 && this.#young.has(key)) || (this.#old.size > 0 && this.#old.has(key))
  }

  get(key: K): V | undefined {
    return (
      (this.#young.size > 0 ? this.#young.get(key) : undefined) ?? (this.#old.size > 0 ? this.#old.get(key) : undefined)
    )
  }

  set(key: K, value: V): void {
    this.#young.set(key, value)
    if (this.#young.size < this.#half) return
    this.#old = this.#young
    this.#young = new Map()
  }

  delete(key: K): boolean {
    const isYoung = this.#young.size > 0 && this.#young.delete(key)
    return (this.#old.size > 0 && this.#old.delete(key)) || isYoung
  }

  clear(): void {
    if (this.#young.size > 0) this.#young.clear()
    if (this.#old.size > 0) this.#old.clear()
  }

  /** A key that was set again may appear twice, with its current value first. */
  *[Symbol.iterator](): IterableIterator<[K, V]> {
    yield* this.#young
    yield* this.#old
  }
}
