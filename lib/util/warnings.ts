/** The key of the warning that another device has a different history of the shared log. */
export const DIVERGED = 'diverged'

/**
 * Ongoing problems, which `dfs status` shows for as long as they last. One-off events go to the daemon's log instead
 * (onNotice).
 */
export class Warnings {
  readonly #texts = new Map<string, string>()

  /** The warnings, in the order in which they were first set. */
  get all(): string[] {
    return [...this.#texts.values()]
  }

  has(key: string): boolean {
    return this.#texts.has(key)
  }

  /** Sets the warning for `key`, replacing an earlier one. */
  set(key: string, text: string): void {
    this.#texts.set(key, text)
  }

  /** Removes the warning for `key`, if there is one. */
  clear(key: string): void {
    this.#texts.delete(key)
  }
}
