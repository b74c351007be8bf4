/** Measures for how long a connected device has had entries for this one, while none was applied. */
const LOOK_MS = 10_000

export class StallWatch {
  #sinceMs: number | undefined
  #lookedMs = -Infinity

  applied(): void {
    this.#sinceMs = undefined
  }

  tick(nowMs: number, isBehind: () => boolean): void {
    if (nowMs - this.#lookedMs < LOOK_MS) return
    this.#lookedMs = nowMs
    this.#sinceMs = isBehind() ? (this.#sinceMs ?? nowMs) : undefined
  }

  get stalledMs(): number {
    return this.#sinceMs === undefined ? 0 : this.#lookedMs - this.#sinceMs
  }
}
