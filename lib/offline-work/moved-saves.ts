/**
 * If one device moves a document while another replaces it by a new file, the merge leaves two files at two names. A
 * recorded save joins its document. Any other new file may be a different document, so both stay, and the user is told.
 */
import { plainName } from '../tree/conflict-name.js'
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import { hasSameContent, isAsDescribed, rootOf } from '../tree/seen-file.js'
import { areForked, areRelated, isKnownDocument, movesUnseenBy, versionsOf, type Version } from './document-versions.js'
import { bytesOf, isMove, type Move, type Name, type NameChange, type Step } from './recent-ops.js'
import { presentPlace } from './replaced-paths.js'
import type { Scene } from './scene.js'

/** The version whose move decides where the document is, and that place. */
interface Home {
  version: Version
  place: Name
}

/** Call it for each file that another has succeeded. */
export function joinVersions(scene: Scene, original: number): void {
  const versions = versionsOf(scene, original)
  const home = versions.length > 1 ? (misledHome(scene, original, versions) ?? homeOf(scene, versions)) : undefined
  const strays = home ? versions.filter((one) => isStray(scene, one, home.version)) : []
  for (const stray of strays) join(scene, stray, home!)
  for (const version of versions) noticeTakenPath(scene, version)
}

/**
 * A review may have seen only the first step of a save, and let another save follow the original to its backup name. The
 * document is then where the first save has ended.
 */
function misledHome(scene: Scene, original: number, versions: Version[]): Home | undefined {
  const { ops } = scene
  if (versions.some(({ moves }) => moves.some(({ id }) => !ops.isTidying(id)))) return undefined
  const backups = ops.changesOf(original).filter(isMove)
  const isMisledBy = ({ id: step, place }: Step, { id, gained }: Move): boolean =>
    ops.areConcurrent(id, step) &&
    backups.some((one) => ops.hasSeen(step, one.id) && ops.isSame(one.lost, place) && ops.isSame(one.gained, gained))
  const version = versions.find(({ steps, moves }) => {
    const others = steps.length > 0 && moves.length === 0 ? versions.flatMap((other) => other.moves) : []
    return others.some((move) => isMisledBy(steps[0], move))
  })
  const place = version && placeOf(scene, version)
  return place && { version, place }
}

/** As for a single file, the last move wins. A move by dfs gives way to any move by a person. */
function homeOf(scene: Scene, versions: Version[]): Home | undefined {
  const { ops, places } = scene
  const candidates = versions.flatMap((version) => {
    const move = version.moves.findLast(({ id }) => !ops.isTidying(id)) ?? version.moves.at(-1)
    const others = move ? versions.filter((other) => areForked(scene, version, other)) : []
    const unseen = others.flatMap((other) => movesUnseenBy(scene, version, other))
    const deciding = move && unseen.includes(move) ? move : unseen.at(-1)
    const place = deciding && placeOf(scene, version)
    return place && places.isOrdinary(version.file, place) ? { version, place, id: deciding.id } : []
  })
  const rankOf = (id: number): number => (ops.isTidying(id) ? 0 : 1)
  return candidates.sort((a, b) => rankOf(a.id) - rankOf(b.id) || ops.compare(a.id, b.id)).at(-1)
}

function placeOf({ places }: Scene, { file, moves, steps }: Version): Name | undefined {
  if (file.nlink === 1) return places.of(file)
  return [moves.at(-1)?.gained, steps.at(-1)?.place].find((place) => place && places.at(place)?.inode === file)
}

function isStray(scene: Scene, version: Version, home: Version): boolean {
  const place = areForked(scene, version, home) ? placeOf(scene, version) : undefined
  return !!place && scene.places.isOrdinary(version.file, place) && !rivalsOf(scene, version).includes(home.file)
}

