/** `watch` of node:fs/promises. */
import type { DriveApi, Watch } from '../api.js'
import { encoded } from './arguments.js'
import { abortError, checkAborted, described } from './errors.js'

export interface WatchOptions {
  recursive?: boolean
  persistent?: boolean
  encoding?: BufferEncoding | 'buffer' | null
  signal?: AbortSignal
}
export interface WatchEvent {
  eventType: 'rename' | 'change'
  filename: string | Buffer | null
}

/** The longest delay that Node's timers accept. */
const FOREVER_MS = 2 ** 31 - 1

/**
 * Yields the changes from the first `next()` on. `onStart` receives a promise: every change that is made after it has
 * settled is reported.
 */
export async function* watchPath(
  drive: DriveApi,
  path: Buffer,
  options: WatchOptions,
  onStart: (start: Promise<unknown>) => void,
): AsyncGenerator<WatchEvent> {
  const { recursive = false, persistent = true, encoding, signal } = options
  checkAborted(signal)
  const start = startWatch(drive, path, recursive)
  onStart(start)
  const watch = await start
  const stop = (): void => void watch.close().catch(() => {})
  const keepAlive = persistent ? setInterval(() => {}, FOREVER_MS) : undefined
  signal?.addEventListener('abort', stop)
  try {
    while (!signal?.aborted) {
      for (const { type, name } of await watch.next()) {
        if (signal?.aborted) break
        yield { eventType: type, filename: name && encoded(name, encoding ?? 'utf8') }
      }
    }
    throw abortError(signal)
  } finally {
    signal?.removeEventListener('abort', stop)
    clearInterval(keepAlive)
    stop()
  }
}

async function startWatch(drive: DriveApi, path: Buffer, recursive: boolean): Promise<Watch> {
  try {
    return await drive.watch(path, { recursive })
  } catch (error) {
    throw described(error, 'watch', path)
  }
}
