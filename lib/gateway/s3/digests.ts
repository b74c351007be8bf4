/**
 * Checksums of what comes in. MD5, which clients expect as the ETag, takes longer than all else that the event loop does for an upload.
 * So large bodies are hashed by a thread, which gets their memory, not copies.
 *
 * Owns the thread, which is there while the gateway is.
 */
import type { Worker } from 'node:worker_threads'
import { fail } from '../../errors.js'
import { endThread, startThread } from '../../util/threads.js'
import { FIRST_BLOCK_BYTES } from '../body.js'
import { giveBlock } from '../spare-blocks.js'
import type { HashAnswer, HashJob } from './hash-worker.js'
import { Hashers, type Algorithm, type Sums } from './hashers.js'

export interface Digest {
  /** Of a block (body.ts); its memory may be gone afterwards. */
  update(data: Buffer): void | Promise<void>
  end(): Promise<Sums>
  /** Nobody wants it any more. */
  giveUp(): void
}

const SCRIPT = new URL('./hash-worker.js', import.meta.url)
/** Below this a thread is not worth its messages. */
const MIN_THREAD_BYTES = 512 << 10
/** Of one body, on their way to the thread. */
const MAX_AHEAD_BYTES = 8 << 20

interface Job {
  aheadBytes: number
  wake: () => void
  resolve(sums: Sums): void
  reject(error: Error): void
}

export class Digests {
  #worker: Worker | undefined
  readonly #jobs = new Map<number, Job>()
  #next = 1

  /** Of a body that is likely to have `bytes`. */
  begin(algorithms: readonly Algorithm[], bytes: number): Digest {
    const worker = bytes >= MIN_THREAD_BYTES ? this.#start() : undefined
    if (worker) return this.#threaded(worker, algorithms)
    const hashers = new Hashers(algorithms)
    return { update: (data) => hashers.update(data), end: async () => hashers.digest(), giveUp: () => {} }
  }

  async close(): Promise<void> {
    const worker = this.#worker
    this.#worker = undefined
    this.#fail(fail('EINTR', 'the gateway ends'))
    if (worker) await endThread(SCRIPT, worker)
  }

  #threaded(worker: Worker, algorithms: readonly Algorithm[]): Digest {
    const token = this.#next++
    const post = (job: HashJob, transfer?: ArrayBuffer[]): void => worker.postMessage(job, transfer)
    const job: Job = { aheadBytes: 0, wake: () => {}, resolve: () => {}, reject: () => {} }
    const sums = new Promise<Sums>((resolve, reject) => Object.assign(job, { resolve, reject }))
    sums.catch(() => {})
    this.#jobs.set(token, job)
    post({ token, algorithms })
    return {
      update: (data) => {
        if (data.length === 0) return undefined
        job.aheadBytes += data.length
        post({ token, data }, data.buffer.byteLength >= FIRST_BLOCK_BYTES ? [data.buffer as ArrayBuffer] : undefined)
        if (job.aheadBytes < MAX_AHEAD_BYTES || !this.#jobs.has(token)) return undefined
        return new Promise((resolve) => {
          job.wake = resolve
        })
      },
      end: () => {
        post({ token })
        return sums
      },
      giveUp: () => {
        if (this.#jobs.delete(token)) post({ token, isGivenUp: true })
      },
    }
  }

  #start(): Worker | undefined {
    if (this.#worker) return this.#worker
    try {
      const worker = startThread(SCRIPT, 'dfs-hash', null)
      worker.on('message', ({ token, bytes, block, sums }: HashAnswer) => {
        if (block && block.byteLength >= FIRST_BLOCK_BYTES) giveBlock(Buffer.from(block))
        const job = this.#jobs.get(token)
        if (!job) return
        job.aheadBytes -= bytes
        if (job.aheadBytes < MAX_AHEAD_BYTES) job.wake()
        if (!sums) return
        this.#jobs.delete(token)
        // Buffers come as plain arrays.
        job.resolve(Object.fromEntries(Object.entries(sums).map(([name, sum]) => [name, Buffer.from(sum)])))
      })
      worker.on('error', (error) => {
        this.#worker = undefined
        this.#fail(error)
      })
      return (this.#worker = worker)
    } catch {
      // The program on the disk was replaced: the event loop does it.
      return undefined
    }
  }

  #fail(error: Error): void {
    for (const job of this.#jobs.values()) {
      job.reject(error)
      job.wake()
    }
    this.#jobs.clear()
  }
}
