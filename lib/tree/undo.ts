/** Takes an op back: puts the rows that it changed back as its undo record has them. */
import type { Rows } from './rows.js'
import type { UndoRecord } from './undo-record.js'

/** Puts the images back, last first. */
export function undo(rows: Rows, record: UndoRecord): void {
  // The op has changed the attributes of a removed file, which has been freed since.
  const [first] = record
  if (first?.t === 'inode' && first.row && !rows.get(first.ino)) return
  const recorder = rows.recorder
  rows.recorder = null
  for (let i = record.length - 1; i >= 0; i--) {
    const im = record[i]!
    switch (im.t) {
      case 'inode': rows.restoreInode(im.ino, im.row); break
      case 'dentry':
        if (im.old) rows.setDentry(im.parent, im.key, im.old.name, im.old.ino, im.old.op)
        else rows.removeDentry(im.parent, im.key)
        break
      case 'extent': rows.restoreExtent(im.ino, im.off, im.old); break
      case 'xattr': rows.setXattr(im.ino, im.key, im.old); break
      case 'target': rows.setTarget(im.ino, im.old); break
      case 'orphan':
        if (im.old) rows.addOrphan(im.ino, im.old)
        else rows.removeOrphan(im.ino)
        break
      case 'alias': rows.setAlias(im.ino, im.old); break
      case 'conflict': rows.setConflict(im.ino, im.old); break
      case 'names': rows.restoreNames(im.ino, im.links, im.old); break
      case 'run': rows.appended.set(im.ino, im.op, im.old); break
    }
  }
  rows.recorder = recorder
}
