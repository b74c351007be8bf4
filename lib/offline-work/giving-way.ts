/**
 * The merge rules treat an op of dfs like anybody's: its move wins against a removal, and its copy outlives the source.
 * But a person may meanwhile have decided on the same contents, on a device that had not heard of that op. The person wins.
 */
import { foldersUpFrom } from '../git/directories.js'
import type { Reason, Source } from '../log/facts.js'
import { plainName } from '../tree/conflict-name.js'
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { entriesOf } from '../tree/walk.js'
import { bytesOf, isMove, type Move, type Name, type NameChange } from './recent-ops.js'
import type { Scene } from './scene.js'
import { isStray } from './stray-files.js'

/** The reasons of the rules in this folder that move or copy somebody's files. */
const YIELDING = new Set<Reason | undefined>([
  'moved-save',
  'trash-return',
  'refill',
  'former-path',
  'former-name',
  'overwritten',
  'giving-way',
])

/** The steps of this rule. They come first, so that the other rules see what people have done. */
export function* giveWay(scene: Scene): Generator<() => void, undefined> {
  const { ops } = scene
  // A folder is created before its contents.
  const copies = [...ops.creations].filter(([, id]) => isYielding(scene, id)).sort(([, a], [, b]) => ops.compare(b, a))
  for (const [ino, id] of copies) yield () => withdrawCopy(scene, ino, id)
  for (const ino of ops.renamed) yield () => withdrawNames(scene, ino)
}

function isYielding({ ops }: Scene, id: number): boolean {
  return YIELDING.has(ops.factsOf(id)?.reason)
}

function withdrawCopy(scene: Scene, ino: number, creation: number): void {
  const { tree, ops } = scene
  const [copy, source] = [tree.get(ino), ops.factsOf(creation)?.source]
  if (!copy?.nlink || !source || scene.isBeingWritten(ino)) return
  if (!ops.writesTo(ino).every((id) => ops.isTidying(id)) || !isOverruled(scene, copy, source, creation)) return
  if (copy.isDir) return removeEmptied(scene, copy.ino)
  for (const place of namesOf(scene, copy)) remove(scene, copy, place)
}

/** Whether a person has removed, moved, changed or replaced the contents that dfs has copied. */
function isOverruled(scene: Scene, copy: Inode, { ino, version }: Source, creation: number): boolean {
  const { tree, ops } = scene
  const isRival = (id: number): boolean =>
    !ops.isTidying(id) && ops.areConcurrent(id, creation) && ops.hasSeen(id, version)
  const steps = ops.stepsFrom(ino).filter(({ id, isSave }) => isSave && isRival(id))
  const isKept = Boolean(tree.get(ino)?.nlink) && ops.writesTo(ino).some(isRival)
  if (steps.length > 0 || (isKept && !copy.isDir)) return true
  const removals = copy.isDir
    ? [ops.removals.get(ino) ?? 0]
    : ops.changesOf(ino).flatMap((one) => (one.discarded ? one.id : []))
  // A refill keeps the contents of a moved folder against every removal that has not seen the move.
  const owners =
    ops.factsOf(creation)?.reason === 'refill' ? [...foldersUpFrom(tree, copy.parent)].map((one) => one.ino) : []
  return removals.some((id) => id !== 0 && isRival(id) && !isWanted(scene, owners, id))
}

/** Repeats a person's move or removal that a move or link by dfs has defeated. */
function withdrawNames(scene: Scene, ino: number): void {
  const { tree, ops, places } = scene
  const changes = ops.changesOf(ino)
  const own = changes.filter(({ id, gained }) => gained && isYielding(scene, id))
  const item = own.length > 0 ? tree.get(ino) : undefined
  if (!item?.nlink) return
  const lineage = ops.lineageOf(ino, ({ id }) => ops.isTidying(id))
  for (const place of namesOf(scene, item)) {
    const naming = own.findLast(({ gained }) => item.isDir || item.nlink === 1 || ops.isSame(gained, place))
    if (!naming || !places.isOrdinary(item, place)) continue
    const personal = lossesOf(scene, ino)
    if (personal.some(({ id }) => ops.hasSeen(id, naming.id))) continue
    const rival = personal.findLast(
      ({ id, lost }) => ops.areConcurrent(id, naming.id) && (naming.lost || ops.isSame(lost, place)),
    )
    if (!rival) continue
    const isReplaced = ops.stepsFrom(ino).some(({ id }) => !ops.isTidying(id) && ops.areConcurrent(id, naming.id))
    const isRemoval = isReplaced || !rival.gained || scene.trash.leadsInto(rival)
    // If a person's move keeps the file, a save of it follows it (moved-saves.ts).
    if (!isRemoval || (hasSeenAll(scene, rival, item) && !isWanted(scene, lineage, rival.id)))
      repeat(scene, item, place, rival)
  }
}

