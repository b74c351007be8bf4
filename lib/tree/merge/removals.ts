/**
 * Keeps removed content removed when a merge has put it under another name. This matters most for a database's
 * journal, which would undo later commits (docs/internals/units.md, "Databases and their journals").
 */
import type { RenameOp, UnlinkOp } from '../../log/ops.js'
import { splitSuffix } from '../companions.js'
import { isCopyNumber } from './numbers.js'
import { placementsOf, removesName } from './placements.js'
import type { MergeInode, MergeState, View } from './state.js'

export class MergeRemovals {
  readonly #state: MergeState

  constructor(state: MergeState) {
    this.#state = state
  }

  /**
   * `op` removes a database's journal. Returns the conflict copy that holds the version that the op saw, if a
   * concurrent write has made one. If that finished journal stayed beside the database's conflict copy, it would be
   * applied again.
   */
  finishedJournal({ ino, name, basis }: UnlinkOp, view: View): MergeInode | undefined {
    const state = this.#state
    const finished = state
      .conflictsOf(ino)
      .filter((copy) => isCopyNumber(copy.ino) && !view.sees(state.conflictOf(copy.ino)!.op))
      .find((copy) => copy.version === basis?.file?.root)
    return finished && isJournal(name) ? finished : undefined
  }

  /** Whether a removal applies to its file under a name that it did not know. `mark`: the `op` of that Place. */
  follows({ basis, dir }: UnlinkOp, inode: MergeInode, mark: number, view: View): boolean {
    if (!basis?.isRevised || basis.keeps || dir) return false
    const id = Math.abs(mark)
    if (view.sees(id)) return true
    const state = this.#state
    const cause = state.opOf(id)
    // A write restores a removed file under its last name. That is no move, and does not protect the file.
    if (cause?.type === 'content') return true
    return cause?.type === 'rename' && movesUnseenJournal(cause, inode, state.viewOf(id)!)
  }

  /**
   * Under `merge-4`: whether a concurrent move has taken the file to another name than the one that a removal knew. A
   * merge may have displaced the file from there since, so its present name does not tell.
   */
  missesMove(op: UnlinkOp, inode: MergeInode, view: View): boolean {
    const state = this.#state
    if (!state.isMerge4 || op.basis?.keeps || inode.nlink > 1 || !state.conflictOf(inode.ino)) return false
    if (state.unseenNameChanges(inode.ino).length === 0) return false
    const last = placementsOf(state, inode.ino).at(-1)
    if (!last || state.opOf(last.id)?.type !== 'rename' || this.follows(op, inode, last.id, view)) return false
    return !view.sees(last.id) && !removesName(state, op, last)
  }

  /** Under `merge-4`: whether a concurrent op has removed another hard link of `inode` without knowing its content. */
  hasLostLinkToWrite(inode: MergeInode): boolean {
    const state = this.#state
    const missesWrite = (id: number): boolean => {
      const op = state.opOf(id)
      return op?.type === 'unlink' && op.basis?.isLinked === true && !state.viewOf(id)!.sees(inode.version)
    }
    return state.isMerge4 && state.unseenNameChanges(inode.ino).some(missesWrite)
  }

  /** Whether a rename has no effect, because it would restore a journal that another device wrote and finished. */
  staysRemoved(op: RenameOp, inode: MergeInode, view: View): boolean {
    return op.basis?.isRevised === true && inode.nlink === 0 && movesUnseenJournal(op, inode, view)
  }
}

function movesUnseenJournal({ name, newName }: RenameOp, inode: MergeInode, view: View): boolean {
  return !view.sees(inode.version) && isJournal(name) && isJournal(newName)
}

function isJournal(name: Buffer): boolean {
  return splitSuffix(name).suffix !== ''
}
