/**
 * Merges resolutions of one conflict that were made on several devices (docs/internals/merging.md, "Conflict copies").
 *
 * A resolution is made of ordinary ops. Their basis names the files that the user chose to keep, and what one device
 * kept survives the opposite choice of another.
 */
import type { Time } from '../clock.js'
import type { Kept } from '../log/basis.js'
import type { RenameOp, UnlinkOp } from '../log/ops.js'
import { splitSuffix } from './companions.js'
import type { Inode } from './inode.js'
import { copyOf, isCopyNumber, type MergeSteps, type View } from './merge-steps.js'
import { rootOf } from './seen-file.js'
import type { Tree } from './tree.js'

export class MergeChoices {
  readonly #tree: Tree
  readonly #steps: MergeSteps

  constructor(tree: Tree, steps: MergeSteps) {
    this.#tree = tree
    this.#steps = steps
  }

  /** Whether `op` resolves a conflict by removing the file `ino`, which another device has chosen to keep. */
  isOverruled(op: UnlinkOp | RenameOp, ino: number, id: number): boolean {
    return op.basis?.keeps !== undefined && this.#steps.unsettled().choicesBefore(ino, id).length > 0
  }

  /**
   * `op` removes a database's journal. Returns the conflict copy that holds the version that the op saw, if a
   * concurrent write has made one. If that finished journal stayed beside the database's conflict copy, it would be
   * applied again.
   */
  finishedJournal({ ino, name, basis }: UnlinkOp, view: View): Inode | undefined {
    const { rows } = this.#tree
    const copies = basis?.file ? rows.conflictsOf(ino) : undefined
    if (!copies || splitSuffix(name).suffix === '') return undefined
    const unseen = [...copies].filter((copy) => isCopyNumber(copy) && !view.sees(rows.conflicts.get(copy)!.op))
    return unseen
      .flatMap((copy) => rows.get(copy) ?? [])
      .find((copy) => copy.nlink > 0 && copy.version === basis!.file!.root)
  }

  /** After a removal or a rename: restores the files that it keeps, if another resolution has removed them. */
  keep(kept: readonly Kept[], id: number, view: View, time: Time): void {
    for (const { ino } of kept) {
      const inode = this.#tree.get(ino)
      if (!inode || inode.isDir || inode.nlink > 0 || this.#tree.isPutAway(inode)) continue
      const removal = this.#tree.rows.orphan(ino)?.op ?? 0
      const rival = view.sees(removal) ? undefined : this.#steps.unsettled().opOf(removal)
      if (!rival || !('basis' in rival) || !rival.basis?.keeps) continue
      this.#steps.resurrect(inode, id, time)
      this.#steps.dropEqual(inode, id, time)
    }
    for (const ours of kept) this.#keepVersions(ours, id, view, time)
  }

  /** Before a write that resolves a conflict (`cp COPY FILE`): a version that another device kept becomes a copy. */
  beforeOverwrite(file: Inode, id: number, view: View, time: Time): void {
    for (const { version } of this.#steps.unsettled().choicesBefore(file.ino, id)) {
      if (view.sees(version)) this.#copy(file, version, id, time)
    }
  }

  /** If two devices kept one file, but one of them had overwritten it, the other's version becomes a copy. */
  #keepVersions(ours: Kept, id: number, view: View, time: Time): void {
    const unsettled = this.#steps.unsettled()
    const file = this.#tree.get(ours.ino)
    if (!file?.isFile || file.nlink === 0) return
    const root = rootOf(this.#tree.rows, file)
    for (const theirs of unsettled.choicesBefore(ours.ino, id)) {
      if (view.sees(root) === unsettled.viewOf(theirs.id)!.sees(root)) continue
      this.#copy(file, (view.sees(root) ? theirs : ours).version, id, time)
      this.#steps.dropEqual(file, id, time)
    }
  }

  #copy(file: Inode, version: number, id: number, time: Time): void {
    if (version !== 0 && !this.#tree.get(copyOf(version))) this.#steps.copyVersion(file, version, id, time)
  }
}
