/** The steps by which a merge finds the version that a write was made to, and keeps appended lines in their order. */
import type { Basis } from '../../log/basis.js'
import type { ContentOp, SeenContent } from '../../log/ops.js'
import { slice } from './contents.js'
import type { MergeCopies } from './copies.js'
import { COPY_INO, copyOf } from './numbers.js'
import {
  WAS_APPENDED_TO,
  type Appendix,
  type Content,
  type Extent,
  type MergeInode,
  type MergeState,
  type Run,
  type View,
} from './state.js'

export class MergeVersions {
  readonly #state: MergeState
  readonly #copies: MergeCopies

  constructor(state: MergeState, copies: MergeCopies) {
    this.#state = state
    this.#copies = copies
  }

  /**
   * Handles an `op` that was written to a version other than the current one. The later write keeps the name: the
   * current content moves to a conflict copy, and the file is reset to the version that the op was written to.
   */
  fork(inode: MergeInode, op: ContentOp, id: number, by: View, wasGone: boolean): Appendix[] {
    const isAppended = inode.flags & WAS_APPENDED_TO && !this.isAnother(inode, op, by)
    const { before, goesOn, runs } = isAppended ? this.#appendedBefore(inode, op, by) : this.#before(inode, op)
    // Appends whose devices had not seen the content that moves to the copy stay with the file.
    if (before) this.#take(inode, (r) => runs.has(r.op))
    if (!wasGone && (before || !this.seesContent(inode, by))) this.#copies.copy(inode, id)
    // The undo records do not reach back to that version: the file has been changed in place ever since.
    if (!before) return []
    this.#state.touch(inode)
    this.#state.dropExtents(inode, 0)
    for (const e of before.extents) this.#state.addExtent(inode, e.off, e.len, e.chunk, e.coff)
    const view = inode.stored
    view.size = before.size
    if (goesOn) this.#copies.discard(goesOn, id, op.ctime)
    return [...runs.values()].filter((r) => !by.sees(r.op))
  }

  /** The content that `op` was written to. `goesOn` is the conflict copy that holds it, if any. */
  #before(inode: MergeInode, op: ContentOp): Before {
    const held = this.#state.conflictOf(copyOf(op.base))
    const copy = held?.of === inode.ino ? this.#state.get(copyOf(op.base)) : undefined
    const goesOn = copy !== undefined && copy.nlink > 0 && copy.version === op.base ? copy : undefined
    const before = goesOn
      ? { size: goesOn.stored.size, extents: this.#state.extents(goesOn) }
      : this.#state.rewind(inode, { version: op.base })
    return { before, goesOn, runs: new Map() }
  }