function join(scene: Scene, stray: Version, home: Home): void {
  const { tree, places, edits } = scene
  const [{ file }, from, there] = [stray, placeOf(scene, stray), places.at(home.place)?.inode]
  if (!from || !there || there === file) return
  const isRecorded = [...stray.steps, ...home.version.steps].every(
    ({ ino, isSave }) => isSave && scene.ops.overwritesOf(ino).length === 0,
  )
  // The files with which it shares a name, other than the versions of its document
  const rivals = rivalsOf(scene, stray).filter(
    (one) => one.parent === file.parent && !areRelated(scene, one.ino, file.ino),
  )
  const rival = rivals.at(0)
  const isDifferent = rival !== undefined && isKnownDocument(scene, rival, file.ino, stray.tip)
  // Conflicting edits stay together. A file that may be a download is listed beside its new namesake.
  if (rivals.length > 1 || (rival && (isCopyNumber(rival.ino) || isCopyNumber(file.ino)))) return
  if (rival && !isRecorded && !isDifferent) return
  const path = rival && tree.rows.conflicts.has(file.ino) ? places.of(rival) : from
  const left = foldersFrom(tree, from.dir)

  const isJoined = file.nlink === 1 && !scene.isBeingWritten(there.ino) && unite(scene, stray, from, home, isRecorded)
  if (!isJoined) {
    if (file.nlink > 1 || (!isRecorded && !isDifferent)) return noticeBoth(scene, stray, home.version, there)
    if (!edits.move(file, from, edits.conflictNameAt(home.place, file), left)) return
  }
  if (file.nlink > 0 && places.isHidden(home.place) && !places.isHidden(from))
    scene.notice({ kind: 'hidden', ino: file.ino, op: stray.tip })
  if (!rival) return
  if (!places.at(path)) edits.move(rival, places.of(rival), path, [])
  // Its author would find the namesake, and miss the save (see replaced-paths.ts).
  if (!isDifferent && rival.isFile && file.nlink > 0 && stray.steps.length > 0)
    edits.copy(file, edits.conflictNameAt(path, file), left)
}

/** Leaves one file at the home, if the other has nothing of its own. Returns whether it did. */
function unite(scene: Scene, stray: Version, from: Name, home: Home, isRecorded: boolean): boolean {
  const { tree, places, edits } = scene
  const there = places.at(home.place)!.inode
  const isCopy = ({ ino, parent }: Inode): boolean =>
    parent === there.parent && tree.rows.conflicts.get(ino)?.of === there.ino
  if (rivalsOf(scene, { file: there, steps: [] }).some(isCopy)) return false
  const isHomeOld = there === home.version.file && isRecorded && isSuperseded(scene, home.version, stray)
  if (isRecorded && there === home.version.file && isSuperseded(scene, stray, home.version)) {
    // By moving, the save inherits the move of the original, which wins against a deletion that has not arrived yet.
    if (there.nlink > 1 || !replace(scene, home.version, home.place, stray.file, from, home.place)) return false
    return edits.move(there, from, home.place, foldersFrom(tree, from.dir))
  }
  if (isHomeOld) return replace(scene, stray, from, there, home.place, home.place)
  const isEqual = there.nlink === 1 && hasSameContent(tree, stray.file, there)
  return isEqual && moveOver(scene, stray, from, there, home.place)
}

/** Whether `old` is the original, with the contents that the device of `save` has replaced. */
function isSuperseded(scene: Scene, old: Version, save: Version): boolean {
  const { tree, ops } = scene
  const [{ file }, step] = [old, save.steps.at(0)]
  if (old.steps.length > 0 || !step || scene.isBeingWritten(file.ino)) return false
  const writes = [file.version, rootOf(tree.rows, file), ...tree.rows.appended.lastOps(file.ino)]
  const discarded = changesBy(scene, save, old).at(-1)?.discarded
  return (
    writes.every((write) => ops.hasSeen(step.id, write)) && (!discarded || isAsDescribed(tree.rows, file, discarded))
  )
}

/** What the device of `save` has done to the names of the original, unknown to the device that has moved it. */
function changesBy({ ops }: Scene, save: Version, old: Pick<Version, 'file' | 'tip'>): NameChange[] {
  const { id: step } = save.steps[0]
  return ops
    .changesOf(old.file.ino)
    .filter(({ id }) => !ops.areConcurrent(id, step) && !ops.isTidying(id) && !ops.hasSeen(old.tip, id))
}

