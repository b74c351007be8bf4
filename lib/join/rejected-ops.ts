/**
 * Takes the rejected changes of removed devices out of a former index, before a resync compares it with the new one
 * (rebase.ts). Otherwise a stolen device could destroy what only this device had, or have its own changes reapplied under
 * this device's name.
 *
 * An op is undone unless a later op that stays has changed the same rows. Final ops have no undo records, and stay too.
 */
import { INO_HIGH } from '../log/ops.js'
import { decodeUndo, type Image, type UndoRecord } from '../tree/undo-record.js'
import { undo } from '../tree/undo.js'
import type { FormerIndex } from './former-index.js'

/** Leaves a transaction open, which closing the index rolls back. The file stays as it was for another attempt. */
export function undoRejected(old: FormerIndex): void {
  const [{ sql }, { tree, isRejected, hasRemovedLogs }] = [old.db, old]
  if (!hasRemovedLogs) return
  const entries = sql.prepare('SELECT key, id, inc, seq, first FROM placed ORDER BY key DESC, id DESC').raw(true).all()
  const undoOf = sql.prepare('SELECT undo FROM placed WHERE key = ? AND id = ?').pluck()
  const changed = new Set<string>()
  sql.exec('BEGIN')
  for (const [key, id, inc, seq, first] of entries as [number, Buffer, number, number, number][]) {
    const records = decodeUndo(undoOf.get(key, id) as Buffer)
    const ops = tree.rows.repacks.size > 0 ? old.readableOps(inc, seq) : []
    for (let i = records.length - 1; i >= 0; i--) {
      // A member's repack of a rejected write is no reason to keep that write.
      const isUnwanted = isRejected(inc * INO_HIGH + first + i) || ops[i]?.type === 'repack'
      if (isUnwanted && !isBuiltOn(records[i], changed)) undo(tree.rows, records[i])
      else for (const image of records[i]) changed.add(rowOf(image))
    }
  }
  tree.rows.flush()
}

/** All rows of an inode count as one. Changes of a directory's names are independent of each other. */
function rowOf(image: Image): string {
  if (image.t === 'dentry') return `${image.parent}/${image.key.toString('latin1')}`
  return image.t === 'names' ? `${image.ino}/` : String(image.ino)
}

function isBuiltOn(record: UndoRecord, changed: ReadonlySet<string>): boolean {
  return record.some(
    (image) =>
      image.t !== 'names' && (changed.has(rowOf(image)) || (image.t === 'inode' && changed.has(`${image.ino}/`))),
  )
}