  /** Like `#before`, for a file that was appended to. */
  #appendedBefore(inode: MergeInode, op: ContentOp, by: View): Before {
    const then = this.#state.rewind(inode, { version: op.base, by })
    if (!then) return { before: undefined, goesOn: undefined, runs: new Map() }
    const goesOn = this.#copyOf(inode, op, by, (root) => root === then.root)
    const all = new Map<number, Appendix>()
    for (const r of then.runs) all.set(r.op, { op: r.op, len: r.len, extents: within(then.extents, r) })
    for (const r of [...then.since, ...(goesOn ? this.#runsOf(goesOn) : [])]) all.set(r.op, r)
    const from = then.runs[0]?.off ?? then.size
    const before: Content = { size: from, extents: within(then.extents, { off: 0, len: from }) }
    for (const r of [...all.values()].sort((a, b) => this.#state.compare(a.op, b.op))) {
      if (!by.sees(r.op)) continue
      for (const e of r.extents) before.extents.push({ ...e, off: e.off + before.size })
      before.size += r.len
    }
    return { before, goesOn, runs: all }
  }

  /**
   * For a file that was appended to, and an op that has seen all of it: whether reordering has given the file the
   * content that was a conflict copy on the op's device.
   */
  isAnother(inode: MergeInode, { beside = [] }: SeenContent, view: View): boolean {
    if (!this.#state.isReordered || !(inode.flags & WAS_APPENDED_TO)) return false
    return this.#copies.copiesOf(inode.ino).some(({ ino }) => view.sees(ino - COPY_INO) && !beside.includes(ino))
  }

  /** Whether the device of an op had seen all of the file's current content. */
  seesContent(inode: MergeInode, by: View): boolean {
    const state = this.#state
    return by.sees(inode.version) && state.unseenRoot(inode) === undefined && state.unseenAppends(inode).length === 0
  }

  /**
   * The target of an append. This is the file, whatever was written to it meanwhile, unless the version that was
   * appended to has become a conflict copy. Then it is that copy.
   */
  appendedTo(inode: MergeInode, op: ContentOp, by: View): MergeInode {
    const state = this.#state
    if (state.unseenRoot(inode) === undefined) return inode
    // An append before the horizon has no run, and every device has seen the root that it belongs to.
    const isIt = (root: number, copy: MergeInode): boolean =>
      op.base === root ||
      op.base === copy.version ||
      (op.basis ? state.buildsOn(copy, op.base) : state.runs(copy).some((run) => run.op === op.base))
    return this.#copyOf(inode, op, by, isIt) ?? inode
  }

  /**
   * Finds the conflict copy that holds what the file contained on a device that had not seen the copy. `isIt` selects
   * it by the version that was appended to.
   */
  #copyOf(
    inode: MergeInode,
    op: ContentOp,
    by: View,
    isIt: (root: number, copy: MergeInode) => boolean,
  ): MergeInode | undefined {
    return this.branchesOf(inode, op.basis).find((copy) => {
      const root = this.#state.rootOf(copy)
      return !by.sees(this.#state.conflictOf(copy.ino)!.op) && by.sees(root) && isIt(root, copy)
    })
  }

  /**
   * The conflict copies that a write or an append to the file may continue, in the order in which they arose. A copy
   * that was moved to its name has another history: before the horizon, its root could not be told from a branch's.
   */
  branchesOf(inode: MergeInode, basis: Basis | undefined): MergeInode[] {
    const state = this.#state
    const causeOf = (copy: MergeInode): number => state.conflictOf(copy.ino)!.op
    return this.#copies
      .copiesOf(inode.ino)
      .filter((copy) => !basis?.isRevised || state.placesOf(copy).every(({ op }) => op !== -causeOf(copy)))
      .sort((a, b) => this.#state.compare(causeOf(a), causeOf(b)))
  }

  #runsOf(inode: MergeInode): Appendix[] {
    const runs = this.#state.runs(inode)
    const extents = runs.length > 0 ? this.#state.extents(inode) : []
    return runs.map((r) => ({ op: r.op, len: r.len, extents: within(extents, r) }))
  }

  /** Removes and returns the runs that the device of an op had not seen. */
  takeUnseen(inode: MergeInode, by: View): Appendix[] {
    if (this.#state.unseenAppends(inode).length === 0) return []
    return this.#take(inode, (r) => !by.sees(r.op))
  }

  /** Removes and returns runs. The following runs move up to close the gaps. */
  #take(inode: MergeInode, isTaken: (r: Run) => boolean): Appendix[] {
    const runs = this.#state.runs(inode)
    const first = runs.findIndex(isTaken)
    if (first < 0) return []
    const from = runs[first].off
    const extents = this.#state.extents(inode)
    const moved = runs.slice(first).map((r) => ({ r, bytes: { op: r.op, len: r.len, extents: within(extents, r) } }))
    this.#state.touch(inode)
    this.#state.dropExtents(inode, from)
    inode.stored.size = from
    for (const { r } of moved) this.#state.setRun(inode, r.op, null)
    for (const { r, bytes } of moved) if (!isTaken(r)) this.lay(inode, bytes, runs[first].root, r.isLoose)
    return moved.filter(({ r }) => isTaken(r)).map(({ bytes }) => bytes)
  }

  /** Removes the runs that another file has too. */
  dropShared(inode: MergeInode, other: MergeInode): void {
    const shared = new Set(this.#state.runs(other).map(({ op }) => op))
    this.remove(inode, ({ op }) => shared.has(op))
  }

  /** Removes and returns runs, as if they had never been appended. */
  remove(inode: MergeInode, isRemoved: (run: Run) => boolean): Appendix[] {
    const state = this.#state
    const root = state.rootOf(inode)
    const taken = this.#take(inode, isRemoved)
    if (taken.some(({ op }) => op === inode.version)) inode.version = state.runs(inode).at(-1)?.op ?? root
    // The history takes the resulting version from the last image of the inode (lib/tree/steps.ts).
    if (taken.length > 0) state.touch(inode)
    return taken
  }

  /** Adds runs, as if they had been appended to this file. */
  extend(inode: MergeInode, runs: Appendix[]): void {
    for (const run of runs) {
      this.#state.touch(inode)
      this.lay(inode, run, inode.version, false)
      inode.flags |= WAS_APPENDED_TO
      inode.version = run.op
    }
    if (runs.length > 0) this.#state.touch(inode)
  }

  /** Appends runs again, after a write that had not seen them. */
  appendAgain(inode: MergeInode, runs: Appendix[], root: number): void {
    for (const r of runs.sort((a, b) => this.#state.compare(a.op, b.op))) this.lay(inode, r, root, true)
  }

  /** Adds a run at the end of the file. */
  lay(inode: MergeInode, { op, len, extents }: Appendix, root: number, isLoose: boolean): void {
    const view = inode.stored
    const off = view.size
    for (const e of extents) this.#state.addExtent(inode, off + e.off, e.len, e.chunk, e.coff)
    view.size = off + len
    this.#state.setRun(inode, op, { off, len, root, isLoose })
  }
}

/**
 * `runs`, keyed by op: the appends of any device to that content, and the appends to later versions by devices that had
 * not seen those versions.
 */
interface Before {
  before: Content | undefined
  goesOn: MergeInode | undefined
  runs: Map<number, Appendix>
}

/** The parts of a file's extents that are inside a run, with offsets relative to the run. */
function within(extents: readonly Extent[], { off, len }: { off: number; len: number }): Extent[] {
  return slice(extents, off, off + len, 0)
}
