/**
 * Lets a move win against a removal that reaches the file indirectly (docs/internals/merging.md, "Concurrent changes").
 * These rules apply only to ops with a horizon.
 */
import type { BasedOp, RenameOp } from '../../log/ops.js'
import { splitSuffix } from '../companions.js'
import { placementsOf } from './placements.js'
import type { MergeInode, MergeState, View } from './state.js'

/** The op `id` has moved `inode`, and has to take effect again. */
export interface Move {
  id: number
  op: RenameOp
  inode: MergeInode
}

export class MergeMoves {
  readonly #state: MergeState

  constructor(state: MergeState) {
    this.#state = state
  }

  /**
   * Before an op: a concurrent move that has lost against a move by the op's device. If the op removes or replaces that
   * file, its device only moved the file out of the way.
   */
  overridden(op: BasedOp, view: View): Move | undefined {
    if (op.type === 'content' || !op.rules || op.basis?.keeps) return undefined
    const state = this.#state
    const move = this.#unseenMove(op.basis?.replaces?.ino ?? victimOf(op))
    const by = move?.inode.nlink === 1 ? this.#lastMoveOf(move.inode) : 0
    if (!move || by === 0 || !view.sees(by) || state.compare(by, move.id) < 0) return undefined
    const winner = state.opOf(by)
    // The op's device has had the file at that very name, and has moved it on, as in a second rotation of a log.
    if (state.isMerge4 && op.basis?.replaces && winner?.type === 'rename' && startsAtEndOf(winner, move.op))
      return undefined
    return winner?.type === 'rename' && winner.ino === move.op.ino ? move : undefined
  }

  /** After an op that has succeeded: the moves to repeat. */
  toRepeat(op: BasedOp, view: View, overridden: Move | undefined): Move[] {
    if (!op.rules || op.basis?.keeps) return []
    const state = this.#state
    const moves = overridden && !state.conflictOf(overridden.inode.ino) ? [overridden] : []
    // A file was moved onto an equal one and dropped. The op's device believes that it still has its former name.
    for (const copy of state.droppedCopiesOf(victimOf(op))) {
      const file = state.linked(victimOf(op))
      const isNeeded = copy.stored.size > 0 && view.sees(copy.version) && !(file && state.hasSameContent(file, copy, 0))
      const move = isNeeded && this.#unseenMove(copy.ino)
      if (move) moves.push(move)
    }
    return moves
  }

  /** The op that has given a file its name, or under `merge-4`, the name from which a merge has displaced it. */
  #lastMoveOf(inode: MergeInode): number {
    const state = this.#state
    const by = Math.abs(state.placeOf(inode)!.op)
    const isDisplaced = state.isMerge4 && state.conflictOf(inode.ino)?.op === by
    return (isDisplaced && placementsOf(state, inode.ino).at(-1)?.id) || by
  }

  /** The last concurrent move of a file, unless a device that knew of it has moved or removed the file since. */
  #unseenMove(ino: number): Move | undefined {
    const state = this.#state
    const later: View[] = []
    for (const id of state.unseenNameChanges(ino).reverse()) {
      const op = state.opOf(id)
      if (later.some((view) => view.sees(id))) continue
      later.push(state.viewOf(id)!)
      if (op?.type !== 'rename' || op.exchange || op.ino !== ino) continue
      const inode = state.get(ino)
      // A finished journal must stay removed.
      const isJournal = op.basis?.isRevised && splitSuffix(op.name).suffix !== ''
      return inode && !inode.isDir && !isJournal ? { id, op, inode } : undefined
    }
    return undefined
  }
}

function startsAtEndOf({ parent, name }: RenameOp, earlier: RenameOp): boolean {
  return parent === earlier.newParent && name.equals(earlier.newName)
}

/** The file whose content an op removes or changes, or 0. */
function victimOf(op: BasedOp): number {
  if (op.type === 'rename') return op.exchange ? 0 : op.over
  return op.type === 'unlink' || (op.type === 'content' && !op.unnamed) ? op.ino : 0
}
