/** Brings kept clones (lib/vfs/kept-clones.ts) from the former index into the new one, after a resync. */
import type { DriveKeys } from '../keys/derive.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'
import type { Inode } from '../tree/inode.js'
import { treeSealer } from '../tree/sealer.js'
import { xattrsOf } from '../tree/writer/original.js'
import { CLONE_LISTS, clonesIn, saveClones, type KeptClone } from '../vfs/kept-clones.js'
import { FormerIndex } from './former-index.js'
import type { Content } from './readable-content.js'

/** Writes within the open transaction, which must also note that the resync has ended. */
export function carryClones(before: Database, replica: Replica, keys: DriveKeys, device: Buffer): void {
  for (const list of CLONE_LISTS) {
    const former = clonesIn(before, keys, list)
    if (former.length === 0) continue
    const old = new FormerIndex(before, replica, keys, treeSealer(keys), device)
    const carried = former.map((kept) => carry(old, replica, kept))
    saveClones(replica, keys, list, [...carried, ...clonesIn(replica.db, keys, list)])
  }
}

function carry(old: FormerIndex, replica: Replica, { clone, ino, version, dir, ...rest }: KeptClone): KeptClone {
  const was = old.tree.get(clone)!
  return {
    ...rest,
    clone: cloneFormer(old, replica, was, { size: was.size, extents: old.tree.rows.allExtents(clone) }).ino,
    ino: old.now(ino)?.ino ?? 0,
    version: version === undefined ? undefined : old.number(version),
    dir: old.now(dir)?.ino ?? 0,
  }
}

/** Creates an inode without a name, with the attributes of a former file, and content from former chunks. */
export function cloneFormer(old: FormerIndex, replica: Replica, like: Inode, { size, extents }: Content): Inode {
  const { tree, journal } = replica
  const { mode, uid, gid, mtime: sec, mtimeNs: nsec } = like
  const clone = tree.createUnlinked({ ino: journal.spareIno(), mode, uid, gid, rdev: 0, time: { sec, nsec } })
  tree.rows.touch(clone)
  clone.size = size
  for (const { off, len, chunk, coff } of extents)
    tree.rows.addExtent(clone, off, len, replica.chunkNumber(old.chunk(chunk)), coff)
  for (const [name, value] of xattrsOf(old.tree, like)) tree.putXattr(clone, name, value)
  journal.touched()
  return clone
}