/** Moves a save from `from` to `to`, the place of its original `old`. If its device has kept that as a backup, so does this. */
function replace(scene: Scene, save: Version, from: Name, old: Inode, to: Name, home: Name): boolean {
  const { tree, ops, places, edits } = scene
  const [step, oldTip] = [save.steps[0], places.at(to)!.op]
  const changes = changesBy(scene, save, { file: old, tip: oldTip })
  if (old.nlink > 1 || changes.at(-1)?.discarded) return moveOver(scene, save, from, old, to)
  const kept = changes.findLast(({ gained }) => gained)?.gained
  if (!kept) return false
  const isBeside = ops.isSame({ dir: kept.dir, name: step.place.name }, step.place)
  const backup = isBeside ? { dir: home.dir, name: kept.name } : kept
  if (places.at(backup) || !tree.get(backup.dir)?.nlink) return false
  if (!edits.move(old, to, backup, foldersFrom(tree, to.dir))) return false
  inherit(scene, save, old)
  return edits.move(save.file, from, to, foldersFrom(tree, from.dir))
}

function moveOver(scene: Scene, version: Version, from: Name, old: Inode, to: Name): boolean {
  inherit(scene, version, old)
  return scene.edits.move(version.file, from, to, foldersFrom(scene.tree, from.dir), old)
}

/** A program copies the attributes that it sees to its new file, and so misses those that another device has changed. */
function inherit({ ops, edits }: Scene, { file, steps, tip }: Version, old: Inode): void {
  for (const change of ops.attributesUnseenBy(old.ino, steps.at(0)?.id ?? tip)) edits.repeat(file, change)
}

function noticeBoth(scene: Scene, stray: Version, home: Version, there: Inode): void {
  const [file, other] = stray.steps.length > 0 ? [stray.file, there] : [there, stray.file]
  scene.notice({ kind: 'kept-both', ino: file.ino, other: other.ino, op: (stray.steps.length > 0 ? stray : home).tip })
}

/** A save has left the path at which another device has put a different file, as in a renumbering. */
function noticeTakenPath(scene: Scene, { file, steps, moves }: Version): void {
  const { tree, ops, places } = scene
  const last = [...steps, ...moves.map(({ id, gained }) => ({ id, place: gained }))]
    .filter(({ id }) => !ops.isTidying(id))
    .sort((a, b) => ops.compare(a.id, b.id))
    .at(-1)
  const hasLeft = last && steps.length > 0 && places.at(last.place)?.inode !== file
  const path = hasLeft ? presentPlace(scene, last.place, last.id) : undefined
  const other = path && places.at(path)?.inode
  if (!last || !other?.isFile || other === file || file.nlink === 0 || tree.rows.conflicts.has(file.ino)) return
  if (!places.isOrdinary(other, path!)) return
  const hasCopy = rivalsOf(scene, { file: other, steps: [] }).some((copy) => hasSameContent(tree, copy, file))
  if (!hasCopy && ops.writesTo(other.ino).some((id) => ops.areConcurrent(id, last.id)))
    scene.notice({ kind: 'path-taken', ino: file.ino, other: other.ino, op: last.id })
}

/** The files that are listed as conflicts with a version, or with an earlier save of it. */
function rivalsOf({ tree, places }: Scene, { file, steps }: Pick<Version, 'file' | 'steps'>): Inode[] {
  const { rows } = tree
  const of = rows.conflicts.get(file.ino)?.of ?? 0
  const plainOf = (one: Inode): Buffer => plainName(bytesOf(places.of(one).name))
  // A copy that was made by a rename is a copy of no inode, so only its name tells which file it belongs to.
  const isNamesake = (ino: number): boolean => {
    const copy = tree.get(ino)
    return copy?.parent === file.parent && copy.nlink > 0 && file.nlink > 0 && plainOf(copy).equals(plainOf(file))
  }
  const copiesOf = (ino: number): number[] =>
    [...(rows.conflictsOf(ino) ?? [])].filter((one) => ino !== 0 || isNamesake(one))
  const inos = [of, file.ino, ...steps.map(({ ino }) => ino)].flatMap(copiesOf)
  return [...new Set([of, ...inos])].flatMap((one) => (one !== file.ino && tree.get(one)?.nlink ? tree.get(one)! : []))
}
