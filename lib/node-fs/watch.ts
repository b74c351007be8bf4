/**
 * `watch` of node:fs/promises. A drive elsewhere does not tell programs of changes, so this looks for them, and pauses
 * for longer the longer a look takes. What comes and goes between two looks is not seen.
 */
import type { DriveApi, Stats } from '../api.js'
import { isDfsError } from '../errors.js'
import { encoded } from './arguments.js'
import { entriesOf } from './directory.js'
import { abortError, checkAborted, described } from './errors.js'
import { nameOf } from './paths.js'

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

const MIN_PAUSE_MS = 250
/** A look takes at most one part in so many of the time. */
const PAUSE_SHARE = 10

/** What is there, by name (one byte a character), and what tells a change of it. */
type Look = Map<string, { ino: number; state: string; ctimeMs: number }>

export async function* watchPath(
  drive: DriveApi,
  path: Buffer,
  { recursive = false, persistent = true, encoding, signal }: WatchOptions = {},
): AsyncGenerator<WatchEvent> {
  checkAborted(signal)
  const event = (eventType: WatchEvent['eventType'], name: string): WatchEvent => ({
    eventType,
    filename: encoded(Buffer.from(name, 'latin1'), encoding ?? 'utf8'),
  })
  const begunMs = performance.timeOrigin + performance.now()
  let before: Look
  try {
    before = await look(drive, path, recursive)
  } catch (error) {
    throw described(error, 'watch', path)
  }
  // The program may have gone on while this looked for the first time.
  for (const [name, { ctimeMs }] of before) if (ctimeMs >= begunMs) yield event('rename', name)
  for (let lookMs = 0; ;) {
    await pause(Math.max(MIN_PAUSE_MS, PAUSE_SHARE * lookMs), persistent, signal)
    const startMs = performance.now()
    const now = await look(drive, path, recursive).catch((error: unknown) => {
      // It is gone, and may come again.
      if (isDfsError(error, 'ENOENT')) return new Map() as Look
      throw error
    })
    lookMs = performance.now() - startMs
    for (const name of before.keys()) if (!now.has(name)) yield event('rename', name)
    for (const [name, { ino, state }] of now) {
      const old = before.get(name)
      if (old?.ino !== ino) yield event('rename', name)
      else if (old.state !== state) yield event('change', name)
    }
    before = now
  }
}

async function look(drive: DriveApi, path: Buffer, isRecursive: boolean): Promise<Look> {
  const found: Look = new Map()
  const note = (name: Buffer, stats: Stats): void => {
    const { ino, type, mode, size, mtimeMs, ctimeMs } = stats
    // What happens in a folder is no change of the folder.
    const state = type === 'directory' ? String(mode) : [mode, size, mtimeMs, ctimeMs].join(' ')
    found.set(name.toString('latin1'), { ino, ctimeMs, state })
  }
  const stats = await drive.stat(path)
  if (stats.type !== 'directory') note(nameOf(path), stats)
  else for await (const { below, stats: own } of entriesOf(drive, path, isRecursive)) note(below, own)
  return found
}

/** Rejects as node does when it is aborted. */
function pause(ms: number, isPersistent: boolean, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve, reject) => {
    const abort = (): void => {
      clearTimeout(timer)
      reject(abortError(signal!))
    }
    const timer = setTimeout(() => {
      signal?.removeEventListener('abort', abort)
      resolve()
    }, ms)
    if (!isPersistent) timer.unref()
    if (signal?.aborted) abort()
    else signal?.addEventListener('abort', abort, { once: true })
  })
}
