/**
 * What a person should know for as long as it lasts: `dfs status` shows it. What has happened and is over goes to the daemon's
 * log instead (onNotice).
 */
export class Warnings {
  readonly #texts = new Map<string, string>()

  /** In the order in which they came. */
  get all(): string[] {
    return [...this.#texts.values()]
  }

  /** One sentence for a `key`: a later text takes the place of an earlier one. */
  set(key: string, text: string): void {
    this.#texts.set(key, text)
  }

  /** It is over; does nothing if it never was. */
  clear(key: string): void {
    this.#texts.delete(key)
  }
}
