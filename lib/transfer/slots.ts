/** Work that goes on side by side, so many pieces at a time for a whole copy. Each directory waits for its own. */
export class Slots {
  readonly #most: number
  readonly #running = new Set<Promise<void>>()

  constructor(most: number) {
    this.#most = most
  }

  get hasRoom(): boolean {
    return this.#running.size < this.#most
  }

  /** Resolves when a piece of work may begin. */
  async free(): Promise<void> {
    while (this.#running.size >= this.#most) await Promise.race(this.#running)
  }

  /** `piece` never rejects. */
  take(piece: Promise<void>): void {
    const running = piece.then(() => void this.#running.delete(running))
    this.#running.add(running)
  }
}

/** The pieces of one directory. */
export class Group {
  readonly #slots: Slots
  readonly #own: Promise<void>[] = []
  #failure: { error: unknown } | undefined

  constructor(slots: Slots) {
    this.#slots = slots
  }

  /** Resolves when the work has begun. Throws what another piece has failed with. */
  async start(work: () => Promise<unknown>): Promise<void> {
    await this.#slots.free()
    this.check()
    const piece = work().then(
      () => {},
      (error: unknown) => void (this.#failure ??= { error }),
    )
    this.#own.push(piece)
    this.#slots.take(piece)
  }

  /** When nothing of it goes on any more, whatever came of it. */
  async settled(): Promise<void> {
    await Promise.all(this.#own)
  }

  /** Throws what the first piece has failed with. */
  check(): void {
    if (this.#failure) throw this.#failure.error
  }
}
