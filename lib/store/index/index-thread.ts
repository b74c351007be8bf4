/**
 * Runs index work that would block the main thread for too long: checkpoints, and queries that read whole tables. The
 * thread has its own connection, and sees only committed data. While no thread can be started, the main thread runs the
 * queries.
 *
 * Owns: the thread. Each index has one, which is ended before the index is closed.
 */
import type { Worker } from 'node:worker_threads'
import { fail } from '../../errors.js'
import { areThreadsKept, endThread, startThread } from '../../util/threads.js'
import type { Database } from './database.js'

export type IndexJob = { id: number } & ({ type: 'checkpoint' } | { type: 'query'; text: string })
export type IndexAnswer = { id: number } & (
  { rows: unknown[] } | { error: { message: string; code: string | undefined } }
)
type NewJob = IndexJob extends infer J ? (J extends IndexJob ? Omit<J, 'id'> : never) : never
interface Pending {
  job: NewJob
  resolve(rows: unknown[]): void
  reject(e: Error): void
}

const SCRIPT = new URL('./index-worker.js', import.meta.url)
/** A daemon starts the thread this long after the index was opened, to leave the CPU to startup work. */
const EARLY_START_MS = 10_000

const threads = new WeakMap<Database, IndexThread>()

/** Returns the thread of an open index. */
export function indexThread(db: Database): IndexThread {
  let thread = threads.get(db)
  if (!thread) threads.set(db, (thread = new IndexThread(db)))
  return thread
}

export class IndexThread {
  readonly #db: Database
  #worker: Worker | undefined
  readonly #pending = new Map<number, Pending>()
  #next = 1
  #isClosed = false

  constructor(db: Database) {
    this.#db = db
    if (areThreadsKept())
      setTimeout(() => {
        if (!this.#isClosed) this.#start()
      }, EARLY_START_MS).unref()
  }

  /**
   * Checkpoints the write-ahead log as far as readers allow, without waiting for them. Returns the number of frames in
   * the log, and how many of them were checkpointed. Without a thread, it does nothing and returns undefined.
   */
  async checkpoint(): Promise<{ log: number; checkpointed: number } | undefined> {
    const [done] = await this.#ask({ type: 'checkpoint' })
    return done as { log: number; checkpointed: number } | undefined
  }

  /** Returns the rows of a read-only query, as objects. */
  async all<T>(text: string): Promise<T[]> {
    return (await this.#ask({ type: 'query', text })) as T[]
  }

  #ask(job: NewJob): Promise<unknown[]> {
    if (this.#isClosed) return Promise.reject(fail('EBADF', 'the index is closed'))
    // A command without a daemon blocks no other program, and finishes before a thread would have started.
    const worker = job.type === 'query' && !areThreadsKept() ? undefined : this.#start()
    if (!worker) return new Promise((resolve) => resolve(this.#doHere(job)))
    return new Promise((resolve, reject) => {
      const id = this.#next++
      this.#pending.set(id, { job, resolve, reject })
      worker.ref()
      worker.postMessage({ ...job, id })
    })
  }

  #start(): Worker | undefined {
    if (this.#worker) return this.#worker
    let worker: Worker
    try {
      worker = startThread(SCRIPT, 'dfs-index', { path: this.#db.path })
    } catch {
      return undefined
    }
    worker.on('message', (answer: IndexAnswer) => {
      const pending = this.#pending.get(answer.id)
      this.#pending.delete(answer.id)
      if (this.#pending.size === 0) worker.unref()
      if ('rows' in answer) pending?.resolve(answer.rows)
      else pending?.reject(Object.assign(new Error(answer.error.message), { code: answer.error.code }))
    })
    worker.on('error', () => {
      /* 'exit' follows */
    })
    worker.on('exit', () => this.#lost(worker))
    return (this.#worker = worker)
  }

  /** The thread has exited unexpectedly, or its script is missing. Runs its pending jobs on the main thread. */
  #lost(worker: Worker): void {
    if (this.#worker !== worker) return
    this.#worker = undefined
    const left = [...this.#pending.values()]
    this.#pending.clear()
    for (const { job, resolve, reject } of left) {
      try {
        resolve(this.#doHere(job))
      } catch (e) {
        reject(e as Error)
      }
    }
  }

  #doHere(job: NewJob): unknown[] {
    if (job.type === 'query') return this.#db.sql.prepare(job.text).all()
    // No checkpoint is possible inside the open transaction.
    return []
  }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    const worker = this.#worker
    this.#worker = undefined
    for (const { reject } of this.#pending.values()) reject(fail('EBADF', 'the index is closed'))
    this.#pending.clear()
    if (worker) await endThread(SCRIPT, worker)
  }
}
