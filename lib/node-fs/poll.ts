/**
 * `watch` for a drive that an older version of dfs serves, which does not report changes. It polls, and pauses longer
 * when a scan takes longer. A file that appears and disappears between two scans is not reported.
 */
import type { DriveApi, Stats } from '../api.js'
import { isDfsError } from '../errors.js'
import { encoded } from './arguments.js'
import { entriesOf } from './directory.js'
import { abortError, described } from './errors.js'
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
/** The pause after a scan is at least this many times as long as the scan. */
const PAUSE_SHARE = 10
/** On one machine, a drive's clock stays this close to `Date.now()` (SystemClock in clock.ts). */
const CLOCK_TOLERANCE_MS = 5

/** The result of a scan: the entries by name (latin1), with the fields that reveal a change. */
type Look = Map<string, { ino: number; state: string; ctimeMs: number }>

/**
 * Yields the changes from the first `next()` on. `onStart` receives the first scan: a change that is made after it has
 * settled is reported whatever the clocks say.
 */
export async function* pollPath(
  drive: DriveApi,
  path: Buffer,
  { recursive = false, persistent = true, encoding, signal }: WatchOptions,
  onStart: (scan: Promise<unknown>) => void,
): AsyncGenerator<WatchEvent> {
  const event = (eventType: WatchEvent['eventType'], name: string): WatchEvent => ({
    eventType,
    filename: encoded(Buffer.from(name, 'latin1'), encoding ?? 'utf8'),
  })
  const scan = firstLook(drive, path, recursive)
  onStart(scan)
  const first = await scan.catch((error: unknown) => {
    throw described(error, 'watch', path)
  })
  for (const name of first.changed) yield event('rename', name)
  let before = first.found
  for (let lookMs = 0; ;) {
    await pause(Math.max(MIN_PAUSE_MS, PAUSE_SHARE * lookMs), persistent, signal)
    const startMs = performance.now()
    const now = await look(drive, path, recursive).catch((error: unknown) => {
      // The watched path was removed, and may be created again.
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

/**
 * The first scan, and the entries that were changed while it ran. Only their ctimes reveal those, and ctimes come from
 * the clock of the device that made the change, so this is an estimate.
 */
async function firstLook(
  drive: DriveApi,
  path: Buffer,
  isRecursive: boolean,
): Promise<{ found: Look; changed: string[] }> {
  const startMs = Date.now()
  const top = await drive.stat(path)
  const found = await look(drive, path, isRecursive, top)
  if (top.type !== 'directory') return { found, changed: [] }
  // A ctime close to the start could be from either side of it. It counts only if the folder has changed since.
  const hasChanged = (await drive.stat(path).catch(() => undefined))?.ctimeMs !== top.ctimeMs
  const fromMs = startMs + (hasChanged ? -CLOCK_TOLERANCE_MS : CLOCK_TOLERANCE_MS)
  const toMs = Date.now() + CLOCK_TOLERANCE_MS
  const changed = [...found].filter(([, { ctimeMs }]) => ctimeMs > fromMs && ctimeMs <= toMs).map(([name]) => name)
  return { found, changed }
}

/** `top` is the result of a `stat` of the path, if the caller has one. */
async function look(drive: DriveApi, path: Buffer, isRecursive: boolean, top?: Stats): Promise<Look> {
  const found: Look = new Map()
  const note = (name: Buffer, stats: Stats): void => {
    const { ino, type, mode, size, mtimeMs, ctimeMs } = stats
    // A change inside a folder does not count as a change of the folder.
    const state = type === 'directory' ? String(mode) : [mode, size, mtimeMs, ctimeMs].join(' ')
    found.set(name.toString('latin1'), { ino, ctimeMs, state })
  }
  const stats = top ?? (await drive.stat(path))
  if (stats.type !== 'directory') note(nameOf(path), stats)
  else for await (const { below, stats: own } of entriesOf(drive, path, isRecursive)) note(below, own)
  return found
}

/** Rejects with Node's AbortError if the signal is aborted. */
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
