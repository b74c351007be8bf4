/** Keeps the list of conflict copies in step with the names that programs give and take. */
import type { BasedOp } from '../../log/ops.js'
import { isConflictName } from '../conflict-name.js'
import type { Conflict, MergeInode, MergeState } from './state.js'

type LinkedCopy = [MergeInode, Conflict]

/** Before an op: the conflict copies with several names, of which it may take one. */
export function linkedCopies(state: MergeState, op: BasedOp): LinkedCopy[] {
  if ((op.type !== 'unlink' && op.type !== 'rename') || !op.basis) return []
  const copies: LinkedCopy[] = []
  for (const ino of op.type === 'rename' ? [op.ino, op.over] : [op.ino]) {
    const conflict = state.conflictOf(ino)
    const inode = conflict && state.linked(ino)
    if (inode && !inode.isDir && inode.nlink > 1) copies.push([inode, conflict])
  }
  return copies
}

/** After an op that has succeeded. */
export function listCopies(state: MergeState, op: BasedOp, id: number, linked: LinkedCopy[]): void {
  const made = (op.type === 'create' || op.type === 'rename') && op.basis?.isCopy ? state.linked(op.ino) : undefined
  // It is a copy of no inode, so that a merge does not remove it when it equals the file beside it.
  if (made && !made.isDir && !state.conflictOf(op.ino)) state.setConflict(op.ino, { of: 0, op: id })
  // A conflict copy with hard links stays one for as long as it has its conflict name.
  for (const [inode, conflict] of linked) listIfMarked(state, inode, conflict)
}

/** Lists a file that has a conflict name, unless it is listed already. */
export function listIfMarked(state: MergeState, inode: MergeInode, conflict: Conflict): void {
  const isMarked = state.placesOf(inode).some(({ name }) => isConflictName(name))
  if (isMarked && !state.conflictOf(inode.ino)) state.setConflict(inode.ino, conflict)
}
