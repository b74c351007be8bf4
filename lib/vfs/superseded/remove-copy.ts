import type { Clock } from '../../clock.js'
import type { Reason } from '../../log/facts.js'
import type { UnlinkOp } from '../../log/ops.js'
import type { Replica } from '../../replica/replica.js'
import type { Inode } from '../../tree/inode.js'
import { describe } from '../../tree/seen-file.js'
import type { Watchers } from '../watchers.js'
import type { CopyName } from './superseded-name.js'

export interface RemoveCopyHost {
  readonly clock: Clock
  readonly replica: Replica
  readonly posix: { readonly watchers: Watchers }
}

/**
 * Removes a conflict copy in a slice of a `TidyingJob`, and returns whether it did. The removal is a resolution that
 * keeps nothing. It brings no file back, and it loses against a user's concurrent choice of the copy. `submit` would
 * state that the user has chosen the other version.
 */
export function removeCopy(
  { clock, posix, replica }: RemoveCopyHost,
  copy: Inode,
  { parent, name }: CopyName,
  reason: Reason,
): boolean {
  const { engine, tree } = replica
  const op: UnlinkOp = { type: 'unlink', parent, name, ino: copy.ino, dir: false, time: clock.now(), facts: { reason } }
  op.basis = { file: describe(tree.rows, copy, 0), keeps: [], isRevised: true }
  if (copy.nlink > 1) op.basis.isLinked = true
  if (engine.ownLog!.submitMerged(op) !== '') return false
  posix.watchers.tell(null, (w) => {
    w.entryChanged(parent, name)
    w.inodeChanged(copy.ino, -1, 0)
  })
  posix.watchers.events.removed(parent, name, copy.ino, false)
  return true
}
