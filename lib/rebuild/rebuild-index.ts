/**
 * Replaces a damaged index by a new one with the rows that are intact (docs/internals/rebuilding.md). The new index is
 * sound for SQLite. If it lacks anything that the tree depends on, it has a record of that (LostRows).
 */
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fail } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Device } from '../keys/device.js'
import { copyIntactRows, UNKNOWN_TABLES } from '../store/index/copy-intact.js'
import { addNotes, DAMAGE_ADVICE, forgetDamagedPages, hasNote, type NoteKind } from '../store/index/damage-notes.js'
import { countAffected, lostRowsOf, type LostRows } from '../store/index/lost-rows.js'
import { RawPages } from '../store/index/raw-pages.js'
import { TABLE_SCOPE } from '../store/index/scopes.js'
import { hasRoomForCopy, replaceIndex } from '../store/replace-index.js'
import { copyFileSync, linkSync, rmSync, writeFileSync } from '../util/store-fs.js'
import { checkpointDamaged } from './checkpoint-damaged.js'
import { cutHistory, dropLostSteps, HISTORY_TABLES } from './cut-history.js'
import { DamagedIndex } from './damaged-index.js'
import {
  dropUndoRecords,
  hasPeers,
  lacksOpenEntries,
  restoreCounters,
  restoreIdentity,
  restoreLogs,
} from './restore-records.js'
import { restoreOrder } from './restore-order.js'
import { restoreStorage } from './restore-storage.js'
import { recountReferences, restoreTree, TREE_TABLES, type AffectedInodes } from './restore-tree.js'

/** The damaged index stays under this name for a while, if it has lost rows. */
export const DAMAGED_INDEX = 'damaged.db'

/** Tables of the drive without which this device can still sync. */
const DISPENSABLE = [...HISTORY_TABLES, 'log', 'dropped_hash']
/** Tables of the device without which it cannot. */
const INDISPENSABLE = ['counter', 'chunk_inline', 'membership', 'backend', 'object', UNKNOWN_TABLES]
const SETTINGS_TABLES = ['meta', 'pin', 'pinned_name', 'backend', UNKNOWN_TABLES]
const UNAFFECTED: AffectedInodes = { missing: [], incomplete: [], closed: [], renamed: [] }

export interface RebuiltStore {
  dir: string
  keys: DriveKeys
  device: Device
}

/**
 * Call it while the store is locked, and its index closed. Throws ENOSPC if there is no room for a second index. If nothing
 * can be read, the file may not be the index at all, so this throws STORE_DAMAGED unless the user has asked for a repair.
 */
export function rebuildIndex(store: RebuiltStore): void {
  const path = join(store.dir, 'index.db')
  const isAsked = hasNote(path, 'asked')
  if (isAsked && !existsSync(path)) writeFileSync(path, '', { mode: 0o600 })
  const hasCrashed = existsSync(`${path}-wal`)
  checkpointDamaged(path)
  if (!hasRoomForCopy(path))
    throw fail(
      'ENOSPC',
      'the disk has no room to rebuild the damaged index; free some space on it, then run dfs repair',
    )
  const pages = new RawPages(path)
  try {
    const notes = replaceIndex(path, (sql) => {
      const index = new DamagedIndex(sql, copyIntactRows(pages, sql), store)
      if (index.gaps.size === 0) return []
      const isBlank = index.value('SELECT 1 FROM meta UNION ALL SELECT 1 FROM incarnation') === undefined
      if (isBlank && !isAsked) throw fail('STORE_DAMAGED', `cannot read the index ${path}; ${DAMAGE_ADVICE}`)
      keepDamaged(path, join(store.dir, DAMAGED_INDEX))
      // The redo file and the intent ring are found through `meta`.
      return [...restore(index), ...(hasCrashed && index.hasLost('meta') ? (['lost'] as const) : [])]
    })
    forgetDamagedPages(path)
    addNotes(path, 'rebuilt', ...notes)
  } finally {
    pages.close()
  }
}

function keepDamaged(path: string, kept: string): void {
  rmSync(kept, { force: true })
  try {
    linkSync(path, kept)
  } catch {
    copyFileSync(path, kept)
  }
}

/** Returns the kinds of loss that the user has to be told of. */
function restore(index: DamagedIndex): NoteKind[] {
  const notes: NoteKind[] = index.hasLost(...SETTINGS_TABLES) ? ['settings'] : []
  const hasOrder = !index.keys.canRead || !index.hasLost('meta') || restoreOrder(index)
  restoreIdentity(index)
  // These are derived again.
  index.deleteMeta('factor_dirs', 'lacking_plan', 'scrub_problems')
  if (index.hasLost('chunk')) index.clear('lacking', 'chunk_bad')
  if (!index.keys.canRead) restoreStorage(index)
  restoreLogs(index)
  if (!index.keys.canRead) return notes
  restoreCounters(index)

  const lost = [...index.gaps.keys()]
  const isOfDrive = (table: string): boolean => TABLE_SCOPE[table as keyof typeof TABLE_SCOPE] === 'drive'
  const isApart =
    lacksOpenEntries(index) ||
    lost.some((table) => INDISPENSABLE.includes(table) || (isOfDrive(table) && !DISPENSABLE.includes(table)))
  const hasTreeLoss = index.hasLost(...TREE_TABLES)
  const dropsUndo = lacksOpenEntries(index) || hasTreeLoss || index.hasLost('placed', 'seen', 'log_head', 'meta')
  const hasOpenEntries =
    index.getMeta('shared') === 1 && (index.hasLost('placed') || index.value('SELECT 1 FROM placed') !== undefined)
  if (dropsUndo) dropUndoRecords(index)
  if (cutHistory(index, dropsUndo && hasOpenEntries) || index.hasLost('meta')) notes.push('history')
  const affected = hasTreeLoss ? restoreTree(index) : UNAFFECTED
  if (hasTreeLoss) dropLostSteps(index)
  recountReferences(index)

  const before = lostRowsOf(index)
  const rows: LostRows = {
    hasPeers: hasPeers(index),
    ...((!hasOrder || before?.lacksOrder) && { lacksOrder: true }),
    ...UNAFFECTED,
    tables: [...new Set([...(before?.tables ?? []), ...lost])],
  }
  for (const kind of Object.keys(UNAFFECTED) as (keyof AffectedInodes)[])
    rows[kind] = [...new Set([...(before?.[kind] ?? []), ...affected[kind]])]
  if (before || !hasOrder || countAffected(rows) > 0 || (rows.hasPeers && isApart))
    index.setMeta('lost_rows', JSON.stringify(rows))
  else index.run('DELETE FROM log WHERE seq < (SELECT first FROM log_head WHERE inc = log.inc)')
  return notes
}
