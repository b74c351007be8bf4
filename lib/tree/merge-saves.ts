/**
 * Merges an edit in place with a save that replaces the file (docs/internals/merging.md, "Ways of saving").
 *
 * Editors such as vim and emacs move the old file to a backup name and create a new one. A concurrent edit of the old
 * inode would end up in the backup. Instead the edited inode becomes a conflict copy of the new file, and the backup
 * name gets a stand-in with the content that the editor saw.
 */
import type { Time } from '../clock.js'
import type { ContentOp, CreateOp, LinkOp, Op, RenameOp, UnlinkOp } from '../log/ops.js'
import { authorOf, INO_HIGH, type Inode } from './inode.js'
import {
  isCopyNumber,
  opOfSpare,
  spareOf,
  type Content,
  type MergeSteps,
  type Replacement,
  type UnsettledOps,
  type View,
} from './merge-steps.js'
import type { Place, Rows } from './rows.js'
import { rootOf, sizeOf, slice } from './seen-file.js'
import { stamp, type Tree } from './tree.js'

/** The suffix that logrotate and similar tools add to the name of a log: `.1`, `-20250131`, `.2025-01-31`. */
const ROTATION_SUFFIX = /^[.\-_]\d[\d.\-_T]*$/

/** The replacement that the op `id` makes, if any. */
export function replacementBy(op: Op, id: number, unsettled: Pick<UnsettledOps, 'opOf'>): Replacement | undefined {
  const replaces = 'basis' in op ? op.basis?.replaces : undefined
  if (!replaces) return undefined
  const { ino } = replaces
  const since = replaces.since || id
  if (op.type === 'create' || op.type === 'link') return { id, ino, since, parent: op.parent, name: op.name }
  if (op.type === 'rename') return { id, ino, since, parent: op.newParent, name: op.newName }
  // An exchange turns out to be a save when one of its files is removed. Once it is final, no edit is concurrent.
  const exchange = op.type === 'unlink' ? unsettled.opOf(since) : undefined
  if (exchange?.type !== 'rename') return undefined
  return exchange.ino === ino
    ? { id, ino, since, parent: exchange.parent, name: exchange.name }
    : { id, ino, since, parent: exchange.newParent, name: exchange.newName }
}

export class MergeSaves {
  readonly #tree: Tree
  readonly #rows: Rows
  readonly #steps: MergeSteps

  constructor(tree: Tree, steps: MergeSteps) {
    this.#tree = tree
    this.#rows = tree.rows
    this.#steps = steps
  }

