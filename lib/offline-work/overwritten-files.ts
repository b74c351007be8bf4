/**
 * A write follows its file when another device moves it. But a program that overwrites a file without having opened it, as
 * `cp` does, may have written a different document. The version that was moved then comes back at the place of the move,
 * the new contents go to the name under which they were written, and the user is told.
 */
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { slice } from '../tree/merge/contents.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import type { Extent } from '../tree/merge/state.js'
import { PRIVATE_FOLDER } from '../tree/permissions.js'
import { rootOf } from '../tree/seen-file.js'
import { isMove, type Move, type Name, type Overwrite } from './recent-ops.js'
import { presentPlace } from './replaced-paths.js'
import type { Scene } from './scene.js'
import type { Span } from './tree-edits.js'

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
  const met = ops.overwritesOf(ino).flatMap((write) => clashOf(scene, file, write) ?? [])
  const clashes = met.filter((clash) => !hasMovedOn(scene, clash))
  for (const clash of met) if (!clashes.includes(clash)) keepPrivate(scene, clash)
  const clash = clashes.at(0)
  if (!clash) return
  const [{ id }, filed] = [clash.write, clash.move.gained]
  if (!clashes.some(({ write }) => ops.isFilledAfter(filed, write.id))) separate(scene, clash)
  const other = places.at(filed)?.inode
  if (other && other !== file) scene.notice({ kind: 'kept-both', ino, other: other.ino, op: id })
}

function clashOf(scene: Scene, file: Inode, write: Overwrite): Clash | undefined {
  const { tree, ops, places } = scene
  const moves = ops.movesOf(file.ino)
  const unseen = moves.filter(({ id }) => ops.areConcurrent(id, write.id))
  const move = unseen.at(-1)
  if (!move || !tree.get(move.gained.dir)?.nlink || !places.isVisible(file, move.gained)) return undefined
  const own = moves.findLast((one) => !unseen.includes(one) && !ops.hasSeen(unseen[0].id, one.id))
  const written = own?.gained ?? unseen[0].lost
  return ops.isSame(written, move.gained) ? undefined : { file, write, move, written }
}

/** The new contents stay at the place of the move, which was not meant to publish them. */
function keepPrivate({ tree, ops, edits }: Scene, { file, write, written }: Clash): void {
  const copies = [...(tree.rows.conflictsOf(file.ino) ?? [])].filter(isCopyNumber).flatMap((ino) => tree.get(ino) ?? [])
  for (const one of [file, ...copies])
    if (one.nlink > 0 && ops.hasSeen(rootOf(tree.rows, one), write.id))
      edits.keepPrivate(one, foldersFrom(tree, written.dir))
}

/** Whether the moved version has been edited, replaced or deleted since. The other rules then keep what is wanted. */
function hasMovedOn({ ops }: Scene, { file: { ino }, write, move }: Clash): boolean {
  const isOther = (id: number): boolean => !ops.isTidying(id) && ops.areConcurrent(id, write.id)
  const isLater = (id: number): boolean => id !== move.id && isOther(id) && ops.hasSeen(id, move.id)
  const isRemoved = ops.changesOf(ino).some((one) => !isMove(one) && isLater(one.id))
  const isReplaced = ops.stepsFrom(ino).some(({ id }) => isLater(id))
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
  const { written, lines } = partLines(scene, clash)
  if (former.size === written.size && chunksOf(former.extents) === chunksOf(written.extents)) return
  // The two documents have shared their permissions, so neither may profit from a change that was meant for the other.
  const byWriter = ops.attributesBeside(file.ino, move.id)
  const isGivenAway = byWriter.some((op) => op.type === 'setattr' && op.uid !== undefined)
  const uid = isGivenAway ? tree.get(move.gained.dir)!.uid : file.uid
  const attributes = { uid, left: byWriter.length > 0 ? [PRIVATE_FOLDER] : [] }
  if (places.at(move.gained)?.inode === file) vacate(scene, clash)
  const filed = { ...joined([former, ...lines]), mtime: write.mtime, version: write.base }
  const isFiled = edits.copyVersion(file, filed, freeName(scene, move.gained, file), attributes)
  if (isFiled && lines.length > 0 && file.nlink > 0 && !scene.isBeingWritten(file.ino)) edits.write(file, written)
  if (file.nlink > 0 && ops.attributesBeside(file.ino, write.id).length > 0) edits.keepPrivate(file, [PRIVATE_FOLDER])
}

/** The merge has put the lines that were appended to the moved version behind the new contents. */
function partLines({ tree, ops }: Scene, { file, write, move }: Clash): { written: Span; lines: Span[] } {
  const extents = tree.rows.allExtents(file.ino)
  const span = (off: number, size: number): Span => ({ size, extents: slice(extents, off, off + size, 0) })
  const runs = tree.rows.appended.of(file.ino)
  const filed = runs.filter(({ op }) => ops.areConcurrent(op, write.id) && !ops.areConcurrent(op, move.id))
  const spansOf = (some: typeof runs): Span[] => some.map(({ off, len }) => span(off, len))
  const rest = spansOf([...new Set(runs).difference(new Set(filed))])
  return { written: joined([span(0, runs.at(0)?.off ?? file.stored.size), ...rest]), lines: spansOf(filed) }
}

function joined(spans: Span[]): Span {
  const whole = { size: 0, extents: [] as Extent[] }
  for (const { size, extents } of spans) {
    for (const extent of extents) whole.extents.push({ ...extent, off: whole.size + extent.off })
    whole.size += size
  }
  return whole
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
