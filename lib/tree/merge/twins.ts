/**
 * If two devices create equal files with the same name, the merge keeps one and drops its twin. A device that removes
 * its file without knowing of the twin must not take both away. This rule applies only to ops with a horizon.
 */
import type { UnlinkOp } from '../../log/ops.js'
import { splitSuffix } from '../companions.js'
import { plainName } from '../conflict-name.js'
import type { MergeNames } from './names.js'
import { isCopyNumber } from './numbers.js'
import { removesName } from './placements.js'
import type { MergeInode, MergeState, View } from './state.js'

/** Call it after a removal has succeeded. */
export function restoreTwin(state: MergeState, names: MergeNames, op: UnlinkOp, id: number, view: View): void {
  if (!op.rules || op.basis?.keeps || state.linked(op.ino)) return
  const twin = twinOf(state, op.ino, view)
  const grave = twin && state.graveOf(twin)
  // A finished journal must stay removed.
  if (!twin || !grave || (op.basis?.isRevised && splitSuffix(op.name).suffix !== '')) return
  const dir = names.dir(grave.parent, id, op.time)
  const name = plainName(grave.name)
  // If the name is taken, the removal was part of a save.
  if (!dir || state.at(dir, name)) return
  // The name is marked with an op of the twin's device, so that this device can still remove it.
  state.name(twin, dir, name, -twin.version, op.time)
  state.setConflict(twin.ino, null)
  state.stamp(dir, op.time)
}

/** With three devices, a twin that its own device has removed may have a twin in turn. */
function twinOf(state: MergeState, ino: number, view: View): MergeInode | undefined {
  const twins = new Set(state.droppedCopiesOf(ino))
  for (const twin of twins) {
    const isUnseen = !isCopyNumber(twin.ino) && twin.stored.size > 0 && !view.sees(twin.version)
    if (isUnseen && !isRemoved(state, twin)) return twin
    for (const next of state.droppedCopiesOf(twin.ino)) twins.add(next)
  }
  return undefined
}

function isRemoved(state: MergeState, twin: MergeInode): boolean {
  const [{ ino }, grave] = [twin, state.isMerge4 ? state.graveOf(twin) : undefined]
  return state.unseenNameChanges(ino).some((id) => {
    const op = state.opOf(id)
    if (grave) return removesName(state, op, { ino, parent: grave.parent, name: plainName(grave.name) })
    return op?.type === 'unlink' || (op?.type === 'rename' && !op.exchange && op.over === ino)
  })
}
