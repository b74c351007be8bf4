/** Locks on paths, which need not exist. They use the same delegations as the locks of files. */
import type { Timers } from '../../clock.js'
import { fail } from '../../errors.js'
import { delay, unlessAborted } from '../../util/wait.js'
import type { Delegations } from './delegations.js'
import { idOfName, isSame, type FileKey } from './file-key.js'

/** The holder's grace period sets the actual pace of the attempts. */
const RETRY_MS = 10

export class HeldNames {
  readonly #delegations: Delegations
  readonly #timers: Timers
  readonly #held = new Set<FileKey>()

  constructor(delegations: Delegations, timers: Timers) {
    this.#delegations = delegations
    this.#timers = timers
  }

  has(file: FileKey): boolean {
    return this.#held.values().some((key) => isSame(key, file))
  }

  /**
   * Runs `work` while no connected device holds the path, and after the changes of its last holder have arrived. Callers on
   * this device have to take turns themselves. Throws ENOLCK if a device answers, but its changes do not arrive, and
   * the reason of `signal` if that ends the wait.
   */
  async hold<T>(path: Buffer, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    const id = idOfName(path)
    const key = { name: id, inode: id }
    await unlessAborted(signal, this.#delegations.turn(key))
    while (!this.#delegations.has(key, 'write')) {
      const result = await unlessAborted(signal, this.#delegations.acquire(key, 'write', true))
      if (result === 'ENOLCK')
        throw fail(
          'ENOLCK',
          'cannot check the condition, because the changes of another device do not arrive; try again later',
        )
      if (result === 'EAGAIN') await delay(this.#timers, RETRY_MS)
    }
    this.#held.add(key)
    try {
      return await work()
    } finally {
      this.#held.delete(key)
      this.#delegations.wake()
    }
  }
}
