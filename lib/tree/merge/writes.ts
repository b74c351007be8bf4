/**
 * Merges writes that state the content they were made to (docs/internals/merging.md, "Appends").
 *
 * A file and its conflict copies are branches, each a written version followed by appends. A write continues the one
 * branch that, apart from appends it has not seen, holds exactly what its device saw. If there is none, the write is
 * applied to a reconstruction of that content, and every branch stays. So a write destroys only what its program saw.
 */
import type { SeenFile } from '../../log/basis.js'
import type { ChunkRef, ContentOp } from '../../log/ops.js'
import { endsAs, sizeOf, slice, split, type Split } from './contents.js'
import { copyNumber, spareOf } from './numbers.js'
import {
  WAS_APPENDED_TO,
  type Appendix,
  type Content,
  type MergeInode,
  type MergeState,
  type StateTest,
  type View,
} from './state.js'
import type { MergeSteps } from './steps.js'

export interface Write {
  op: ContentOp
  id: number
  view: View
  chunkNumber: (ref: ChunkRef) => number
  /** The file's current content needs no copy: a device that saw it has removed or replaced it. */
  isSuperseded: boolean
}

export class MergeWrites {
  readonly #state: MergeState
  readonly #steps: MergeSteps

  constructor(state: MergeState, steps: MergeSteps) {
    this.#state = state
    this.#steps = steps
  }

  /** Whether the file holds exactly what an op saw in it. */
  holds(inode: MergeInode, file: SeenFile, view: View): boolean {
    return this.#match(inode, file, view, true)?.unseen.length === 0
  }

  /** Resets the file to the content that the write was made to. Returns the concurrent appends that must follow it. */
  prepare(inode: MergeInode, file: SeenFile, write: Write): Appendix[] {
    const { op, id, view } = write
    const isRevised = op.basis?.isRevised === true
    const continues = (branch: MergeInode, mayHaveMoved: boolean): Split | undefined => {
      const parts = this.#match(branch, file, view, mayHaveMoved)
      return parts && !(op.basis?.isRaw && parts.unseen.length > 0) ? parts : undefined
    }
    const own = continues(inode, true)
    if (own) {
      if (own.unseen.length > 0) this.#replace(inode, own.from, own.seen)
      return own.unseen
    }
    for (const copy of this.#copies(inode, op)) {
      const isKnown = view.sees(this.#state.conflictOf(copy.ino)!.op)
      // The root of a known copy changes when the horizon passes its appends, but its version does not.
      if (isRevised && isKnown && file.appended && copy.version !== op.base) continue
      const parts = continues(copy, isRevised || !isKnown)
      if (!parts) continue
      const extents = [...this.#state.extents(copy, 0, parts.from), ...parts.seen.extents]
      this.#fork(inode, write, { size: parts.seen.size, extents })
      this.#steps.copies.discard(copy, id, op.ctime)
      return parts.unseen
    }
    this.#fork(inode, write, op.cut === 0 ? { size: 0, extents: [] } : this.#reconstruct(inode, file, write))
    return []
  }

  /** Call before lines are appended. They do not follow a concurrent append of other data, which becomes a copy. */
  separateFromRaw(inode: MergeInode, write: Write): void {
    const root = this.#state.unseenRoot(inode)
    const rival = root === undefined ? undefined : this.#state.opOf(root)
    if (rival?.type !== 'content' || !rival.basis?.isRaw) return
    const before = this.#state.rewind(inode, (earlier) => write.view.sees(earlier))
    if (!before) return
    this.#fork(inode, write, before)
    this.#state.copyRuns(before, inode)
    // The append takes this as its root, and then sets the version.
    inode.version = before.version
  }

  #copies(inode: MergeInode, op: ContentOp): MergeInode[] {
    // MergeInode numbers differ between devices, so only the order of the ops can break a tie.
    return this.#steps.versions.branchesOf(inode, op.basis).sort((a, b) => this.#state.compare(a.version, b.version))
  }

  /**
   * When the horizon passes appends, the last of them takes the place of the root. An op whose root is before the horizon
   * saw no later write, so any root that it has seen is the same one. That does not hold for a copy that the op knew of,
   * which `mayHaveMoved` excludes.
   */
  #match(branch: MergeInode, file: SeenFile, view: View, mayHaveMoved: boolean): Split | undefined {
    const state = this.#state
    const isRoot =
      file.appended && mayHaveMoved ? state.buildsOn(branch, file.root) : state.rootOf(branch) === file.root
    if (!isRoot) return undefined
    const parts = split(state, branch, view)
    return endsAs(state, branch, parts, file) ? parts : undefined
  }

  /** The test of `#match`, for earlier states of a file. */
  #rootTest(file: SeenFile, view: View): StateTest {
    if (!file.appended) return (root) => root === file.root
    const isOld = this.#state.isBeforeHorizon(file.root)
    return (root, hasRun) => root === file.root || hasRun(file.root) || (isOld && view.sees(root))
  }

  /** Undefined if the undo records do not reach the root. */
  #reconstruct(inode: MergeInode, file: SeenFile, { view, chunkNumber }: Write): Content | undefined {
    const isRoot = this.#rootTest(file, view)
    // The root of a conflict copy was written to its original.
    const written = this.#state.opOf(file.root)
    const original = written?.type === 'content' ? this.#state.get(written.ino) : undefined
    const before = this.#state.rewind(inode, isRoot) ?? (original?.isFile && this.#state.rewind(original, isRoot))
    if (!before) return undefined
    const { from = file.size, tail = [] } = file.appended ?? {}
    const appended = tail.map((e) => ({ ...e, chunk: chunkNumber({ ...e.chunk }) }))
    return { size: file.size, extents: [...slice(before.extents, 0, from), ...appended] }
  }

  /** Moves the file's content to a conflict copy, and puts `before` in its place if that is known. */
  #fork(inode: MergeInode, { id, view, isSuperseded }: Write, before: Content | undefined): void {
    const isOwn = !before && !(inode.flags & WAS_APPENDED_TO) && view.sees(inode.version)
    if (!isSuperseded && !isOwn) {
      const usual = copyNumber(inode.version, id)
      this.#steps.copies.copy(inode, id, this.#state.get(usual) ? spareOf(id) : usual)
    }
    if (before) this.#replace(inode, 0, before)
  }

  /** Replaces everything from `from` on. */
  #replace(inode: MergeInode, from: number, { size, extents }: Content): void {
    const state = this.#state
    state.touch(inode)
    if (from < sizeOf(inode)) state.dropExtents(inode, from)
    state.clearRuns(inode)
    for (const e of extents) state.addExtent(inode, e.off, e.len, e.chunk, e.coff)
    inode.stored.size = size
  }
}
