/** Measures the total size of a copy while it runs, for the progress display. */
import { setImmediate as turn } from 'node:timers/promises'
import type { OnProgress, Path, Progress, Stats } from '../api.js'
import { linkKey, type CopyReport } from './copy.js'
import { HostFiles, join, type Files } from './host.js'

/** If the average file is smaller than this, progress is shown in files instead of bytes. */
const SMALL_BYTES = 16 * 1024

/** The copy is blocked during a slice, so it must be too short to notice. */
const SLICE_MS = 100

export interface Amounts {
  files: number
  bytes: number
}

/** Totals everything below `sources`. Returns undefined if `signal` is aborted or something cannot be read. */
export async function measure(from: Files, sources: Path[], signal: AbortSignal): Promise<Amounts | undefined> {
  const all = { files: 0, bytes: 0 }
  const seen = new Set<string>()
  const directories: Path[] = []
  const add = (path: Path, stats: Stats & { dev?: number }): void => {
    if (stats.type === 'directory') directories.push(path)
    if (stats.type !== 'file') return
    all.files++
    const key = linkKey(stats)
    if (key === undefined || !seen.has(key)) all.bytes += stats.size
    if (key !== undefined) seen.add(key)
  }
  let untilMs = performance.now() + SLICE_MS
  try {
    for (const source of sources) add(source, await from.stat(source))
    for (let path = directories.pop(); path !== undefined; path = directories.pop()) {
      signal.throwIfAborted()
      if (from instanceof HostFiles) {
        // Reading entry by entry would be no faster than the copy itself.
        for (const { name, stats } of from.entriesNow(path)) add(join(path, name), stats)
        if (performance.now() > untilMs) {
          await turn()
          untilMs = performance.now() + SLICE_MS
        }
      } else {
        for await (const { name, stats } of from.opendir(path)) add(join(path, name), stats)
      }
    }
    return all
  } catch {
    return undefined
  }
}

/** Reports the progress of a copy against the total, as soon as the total is known. */
export function ofWhole(whole: Promise<Amounts | undefined>, report: CopyReport, onProgress: OnProgress): OnProgress {
  let total: Amounts | undefined
  void whole.then((amounts) => (total = amounts))
  return ({ phase }) => onProgress(progressOf(phase, report, total))
}

export function progressOf(phase: string, report: Amounts, total: Amounts | undefined): Progress {
  const isMany = (total ?? report).bytes < (total ?? report).files * SMALL_BYTES
  if (isMany) return { phase, done: report.files, total: total?.files ?? 0, unit: 'files' }
  return { phase, done: report.bytes, total: total?.bytes ?? 0, unit: 'bytes' }
}
