/**
 * Merges resolutions of one conflict that were made on several devices (docs/merging.md, "Conflict copies").
 *
 * A resolution is made of ordinary ops. Their basis names the files that the user chose to keep, and what one device
 * kept survives the opposite choice of another.
 */
import type { Time } from '../clock.js'
import type { Kept } from '../log/basis.js'
import type { UnlinkOp } from '../log/ops.js'
import type { Inode } from './inode.js'
import type { MergeSaves } from './merge-saves.js'
import { copyOf, type MergeSteps, type View } from './merge-steps.js'
import { rootOf } from './seen-file.js'
import type { Tree } from './tree.js'

export class MergeChoices {
  readonly #tree: Tree
  readonly #steps: MergeSteps
  readonly #saves: MergeSaves

  constructor(tree: Tree, steps: MergeSteps, saves: MergeSaves) {
    this.#tree = tree
    this.#steps = steps
    this.#saves = saves
  }

  /** Whether `op` resolves a conflict by removing a file that another device has chosen to keep. */
  isOverruled(op: UnlinkOp, id: number): boolean {
    return op.basis?.keeps !== undefined && this.#steps.unsettled().choicesBefore(op.ino, id).length > 0
  }

  /** After a removal or a rename: the files that it keeps stay, or come back. */
  keep(kept: readonly Kept[], id: number, view: View, time: Time): void {
    for (const { ino } of kept) {
      const inode = this.#tree.get(ino)
      if (!inode || inode.isDir) continue
      if (inode.nlink > 0) {
        this.#protect(inode, id, view)
      } else if (!this.#tree.isPutAway(inode)) {
        if (!this.#saves.setAsideIfReplaced(inode, id, view, time)) this.#steps.resurrect(inode, id, time)
        this.#steps.dropEqual(inode, id, time)
      }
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

  /** A removal has no effect on a name that was placed by an op which it has not seen. */
  #protect(inode: Inode, id: number, view: View): void {
    const { parent, key, name, op } = this.#tree.rows.findName(inode.parent, inode.ino)!
    if (!view.sees(Math.abs(op))) return
    this.#steps.put(this.#tree.get(parent)!, this.#tree.openName(key, name), inode.ino, -id)
  }
}
