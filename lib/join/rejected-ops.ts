/**
 * Takes the rejected changes of removed devices out of a former index, before a resync compares it with the new one
 * (rebase.ts). Otherwise a stolen device could destroy what only this device had, or have its own changes reapplied under
 * this device's name.
 *
 * An op is undone unless a later op that stays has changed the same rows. A mere change of attributes does not count, or it
 * would keep the late writes to a database but not those to its journal. Final ops have no undo records, and stay too.
 */
import { INO_HIGH, type Op, type SetAttrOp } from '../log/ops.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { decodeUndo, type Image, type UndoRecord } from '../tree/undo-record.js'
import { undo } from '../tree/undo.js'
import type { FormerIndex } from './former-index.js'

/** The ops that are not final, with the last one first. Yields nothing unless the index has the log of a removed device. */
export function* undoableOps(old: FormerIndex): Generator<{ id: number; op: Op | undefined; record: UndoRecord }> {
  if (!old.hasRemovedLogs) return
  const { sql } = old.db
  const entries = sql.prepare('SELECT key, id, inc, seq, first FROM placed ORDER BY key DESC, id DESC').raw(true).all()
  const undoOf = sql.prepare('SELECT undo FROM placed WHERE key = ? AND id = ?').pluck()
  for (const [key, id, inc, seq, first] of entries as [number, Buffer, number, number, number][]) {
    const records = decodeUndo(undoOf.get(key, id) as Buffer)
    const ops = old.readableOps(inc, seq)
    for (let i = records.length - 1; i >= 0; i--)
      yield { id: inc * INO_HIGH + first + i, op: ops.at(i), record: records[i] }
  }
}

/**
 * The ops on the files in `kept` stay. Leaves a transaction open, which closing the index rolls back, so the file stays as it
 * was for another attempt.
 */
export function undoRejected(old: FormerIndex, kept: ReadonlySet<number>): void {
  const { tree, isRejected, hasRemovedLogs } = old
  if (!hasRemovedLogs) return
  const changed = new Set<string>()
  const attributes = new Map<number, Partial<Inode>>()
  old.db.sql.exec('BEGIN')
  for (const { id, op, record } of undoableOps(old)) {
    // A member's repack of a rejected write is no reason to keep that write.
    const isKept = op !== undefined && 'ino' in op && kept.has(op.ino)
    const isUnwanted = (isRejected(id) && !isKept) || op?.type === 'repack'
    if (isUnwanted && !isBuiltOn(record, changed)) undo(tree.rows, record)
    else if (!isUnwanted && op?.type === 'setattr' && record.every((image) => image.t === 'inode'))
      for (const { ino } of record) attributes.set(ino, { ...setBy(op, tree.get(ino)), ...attributes.get(ino) })
    else for (const image of record) changed[isFreeAgain(tree, image) ? 'delete' : 'add'](rowOf(image))
  }
  for (const [ino, values] of attributes) {
    const inode = tree.get(ino)
    if (!inode) continue
    tree.rows.touch(inode)
    Object.assign(inode, values)
  }
  tree.rows.flush()
}

/** The present values of the attributes that an op has set. */
function setBy(op: SetAttrOp, inode: Inode | undefined): Partial<Inode> {
  if (!inode) return {}
  const { mode, uid, gid, atime, atimeNs, mtime, mtimeNs } = inode
  return {
    ...(op.mode !== undefined && { mode }),
    ...(op.uid !== undefined && { uid }),
    ...(op.gid !== undefined && { gid }),
    ...(op.atime && { atime, atimeNs }),
    ...(op.mtime && { mtime, mtimeNs }),
  }
}

/** All rows of an inode count as one. Changes of a directory's names are independent of each other. */
function rowOf(image: Image): string {
  if (image.t === 'dentry') return `${image.parent}/${image.key.toString('latin1')}`
  return image.t === 'names' ? `${image.ino}/` : String(image.ino)
}

/** A name that later ops have only used in passing, as that of a journal, does not stand in the way of its former file. */
function isFreeAgain(tree: Tree, image: Image): boolean {
  if (image.t !== 'dentry' || image.old || !tree.get(image.parent)?.nlink) return false
  return !tree.rows.named(image.parent, image.key)
}

function isBuiltOn(record: UndoRecord, changed: ReadonlySet<string>): boolean {
  return record.some(
    (image) =>
      image.t !== 'names' && (changed.has(rowOf(image)) || (image.t === 'inode' && changed.has(`${image.ino}/`))),
  )
}
