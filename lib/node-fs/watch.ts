/** `watch` of node:fs/promises. */
import type { DriveApi, Watch } from '../api.js'
import { isDfsError } from '../errors.js'
import { encoded } from './arguments.js'
import { abortError, checkAborted, described } from './errors.js'
import { pollPath, type WatchEvent, type WatchOptions } from './poll.js'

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
  let scanned!: (scan?: Promise<unknown>) => void
  const scan = new Promise<unknown>((resolve) => (scanned = resolve))
  onStart(start.then((watch) => watch ?? scan))
  const watch = await start
  if (!watch) return void (yield* pollPath(drive, path, options, scanned))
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

/** Returns undefined if the drive is served by an older version of dfs, which cannot report changes. */
async function startWatch(drive: DriveApi, path: Buffer, recursive: boolean): Promise<Watch | undefined> {
  try {
    return await drive.watch?.(path, { recursive })
  } catch (error) {
    if (isDfsError(error, 'EOPNOTSUPP')) return undefined
    throw described(error, 'watch', path)
  }
}
