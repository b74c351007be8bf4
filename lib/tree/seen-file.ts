/** Describes and compares the contents of files as this device has them, with the runs of all appends that are not final. */
import { knob } from '../knobs.js'
import { MAX_TAIL_EXTENTS, type SeenFile } from '../log/basis.js'
import { digestOf } from './extent-digest.js'
import { WAS_APPENDED_TO, type Inode } from './inode.js'
import { digestStart, sizeOf, slice } from './merge/contents.js'
import type { Extent, Rows } from './rows.js'
import type { Tree } from './tree.js'

export { sizeOf, slice }

/** The longest tail that this device puts into a basis. */
const TAIL_EXTENTS = knob('seen-file.TAIL_EXTENTS', MAX_TAIL_EXTENTS)

/** The version that holds the file's content up to the first append that is not final. */
export function rootOf(rows: Rows, inode: Inode): number {
  return rows.appended.root(inode.ino) ?? inode.version
}

/**
 * The file as it is now, for an op that keeps its first `keptBytes`. A tail that is too long for one op is left out,
 * and further ops have to write it (BasisNotes.followers).
 */
export function describe(rows: Rows, inode: Inode, keptBytes: number): SeenFile {
  const size = sizeOf(inode)
  const root = rootOf(rows, inode)
  if (!(inode.flags & WAS_APPENDED_TO)) return { root, size }
  const from = rows.appended.first(inode.ino)?.off ?? size
  const extents = extentsOf(rows, inode, digestStart(from), size)
  const kept = slice(extents, from, Math.min(size, keptBytes))
  const tail = (kept.length > TAIL_EXTENTS.value ? [] : kept).map(({ off, len, coff, chunk }) => {
    const { id, h, len: chunkLen } = rows.chunks.identity(chunk)!
    return { off, len, coff, chunk: { id, h, len: chunkLen } }
  })
  return { root, size, appended: { from, digest: digestOf(rows, extents), tail } }
}

/** Whether the file has the root, the size and the end that a basis describes. */
export function isAsDescribed(rows: Rows, inode: Inode, { root, size, appended }: SeenFile): boolean {
  if (rootOf(rows, inode) !== root || sizeOf(inode) !== size) return false
  return !appended || digestOf(rows, extentsOf(rows, inode, digestStart(appended.from), size)).equals(appended.digest)
}

/** Whether two different files have the same extents, or two symlinks the same target. `from`: see Rows.hasSameExtents. */
export function hasSameContent(tree: Tree, a: Inode, b: Inode, from = 0): boolean {
  if (a === b) return false
  if (a.isLink && b.isLink) return tree.readlink(a).equals(tree.readlink(b))
  return a.isFile && b.isFile && sizeOf(a) === sizeOf(b) && tree.rows.hasSameExtents(a, b, from)
}

export function extentsOf(rows: Rows, inode: Inode, from: number, to: number): Extent[] {
  return from < to ? slice(rows.extentsBetween(inode.ino, from, to), from, to) : []
}
