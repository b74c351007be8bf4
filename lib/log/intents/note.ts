/** What each commit says about the intent ring: the key `intents` of `meta` (docs/internals/formats.md, "Intent ring"). */
import { fail } from '../../errors.js'
import type { IntentCipher } from '../../seal/intents.js'
import type { Database } from '../../store/index/database.js'
import type { EntrySealer } from '../log.js'
import type { Place, Run } from './ring.js'

const VERSION = 1
const KEY_AAD = Buffer.from('dfs intent key')

/** A run with its key sealed, in base64. */
export interface NotedRun {
  first: number
  cipher: IntentCipher
  key: string
}

export interface Note {
  /** The number of this commit. */
  commit: number
  /** The number of the last record before it. The index has its changes and all earlier ones, except those in `still`. */
  last: number
  /** The first record that is needed. */
  tail: Place
  /** For each file with unflushed changes: its number in the records, its first needed record, and its inode now. */
  still: [file: number, from: number, ino: number][]
  /** The number of the last redo record before this commit. */
  redo: number
  runs: NotedRun[]
  /** The number of starts that have replayed the changes in `still` without getting them flushed. */
  starts: number
}

/** Throws STORE_NEWER for a later format. */
export function readNote(db: Database): Note | undefined {
  const text = db.getMeta('intents')
  const note = text === undefined ? undefined : (JSON.parse(text) as Note & { version: number })
  if (note && note.version !== VERSION)
    throw fail('STORE_NEWER', 'the store was last used by a newer version of dfs; upgrade dfs')
  return note
}

export function writeNote(db: Database, note: Note): void {
  db.setMeta('intents', JSON.stringify({ version: VERSION, ...note }))
}

export function sealRun(sealer: Pick<EntrySealer, 'sealOps'>, { first, cipher, key }: Run): NotedRun {
  return { first, cipher, key: sealer.sealOps(key, KEY_AAD).toString('base64') }
}

/** Omits a run whose key cannot be opened. Its records then count as missing. */
export function openRuns(sealer: Pick<EntrySealer, 'openOps'>, runs: readonly NotedRun[]): Run[] {
  return runs.flatMap((run) => {
    try {
      return { ...run, key: sealer.openOps(Buffer.from(run.key, 'base64'), KEY_AAD) }
    } catch {
      return []
    }
  })
}
