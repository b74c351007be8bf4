/**
 * Whether sealed chunks on the disk are what their ids say: read and hashed by a
 * thread of its own, past the page cache, so that it is the disk that is looked at,
 * and nothing that programs use is pushed out. What fails is read once more before
 * it is said to be bad.
 *
 * Owns the thread, which is there while there is something to do. If none can be started
 * (the program on the disk is being replaced), the main thread verifies, a little in each turn.
 *
 * This is not the sealing pool, since a storage peer has none, and no reader should wait behind a scrub.
 */
import type { VerifyAnswer, VerifyJob } from './verify.js'
import type { Worker } from 'node:worker_threads'
import { turn } from '../clock.js'
import { fail } from '../errors.js'
import { startThread } from '../util/threads.js'
import { verify } from './verify.js'

export interface SealedPlace {
  /** Of the sealed bytes, in the segment. */
  offset: number
  length: number
  /** 32 bytes: BLAKE3 of the sealed bytes. */
  id: Buffer
}
export const VERDICTS = ['sound', 'damaged', 'unreadable'] as const
export type Verdict = typeof VERDICTS[number]


interface Pending { path: string; places: readonly SealedPlace[]; resolve(verdicts: Verdict[]): void; reject(e: Error): void }

const SCRIPT = new URL('./verify-worker.js', import.meta.url)
/** Verified in one turn of the main thread; one chunk at least. */
const TURN_BYTES = 1 << 20

export class Verifier {
  #worker: Worker | null = null
  readonly #pending = new Map<number, Pending>()
  #next = 1
  #isClosed = false

  /** Of one segment file, `places` by rising offsets; a verdict for each. EBADF when it is closed. */
  verify(path: string, places: readonly SealedPlace[]): Promise<Verdict[]> {
    if (this.#isClosed) return Promise.reject(closed())
    const worker = this.#start()
    if (!worker) return this.#verifyHere(path, places)
    const token = this.#next++
    return new Promise((resolve, reject) => {
      this.#pending.set(token, { path, places, resolve, reject })
      worker.ref()
      worker.postMessage(jobOf(token, path, places))
    })
  }

  async #verifyHere(path: string, places: readonly SealedPlace[]): Promise<Verdict[]> {
    const verdicts: Verdict[] = []
    while (verdicts.length < places.length) {
      const first = verdicts.length
      let end = first + 1
      for (let bytes = places[first]!.length; end < places.length && (bytes += places[end]!.length) <= TURN_BYTES;) end++
      await turn()
      if (this.#isClosed) throw closed()
      verdicts.push(...named(verify(jobOf(0, path, places.slice(first, end)))))
    }
    return verdicts
  }

  /** Undefined: none can be had. */
  #start(): Worker | undefined {
    if (this.#worker) return this.#worker
    let worker: Worker
    try {
      worker = startThread(SCRIPT, 'dfs-verify', null)
    } catch {
      return undefined
    }
    worker.on('message', ({ token, verdicts, error }: VerifyAnswer) => {
      const pending = this.#pending.get(token)
      this.#pending.delete(token)
      if (this.#pending.size === 0) worker.unref()
      if (error === undefined) pending?.resolve(named(verdicts))
      else pending?.reject(fail('EIO', error))
    })
    worker.on('error', () => { /* 'exit' follows */ })
    worker.on('exit', () => this.#lost(worker))
    return (this.#worker = worker)
  }

  /** What it had is verified here. */
  #lost(worker: Worker): void {
    if (this.#worker !== worker) return
    this.#worker = null
    const left = [...this.#pending.values()]
    this.#pending.clear()
    for (const { path, places, resolve, reject } of left) this.#verifyHere(path, places).then(resolve, reject)
  }

  /** Nothing is to be done for a while. */
  async rest(): Promise<void> {
    if (this.#pending.size === 0) await this.#end()
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    for (const { reject } of this.#pending.values()) reject(closed())
    this.#pending.clear()
    await this.#end()
  }

  async #end(): Promise<void> {
    const worker = this.#worker
    this.#worker = null
    // A late answer would unreference the thread, and the process could end before the thread has.
    await worker?.removeAllListeners('message').terminate()
  }
}

const closed = () => fail('EBADF', 'the verifier is closed')

function named(verdicts: Uint8Array): Verdict[] { return [...verdicts].map((v) => VERDICTS[v]!) }

function jobOf(token: number, path: string, places: readonly SealedPlace[]): VerifyJob {
  const numbers = new Float64Array(places.length * 2)
  const ids = new Uint8Array(places.length * 32)
  places.forEach(({ offset, length, id }, i) => {
    numbers[2 * i] = offset
    numbers[2 * i + 1] = length
    ids.set(id, 32 * i)
  })
  return { token, path, places: numbers, ids }
}
