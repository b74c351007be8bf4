/** Runs the tasks that have the same key one after the other. */
export class Turns {
  readonly #last = new Map<string, Promise<unknown>>()

  /** A task without a key starts at once. */
  async run<T>(key: string | undefined, task: () => Promise<T>): Promise<T> {
    if (key === undefined) return task()
    const result = (this.#last.get(key) ?? Promise.resolve()).then(task)
    const end = result.catch(() => {})
    this.#last.set(key, end)
    try {
      return await result
    } finally {
      if (this.#last.get(key) === end) this.#last.delete(key)
    }
  }
}
