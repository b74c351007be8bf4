/**
 * Computes the checksums of uploads. MD5, which clients expect as the ETag, takes longer than everything else that the
 * event loop does for an upload. Large bodies are therefore hashed in a worker thread, and their buffers are
 * transferred to it instead of copied.
 *
 * `Digests` owns the thread, which runs until the gateway closes.
 */
import type { Worker } from 'node:worker_threads'
import { fail } from '../../errors.js'
import { endThread, startThread } from '../../util/threads.js'
import { transferListOf } from '../../util/transfer.js'
import { Reservation } from '../body-memory.js'
import { blockOf, giveBlock } from '../../util/spare-blocks.js'
import type { HashAnswer, HashJob } from './hash-worker.js'
import { Hashers, type Algorithm, type Sums } from './hashers.js'

export interface Digest {
  /** Hashes a block (body.ts). Its memory may be transferred, so do not use `data` afterwards. */
  update(data: Buffer): void | Promise<void>
  end(): Promise<Sums>
  /** Cancels the computation. */
  giveUp(): void
}

const SCRIPT = new URL('./hash-worker.js', import.meta.url)
/** For smaller bodies, the messages to the thread cost more than they save. */
const MIN_THREAD_BYTES = 512 << 10
/** The most bytes of one body that may be queued for the thread, while there is plenty of memory. */
const MAX_AHEAD_BYTES = 8 << 20

interface Job {
  aheadBytes: number
  reservation: Reservation
  wake: () => void
  resolve(sums: Sums): void
  reject(error: Error): void
}

function mayContinue({ aheadBytes, reservation }: Job): boolean {
  return aheadBytes < MAX_AHEAD_BYTES && reservation.growTo(aheadBytes, 'speed')
}

export class Digests {
  #worker: Worker | undefined
  readonly #jobs = new Map<number, Job>()
  #next = 1

  /** Starts hashing a body whose expected size is `bytes`. */
  begin(algorithms: readonly Algorithm[], bytes: number): Digest {
    const worker = bytes >= MIN_THREAD_BYTES ? this.#start() : undefined
    if (worker) return this.#threaded(worker, algorithms)
    const hashers = new Hashers(algorithms)
    return { update: (data) => hashers.update(data), end: async () => hashers.digest(), giveUp: () => {} }
  }

  async close(): Promise<void> {
    const worker = this.#worker
    this.#worker = undefined
    this.#fail(fail('EINTR', 'the S3 server is stopping'))
    if (worker) await endThread(SCRIPT, worker)
  }

  #threaded(worker: Worker, algorithms: readonly Algorithm[]): Digest {
    const token = this.#next++
    const post = (job: HashJob, moved?: Uint8Array[]): void => worker.postMessage(job, transferListOf(moved))
    const job: Job = {
      aheadBytes: 0,
      reservation: new Reservation(),
      wake: () => {},
      resolve: () => {},
      reject: () => {},
    }
    const sums = new Promise<Sums>((resolve, reject) => Object.assign(job, { resolve, reject }))
    sums.catch(() => {})
    this.#jobs.set(token, job)
    post({ token, algorithms })
    return {
      update: (data) => {
        if (data.length === 0) return undefined
        job.aheadBytes += data.length
        const block = blockOf(data)
        post({ token, data, block }, block && [block])
        if (!this.#jobs.has(token) || mayContinue(job)) return undefined
        return new Promise((resolve) => {
          job.wake = resolve
        })
      },
      end: () => {
        post({ token })
        return sums
      },
      giveUp: () => {
        job.reservation.release()
        if (this.#jobs.delete(token)) post({ token, isGivenUp: true })
      },
    }
  }

  #start(): Worker | undefined {
    if (this.#worker) return this.#worker
    try {
      const worker = startThread(SCRIPT, 'dfs-hash', null)
      worker.on('message', ({ token, bytes, block, sums }: HashAnswer) => {
        if (block) giveBlock(Buffer.from(block.buffer))
        const job = this.#jobs.get(token)
        if (!job) return
        job.aheadBytes -= bytes
        if (mayContinue(job)) job.wake()
        if (!sums) return
        job.reservation.release()
        this.#jobs.delete(token)
        // Buffers arrive from the thread as plain Uint8Arrays.
        job.resolve(Object.fromEntries(Object.entries(sums).map(([name, sum]) => [name, Buffer.from(sum)])))
      })
      worker.on('error', (error: Error) => {
        this.#worker = undefined
        this.#fail(error)
      })
      return (this.#worker = worker)
    } catch {
      // The program on disk was replaced, so no thread can start. Hash on the event loop instead.
      return undefined
    }
  }

  #fail(error: Error): void {
    for (const job of this.#jobs.values()) {
      job.reservation.release()
      job.reject(error)
      job.wake()
    }
    this.#jobs.clear()
  }
}
