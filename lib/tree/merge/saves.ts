/**
 * Merges an edit in place with a save that replaces the file (docs/internals/merging.md, "Ways of saving").
 *
 * Editors such as vim and emacs move the old file to a backup name and create a new one. A concurrent edit of the old
 * inode would end up in the backup. Instead the edited inode becomes a conflict copy of the new file, and the backup
 * name gets a stand-in with the content that the editor saw.
 */
import type { Time } from '../../clock.js'
import {
  INO_HIGH,
  type ContentOp,
  type CreateOp,
  type LinkOp,
  type Op,
  type RenameOp,
  type UnlinkOp,
} from '../../log/ops.js'
import { sizeOf, slice } from './contents.js'
import { isCopyNumber, opOfSpare, spareOf } from './numbers.js'
import { leaveDirectory } from './privacy.js'
import {
  authorOf,
  type Content,
  type MergeInode,
  type MergeState,
  type Place,
  type Replacement,
  type View,
} from './state.js'
import type { MergeSteps } from './steps.js'

/** The suffix that logrotate and similar tools add to the name of a log: `.1`, `-20250131`, `.2025-01-31`. */
export const ROTATION_SUFFIX = /^[.\-_]\d[\d.\-_T]*$/

/** Such a number or date anywhere in a name, as in `app.1.log`. */
const ROTATION_MARKS = /[.\-_]\d[\d\-_T]*/g

/** The replacement that the op `id` makes, if any. */
export function replacementBy(op: Op, id: number, state: Pick<MergeState, 'opOf'>): Replacement | undefined {
  const replaces = 'basis' in op ? op.basis?.replaces : undefined
  if (!replaces) return undefined
  const { ino } = replaces
  const since = replaces.since || id
  if (op.type === 'create' || op.type === 'link') return { id, ino, since, parent: op.parent, name: op.name }
  if (op.type === 'rename') return { id, ino, since, parent: op.newParent, name: op.newName }
  // An exchange turns out to be a save when one of its files is removed. Before the horizon, no edit is concurrent.
  const exchange = op.type === 'unlink' ? state.opOf(since) : undefined
  if (exchange?.type !== 'rename') return undefined
  return exchange.ino === ino
    ? { id, ino, since, parent: exchange.parent, name: exchange.name }
    : { id, ino, since, parent: exchange.newParent, name: exchange.newName }
}

export class MergeSaves {
  readonly #state: MergeState
  readonly #steps: MergeSteps

  constructor(state: MergeState, steps: MergeSteps) {
    this.#state = state
    this.#steps = steps
  }

