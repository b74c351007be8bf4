/** The worker's side of threads.ts. A thread serves one user after another. */
import { parentPort } from 'node:worker_threads'
import { fail } from '../errors.js'
import { transferListOf } from './transfer.js'

export type Control = { thread: 'begin'; setup: unknown } | { thread: 'end' }
/** Posted once the thread has released all resources of its user. */
export const ENDED = 'ended'

/** A thread's work for one user. */
export interface ThreadWork<M> {
  take(message: M): void
  /** Releases files, sockets and keys. */
  end(): void | Promise<void>
}

/**
 * Calls `begin` for each user. An error that `begin` throws ends the thread and is reported to its user. The buffers
 * that are passed to `post` as `moved` must not be used afterwards.
 */
export function serveThread<S, M>(
  begin: (setup: S, post: (message: unknown, moved?: Uint8Array[]) => void) => ThreadWork<M> | Promise<ThreadWork<M>>,
): void {
  if (!parentPort) throw fail('EINVAL', 'this module can run only in a worker thread')
  const port = parentPort
  const post = (message: unknown, moved?: Uint8Array[]) => port.postMessage(message, transferListOf(moved))
  let work: ThreadWork<M> | undefined
  /** Set while a control message is being handled. Messages that arrive meanwhile wait for it. */
  let beginning: Promise<void> | undefined
  const obey = async (message: Control) => {
    if (message.thread === 'begin') {
      work = await begin(message.setup as S, post)
    } else {
      await work?.end()
      work = undefined
      post(ENDED)
    }
  }
  const take = (message: M | Control) => {
    if (typeof message === 'object' && message !== null && 'thread' in message) {
      const done = obey(message).finally(() => {
        if (beginning === done) beginning = undefined
      })
      beginning = done
    } else {
      work?.take(message)
    }
  }
  port.on('message', (message: M | Control) => {
    if (beginning) void beginning.then(() => take(message))
    else take(message)
  })
}
