/**
 * A map that forgets old entries: it has at least the last half of `capacity` that were set, and never more than all of it.
 *
 * A Map whose first key is deleted for each new one would have exactly the last ones. But V8 looks for the first key behind all that were
 * deleted: with 65,536 entries that takes 20 µs each time. Empty maps are not asked: to hash an inode number calls into C++.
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

  /** An entry that was set again may come twice, its present value first. */
  *[Symbol.iterator](): IterableIterator<[K, V]> {
    yield* this.#young
    yield* this.#old
  }
}
