/**
 * Merges resolutions of one conflict that were made on several devices (docs/internals/merging.md, "Conflict copies").
 *
 * A resolution is made of ordinary ops. Their basis names the files that the user chose to keep, and what one device
 * kept survives the opposite choice of another.
 */
import type { Time } from '../../clock.js'
import type { Kept } from '../../log/basis.js'
import type { RenameOp, UnlinkOp } from '../../log/ops.js'
import { copyNumber } from './numbers.js'
import type { MergeInode, MergeState, View } from './state.js'
import type { MergeSteps } from './steps.js'

export class MergeChoices {
  readonly #state: MergeState
  readonly #steps: MergeSteps

  constructor(state: MergeState, steps: MergeSteps) {
    this.#state = state
    this.#steps = steps
  }

  /** Whether `op` resolves a conflict by removing the file `ino`, which another device has chosen to keep. */
  isOverruled(op: UnlinkOp | RenameOp, ino: number): boolean {
    return op.basis?.keeps !== undefined && this.#state.unseenChoices(ino).length > 0
  }

  /** After a removal or a rename: restores the files that it keeps, if another resolution has removed them. */
  keep(op: UnlinkOp | RenameOp, id: number, view: View): void {
    const { basis, time } = op
    const kept = basis?.keeps ?? []
    for (const { ino } of kept) {
      const inode = this.#state.get(ino)
      if (!inode || inode.isDir || inode.nlink > 0 || this.#state.conflictOf(ino)) continue
      const removal = this.#state.graveOf(inode)?.op ?? 0
      const rival = view.sees(removal) ? undefined : this.#state.opOf(removal)
      if (!rival || !('basis' in rival) || !rival.basis?.keeps) continue
      this.#steps.names.resurrect(inode, id, time)
      this.#steps.copies.drop(inode, id, time)
    }
    for (const ours of kept) this.#keepVersions(ours, op, id, view)
  }

  /** Before a write that resolves a conflict (`cp COPY FILE`): a version that another device kept becomes a copy. */
  beforeOverwrite(file: MergeInode, id: number, view: View, time: Time): void {
    for (const { version } of this.#state.unseenChoices(file.ino)) {
      if (view.sees(version)) this.#copy(file, version, id, time)
    }
  }

  /** If two devices kept one file, but one of them had overwritten it, the other's version becomes a copy. */
  #keepVersions(ours: Kept, { basis, time }: UnlinkOp | RenameOp, id: number, view: View): void {
    const state = this.#state
    const file = state.linked(ours.ino)
    const choices = state.unseenChoices(ours.ino)
    if (!file?.isFile || choices.length === 0) return
    const root = state.rootOf(file)
    for (const theirs of choices) {
      if (view.sees(root) === state.viewOf(theirs.id)!.sees(root)) continue
      const { version } = view.sees(root) ? theirs : ours
      // A copy of the current version would be dropped at once, and occupy its number until each device frees it.
      if (!basis?.isRevised || version !== file.version) this.#copy(file, version, id, time)
      this.#steps.copies.drop(file, id, time)
    }
  }

  #copy(file: MergeInode, version: number, id: number, time: Time): void {
    const ino = copyNumber(version, id)
    if (version === 0 || this.#state.get(ino) || !this.#state.rewind(file, { version })) return
    this.#steps.copies.ofVersion(ino, file, version, id, time, true)
  }
}
