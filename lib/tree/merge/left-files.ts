/**
 * Lets a file leave its namesakes behind (docs/internals/merging.md, "One name for two items"). If a device moves or removes
 * its file without knowing that it has displaced another, or has absorbed an equal one, that file gets the name back. The
 * result is then the same in either order. This rule applies only to ops with the mark `merge-4`.
 */
import type { Time } from '../../clock.js'
import type { RenameOp, UnlinkOp } from '../../log/ops.js'
import { splitSuffix } from '../companions.js'
import { isCopyNumber } from './numbers.js'
import { markOf, placementsBy, removedBy, type Placement } from './placements.js'
import { authorOf, type MergeInode, type MergeState } from './state.js'
import type { MergeSteps } from './steps.js'

/** Call it after the op has succeeded. */
export function restoreLeftFiles(state: MergeState, steps: MergeSteps, op: RenameOp | UnlinkOp, id: number): void {
  if (!state.isMerge4 || op.basis?.keeps || (op.type === 'rename' ? op.exchange : state.linked(op.ino))) return
  // After a removal, twins.ts decides on the files that were dropped.
  const copies = op.type === 'rename' ? state.everyCopyOf(op.ino) : state.conflictsOf(op.ino)
  // A journal belongs beside its own version of the database, wherever that is.
  if (copies.length === 0 || splitSuffix(op.name).suffix !== '') return
  const arrivals = copies.flatMap((file) => arrivalAt(state, file, op) ?? [])
  // As in any clash, the later file gets the name.
  for (const arrival of arrivals.sort((a, b) => state.compare(b.id, a.id))) restore(state, steps, arrival, id, op.time)
}

/** The unseen op that has put `file` at the name which `op` frees, unless its device has removed the file since. */
function arrivalAt(state: MergeState, { ino, isDir }: MergeInode, op: RenameOp | UnlinkOp): Placement | undefined {
  const id = isDir || isCopyNumber(ino) ? undefined : state.unseenPlacements(ino).at(-1)
  const arrival = id === undefined ? undefined : placementsBy(state.opOf(id), id).find((one) => one.ino === ino)
  if (!arrival?.name.equals(op.name) || state.resolve(arrival.parent) !== state.resolve(op.parent)) return undefined
  return state.unseenNameChanges(ino).some((change) => removedBy(state.opOf(change)) === ino) ? undefined : arrival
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
}
