/**
 * Worker threads for a process that lives on while its program on the disk is replaced or gone (`npm ci` takes it away for
 * seconds). A thread loads its code once. It works for one user at a time, between `begin` and `end` (thread.ts); in a process
 * that keeps its threads, the next user gets the one that the last has left. None is started from files of another version:
 * the two ends would not understand each other.
 *
 * Owns: threads that nobody uses.
 */
import { Worker } from 'node:worker_threads'
import { fail } from '../errors.js'
import { ENDED, type Control } from './thread.js'
import { isProgramReplaced, runningProgram } from './program.js'

/** A user that is through has jobs of some milliseconds left. */
const END_TIMEOUT_MS = 5000

const idle = new Map<string, Worker[]>()
let isKeeping = false

/** For a daemon, when it starts. */
export function keepThreads(): void {
  isKeeping = true
  void runningProgram()
}

export function areThreadsKept(): boolean {
  return isKeeping
}

/**
 * A thread that runs `script` (which calls `serveThread`) with `setup`; it does not keep the process alive. Throws, or gives a thread
 * that ends with an error, if the program is not there.
 */
export function startThread(script: URL, name: string, setup: unknown): Worker {
  let worker = idle.get(script.href)?.pop()
  if (!worker) {
    if (isProgramReplaced()) throw fail('EIO', 'the program on the disk was replaced since this process started')
    worker = new Worker(script, { name })
    worker.unref()
  }
  worker.removeAllListeners()
  worker.postMessage({ thread: 'begin', setup } satisfies Control)
  return worker
}

/** Its user is through with it: it lets go of what it has, and ends or waits for the next. */
export async function endThread(script: URL, worker: Worker): Promise<void> {
  worker.removeAllListeners()
  // Whatever it still says, or dies of, is nobody's business.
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
