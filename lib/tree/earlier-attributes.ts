/** Reconstructs the earlier owner, mode and extended attributes of an inode from undo records. */
import { globalIdOf } from './inode.js'
import type { Attributes } from './merge/state.js'
import type { Tree, TreeSealer } from './tree.js'
import type { UndoRecord } from './undo-record.js'

/** Columns in the image of an inode (`rowOf` in inode-cache.ts). */
const MODE = 1
const UID = 3
const GID = 4

/**
 * The attributes that `ino` had before the ops with these records, which are in their order. If `ino` is an alias, one of
 * those ops must have freed its inode, or the result is undefined.
 */
export function earlierAttributes(
  tree: Tree,
  sealer: TreeSealer,
  ino: number,
  records: readonly UndoRecord[],
): Attributes | undefined {
  const images = records.flat().filter((image) => image.t !== 'dentry' && image.ino === ino)
  const inode = tree.rows.resolve(ino) === ino ? tree.get(ino) : undefined
  if (!inode && !images.some((image) => image.t === 'alias' && image.old === 0)) return undefined
  const context = globalIdOf(tree.logIdOf(ino), ino)
  const xattrs = new Map<string, [Buffer, Buffer]>()
  for (const name of inode ? tree.xattrNames(inode) : [])
    xattrs.set(tree.xattrKey(inode!, name).toString('hex'), [name, tree.getXattr(inode!, name)!])
  let owner = inode && { mode: inode.mode, uid: inode.uid, gid: inode.gid }
  for (const image of images.reverse()) {
    if (image.t === 'inode' && image.row) owner = { mode: image.row[MODE], uid: image.row[UID], gid: image.row[GID] }
    if (image.t !== 'xattr') continue
    const [key, { old }] = [image.key.toString('hex'), image]
    if (!old) xattrs.delete(key)
    else
      xattrs.set(key, [
        sealer.openValue('xattr-name', context, old.name),
        sealer.openValue('xattr-value', context, old.value),
      ])
  }
  return owner && { ...owner, xattrs: [...xattrs.values()] }
}
