/**
 * A save by rename gives a document a new inode, and records its predecessor (lib/log/facts.ts). From these records, this
 * module finds the files that stand for one document on different devices.
 */
import type { Inode } from '../tree/inode.js'
import { isMove, type Move, type Name, type NameChange, type Step } from './recent-ops.js'
import type { Scene } from './scene.js'

/** What some devices have made of the `original` file of a document. */
export interface Version {
  file: Inode
  /** The successions that lead from the original to `file`. Empty if `file` is the original. */
  steps: Step[]
  /** The moves of the document, in their order. Moves of temporary files and backups are not among them. */
  moves: Move[]
  /** The last op that belongs to this version. */
  tip: number
}

/** The versions that have a name, in the order of their last ops. None if the document has not parted at this file. */
export function versionsOf(scene: Scene, original: number): Version[] {
  const { ops } = scene
  const steps = ops.stepsFrom(original).filter(({ id }) => !ops.isTidying(id))
  const isApart = (id: number): boolean => steps.every((step) => ops.areConcurrent(step.id, id))
  // A document may have been saved thousands of times, so the chain is followed only from where it forks.
  if (steps.length < 2 && !ops.writesTo(original).some(isApart)) return []
  const chains = steps.flatMap((step) => chainsFrom(scene, [step]))
  const all = [...chains.flatMap((chain) => succeeding(scene, chain) ?? []), ...unsucceeded(scene, original, isApart)]
  return all.filter(({ file }) => file.isFile && file.nlink > 0).sort((a, b) => ops.compare(a.tip, b.tip))
}

/** Whether two versions have parted at one name without knowledge of each other, and nobody has dealt with both since. */
export function areForked(scene: Scene, a: Version, b: Version): boolean {
  const { ops } = scene
  if (a.file === b.file || a.steps[0] === b.steps[0] || !ops.areConcurrent(a.tip, b.tip)) return false
  const [from, otherFrom] = [startOf(scene, a, b), startOf(scene, b, a)]
  if (from && otherFrom && !ops.isSame(from, otherFrom)) return false
  const changes = [a, b].flatMap(({ file }) => [...ops.changesOf(file.ino), ...ops.stepsTo(file.ino)])
  return !changes.some(({ id }) => ops.hasSeen(id, a.tip) && ops.hasSeen(id, b.tip))
}

/** The moves of a version that the device of another one had not seen. */
export function movesUnseenBy({ ops }: Scene, { moves }: Version, other: Version): Move[] {
  return moves.filter(({ id }) => !ops.hasSeen(other.tip, id))
}

/** Whether the author of the op `id` knew `file`, or an earlier version of it, as a document other than `ino`. */
export function isKnownDocument(scene: Scene, file: Inode, ino: number, id: number): boolean {
  const { ops } = scene
  const lineage = ops.lineageOf(file.ino, ({ isSave }) => isSave)
  const isKnown = (one: number): boolean => !ops.creations.has(one) || ops.hasSeen(id, ops.creations.get(one)!)
  return !areRelated(scene, file.ino, ino) && lineage.some(isKnown)
}

/** Whether two files may be versions of one document. */
export function areRelated({ ops }: Scene, a: number, b: number): boolean {
  const lineage = new Set(ops.lineageOf(a, () => true))
  return ops.lineageOf(b, () => true).some((ino) => lineage.has(ino))
}

/** Each longest chain of successions that begins with `steps`. */
function chainsFrom({ ops }: Scene, steps: Step[]): Step[][] {
  const [chains, open, seen] = [[] as Step[][], [steps], new Set(steps)]
  for (let chain; (chain = open.pop());) {
    const last = chain.at(-1)!
    const next = ops.stepsFrom(last.ino).filter((step) => !seen.has(step) && ops.hasSeen(step.id, last.id))
    if (next.length === 0) chains.push(chain)
    for (const [i, step] of next.entries()) {
      seen.add(step)
      open.push(i === next.length - 1 ? chain : [...chain])
      open.at(-1)!.push(step)
    }
  }
  return chains
}

function succeeding(scene: Scene, steps: Step[]): Version | undefined {
  const { tree, ops } = scene
  const [first, last] = [steps[0], steps.at(-1)!]
  const file = tree.get(last.ino)
  if (!file?.nlink) return undefined
  const moves = [
    ...documentMoves(scene, first.predecessor).filter(({ id }) => ops.hasSeen(first.id, id)),
    ...steps.flatMap((step) => documentMoves(scene, step.ino).filter(({ id }) => ops.hasSeen(id, step.id))),
  ].sort((a, b) => ops.compare(a.id, b.id))
  const lastMove = moves.at(-1)?.id
  return { file, steps, moves, tip: lastMove !== undefined && ops.compare(lastMove, last.id) > 0 ? lastMove : last.id }
}

/** The original itself, if a device has moved it or written to it while it was being replaced elsewhere. */
function unsucceeded(scene: Scene, ino: number, isApart: (id: number) => boolean): Version[] {
  const { tree, ops, places } = scene
  const file = tree.get(ino)
  const own = ops.writesTo(ino).filter(isApart)
  const tip = own.sort((a, b) => ops.compare(a, b)).at(-1)
  if (!file?.nlink || tip === undefined) return []
  // The merge may have left it nothing but the name of a backup.
  const place = file.nlink === 1 ? places.of(file) : undefined
  const isBackup = ({ id, gained }: NameChange): boolean =>
    place !== undefined && ops.isSame(gained, place) && !ops.isTidying(id) && !isApart(id) && !ops.hasSeen(tip, id)
  if (ops.changesOf(ino).some(isBackup)) return []
  return [
    { file, steps: [], moves: documentMoves(scene, ino).filter(({ id }) => isApart(id) || ops.hasSeen(tip, id)), tip },
  ]
}

function documentMoves({ ops }: Scene, ino: number): Move[] {
  const replacements = ops.stepsFrom(ino)
  const isBackup = ({ id, lost }: Move): boolean =>
    replacements.some((step) => ops.hasSeen(id, step.id) || (ops.hasSeen(step.id, id) && ops.isSame(lost, step.place)))
  const isNaming = ({ id }: Move): boolean => !ops.isTidying(id) && ops.stepsTo(ino).some((step) => step.id === id)
  return ops
    .changesOf(ino)
    .filter(isMove)
    .filter((move) => !isBackup(move) && !isNaming(move))
}

/** The name at which a version has parted from another. The versions of a file with hard links may have different ones. */
function startOf(scene: Scene, version: Version, other: Version): Name | undefined {
  const [move, step] = [movesUnseenBy(scene, version, other).at(0), version.steps.at(0)]
  return move && (!step || scene.ops.compare(move.id, step.id) < 0) ? move.lost : step?.place
}