  /** The inode that an op refers to as `ino` under a name: the stand-in for `ino`, if the name now points to one. */
  meant(op: UnlinkOp | RenameOp, ino: number, parent: number, name: Buffer): number {
    const dir = op.basis && ino !== 0 ? this.#rows.get(parent) : undefined
    const there = dir && this.#steps.at(dir, name)?.ino
    if (!there || there === ino || !isCopyNumber(there) || this.#rows.get(there)!.version !== 0) return ino
    const replacer = this.#steps.unsettled().opOf(opOfSpare(there))
    return replacer && 'basis' in replacer && replacer.basis?.replaces?.ino === ino ? there : ino
  }

  /** For an op that may replace a file: an earlier, concurrent edit of that file becomes a conflict copy. */
  replaced(op: CreateOp | LinkOp | RenameOp | UnlinkOp, id: number, view: View): boolean {
    const unsettled = this.#steps.unsettled()
    const replacement = replacementBy(op, id, unsettled)
    const inode = replacement && this.#rows.get(replacement.ino)
    if (!replacement || !inode?.isFile || inode.nlink === 0) return false
    const root = rootOf(this.#rows, inode)
    if (view.sees(root) && this.#isRotation(replacement)) return false
    const editor = [root, ...this.#rows.appended.lastOps(inode.ino)]
      .filter((edit) => !view.sees(edit))
      .sort((a, b) => this.#steps.compare(b, a))
      .map((edit) => unsettled.viewOf(edit))
      .find((by) => by && !by.sees(replacement.since))
    if (!editor || !this.#setAside(inode, replacement, editor, id, op.time)) return false
    this.#steps.dropEqual(inode, id, op.time)
    return true
  }

  /** Before an edit: if the file was replaced concurrently, it becomes a conflict copy. */
  edited(inode: Inode, op: ContentOp, id: number, view: View): void {
    const replacement = this.#steps
      .unsettled()
      .replacementsBefore(inode.ino, id)
      .find(({ since }) => !view.sees(since))
    if (!replacement || (op.appends && inode.nlink > 0 && this.#isRotation(replacement))) return
    this.#setAside(inode, replacement, view, id, op.ctime)
  }

  /**
   * `op` removes the old file after a save by exchange. If a concurrent change has kept the exchange from taking
   * effect, the new file still has its temporary name: returns the rename that completes the save.
   */
  unfinishedExchange(op: UnlinkOp, view: View): RenameOp | undefined {
    const { replaces, file } = op.basis ?? {}
    const exchange = replaces && this.#steps.unsettled().opOf(replaces.since)
    // An exchange of two names of one file moves nothing, so there is nothing to complete.
    if (exchange?.type !== 'rename' || exchange.ino === exchange.over) return undefined
    const move: RenameOp =
      exchange.over === op.ino
        ? exchange
        : {
            ...exchange,
            ino: exchange.over,
            parent: exchange.newParent,
            name: exchange.newName,
            over: exchange.ino,
            newParent: exchange.parent,
            newName: exchange.name,
          }
    const dir = this.#rows.get(op.parent)
    if (!dir || move.parent !== op.parent || !move.name.equals(op.name)) return undefined
    const isDisplaced = !view.sees(this.#rows.conflicts.get(move.ino)?.op ?? 0)
    if (!isDisplaced && this.#steps.at(dir, op.name)?.ino !== move.ino) return undefined
    return { ...move, exchange: false, time: op.time, basis: file ? { file } : {} }
  }

  /**
   * Whether the file was rotated like a log. Lines that arrive late then belong in the rotated log, without conflict.
   */
  #isRotation({ since, name }: Replacement): boolean {
    const move = this.#steps.unsettled().opOf(since)
    if (move?.type !== 'rename' || !move.newName.subarray(0, name.length).equals(name)) return false
    return ROTATION_SUFFIX.test(move.newName.toString('latin1', name.length))
  }

  /** Makes `inode` a conflict copy at the name that it has lost. `editor`: the view of the op that changed it. */
  #setAside(inode: Inode, replacement: Replacement, editor: View, id: number, time: Time): boolean {
    const [rows, steps] = [this.#rows, this.#steps]
    if (this.#isAside(inode, replacement, editor)) return false
    const places = rows.namesOf(inode)
    if (places.some((place) => this.#isWhereEdited(place, replacement, editor))) return false
    const dir = steps.dir(replacement.parent, id, time)
    if (!dir) return false
    // The names that the editor knew are hard links, and stay. The others are backups.
    const collision = rows.conflicts.get(inode.ino)
    const backups = places.filter(({ op }) => !editor.sees(Math.abs(op)) || Math.abs(op) === collision?.op)
    const standIn = backups.length > 0 ? this.#standIn(inode, replacement) : undefined
    if (standIn && collision) rows.setConflict(standIn.ino, collision)
    for (const place of standIn ? backups : []) {
      const [parent, name] = [rows.get(place.parent)!, this.#nameOf(place)]
      steps.unname(parent, name, inode, id, time)
      steps.name(standIn!, parent, name, -Math.abs(place.op), time)
    }
    const successor = steps.at(dir, replacement.name)
    const author = id === replacement.id ? authorOf(inode) : Math.floor(id / INO_HIGH)
    const name = successor ? steps.conflictName(dir, replacement.name, author, time) : replacement.name
    steps.name(inode, dir, name, -id, time)
    rows.setConflict(inode.ino, successor ? { of: successor.ino, op: id } : null)
    stamp(dir, time)
    return true
  }

  /** Whether it is a conflict copy already, other than by a collision of two backups. */
  #isAside({ ino }: Inode, { id }: Replacement, editor: View): boolean {
    const conflict = this.#rows.conflicts.get(ino)
    if (!conflict) return false
    const unsettled = this.#steps.unsettled()
    if (editor.sees(conflict.op) && unsettled.viewOf(id)!.sees(conflict.op)) return true
    const by = unsettled.opOf(conflict.op)
    if (!by || !('basis' in by)) return true
    return (by.type === 'content' ? by.ino : by.basis?.replaces?.ino) === ino
  }

  /** Whether the file has its name back, or the editor's device has renamed it since. */
  #isWhereEdited(place: Place, replacement: Replacement, editor: View): boolean {
    const isInDir = place.parent === this.#rows.resolve(replacement.parent)
    if (isInDir && this.#nameOf(place).equals(replacement.name)) return true
    const by = Math.abs(place.op)
    if (!editor.sees(by) || this.#steps.compare(by, replacement.since) < 0) return false
    const move = this.#steps.unsettled().opOf(by)
    return move?.type === 'rename' && move.ino === replacement.ino
  }

  /** A new inode without a name that holds what the replacing device saw. Its version is 0, which every op has seen. */
  #standIn(inode: Inode, { id }: Replacement): Inode | undefined {
    const rows = this.#rows
    const view = this.#steps.unsettled().viewOf(id)
    if (!view || rows.get(spareOf(id))) return undefined
    const { size, extents } = this.#seenBy(inode, view)
    const standIn = this.#steps.duplicate(inode, spareOf(id))
    standIn.stored.size = size
    for (const e of extents) rows.addExtent(standIn, e.off, e.len, e.chunk, e.coff)
    return standIn
  }

  #seenBy(inode: Inode, view: View): Content {
    const then = this.#steps.rewind(inode, (root) => view.sees(root))
    if (!then) return { size: sizeOf(inode), extents: this.#rows.allExtents(inode.ino) }
    const size = then.runs[0]?.off ?? then.size
    const seen = { size, extents: slice(then.extents, 0, size) }
    for (const { op, off, len } of then.runs) {
      if (!view.sees(op)) continue
      for (const e of slice(then.extents, off, off + len, seen.size)) seen.extents.push(e)
      seen.size += len
    }
    return seen
  }

  #nameOf(place: Place): Buffer {
    return this.#tree.openName(place.key, place.name)
  }
}
