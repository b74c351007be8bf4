/**
 * A device may put contents into a folder that is private only because a merge has united it with a private namesake. If a
 * concurrent move parts the two, the contents become private themselves (docs/internals/merging.md, "Permissions").
 */
import type { Op } from '../../log/ops.js'
import { leaveFolders } from './privacy.js'
import type { MergeState } from './state.js'

/** Keeps the file or folder of `op` as private as it was in the unions that the op lists. */
export function keepUnionPrivacy(state: MergeState, op: Op | undefined): void {
  if (!op || !('rules' in op) || !op.rules?.unions) return
  const parted = op.rules.unions.filter(({ numbers }) => new Set(numbers.map((ino) => state.resolve(ino))).size > 1)
  const inode = parted.length > 0 ? state.get(op.ino) : undefined
  for (const one of inode ? [inode, ...state.conflictsOf(inode.ino)] : []) {
    const grave = one.nlink === 0 ? state.graveOf(one) : undefined
    for (const { parent } of grave ? [grave] : state.placesOf(one)) leaveFolders(state, one, parted, state.get(parent))
  }
}
