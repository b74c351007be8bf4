/**
 * Lets a file leave its namesakes behind (docs/internals/merging.md, "One name for two items"). If a device moves or removes
 * its file without knowing that it has displaced another, or has absorbed an equal one, that file gets the name back. The
 * result is then the same in either order. This rule applies only to ops with the mark `merge-4`.
 */
import type { Time } from '../../clock.js'
import type { RenameOp, UnlinkOp } from '../../log/ops.js'
import { splitSuffix } from '../companions.js'
import { listIfMarked } from './listing.js'
import { isCopyNumber } from './numbers.js'
import { markOf, placementsBy, placementsOf, removesName, type Placement } from './placements.js'
import { authorOf, type MergeInode, type MergeState } from './state.js'
import type { MergeSteps } from './steps.js'

/** Call it after the op has succeeded. */
export function restoreLeftFiles(state: MergeState, steps: MergeSteps, op: RenameOp | UnlinkOp, id: number): void {
  if (!state.isMerge4 || op.basis?.keeps || (op.type === 'rename' && op.exchange)) return
  // After the removal of the last name, twins.ts decides on the files that were dropped.
  const copies = op.type === 'rename' || state.linked(op.ino) ? state.everyCopyOf(op.ino) : state.conflictsOf(op.ino)
  // A journal belongs beside its own version of the database, wherever that is.
  if (copies.length === 0 || splitSuffix(op.name).suffix !== '') return
  const arrivals = copies.flatMap((file) => arrivalAt(state, file, op.parent, op.name) ?? [])
  // As in any clash, the later file gets the name.
  for (const arrival of arrivals.sort((a, b) => state.compare(b.id, a.id))) restore(state, steps, arrival, id, op.time)
}

/** A save replaces the file, so its namesakes become those of the new version. Call it after moves.ts has brought files back. */
export function passOnNamesakes(state: MergeState, { ino, over, newParent, newName, basis, exchange }: RenameOp): void {
  if (!state.isMerge4 || basis?.keeps || exchange) return
  const copies = over === 0 || state.linked(over) ? [] : state.everyCopyOf(over)
  for (const file of copies.filter((one) => one.ino !== ino && arrivalAt(state, one, newParent, newName)))
    state.setConflict(file.ino, { ...state.conflictOf(file.ino)!, of: ino })
}

/** The unseen op that has put `file` at this name, unless its device has removed it since. */
function arrivalAt(state: MergeState, { ino, isDir }: MergeInode, parent: number, name: Buffer): Placement | undefined {
  const id = isDir || isCopyNumber(ino) ? undefined : state.unseenPlacements(ino).at(-1)
  if (id === undefined) return undefined
  const isHere = (one: Placement): boolean =>
    one.ino === ino && one.name.equals(name) && state.resolve(one.parent) === state.resolve(parent)
  // Links are not indexed. One that has followed an unseen placement is unseen too.
  const arrival = placementsBy(state.opOf(id), id).find(isHere) ?? placementsOf(state, ino).slice(-1).find(isHere)
  const isRemoved =
    arrival && state.unseenNameChanges(ino).some((change) => removesName(state, state.opOf(change), arrival))
  return isRemoved ? undefined : arrival
}

function restore(state: MergeState, { names, copies }: MergeSteps, arrival: Placement, id: number, time: Time): void {
  const { ino, parent, name } = arrival
  const [file, conflict] = [state.get(ino)!, state.conflictOf(ino)!]
  const aside = state.placesOf(file).find((place) => place.op === -conflict.op)
  if (file.nlink > 0 && aside?.parent !== state.resolve(parent)) return
  const dir = names.dir(parent, id, time)
  if (!dir) return
  const holder = state.at(dir, name)?.ino
  if (holder === undefined && aside) {
    state.take(dir, aside.name)
    state.put(dir, name, ino, markOf(arrival), null)
    state.touchNames(dir, 0)
    state.touch(file)
  } else if (holder === undefined) state.name(file, dir, name, markOf(arrival), time)
  else if (!aside) state.name(file, dir, names.conflictName(dir, name, authorOf(file), time), -id, time)
  else state.touchNames(dir, 0)
  state.stamp(dir, time)
  state.setConflict(ino, holder === undefined ? null : { of: holder, op: aside ? conflict.op : id })
  if (holder !== undefined) copies.drop(file, id, time)
  else if (file.nlink > 1) listIfMarked(state, file, conflict)
}
