/** The back ends that a store knows, opened on demand. Counts requests, and records the latest failure. */
import { fail } from '../../errors.js'
import { openRandom, sealRandom } from '../../seal/random-nonce.js'
import type { KnownBackend, ObjectTable } from '../object-table.js'
import { BackendError, faultOf, type Backend, type Credentials, type Fault } from './backend.js'
import { loadModule, parseAddress } from './load.js'
import { Throttle, type Limits } from './throttle.js'
import { Signal } from '../../util/signal.js'
import type { EpochKey } from '../../keys/epochs.js'

export type RequestKind = 'put' | 'read' | 'list' | 'remove'
export interface Trouble {
  fault: Fault
  why: string
  sinceMs: number
}

const AD = Buffer.from('dfs backend credentials 1\0')

export function sealCredentials(key: EpochKey, credentials: Credentials): Buffer {
  return sealRandom(key, Buffer.from(JSON.stringify(credentials)), AD)
}

export function openCredentials(key: EpochKey, sealed: Buffer): Credentials {
  return JSON.parse(openRandom(key, sealed, AD).toString()) as Credentials
}

export class Providers {
  readonly #key: EpochKey
  readonly #limits: Limits
  readonly #abort = new AbortController()
  #background = new AbortController()
  readonly #known = new Map<number, KnownBackend>()
  readonly #opened = new Map<number, Promise<Backend>>()
  /** Counted since the start. */
  readonly requests: Record<RequestKind, number> = { put: 0, read: 0, list: 0, remove: 0 }
  /** The failure of the last request, if it failed. */
  trouble: Trouble | undefined
  /** Emitted when `trouble` changes. */
  readonly troubled = new Signal()

  /** `key` seals credentials. */
  constructor(key: EpochKey, limits: Limits) {
    this.#key = key
    this.#limits = limits
  }

  get signal(): AbortSignal {
    return this.#abort.signal
  }

  /** For transfers of whole segments. It is aborted by `interrupt` as well as by `close`. */
  get backgroundSignal(): AbortSignal {
    return this.#background.signal
  }

  /** Aborts the transfers of whole segments that are running now. */
  interrupt(): void {
    if (this.signal.aborted) return
    this.#background.abort(new BackendError('temporary', 'transfers were paused'))
    this.#background = new AbortController()
  }

  throttleOf(id: number): Throttle {
    return new Throttle(this.#limits, this.addressOf(id) ?? '')
  }

  /** Adds a back end, or replaces the one with the same id. */
  know(backend: KnownBackend): void {
    this.#known.set(backend.id, backend)
    void this.#opened.get(backend.id)?.then(
      (b) => b.close?.(),
      () => {},
    )
    this.#opened.delete(backend.id)
    // Load it now: by the time it is needed, dfs may have been replaced on disk.
    this.#open(backend.id).catch(() => {
      /* reported when the back end is used */
    })
  }

  forget(table: ObjectTable, id: number): void {
    this.#known.delete(id)
    void this.#opened.get(id)?.then(
      (b) => b.close?.(),
      () => {},
    )
    this.#opened.delete(id)
    table.deleteBackend(id)
  }

  addressOf(id: number): string | undefined {
    return this.#known.get(id)?.address
  }

  /** Returns the result of `work`. Records any fault except 'missing' in `trouble`, unless `signal` is aborted. */
  async call<T>(
    id: number,
    kind: RequestKind,
    work: (backend: Backend, signal: AbortSignal) => Promise<T>,
    signal = this.signal,
  ): Promise<T> {
    try {
      const backend = await this.#open(id)
      this.requests[kind]++
      const result = await work(backend, signal)
      this.#note(undefined)
      return result
    } catch (error) {
      const fault = faultOf(error)
      if (!signal.aborted)
        this.#note(
          fault === 'missing'
            ? undefined
            : { fault, why: (error as Error).message, sinceMs: this.trouble?.sinceMs ?? Date.now() },
        )
      throw error
    }
  }

  /** Aborts all requests, including later ones. */
  abort(): void {
    this.#abort.abort(new BackendError('temporary', 'the store is closed'))
    this.#background.abort(this.signal.reason)
  }

  async close(): Promise<void> {
    this.abort()
    for (const opened of this.#opened.values())
      await opened.then(
        (b) => b.close?.(),
        () => {},
      )
    this.#opened.clear()
  }

  #open(id: number): Promise<Backend> {
    const opened = this.#opened.get(id) ?? this.#load(id)
    this.#opened.set(id, opened)
    opened.catch(() => {
      if (this.#opened.get(id) === opened) this.#opened.delete(id)
    })
    return opened
  }

  async #load(id: number): Promise<Backend> {
    const known = this.#known.get(id)
    if (!known) throw fail('EIO', 'this store refers to a back end that is no longer configured')
    const address = parseAddress(known.address)
    return (await loadModule(address)).open(address, openCredentials(this.#key, known.credentials))
  }

  #note(trouble: Trouble | undefined): void {
    const isNews = this.trouble?.why !== trouble?.why
    this.trouble = trouble
    if (isNews) this.troubled.emit()
  }
}
