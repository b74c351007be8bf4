/** Applies ops to the tree. Under the rules `merge-3`, their author and all other devices do that with the same code. */
import { isBased, type BasedOp, type ChunkRef, type ContentOp, type Lines, type Op } from '../log/ops.js'
import { Port } from '../util/port.js'
import { BasisNotes } from './basis-notes.js'
import { earlierVersion } from './earlier-version.js'
import { HorizonState } from './horizon-state.js'
import { NEVER_LINKED, type Inode } from './inode.js'
import { Merge } from './merge.js'
import { linesFrom } from './merge/lines.js'
import { linkedCopies, listCopies } from './merge/listing.js'
import { changeVersions } from './merge/inherited-permissions.js'
import { mergePermissions } from './merge/permission-changes.js'
import { replacedBy } from './merge/repacks.js'
import type { Content, MergeState } from './merge/state.js'
import { LAST, NO_ORDER, type Position } from './merge-order.js'
import { applyRepack, unsettledRepacks } from './repack.js'
import type { Outcome, Tree, TreeSealer } from './tree.js'

export class OpApplier {
  readonly #tree: Tree
  readonly #state: HorizonState
  /** For ops without a basis, which have no horizon. */
  readonly #plainState: MergeState
  readonly #merge: Merge
  readonly order = new Port(NO_ORDER)
  readonly notes: BasisNotes

  constructor(tree: Tree, sealer: TreeSealer) {
    this.#tree = tree
    this.#state = new HorizonState(tree, sealer, this.order)
    this.#plainState = new HorizonState(tree, sealer, this.order)
    this.#merge = new Merge(this.#state)
    this.notes = new BasisNotes(tree)
  }

  /**
   * Applies a new op of this device with the given id, or refuses it as a local file system would. `chunkNumber` finds or makes the
   * row of a chunk that a content op names. Only an op that other devices will merge has a position.
   */
  apply(op: Op, opId: number, chunkNumber: (ref: ChunkRef) => number, position = LAST): Outcome {
    const tree = this.#tree
    if (!isBased(op)) return this.#applyUnbased(op, opId, chunkNumber, op.type === 'repack' ? LAST : position)
    tree.rows.changes?.applied(op)
    if (op.type === 'content' && !op.isFlush) countRewrite(tree.get(op.ino), op)
    if (this.#concernsCopy(op)) return this.merge(op, opId, chunkNumber, position)
    if (op.rules && position !== LAST) return tree.applyNew(op, opId, chunkNumber, () => this.merge(op, opId, chunkNumber, position))
    this.#state.begin(op, opId, position)
    const linked = linkedCopies(this.#state, op)
    const outcome = tree.applyNew(op, opId, chunkNumber)
    if (outcome === '') listCopies(this.#state, op, opId, linked)
    return outcome
  }

  /** Applies an op that its device has accepted, and merges it with those that the device had not seen. */
  merge(op: Op, opId: number, chunkNumber: (ref: ChunkRef) => number, position: Position): Outcome {
    if (!isBased(op)) return this.#applyUnbased(op, opId, chunkNumber, position)
    this.#tree.rows.changes?.applied(op)
    this.#state.begin(op, opId, position)
    if (op.type === 'content' && op.rules) {
      // It would give the file a version that neither a write nor a run accounts for.
      if (op.appends && op.size === 0) return 'EINVAL'
      if (this.#staysRemoved(op)) return this.#tree.content(op, opId, chunkNumber)
    }
    return this.#merge.apply(op, opId, chunkNumber, position)
  }

  #applyUnbased(op: Op, opId: number, chunkNumber: (ref: ChunkRef) => number, position: Position): Outcome {
    const tree = this.#tree
    if (op.type === 'repack') {
      const old = replacedBy(this.#plainState, op, position)
      if (typeof old === 'string') return old
      applyRepack(tree, op, opId, chunkNumber, old)
      return ''
    }
    if ((op.type !== 'setattr' && op.type !== 'xattr') || op.formerMode === undefined) return tree.applyNew(op, opId, chunkNumber)
    const change = (): Outcome => mergePermissions(this.#plainState, op, (plain) => tree.applyNew(plain, opId, chunkNumber))
    if (!op.rules) return change()
    this.#state.begin(op, opId, position)
    return changeVersions(this.#state, op, position, change)
  }

  /** The `moved` field of an append that moves the bytes of `log` from an offset on. */
  linesFrom(log: Inode, from: number): Lines[] {
    return linesFrom(this.#plainState, log, from)
  }

  /** The content of a file at an earlier version, if this device still has the undo records. */
  versionOf(inode: Inode, version: number): Content | undefined {
    const [{ rows }, order] = [this.#tree, this.order.to]
    return earlierVersion(rows, { ...order, repacks: unsettledRepacks(rows, order, inode.ino) }, inode, { version })
  }

  /**
   * Whether a program writes to a removed file, and there is nothing to merge. Like a change of attributes, this bypasses the rules and
   * affects nothing but that file. A device that has freed the file misses the write, but then no rule can see the file again.
   */
  #staysRemoved(op: ContentOp): boolean {
    const inode = op.unnamed ? this.#tree.get(op.ino) : undefined
    return inode?.nlink === 0 && (inode.version === op.base || !this.#state.get(op.ino))
  }

  /** Here as everywhere: a copy that was put away while a program had it open comes back, and one that equals its original goes. */
  #concernsCopy(op: BasedOp): boolean {
    const tree = this.#tree
    const inode = op.type === 'link' || (op.type === 'content' && tree.shared && !op.unnamed) ? tree.rows.get(op.ino) : undefined
    if (!inode) return false
    if (op.type === 'link') return tree.isPutAway(inode)
    const isCopied = tree.rows.conflicts.has(inode.ino) || tree.rows.conflictsOf(inode.ino) !== undefined
    return isCopied || (inode.nlink === 0 && !(inode.flags & NEVER_LINKED))
  }
}

/** The writes of a flush were counted when they were made, and merges are counted as a whole (merged-edits.ts). */
function countRewrite(inode: Inode | undefined, op: ContentOp): void {
  if (!inode || op.appends) return
  const { size } = inode.stored
  if (Math.min(op.cut, op.size) < size || op.pieces.some(({ off }) => off < size)) inode.rewrites++
}
