/**
 * Delivers events from a part to the parts above it, which it does not know (docs/internals/architecture.md).
 *
 * Listeners run synchronously, in the order in which they subscribed. An error in one reaches the caller of `emit`.
 */
export class Signal<Args extends unknown[] = []> {
  /** Replaced on each change, so that a listener may subscribe or unsubscribe while it runs. */
  #listeners: readonly { listener: (...args: Args) => void }[] = []

  /** Returns a function that ends the subscription. */
  on(listener: (...args: Args) => void): () => void {
    const subscription = { listener }
    this.#listeners = [...this.#listeners, subscription]
    return () => {
      this.#listeners = this.#listeners.filter((other) => other !== subscription)
    }
  }

  emit(...args: Args): void {
    for (const { listener } of this.#listeners) listener(...args)
  }
}
