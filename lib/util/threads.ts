/**
 * Worker threads for a process that keeps running while its program on disk is replaced or missing (`npm ci` removes it
 * for seconds). A thread loads its code once, and serves one user at a time, between `begin` and `end` (thread.ts). In
 * a process that keeps its threads, the next user reuses the thread of the previous one. No thread is started from
 * files of another version, because the two sides would not understand each other's messages.
 *
 * This module owns the idle threads.
 */
import { Worker } from 'node:worker_threads'
import { fail } from '../errors.js'
import { ENDED, type Control } from './thread.js'
import { isProgramReplaced } from './program.js'

/** When a user ends a thread, its remaining jobs take only milliseconds. */
const END_TIMEOUT_MS = 5000

const idle = new Map<string, Worker[]>()
let isKeeping = false

/** Keeps threads for reuse from now on. A daemon calls this at startup. */
export function keepThreads(): void {
  isKeeping = true
}

export function areThreadsKept(): boolean {
  return isKeeping
}

/**
 * Returns a thread that runs `script` (which calls `serveThread`) with `setup`. The thread does not keep the process
 * alive. If the program is missing, this throws or returns a thread that exits with an error.
 */
export function startThread(script: URL, name: string, setup: unknown): Worker {
  let worker = idle.get(script.href)?.pop()
  if (!worker) {
    if (isProgramReplaced()) throw fail('EIO', 'the dfs program on disk was replaced after this process started')
    worker = new Worker(script, { name })
    worker.unref()
  }
  worker.removeAllListeners()
  worker.postMessage({ thread: 'begin', setup } satisfies Control)
  return worker
}

/** Call this when a user is done with a thread. The thread releases its resources, and exits or waits for reuse. */
export async function endThread(script: URL, worker: Worker): Promise<void> {
  worker.removeAllListeners()
  // Further messages and errors from the thread are ignored.
  worker.on('error', () => {})
  if (!isKeeping || !(await hasLetGo(worker))) {
    await worker.terminate()
    return
  }
  const list = idle.get(script.href) ?? []
  idle.set(script.href, list)
  list.push(worker)
  worker.unref()
  worker.on('exit', () => {
    const at = list.indexOf(worker)
    if (at >= 0) list.splice(at, 1)
  })
}

function hasLetGo(worker: Worker): Promise<boolean> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => resolve(false), END_TIMEOUT_MS)
    const answer = (isWell: boolean) => {
      clearTimeout(timer)
      resolve(isWell)
    }
    worker.on('message', (message: unknown) => {
      if (message === ENDED) answer(true)
    })
    worker.on('exit', () => answer(false))
    worker.postMessage({ thread: 'end' } satisfies Control)
  })
}
