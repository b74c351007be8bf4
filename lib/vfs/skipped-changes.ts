/** Remembers, for `dfs status`, the paths whose last changes could not be replayed after a crash. */
import type { Clock } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import { EntrySealer } from '../seal/entry.js'
import type { Database } from '../store/index/database.js'

const AAD = Buffer.from('dfs skipped changes')
const SHOWN_MS = 7 * 86_400_000
const MAX_PATHS = 20
const NOTHING: Skipped = { atMs: 0, paths: [], more: 0 }
const DAMAGED =
  'after a crash, dfs found a damaged or incomplete record of the last changes; check the files that were saved just before it, and the disk'

interface Skipped {
  atMs: number
  paths: string[]
  /** The number of further paths. */
  more: number
  /** Further changes may be lost, whose paths are not known. */
  isDamaged?: true
}

export interface SkippedChangesHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly clock: Pick<Clock, 'nowMs'>
}

/** Writes within the open transaction. */
export function noteSkipped(host: SkippedChangesHost, path: string): void {
  const before = skippedIn(host) ?? NOTHING
  if (before.paths.includes(path)) return
  save(
    host,
    before.paths.length < MAX_PATHS
      ? { ...before, paths: [...before.paths, path] }
      : { ...before, more: before.more + 1 },
  )
}

/** Notes that a log was damaged. Writes within the open transaction. */
export function noteDamage(host: SkippedChangesHost): void {
  save(host, { ...(skippedIn(host) ?? NOTHING), isDamaged: true })
}

/** `shown` turns a path into the one that users know. */
export function skippedWarnings(host: SkippedChangesHost, shown = (path: string): string => path): string[] {
  const { paths, more, isDamaged } = skippedIn(host) ?? NOTHING
  const list = paths.map(shown).join(', ') + (more > 0 ? ` and ${more} more` : '')
  return [
    ...(isDamaged ? [DAMAGED] : []),
    ...(list ? [`dfs could not recover the last changes to ${list} after a crash; check these files`] : []),
  ]
}

function save({ db, keys, clock }: SkippedChangesHost, skipped: Skipped): void {
  const plain = Buffer.from(JSON.stringify({ ...skipped, atMs: clock.nowMs() }))
  db.setMeta('intents_skipped', new EntrySealer(keys).sealOps(plain, AAD))
}

function skippedIn({ db, keys, clock }: SkippedChangesHost): Skipped | undefined {
  const sealed = db.getMeta('intents_skipped')
  const skipped = sealed && (JSON.parse(new EntrySealer(keys).openOps(sealed, AAD).toString()) as Skipped)
  return skipped && Math.abs(clock.nowMs() - skipped.atMs) < SHOWN_MS ? skipped : undefined
}
