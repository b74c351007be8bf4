/** Works out what a sync has to wait for on other devices. */
import type { SyncOptions } from '../api.js'
import { fail } from '../errors.js'
import { MAX_ACKS, READ_DEADLINE_MS } from '../limits.js'
import type { AckOptions } from './replicated-sync.js'

export interface SyncWishesHost {
  isConnected(): boolean
  hasStrongOrder(): boolean
  /** Throws USAGE unless the drive has a chain. */
  checkConfirms(): void
}

export class SyncWishes {
  /** The options of the current mounts. Each mount adds and removes its own. */
  readonly ofMounts = new Set<AckOptions>()
  readonly #host: SyncWishesHost

  constructor(host: SyncWishesHost) {
    this.#host = host
  }

  /** What the fsync of a file waits for if nobody has asked for `acks`. */
  byDefault({ timeoutMs = READ_DEADLINE_MS, signal }: SyncOptions = {}): AckOptions | undefined {
    if (!this.#host.hasStrongOrder()) return undefined
    return { acks: 1, waitMs: timeoutMs, signal, takesAnyHolder: true, isOptional: true }
  }

  /** Undefined if the sync is local. Throws USAGE, or EIO if it needs other devices and there is no network. */
  of({ acks = 0, timeoutMs = READ_DEADLINE_MS, confirms = 0, signal }: SyncOptions): AckOptions | undefined {
    const wish =
      acks === 'mounts'
        ? [...this.ofMounts].sort((a, b) => b.acks - a.acks)[0]
        : acks > 0 || confirms > 0
          ? { acks, confirms, waitMs: timeoutMs }
          : undefined
    if (!wish) return undefined
    if (wish.confirms) this.#host.checkConfirms()
    if (wish.acks > MAX_ACKS) throw fail('USAGE', `a sync can wait for at most ${MAX_ACKS} other devices`)
    if (wish.acks > 0 && !this.#host.isConnected())
      throw fail(
        'EIO',
        'cannot reach other devices, because the daemon is not running; start it with `dfs mount` or `dfs serve`',
      )
    return { ...wish, signal }
  }
}
