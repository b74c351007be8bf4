import type { Replica } from '../replica/replica.js'
import { ChangeSet } from '../tree/changes.js'
import { Inode } from '../tree/inode.js'

/** Limits the time that this takes when a drive is opened. */
const MAX_IMAGES = 100_000

/** Rebuilds the changes of the entries that are not final yet, from their undo records. Omits the `known` inodes. */
export function unsettledChanges({ engine, tree }: Replica, known: ReadonlyMap<number, unknown>): ChangeSet {
  const changes = new ChangeSet()
  for (let i = 0, images = 0; images < MAX_IMAGES; i++) {
    const entry = engine.unsettled(i)
    if (!entry) break
    for (const { op } of entry.ops) changes.applied(op)
    for (const im of entry.ops.flatMap(({ op, record }) => (op.type === 'repack' ? [] : record))) {
      images++
      if (im.t === 'dentry') {
        if (!known.has(tree.rows.dentry(im.parent, im.key))) changes.dentry(im.parent, im.key, im.old)
      } else if (im.t === 'extent') changes.extents(im.ino, im.off, im.off + (im.old?.len ?? 1))
      else if (im.t === 'xattr') changes.xattr(im.ino, im.key)
      else if (im.t === 'inode' && !known.has(im.ino)) {
        changes.inode(im.ino, im.row && inodeOf(im.ino, im.row))
      }
    }
  }
  return changes
}

/** Rebuilds the inode fields that watchers can see from a row in an undo record (rowOf in tree/inode-cache.ts). */
function inodeOf(ino: number, row: number[]): Inode {
  const [, mode, nlink, uid, gid, , size, parent, version, , , mtime, mtimeNs, ctime, ctimeNs] = row
  return Object.assign(new Inode(ino), { mode, nlink, uid, gid, size, parent, version, mtime, mtimeNs, ctime, ctimeNs })
}
