/**
 * Finds what the automatic history can best do without, apart from its oldest changes: short-lived files, and then
 * previous versions. Each kind keeps a share of the history, so that a recent mistake of that kind can still be undone.
 */
import type { History, Holding } from '../tree/history.js'

/** A file that was deleted this soon after it was written is probably build output or a journal. */
const SHORT_LIFE_MS = 3_600_000
const KEPT_SHARE = 0.25
/** A file is busy if its older versions take this share of the history. */
const BUSY_SHARE = 0.01

export interface EvictionHost {
  readonly history: Pick<History, 'holdings'>
  readonly nowMs: number
  /** The size to which the history has to shrink. */
  readonly targetBytes: number
  /** Deletions that were recorded after this time are left out. */
  readonly sparedSinceMs: number
  /** Called between batches. Resolves to false if the work should stop. */
  pause(): Promise<boolean>
}

/** Returns the holdings in the order in which to drop them. */
export async function evictionOrder(host: EvictionHost): Promise<Holding[]> {
  const { history, nowMs, targetBytes, sparedSinceMs } = host
  const shortLived: Holding[] = []
  const versions: Holding[] = []
  // An editor saves an old document as a new file.
  const saved = new Set<Holding['file']>()
  for (let rows = history.holdings(0); rows.length > 0; rows = history.holdings(rows.at(-1)!.n)) {
    for (const row of rows) {
      if (row.isRename) saved.add(row.file)
      const isNew = row.livedMs < SHORT_LIFE_MS && !saved.has(row.file)
      if (row.kind === 'overwritten' || row.kind === 'replaced') versions.push(row)
      else if (row.kind === 'deleted' && isNew && row.sinceMs <= sparedSinceMs) shortLived.push(row)
    }
    if (!(await host.pause())) return []
  }
  const waste = ({ bytes, sinceMs }: Holding): number => bytes * Math.max(1, nowMs - sinceMs + SHORT_LIFE_MS)
  shortLived.sort((a, b) => waste(b) - waste(a))
  const busy = olderOfBusyFiles(versions, targetBytes * BUSY_SHARE)
  const isBusy = new Set(busy)
  const others = versions.filter((version) => !isBusy.has(version))
  return [...allButLast(shortLived, targetBytes * KEPT_SHARE), ...busy, ...allButLast(others, targetBytes * KEPT_SHARE)]
}

/** The busiest file comes first. The latest previous version of each is left out. */
function olderOfBusyFiles(versions: readonly Holding[], leastBytes: number): Holding[] {
  const files = new Map<Holding['file'], Holding[]>()
  for (const version of versions) {
    const known = files.get(version.file)
    if (known) known.push(version)
    else files.set(version.file, [version])
  }
  return [...files.values()]
    .map((all) => all.slice(0, -1))
    .map((older) => ({ older, bytes: older.reduce((sum, { bytes }) => sum + bytes, 0) }))
    .filter(({ bytes }) => bytes >= leastBytes)
    .sort((a, b) => b.bytes - a.bytes)
    .flatMap(({ older }) => older)
}

function allButLast(holdings: readonly Holding[], keptBytes: number): Holding[] {
  let end = holdings.length
  for (let left = keptBytes; end > 0 && holdings[end - 1].bytes <= left; end--) left -= holdings[end - 1].bytes
  return holdings.slice(0, end)
}
