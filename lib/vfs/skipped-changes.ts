/** Remembers, for `dfs status`, the paths whose last changes could not be replayed after a crash. */
import type { Clock } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import { EntrySealer } from '../seal/entry.js'
import type { Database } from '../store/index/database.js'

const AAD = Buffer.from('dfs skipped changes')
const SHOWN_MS = 7 * 86_400_000
const MAX_PATHS = 20

interface Skipped {
  atMs: number
  paths: string[]
  /** The number of further paths. */
  more: number
}

export interface SkippedChangesHost {
  readonly db: Database
  readonly keys: DriveKeys
  readonly clock: Pick<Clock, 'nowMs'>
}

/** Writes within the open transaction. */
export function noteSkipped(host: SkippedChangesHost, path: string): void {
  const { paths, more } = skippedIn(host) ?? { paths: [] as string[], more: 0 }
  if (paths.includes(path)) return
  const skipped = { atMs: host.clock.nowMs(), paths: [...paths, path].slice(0, MAX_PATHS), more }
  if (paths.length === MAX_PATHS) skipped.more++
  host.db.setMeta('intents_skipped', new EntrySealer(host.keys).sealOps(Buffer.from(JSON.stringify(skipped)), AAD))
}

/** Returns at most one warning. `shown` turns a path into the one that users know. */
export function skippedWarnings(host: SkippedChangesHost, shown = (path: string): string => path): string[] {
  const skipped = skippedIn(host)
  if (!skipped) return []
  const list = skipped.paths.map(shown).join(', ') + (skipped.more > 0 ? ` and ${skipped.more} more` : '')
  return [`dfs could not recover the last changes to ${list} after a crash; check these files`]
}

function skippedIn({ db, keys, clock }: SkippedChangesHost): Skipped | undefined {
  const sealed = db.getMeta('intents_skipped')
  const skipped = sealed && (JSON.parse(new EntrySealer(keys).openOps(sealed, AAD).toString()) as Skipped)
  return skipped && Math.abs(clock.nowMs() - skipped.atMs) < SHOWN_MS ? skipped : undefined
}
