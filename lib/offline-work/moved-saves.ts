/**
 * A save by rename gives a document a new inode. If another device has moved the old inode meanwhile, the merge leaves the
 * old text under the new name, and the edit under the old name. The edit has to join the document.
 */
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { isAsDescribed, rootOf } from '../tree/seen-file.js'
import { isMove, type Move, type Name, type NameChange } from './recent-ops.js'
import type { Scene } from './scene.js'

/** A save `edit` at the name `from`, whose document is `there`, at the name `to`. */
interface Fork {
  edit: Inode
  from: Name
  there: Inode
  to: Name
  /** What the saving device has done to the names of the old inode. Empty if it never saw that inode. */
  bySaver: NameChange[]
}

/** Call it for each file whose names have changed. */
export function followMoves(scene: Scene, ino: number): void {
  for (const fork of forksOf(scene, ino)) follow(scene, ino, fork)
}

/** Whether `save` is going to join the file `ino`, which it has replaced. */
export function isAboutToFollow(scene: Scene, ino: number, save: Inode): boolean {
  return [...forksOf(scene, ino)].some(({ edit }) => edit === save)
}

function* forksOf(scene: Scene, ino: number): Generator<Fork> {
  const changes = scene.ops.changesOf(ino)
  for (const move of changes.filter(isMove)) {
    const fork = forkOf(scene, ino, move, changes)
    if (fork) yield fork
  }
}

function forkOf(scene: Scene, ino: number, move: Move, changes: NameChange[]): Fork | undefined {
  const { ops, places } = scene
  const { lost: from } = move
  const saved = places.at(from)
  if (!saved || saved.inode.ino === ino || !ops.areConcurrent(saved.op, move.id)) return undefined
  // If the moving device has put a file there too, the merge has made a conflict of the two.
  if (ops.isFilledAfter(from, move.id)) return undefined
  const bySaver = changes.filter(({ id }) => ops.areConcurrent(id, move.id))
  const isReplaced = bySaver.some(({ id, lost }) => ops.isSame(lost, from) && ops.hasSeen(saved.op, id))
  if (!isReplaced && !haveBothSaved(scene, move, saved.inode, saved.op)) return undefined

  // The moving device may have moved the document again, or replaced it by a save of its own.
  const last = changes.findLast(({ id }) => ops.hasSeen(id, move.id))!
  // A device that has moved it with knowledge of the save has treated them as two documents.
  if (ops.hasSeen(last.id, saved.op)) return undefined
  const backup = changes.find((one) => one !== move && ops.hasSeen(one.id, move.id) && isBackup(scene, one))
  const to = backup?.lost ?? last.gained ?? last.lost!
  const [edit, there] = [saved.inode, places.at(to)?.inode]
  if (!there?.isFile || !edit.isFile || there === edit || edit.nlink > 1 || isInConflict(scene, edit)) return undefined
  return places.isOrdinary(edit, from) && places.isOrdinary(there, to)
    ? { edit, from, there, to, bySaver: isReplaced ? bySaver : [] }
    : undefined
}

/** Whether a change is the first step of a save that keeps a backup. The document then keeps the name that the file loses. */
function isBackup({ ops }: Scene, { id, lost, gained }: NameChange): boolean {
  if (!lost || !gained?.name.startsWith(lost.name)) return false
  return ops.isSame({ dir: gained.dir, name: lost.name }, lost) && ops.isFilledAfter(lost, id)
}

/**
 * Whether the moved file is itself a save. It has replaced a document that the other device has replaced too, or has
 * written to. That device's version `edit` got the name from the op `save`.
 */
function haveBothSaved({ ops }: Scene, move: Move, edit: Inode, save: number): boolean {
  const losses = ops.lossesAt(move.lost).filter(({ ino }) => ino !== move.ino)
  const by = (own: number, other: number): number[] =>
    losses.filter(({ id }) => ops.hasSeen(own, id) && !ops.hasSeen(other, id)).map(({ ino }) => ino)
  const edited = new Set([edit.ino, ...by(save, move.id)])
  return by(move.id, save).some((ino) => edited.has(ino))
}

function follow(scene: Scene, ino: number, { edit, from, there, to, bySaver }: Fork): void {
  const { tree, edits } = scene
  const left = foldersFrom(tree, from.dir)
  const isOnlyFiled = bySaver.length > 0 && there.ino === ino && to.name === from.name && !isInConflict(scene, there)
  const fate = isOnlyFiled ? fateOf(scene, there, bySaver, from, to) : 'unclear'
  if (fate === 'unclear') edits.move(edit, from, edits.conflictNameAt(to, edit), left)
  else if (fate === 'replaced') edits.move(edit, from, to, left, there)
  else if (edits.move(there, to, fate, [])) edits.move(edit, from, to, left)
}

/**
 * What becomes of the old version if the edit takes its place: it is replaced as it was on the saving device, or gets the
 * name of the backup which that device has kept. `bySaver` has that device's changes to its names.
 */
function fateOf(scene: Scene, old: Inode, bySaver: NameChange[], from: Name, to: Name): Name | 'replaced' | 'unclear' {
  const { tree, ops, places } = scene
  const last = bySaver.at(-1)!
  const writes = [old.version, rootOf(tree.rows, old), ...tree.rows.appended.lastOps(old.ino)]
  if (scene.isBeingWritten(old.ino) || !writes.every((write) => ops.hasSeen(last.id, write))) return 'unclear'
  if (old.nlink > 1) return 'replaced'
  if (last.discarded) return isAsDescribed(tree.rows, old, last.discarded) ? 'replaced' : 'unclear'
  const kept = bySaver.findLast(({ gained }) => gained)?.gained
  const isBeside = kept?.name.startsWith(from.name) && ops.isSame({ dir: kept.dir, name: from.name }, from)
  const backup = kept && isBeside ? { dir: to.dir, name: kept.name } : undefined
  return backup && !places.at(backup) ? backup : 'unclear'
}

function isInConflict({ tree }: Scene, { ino }: Inode): boolean {
  const { rows } = tree
  return rows.conflicts.has(ino) || [...(rows.conflictsOf(ino) ?? [])].some((copy) => tree.get(copy)?.nlink)
}
