/**
 * An edit follows its file when another device moves the file or its folder. If that device has put a different file at
 * the path, the author would find that one and miss the edit. Beside a new file, the edit then also appears as a conflict
 * copy. A document that the author knew as a different one gets no such copy, because resolving it would delete that document.
 */
import { foldersUpFrom } from '../git/directories.js'
import { foldersAbove, foldersFrom } from '../tree/inode-permissions.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Permissions } from '../tree/permissions.js'
import { hasSameContent, rootOf } from '../tree/seen-file.js'
import { isKnownDocument } from './document-versions.js'
import { isMove, type Name } from './recent-ops.js'
import type { Scene } from './scene.js'

/** Call it for each file that has been written. Appended lines follow their file, as in a rotated log. */
export function copyToFormerPath(scene: Scene, ino: number): void {
  const { tree, places, edits } = scene
  const file = tree.get(ino)
  if (!file?.isFile || file.nlink === 0 || file.size === 0 || tree.rows.conflicts.has(ino)) return
  const write = rootOf(tree.rows, file)
  const around = [file, ...foldersUpFrom(tree, places.parentOf(file))]
  if (!around.some((inode) => placeBefore(scene, inode, write))) return
  if (file.nlink > 1) return noticeTakenLinks(scene, file, write)

  const left = foldersAbove(tree, file)
  const place = pathOf(scene, file, write, left, new Set())
  const other = place && usurperAt(scene, place, file, write)
  if (!place || !other || !places.isOrdinary(file, places.of(file))) return
  if (isKnownDocument(scene, other, ino, write)) scene.notice({ kind: 'path-taken', ino, other: other.ino, op: write })
  else edits.copy(file, edits.conflictNameAt(place, file), left)
}

/** A copy would not be one of the hard links, so the user is only told that one of their paths has another file. */
function noticeTakenLinks(scene: Scene, file: Inode, write: number): void {
  const { tree, ops, places } = scene
  const names = tree.rows
    .namesOf(file)
    .map(({ parent, key, name }) => ({ dir: parent, name: tree.openName(key, name).toString('latin1') }))
  if (!names.some((name) => places.isOrdinary(file, name))) return
  const moves = ops.changesOf(file.ino).filter(isMove)
  const former = moves.flatMap(({ id, lost }) => (ops.areConcurrent(id, write) ? lost : []))
  for (const name of [...names, ...former]) {
    const place = presentPlace(scene, name, write)
    const other = place && usurperAt(scene, place, file, write)
    if (other) scene.notice({ kind: 'path-taken', ino: file.ino, other: other.ino, op: write })
  }
}

/** The different file that has taken the former path of `file`, without knowledge of `write`. */
function usurperAt({ tree, ops, places }: Scene, place: Name, file: Inode, write: number): Inode | undefined {
  const there = places.at(place)
  if (!there?.inode.isFile || there.inode === file || ops.isTidying(write)) return undefined
  const isKnown = ops.hasSeen(there.op, write) || ops.isFilledAfter(place, write)
  if (isKnown || hasSameContent(tree, file, there.inode)) return undefined
  return places.isOrdinary(there.inode, place) ? there.inode : undefined
}

/**
 * The place that the author of `write` knew for a file or folder, if a concurrent op has moved it. It counts as not moved
 * if a device has given it a name since, with knowledge of the write.
 */
export function placeBefore(scene: Scene, inode: Inode, write: number): Name | undefined {
  const last = scene.ops.changesOf(inode.ino).findLast(({ gained }) => gained)
  return last && scene.ops.areConcurrent(last.id, write) ? knownPlace(scene, inode, write) : undefined
}

/** The place that the author of `write` knew for a file or folder, if a concurrent op has changed its name. */
function knownPlace({ ops }: Scene, { ino }: Inode, write: number): Name | undefined {
  const changes = ops.changesOf(ino)
  const unseen = changes.filter(({ id }) => ops.areConcurrent(id, write))
  const ownMove = unseen.length > 0 ? changes.findLast((one) => isMove(one) && ops.hasSeen(write, one.id)) : undefined
  return ownMove?.gained ?? unseen.find(({ lost }) => lost)?.lost
}

/** `presentPlace` for the name that the author of `write` knew for a file or folder. */
function pathOf(scene: Scene, inode: Inode, write: number, left: Permissions[], below: Set<Inode>): Name | undefined {
  const { ops, places } = scene
  // A folder that dfs has moved back may have lost its name to a namesake.
  const last = ops.changesOf(inode.ino).findLast(({ gained }) => gained)
  const former = inode.isDir && last && ops.isTidying(last.id) ? knownPlace : placeBefore
  const place = former(scene, inode, write) ?? (inode.nlink > 0 ? places.of(inode) : places.lastOf(inode))
  return place && presentPlace(scene, place, write, left, below)
}

/**
 * Follows the path that the author of `write` saw through the present tree. Where nothing has taken the place of a moved
 * folder, it follows that folder. Adds the permissions of the author's folders to `left`.
 */
export function presentPlace(
  scene: Scene,
  { dir, name }: Name,
  write: number,
  left: Permissions[] = [],
  below = new Set<Inode>(),
): Name | undefined {
  const { tree, ops, places } = scene
  const folder = tree.get(dir)
  if (!folder || below.has(folder)) return undefined
  if (folder.ino === ROOT_INO) return { dir, name }
  left.push(...foldersFrom(tree, dir))
  const above = pathOf(scene, folder, write, left, below.add(folder))
  const successor = above && places.at(above)
  return { dir: successor?.inode.isDir && !ops.hasSeen(successor.op, write) ? successor.inode.ino : dir, name }
}
