/** Limits the number of concurrent tasks across a whole copy. Each directory waits for its own tasks. */
export class Slots {
  readonly #most: number
  readonly #running = new Set<Promise<void>>()
  #taken = 0

  constructor(most: number) {
    this.#most = most
  }

  get hasRoom(): boolean {
    return this.#taken < this.#most
  }

  /** Resolves when a running task has ended. */
  async anyEnded(): Promise<void> {
    await Promise.race(this.#running)
  }

  /** `piece` must never reject. */
  take(piece: Promise<void>, slots: number): void {
    const running = piece.then(() => {
      this.#running.delete(running)
      this.#taken -= slots
    })
    this.#running.add(running)
    this.#taken += slots
  }
}

/** The tasks of one directory. */
export class Group {
  readonly #slots: Slots
  readonly #own: Promise<void>[] = []
  #failure: { error: unknown } | undefined

  constructor(slots: Slots) {
    this.#slots = slots
  }

  /** Resolves when the task has started. Throws the error of an earlier task that has failed. */
  async start(work: () => Promise<unknown>, slots = 1): Promise<void> {
    while (!this.#slots.hasRoom) await this.#slots.anyEnded()
    this.check()
    const piece = work().then(
      () => {},
      (error: unknown) => void (this.#failure ??= { error }),
    )
    this.#own.push(piece)
    this.#slots.take(piece, slots)
  }

  /** Resolves when all tasks have succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.all(this.#own)
  }

  /** Throws the error of the first task that failed. */
  check(): void {
    if (this.#failure) throw this.#failure.error
  }
}

/** Works on up to `most` items at a time. Throws the first error, once the work that has begun is over. */
export async function forEachAtOnce<T>(
  items: Iterable<T>,
  most: number,
  work: (item: T) => Promise<unknown>,
): Promise<void> {
  const left = [...items].reverse()
  const workers = Array.from({ length: Math.min(most, left.length) }, async () => {
    try {
      while (left.length > 0) await work(left.pop()!)
    } finally {
      left.length = 0
    }
  })
  for (const result of await Promise.allSettled(workers)) if (result.status === 'rejected') throw result.reason
}
