/**
 * A write follows its file when another device moves it. But a program that overwrites a file without having opened it, as
 * `cp` does, may have written a different document. The moved document then gets its contents back, the new contents go to
 * the name under which they were written, and the user is told.
 */
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { isMove, type Move, type Name } from './recent-ops.js'
import { presentPlace } from './replaced-paths.js'
import type { Scene } from './scene.js'

/** Call it for each file that has been written. */
export function keepOverwritten(scene: Scene, ino: number): void {
  const { tree, ops, places, edits } = scene
  const file = ops.overwritesOf(ino).length > 0 ? tree.get(ino) : undefined
  if (file?.nlink !== 1) return
  const moves = ops.changesOf(ino).filter(isMove)
  for (const { id, base, mtime } of ops.overwritesOf(ino)) {
    const unseen = moves.filter((move) => !ops.isTidying(move.id) && ops.areConcurrent(move.id, id))
    const filed = unseen.at(-1)?.gained
    if (!filed || !isOnlyMoved(scene, file, id) || !places.isOrdinary(file, filed)) continue
    const own = moves.findLast((move) => !unseen.includes(move) && !ops.isTidying(move.id))
    const written = own && !ops.hasSeen(unseen[0].id, own.id) ? own.gained : unseen[0].lost
    if (ops.isSame(written, filed)) continue
    if (!ops.isFilledAfter(filed, id)) {
      const former = scene.versionOf(file, base)
      if (!former?.size || !tree.get(filed.dir)?.nlink || !vacate(scene, file, unseen.at(-1)!, written, id)) continue
      edits.copyVersion(file, { ...former, mtime }, freeName(scene, filed, file))
    }
    const other = places.at(filed)?.inode
    if (other && other !== file) scene.notice({ kind: 'kept-both', ino, other: other.ino, op: id })
    return
  }
}

/** If the other side has also changed, replaced or removed the document, the other rules keep what it wants. */
function isOnlyMoved({ tree, ops }: Scene, { ino }: Inode, write: number): boolean {
  const changes = ops.changesOf(ino)
  const isOther = (id: number): boolean => !ops.isTidying(id) && ops.areConcurrent(id, write)
  const isRemoved = changes.some((change) => !isMove(change) && isOther(change.id))
  const isChanged = ops.writesTo(ino).some((id) => isOther(id) && !ops.isNaming(ino, id))
  return !isRemoved && !isChanged && !tree.rows.conflicts.has(ino)
}

/** Moves the file to the name that its writer gave it, unless it has left the place of the move already. */
function vacate(scene: Scene, file: Inode, { gained }: Move, written: Name, write: number): boolean {
  const { tree, ops, places, edits } = scene
  if (places.at(gained)?.inode !== file) return true
  if (ops.changesOf(file.ino).some(({ id, discarded }) => discarded && ops.hasSeen(id, file.version))) {
    // Only the move has kept it from being deleted, and that move was meant for the former contents.
    edits.remove(file, gained)
    return !places.at(gained)
  }
  const path = presentPlace(scene, written, write)
  const to = path && tree.get(path.dir)?.nlink ? freeName(scene, path, file) : edits.conflictNameAt(gained, file)
  return edits.move(file, gained, to, foldersFrom(tree, written.dir))
}

function freeName({ places, edits }: Scene, place: Name, file: Inode): Name {
  return places.at(place) ? edits.conflictNameAt(place, file) : place
}
