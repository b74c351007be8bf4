/** Creates the stand-in for the former version of a file, and compares the two (see former-content.ts). */
import type { Time } from '../clock.js'
import type { Replica } from '../replica/replica.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import { cloneUnlinked } from '../tree/clone.js'
import { lastFinalVersion } from '../tree/earlier-version.js'
import type { Inode } from '../tree/inode.js'
import type { Extent } from '../tree/rows.js'
import { slice } from '../tree/seen-file.js'
import { TEMPORARY } from '../tree/system-folder.js'
import { listingByNames, TreeUnits } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'

/** The most extents that a stand-in may have, because it is created in one step. */
const MAX_EXTENTS = 16_384

interface Content {
  size: number
  mtime: Time
  extents: Extent[]
}

/**
 * Where the former version is found until a stand-in holds it. A stand-in is always a state that the file has had in the
 * current order of ops. A late op can be merged in before a version that is not final, which moves its last bytes, so
 * such a version is never cut to the size that it once had.
 */
export type Source =
  /** All of another inode. */
  | { kind: 'inode'; ino: number; size: number }
  /** The first `size` bytes of a file that has only grown since it was at `version`. */
  | { kind: 'prefix'; ino: number; size: number; mtime: Time; version: number }
  /** All of an earlier version, which undo records hold until the change is final. */
  | { kind: 'version'; ino: number; size: number; mtime: Time; version: number }
  /** The first `size` bytes of a version that is final. */
  | { kind: 'final prefix'; ino: number; size: number; mtime: Time; version: number }

/** A source that stays valid although ops that are not final have changed its file in any way. */
export function fixed({ applier, tree }: Replica, source: Source): Source {
  if (source.kind !== 'prefix') return source
  const file = tree.get(source.ino)
  const order = applier.order.to
  return file && order.unsettled.isFinal(source.version)
    ? { ...source, kind: 'final prefix', version: lastFinalVersion(order, file) }
    : { ...source, kind: 'version' }
}

/** Whether the first `size` bytes of a file have far too many extents for a stand-in, even if a change has just split some. */
export function isTooFragmented({ rows }: Tree, file: Inode, size: number): boolean {
  return rows.hasMoreExtentsThan(file.ino, 2 * MAX_EXTENTS, size)
}

/** Creates an unnamed inode with the former content of `inode`, unless that is unknown, incomplete or too large. */
export function createStandIn(replica: Replica, inode: Inode, source: Source): Inode | undefined {
  const { chunks } = replica.tree.rows
  const then = contentOf(replica, source)
  const isMissing = (e: Extent) => (chunks.placeOf(e.chunk)?.seg ?? ELSEWHERE) === ELSEWHERE || chunks.bad.has(e.chunk)
  if (!then || then.size === 0 || then.extents.length > MAX_EXTENTS || then.extents.some(isMissing)) return undefined
  return cloneUnlinked(replica, inode, then)
}

function contentOf({ applier, tree }: Replica, source: Source): Content | undefined {
  const inode = tree.get(source.ino)
  if (!inode || (source.kind === 'inode' && dependsOnOthers(tree, inode))) return undefined
  if (source.kind === 'version' || source.kind === 'final prefix') {
    const then = applier.versionOf(inode, source.version)
    if (!then) return undefined
    const size = source.kind === 'version' ? then.size : source.size
    return { size, mtime: source.mtime, extents: slice(then.extents, 0, size) }
  }
  const now = inode.pending ?? inode
  const { size, mtime } =
    source.kind === 'inode' ? { size: now.size, mtime: { sec: now.mtime, nsec: now.mtimeNs } } : source
  return { size, mtime, extents: slice(tree.rows.extents(inode.ino, 0, size, MAX_EXTENTS + 1), 0, size) }
}

export function isTemporary(tree: Tree, file: Inode): boolean {
  return namesOf(tree, file).some(({ name }) => name.toString('latin1').startsWith(TEMPORARY))
}

/**
 * Whether a program would do harm with the former version of a file beside the new versions of others. A read that
 * fails does none. Git is the exception: it maps its files and dies of a failed read, so lib/git/lock-files.ts guards it instead.
 */
export function dependsOnOthers(tree: Tree, file: Inode): boolean {
  // The header of the new version is usually missing.
  const units = new TreeUnits(tree, listingByNames)
  const kinds = namesOf(tree, file).map(({ parent, name }) => units.of(parent, name.toString('latin1')).kind)
  return kinds.some((kind) => kind === 'database' || kind === 'whole')
}

/** Whether this device has any content of `file` that the former version does not have at the same offset. */
export function hasNewContent({ rows }: Tree, file: Inode, standIn: number): boolean {
  const former = new Set(rows.allExtents(standIn).map(placeOf))
  const extents = rows.extents(file.ino, 0, Infinity, 2 * MAX_EXTENTS)
  return extents.length === 2 * MAX_EXTENTS || extents.some((e) => e.seg !== ELSEWHERE && !former.has(placeOf(e)))
}

/** Whether `file` is its stand-in with something appended. */
export function hasOnlyGrown({ rows }: Tree, file: Inode, standIn: Inode): boolean {
  if (file.size < standIn.size) return false
  const former = rows.allExtents(standIn.ino)
  const now = rows.extents(file.ino, 0, standIn.size, former.length + 1)
  return now.length === former.length && now.every((e, i) => placeOf(e) === placeOf(former[i]))
}

/** All names of a file, decrypted. */
export function namesOf(tree: Tree, file: Inode): { parent: number; name: Buffer }[] {
  return tree.rows.namesOf(file).map(({ parent, key, name }) => ({ parent, name: tree.openName(key, name) }))
}

/** Equal for extents that put the same chunk at the same place in a file. */
function placeOf({ off, chunk, coff }: Extent): string {
  return `${chunk}@${off - coff}`
}