  /** The inode that an op refers to as `ino` under a name: the stand-in for `ino`, if the name now points to one. */
  meant(op: UnlinkOp | RenameOp, ino: number, parent: number, name: Buffer): number {
    const dir = op.basis && ino !== 0 ? this.#state.get(parent) : undefined
    const there = dir && this.#state.at(dir, name)?.ino
    if (!there || there === ino || !isCopyNumber(there) || this.#state.get(there)!.version !== 0) return ino
    const replacer = this.#state.opOf(opOfSpare(there))
    return replacer && 'basis' in replacer && replacer.basis?.replaces?.ino === ino ? there : ino
  }

  /** For an op that may replace a file: an earlier, concurrent edit of that file becomes a conflict copy. */
  replaced(op: CreateOp | LinkOp | RenameOp | UnlinkOp, id: number): boolean {
    const state = this.#state
    const inode = op.basis?.replaces && state.linked(op.basis.replaces.ino)
    if (!inode?.isFile) return false
    const root = state.unseenRoot(inode)
    const edits = [...(root === undefined ? [] : [root]), ...state.unseenAppends(inode)]
    const replacement = edits.length > 0 && replacementBy(op, id, state)
    if (!replacement || (root === undefined && this.#isRotation(replacement))) return false
    const editor = edits
      .sort((a, b) => this.#state.compare(b, a))
      .map((edit) => state.viewOf(edit))
      .find((by) => by && !by.sees(replacement.since))
    if (!editor || !this.#setAside(inode, replacement, editor, id, op.time)) return false
    this.#steps.copies.drop(inode, id, op.time)
    return true
  }

  /** Before an edit: if the file was replaced concurrently, it becomes a conflict copy. */
  edited(inode: MergeInode, op: ContentOp, id: number, view: View): void {
    const replacement = this.#state.unseenReplacement(inode.ino)
    if (!replacement || (op.appends && inode.nlink > 0 && this.#isRotation(replacement))) return
    this.#setAside(inode, replacement, view, id, op.ctime)
  }

  /**
   * `op` removes the old file after a save by exchange. If a concurrent change has kept the exchange from taking
   * effect, the new file still has its temporary name: returns the rename that completes the save.
   */
  unfinishedExchange(op: UnlinkOp, view: View): RenameOp | undefined {
    const { replaces, file } = op.basis ?? {}
    const exchange = replaces && this.#state.opOf(replaces.since)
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
    const dir = this.#state.get(op.parent)
    if (!dir || move.parent !== op.parent || !move.name.equals(op.name)) return undefined
    const isDisplaced = !view.sees(this.#state.conflictOf(move.ino)?.op ?? 0)
    if (!isDisplaced && this.#state.at(dir, op.name)?.ino !== move.ino) return undefined
    return { ...move, exchange: false, time: op.time, basis: file ? { file } : {} }
  }

  /**
   * Whether the file was rotated like a log. Lines that arrive late then belong in the rotated log, without conflict.
   */
  #isRotation({ since, name }: Replacement): boolean {
    const move = this.#state.opOf(since)
    if (move?.type !== 'rename') return false
    const [stem, newStem] = [name, move.newName].map((one) => one.toString('latin1').replace(ROTATION_MARKS, ''))
    // A later rotation renumbers the log.
    if (this.#state.isMerge4 && stem === newStem && !name.equals(move.newName)) return true
    if (!move.newName.subarray(0, name.length).equals(name)) return false
    return ROTATION_SUFFIX.test(move.newName.toString('latin1', name.length))
  }

  /** Makes `inode` a conflict copy at the name that it has lost. `editor`: the view of the op that changed it. */
  #setAside(inode: MergeInode, replacement: Replacement, editor: View, id: number, time: Time): boolean {
    const [state, steps] = [this.#state, this.#steps]
    if (this.#isAside(inode, replacement, editor)) return false
    const places = state.placesOf(inode)
    if (places.some((place) => this.#isWhereEdited(place, replacement, editor))) return false
    const dir = steps.names.dir(replacement.parent, id, time)
    if (!dir) return false
    // The names that the editor knew are hard links, and stay. The others are backups.
    const collision = state.conflictOf(inode.ino)
    const backups = places.filter(({ op }) => !editor.sees(Math.abs(op)) || Math.abs(op) === collision?.op)
    const standIn = backups.length > 0 ? this.#standIn(inode, replacement) : undefined
    // The device that has moved the file may write to it in its new folder.
    const left = inode.nlink === 0 ? [state.graveOf(inode)] : backups
    for (const place of state.isMerge4 ? left : []) leaveDirectory(state, inode, state.get(place?.parent ?? 0), dir)
    if (standIn && collision) state.setConflict(standIn.ino, collision)
    for (const place of standIn ? backups : []) {
      const [parent, name] = [state.get(place.parent)!, place.name]
      state.unname(parent, name, inode, id, time)
      state.name(standIn!, parent, name, -Math.abs(place.op), time)
    }
    const successor = state.at(dir, replacement.name)
    const author = id === replacement.id ? authorOf(inode) : Math.floor(id / INO_HIGH)
    const name = successor ? steps.names.conflictName(dir, replacement.name, author, time) : replacement.name
    state.name(inode, dir, name, -id, time)
    state.setConflict(inode.ino, successor ? { of: successor.ino, op: id } : null)
    this.#state.stamp(dir, time)
    return true
  }

  /** Whether it is a conflict copy already, other than by a collision of two backups. */
  #isAside({ ino }: MergeInode, { id }: Replacement, editor: View): boolean {
    const conflict = this.#state.conflictOf(ino)
    if (!conflict) return false
    const state = this.#state
    if (editor.sees(conflict.op) && state.viewOf(id)!.sees(conflict.op)) return true
    const by = state.opOf(conflict.op)
    if (!by || !('basis' in by)) return true
    return (by.type === 'content' ? by.ino : by.basis?.replaces?.ino) === ino
  }

  /** Whether the file has its name back, or the editor's device has renamed it since. */
  #isWhereEdited(place: Place, replacement: Replacement, editor: View): boolean {
    const isInDir = place.parent === this.#state.resolve(replacement.parent)
    if (isInDir && place.name.equals(replacement.name)) return true
    const by = Math.abs(place.op)
    if (!editor.sees(by) || this.#state.compare(by, replacement.since) < 0) return false
    const move = this.#state.opOf(by)
    return move?.type === 'rename' && move.ino === replacement.ino
  }

  /** A new inode without a name that holds what the replacing device saw. Its version is 0, which every op has seen. */
  #standIn(inode: MergeInode, { id }: Replacement): MergeInode | undefined {
    const state = this.#state
    const view = this.#state.viewOf(id)
    if (!view || state.get(spareOf(id))) return undefined
    const { size, extents } = this.#seenBy(inode, view)
    const standIn = this.#steps.copies.duplicate(inode, spareOf(id))
    standIn.stored.size = size
    for (const e of extents) state.addExtent(standIn, e.off, e.len, e.chunk, e.coff)
    return standIn
  }

  #seenBy(inode: MergeInode, view: View): Content {
    const then = this.#state.rewind(inode, (root) => view.sees(root))
    if (!then) return { size: sizeOf(inode), extents: this.#state.extents(inode) }
    const size = then.runs[0]?.off ?? then.size
    const seen = { size, extents: slice(then.extents, 0, size) }
    for (const { op, off, len } of then.runs) {
      if (!view.sees(op)) continue
      for (const e of slice(then.extents, off, off + len, seen.size)) seen.extents.push(e)
      seen.size += len
    }
    return seen
  }
}
