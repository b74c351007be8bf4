/**
 * A Map of at most `capacity` entries, which evicts its oldest entry to make room for a new key.
 * Eviction slows down with tens of thousands of entries; use RecentMap for caches of that size.
 */
export class BoundedMap<K, V> extends Map<K, V> {
  readonly #capacity: number
  readonly #onEvict: ((value: V) => void) | undefined

  /** `onEvict` is called for evicted entries only, not for those that are replaced, deleted or cleared. */
  constructor(capacity: number, onEvict?: (value: V) => void) {
    super()
    this.#capacity = capacity
    this.#onEvict = onEvict
  }

  /** Replacing the value of a key does not change its age. */
  override set(key: K, value: V): this {
    if (this.size >= this.#capacity && !this.has(key)) {
      const [oldest, evicted] = this.entries().next().value!
      this.delete(oldest)
      this.#onEvict?.(evicted)
    }
    return super.set(key, value)
  }

  /** Like `get`, but also makes the entry the newest, so that the least recently used one is evicted first. */
  touch(key: K): V | undefined {
    const value = this.get(key)
    if (this.delete(key)) super.set(key, value as V)
    return value
  }
}