/** The changes with which people have taken a name from a file or folder. The removal of a folder names no place. */
function lossesOf({ tree, ops }: Scene, ino: number): NameChange[] {
  const removal = tree.get(ino)?.isDir ? ops.removals.get(ino) : undefined
  const losses = [...ops.changesOf(ino).filter(({ lost }) => lost), ...(removal ? [{ id: removal, ino }] : [])]
  return losses.filter(({ id }) => !ops.isTidying(id))
}

/** Whether a removal has seen all work on a file, or in a folder. Trashing a folder has no ops on its contents. */
function hasSeenAll(scene: Scene, removal: NameChange, item: Inode): boolean {
  const { tree, ops } = scene
  const moves = new Set(ops.changesOf(item.ino).flatMap((change) => (isMove(change) ? change.id : [])))
  const isSeen = ({ ino, version }: Inode): boolean => {
    const writes = ops.writesTo(ino).filter((write) => !ops.isTidying(write) && !moves.has(write))
    return !scene.isBeingWritten(ino) && [version, ...writes].every((write) => ops.hasSeen(removal.id, write))
  }
  if (!isSeen(item)) return false
  const folders = item.isDir && removal.gained ? [item.ino] : []
  for (const dir of folders) {
    for (const { ino } of entriesOf(tree, dir)) {
      const inode = tree.get(ino)!
      if (inode.isDir) folders.push(ino)
      if (!isSeen(inode) && !isStray(scene, inode)) return false
    }
  }
  return true
}

function repeat(scene: Scene, item: Inode, place: Name, change: NameChange): void {
  const { tree, ops, places, edits } = scene
  const plain = { dir: place.dir, name: plainName(bytesOf(place.name)).toString('latin1') }
  if (!change.gained) {
    if (item.isDir) removeEmptied(scene, item.ino)
    else if (change.discarded || (item.nlink > 1 && ops.isSame(change.lost, place))) remove(scene, item, place)
  } else if (tree.get(change.gained.dir)?.nlink && ![place, plain].some((one) => ops.isSame(change.gained, one))) {
    const to = places.at(change.gained) ? edits.conflictNameAt(change.gained, item) : change.gained
    if (edits.move(item, place, to, foldersFrom(tree, place.dir))) vacated(scene, place, item)
  }
}

/** Whether one of the files or folders has a move by a person that wins against the removal. */
function isWanted(scene: Scene, inos: number[], removal: number): boolean {
  const { ops, trash } = scene
  return inos.some((ino) => {
    const changes = lossesOf(scene, ino)
    const isUndone = (move: Move): boolean =>
      changes.some(
        (one) => ops.hasSeen(one.id, move.id) && (one.discarded !== undefined || !one.lost || trash.leadsInto(one)),
      )
    return changes.filter(isMove).some((move) => !ops.hasSeen(removal, move.id) && !isUndone(move))
  })
}

function remove(scene: Scene, item: Inode, place: Name): void {
  if (!scene.places.isOrdinary(item, place)) return
  scene.edits.remove(item, place)
  if (!scene.places.at(place)) vacated(scene, place, item)
}

/** Undoes what else the presence of an item at this place has caused. */
function vacated(scene: Scene, place: Name, item: Inode): void {
  const { tree, places, edits } = scene
  const displaced = [...(tree.rows.conflictsOf(item.ino) ?? [])].flatMap((ino) => tree.get(ino) ?? [])
  const heir = displaced.find((one) => one.nlink === 1 && one.parent === tree.rows.resolve(place.dir))
  const from = heir && places.of(heir)
  if (heir && from && plainName(bytesOf(from.name)).equals(bytesOf(place.name))) edits.move(heir, from, place, [])
  else if (isLeftOver(scene, place.dir)) removeEmptied(scene, place.dir)
}

/** Whether a folder exists only for the sake of what dfs has put into it. */
function isLeftOver(scene: Scene, dir: number): boolean {
  const { tree, ops } = scene
  const ino = tree.rows.resolve(dir)
  const [removal, creation] = [ops.removals.get(ino), ops.creations.get(ino)]
  if (removal !== undefined) return !ops.isTidying(removal) && !isWanted(scene, [ino], removal)
  return creation !== undefined && ops.factsOf(creation)?.reason === 'trash-return'
}

function removeEmptied(scene: Scene, dir: number): void {
  const { tree, places } = scene
  const folder = tree.get(dir)
  if (!folder?.nlink) return
  for (const _ of entriesOf(tree, folder.ino)) return
  remove(scene, folder, places.of(folder))
}

function namesOf({ tree, places }: Scene, item: Inode): Name[] {
  if (item.isDir || item.nlink === 1) return [places.of(item)]
  return tree.rows
    .namesOf(item)
    .map(({ parent, key, name }) => ({ dir: parent, name: tree.openName(key, name).toString('latin1') }))
}
