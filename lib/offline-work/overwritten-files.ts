/**
 * A write follows its file when another device moves it. But a program that overwrites a file without having opened it, as
 * `cp` does, may have written a different document. The version that was moved then comes back at the place of the move,
 * the new contents go to the name under which they were written, and the user is told.
 */
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import type { Extent } from '../tree/merge/state.js'
import { PRIVATE_FOLDER } from '../tree/permissions.js'
import { isMove, type Move, type Name, type Overwrite } from './recent-ops.js'
import { presentPlace } from './replaced-paths.js'
import type { Scene } from './scene.js'

interface Clash {
  file: Inode
  write: Overwrite
  /** The last move that the write had not seen. */
  move: Move
  /** The name that the writing device has given the file. */
  written: Name
}

/** Call it for each file that has been written, before the rules that let a save follow its document. */
export function keepOverwritten(scene: Scene, ino: number): void {
  const { tree, ops, places } = scene
  const file = tree.get(ino)
  if (!file || file.nlink > 1) return
  const clashes = ops.overwritesOf(ino).flatMap((write) => clashOf(scene, file, write) ?? [])
  const clash = clashes.at(0)
  if (!clash) return
  const [{ id }, filed] = [clash.write, clash.move.gained]
  if (!clashes.some(({ write }) => ops.isFilledAfter(filed, write.id))) separate(scene, clash)
  const other = places.at(filed)?.inode
  if (other && other !== file) scene.notice({ kind: 'kept-both', ino, other: other.ino, op: id })
}

function clashOf(scene: Scene, file: Inode, write: Overwrite): Clash | undefined {
  const { tree, ops, places } = scene
  const moves = ops
    .changesOf(file.ino)
    .filter((change) => !ops.isTidying(change.id))
    .filter(isMove)
  const unseen = moves.filter(({ id }) => ops.areConcurrent(id, write.id))
  const move = unseen.at(-1)
  if (!move || !tree.get(move.gained.dir)?.nlink || !places.isVisible(file, move.gained)) return undefined
  const own = moves.findLast((one) => !unseen.includes(one) && !ops.hasSeen(unseen[0].id, one.id))
  const written = own?.gained ?? unseen[0].lost
  return ops.isSame(written, move.gained) || hasMovedOn(scene, file, write, move)
    ? undefined
    : { file, write, move, written }
}

/** Whether the moved version has been edited, replaced or deleted since. The other rules then keep what is wanted. */
function hasMovedOn({ ops }: Scene, { ino }: Inode, write: Overwrite, move: Move): boolean {
  const isOther = (id: number): boolean => !ops.isTidying(id) && ops.areConcurrent(id, write.id)
  const isRemoved = ops.changesOf(ino).some((one) => !isMove(one) && isOther(one.id) && ops.hasSeen(one.id, move.id))
  const isReplaced = ops.stepsFrom(ino).some(({ id }) => isOther(id) && ops.hasSeen(id, move.id))
  const isEdit = (id: number): boolean =>
    !ops.isNaming(ino, id) &&
    !ops.isAppend(id) &&
    (!ops.areConcurrent(id, move.id) || !ops.overwritesOf(ino).some((one) => one.id === id || ops.hasSeen(id, one.id)))
  return isRemoved || isReplaced || ops.writesTo(ino).some((id) => isOther(id) && isEdit(id))
}

function separate(scene: Scene, clash: Clash): void {
  const { tree, ops, places, edits } = scene
  const { file, write, move } = clash
  const former = scene.versionOf(file, write.base)
  if (!former?.size) return
  const present = tree.rows.allExtents(file.ino)
  if (former.size === file.size && chunksOf(former.extents) === chunksOf(present)) return
  // The two documents have shared their permissions, so neither may profit from a change that was meant for the other.
  const byWriter = ops.attributesBeside(file.ino, move.id)
  const isGivenAway = byWriter.some((op) => op.type === 'setattr' && op.uid !== undefined)
  const uid = isGivenAway ? tree.get(move.gained.dir)!.uid : file.uid
  const attributes = { uid, left: byWriter.length > 0 ? [PRIVATE_FOLDER] : [] }
  if (places.at(move.gained)?.inode === file) vacate(scene, clash)
  edits.copyVersion(file, { ...former, mtime: write.mtime }, freeName(scene, move.gained, file), attributes)
  if (file.nlink > 0 && ops.attributesBeside(file.ino, write.id).length > 0) edits.keepPrivate(file, [PRIVATE_FOLDER])
}

/** A database with a journal stays, because the two must not be parted. */
function vacate(scene: Scene, { file, write, move: { gained }, written }: Clash): void {
  const { tree, ops, places, edits } = scene
  if (!places.isOrdinary(file, gained)) return
  // Only the move has kept it from being deleted, and that move was meant for the former contents.
  if (ops.changesOf(file.ino).some(({ id, discarded }) => discarded && ops.hasSeen(id, file.version)))
    return edits.remove(file, gained)
  const path = presentPlace(scene, written, write.id)
  const isUsable = path && tree.get(path.dir)?.nlink && places.isVisible(file, path)
  const to = isUsable ? freeName(scene, path, file) : edits.conflictNameAt(gained, file)
  const left = foldersFrom(tree, written.dir)
  // Several devices may have overwritten it.
  const copies = [...(tree.rows.conflictsOf(file.ino) ?? [])].filter(isCopyNumber).flatMap((ino) => tree.get(ino) ?? [])
  if (!edits.move(file, gained, to, left) || !isUsable) return
  for (const copy of copies.filter(({ nlink }) => nlink === 1))
    edits.move(copy, places.of(copy), edits.conflictNameAt(path, copy), left)
}

function chunksOf(extents: readonly Extent[]): string {
  return String(extents.map(({ off, len, chunk, coff }) => [off, len, chunk, coff]))
}

function freeName({ places, edits }: Scene, place: Name, file: Inode): Name {
  return places.at(place) ? edits.conflictNameAt(place, file) : place
}
