/** A value outside of any component, which components can show. */
import { useLayoutEffect, useState } from 'preact/hooks'

export class Observable<T> {
  #value: T
  readonly #listeners = new Set<() => void>()

  constructor(value: T) {
    this.#value = value
  }

  get value(): T {
    return this.#value
  }

  set(value: T): void {
    if (value === this.#value) return
    this.#value = value
    for (const listener of this.#listeners) listener()
  }

  /** Returns a function that stops listening. */
  listen(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }
}

export function useObserved<T>(observable: Observable<T>): T {
  const [, redraw] = useState(0)
  const { value } = observable
  useLayoutEffect(() => {
    if (observable.value !== value) redraw((n) => n + 1)
    return observable.listen(() => redraw((n) => n + 1))
  }, [observable])
  return value
}
