/** Where ops have put files and directories, as their devices saw it. */
import type { Op } from '../../log/ops.js'
import { isConflictName } from '../conflict-name.js'
import type { MergeState } from './state.js'

/** The op `id` has given `ino` a name. Both numbers are those in the op, and may be aliases. */
export interface Placement {
  id: number
  ino: number
  parent: number
  name: Buffer
  isCreation: boolean
}

export function placementsBy(op: Op | undefined, id: number): Placement[] {
  if (op?.type === 'create' || op?.type === 'link')
    return [{ id, ino: op.ino, parent: op.parent, name: op.name, isCreation: op.type === 'create' }]
  if (op?.type !== 'rename') return []
  const moved = { id, ino: op.ino, parent: op.newParent, name: op.newName, isCreation: false }
  return op.exchange ? [moved, { ...moved, ino: op.over, parent: op.parent, name: op.name }] : [moved]
}

/** The inode from which an op takes a name for good, or 0. */
export function removedBy(op: Op | undefined): number {
  return op?.type === 'unlink' ? op.ino : op?.type === 'rename' && !op.exchange ? op.over : 0
}

/** In their order, as far as they are after the horizon. */
export function placementsOf(state: MergeState, ino: number): Placement[] {
  return state.namingsOf(ino).flatMap((id) => placementsBy(state.opOf(id), id).filter((one) => one.ino === ino))
}

/**
 * Whether an op takes this name from `ino`, or a conflict name that a merge may have put in its place. Git gives an object
 * its name with a link, and then removes the temporary one.
 */
export function removesName(
  state: MergeState,
  op: Op | undefined,
  { ino, parent, name }: Omit<Placement, 'id' | 'isCreation'>,
): boolean {
  if (removedBy(op) !== ino) return false
  if (op?.type !== 'unlink' || isConflictName(op.name)) return true
  return op.name.equals(name) && state.resolve(op.parent) === state.resolve(parent)
}

/** The last op on the names of `ino`, except for the removal of another name than the one that a link has added. */
export function lastNamingOf(state: MergeState, ino: number): number | undefined {
  let last: number | undefined
  for (const id of state.namingsOf(ino)) {
    const [op, before] = [state.opOf(id), last === undefined ? undefined : state.opOf(last)]
    if (op?.type !== 'unlink' || before?.type !== 'link' || removesName(state, op, before)) last = id
  }
  return last
}

/** Whether the last op on the names of `ino` has removed one, even if that had no effect. */
export function wasRemoved(state: MergeState, ino: number): boolean {
  const last = lastNamingOf(state, ino)
  return last !== undefined && removedBy(state.opOf(last)) === ino
}

/** The `op` of the Place that a placement makes. Every device has seen a placement before the horizon. */
export function markOf(placement: Placement | undefined): number {
  return placement ? (placement.isCreation ? placement.id : -placement.id) : 0
}
