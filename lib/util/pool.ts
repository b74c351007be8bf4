import { fail } from '../errors.js'

/** Lends a fixed set of items to one caller each. Further callers wait in the order of their arrival. */
export class Pool<T> {
  readonly #free: T[]
  readonly #maxWaiting: number
  readonly #waiting = new Set<(item: T) => void>()

  constructor(items: readonly T[], maxWaiting: number) {
    this.#free = [...items]
    this.#maxWaiting = maxWaiting
  }

  /** Throws EBUSY if too many callers are waiting, and EINTR if `signal` aborts before `work` has started. */
  async use<R>(signal: AbortSignal, work: (item: T) => Promise<R>): Promise<R> {
    if (signal.aborted) throw canceled()
    const item = this.#free.pop() ?? (await this.#wait(signal))
    try {
      return await work(item)
    } finally {
      const [next] = this.#waiting
      if (next) next(item)
      else this.#free.push(item)
    }
  }

  #wait(signal: AbortSignal): Promise<T> {
    if (this.#waiting.size >= this.#maxWaiting) throw fail('EBUSY', 'too many requests are waiting; try again later')
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#waiting.delete(take)
        reject(canceled())
      }
      const take = (item: T): void => {
        this.#waiting.delete(take)
        signal.removeEventListener('abort', leave)
        resolve(item)
      }
      signal.addEventListener('abort', leave, { once: true })
      this.#waiting.add(take)
    })
  }
}

function canceled(): Error {
  return fail('EINTR', 'the request was canceled')
}
