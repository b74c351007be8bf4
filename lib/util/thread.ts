/** The thread's side of threads.ts: works for one user after another. */
import { parentPort } from 'node:worker_threads'
import { fail } from '../errors.js'

export type Control = { thread: 'begin'; setup: unknown } | { thread: 'end' }
/** Said once when all is let go of. */
export const ENDED = 'ended'

/** What a thread does for one user. */
export interface ThreadWork<M> {
  take(message: M): void
  /** Lets go of files, sockets and keys. */
  end(): void | Promise<void>
}

/** `begin` is called for each user. What it throws ends the thread, and its user hears of it. */
export function serveThread<S, M>(
  begin: (
    setup: S,
    post: (message: unknown, transfer?: ArrayBuffer[]) => void,
  ) => ThreadWork<M> | Promise<ThreadWork<M>>,
): void {
  if (!parentPort) throw fail('EINVAL', 'this runs as a worker thread only')
  const port = parentPort
  const post = (message: unknown, transfer?: ArrayBuffer[]) => port.postMessage(message, transfer)
  let work: ThreadWork<M> | undefined
  /** Of a `begin` that takes a while: what comes meanwhile waits. */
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
