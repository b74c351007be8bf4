/**
 * The one writer for the changes that dfs makes by itself: after a merge, and in a resync, a restore, a recovery or a
 * snapshot (docs/internals/architecture.md, "Changes that dfs makes by itself"). Its invariants:
 *
 * - Each op states the writer's reason.
 * - A copy equals its original in mode, owner, modification time, extended attributes and hard links, apart from the
 *   `Exceptions` that the caller names. Only a folder's time is left to the caller, because each new entry changes it.
 * - A copy or a move admits no new reader, not even between two ops.
 * - A file is replaced, overwritten or removed only in the version that the caller has seen.
 */
import type { Time } from '../../clock.js'
import type { DfsErrorCode } from '../../errors.js'
import { MAX_CREATE_XATTRS } from '../../limits.js'
import type { Reason } from '../../log/facts.js'
import { S_IFDIR, S_IFLNK, S_IFMT, S_IFREG } from '../../log/fields.js'
import type { CreateOp, FactualOp, RenameOp } from '../../log/ops.js'
import { ACL_ACCESS, chmodAcl } from '../acl.js'
import { wholeContent } from '../clone-content.js'
import { conflictName } from '../conflict-name.js'
import { foldersFrom, permissionsOf } from '../inode-permissions.js'
import type { Inode } from '../inode.js'
import { closedBy, closedByFolders, closing, type Permissions } from '../permissions.js'
import { isReservedXattr } from '../settings.js'
import type { Outcome, Tree } from '../tree.js'
import { attributesFor, type Exceptions } from './attributes.js'
import { xattrsOf, type Content, type Original } from './original.js'

/** The outcome of an op, which may have to wait for the quorum or for the end of a hold. */
export type Eventual = Outcome | Promise<Outcome>

/** A writer answers at once if its host does. */
type Answer<O extends Eventual, T> = [O] extends [Outcome] ? T : T | Promise<T>

/** Yields ops, and gets the outcome of each. */
type Steps<T> = Generator<FactualOp, T, Outcome>

/** The number of the new inode, or why there is none. */
export type Made = number | DfsErrorCode

export interface TreeWriterHost<O extends Eventual> {
  readonly tree: Tree
  now(): Time
  newIno(): number
  submit(op: FactualOp): O
}

export interface Place {
  parent: number
  name: Buffer
}

/** A file or folder as a plan has seen it. An `Inode` will do only if nothing has run since the plan was made. */
export interface Seen {
  readonly ino: number
  readonly version: number
}

export interface MoveOptions {
  /** The file to replace. Without it, the name must be free. */
  over?: Seen | undefined
  /** The file is a later version of the one that it replaces, and so becomes as private as that. */
  isSave?: boolean
}

export class TreeWriter<O extends Eventual = Outcome> {
  readonly #host: TreeWriterHost<O>
  readonly #tree: Tree
  readonly #reason: Reason
  /** By `linkKey`. It holds the op, because the end of a hold may give the inode another number. */
  readonly #copies = new Map<number, { readonly ino: number }>()

  constructor(host: TreeWriterHost<O>, reason: Reason) {
    this.#host = host
    this.#tree = host.tree
    this.#reason = reason
  }

  /** Recreates a file, a symlink or an empty folder under a free name. A further name of the same original becomes a hard link. */
  copy(original: Original, to: Place, content?: Content, exceptions: Exceptions = {}): Answer<O, Made> {
    return this.#run(this.#copy(original, to, content, exceptions))
  }

  /** Whether `copy` has begun to recreate this original. */
  isCopied({ linkKey }: Original): boolean {
    return linkKey !== undefined && this.#copies.has(linkKey)
  }

  /** Lets `copy` link a file that an earlier run or another device has made. */
  adopt({ linkKey }: Original, ino: number): void {
    if (linkKey !== undefined) this.#copies.set(linkKey, { ino })
  }

  /** As `copy`, for a caller that writes the content later, and keeps track of hard links and inode numbers itself. */
  create(original: Original, to: Place, exceptions: Exceptions = {}, ino?: number): Answer<O, Made> {
    const isTimed = ![S_IFREG, S_IFDIR].includes(original.mode & S_IFMT)
    return this.#run(this.#create(this.#createOp(original, to, ino), original, exceptions, isTimed))
  }

  /** Adds the attributes and the time that a copy still lacks, because it has no content or a crash has interrupted it. */
  complete(ino: number, original: Original, exceptions: Exceptions = {}): Answer<O, Outcome> {
    const [tree, { mtime }, ctime] = [this.#tree, original, this.#host.now()]
    const copy = tree.get(ino)!
    const ops = attributesFor(original, () => foldersFrom(tree, copy.parent), exceptions)
      .xattrs.filter(([name]) => !tree.getXattr(copy, name))
      .map(([name, value]): FactualOp => ({ type: 'xattr', ino, name, value, ctime }))
    const isTimed = copy.isDir || (copy.mtime === mtime.sec && copy.mtimeNs === mtime.nsec)
    return this.#run(this.#all(isTimed ? ops : [...ops, { type: 'setattr', ino, mtime, ctime }]))
  }

  /** Replaces the content of a file. The result is EBUSY if the file has another version by now. */
  write(file: Seen, content: Content): Answer<O, Outcome> {
    return this.#run(this.#write(file, content))
  }

  /** Gives an existing inode the mode, owner and extended attributes of the original. dfs's own marks stay. */
  setAttributes(ino: number, original: Original): Answer<O, Outcome> {
    return this.#run(this.#all(this.#attributeOps(this.#tree.get(ino)!, original)))
  }

  hasAttributes(inode: Inode, original: Original): boolean {
    return this.#attributeOps(inode, original).length === 0
  }

  setTime(ino: number, mtime: Time): Answer<O, Outcome> {
    return this.submit({ type: 'setattr', ino, mtime, ctime: this.#host.now() })
  }

  /** Gives a file a further name. Its contents were written below the folders `left`, and stay as private as they were there. */
  link(ino: number, to: Place, left: readonly Permissions[]): Answer<O, Outcome> {
    return this.#run(this.#link(ino, to, left))
  }

  /** Moves a file or folder. `left` is as for `link`. The result is EBUSY if the file to replace has changed. */
  move(
    ino: number,
    from: Place,
    to: Place,
    left: readonly Permissions[],
    options: MoveOptions = {},
  ): Answer<O, Outcome> {
    return this.#run(this.#move(ino, from, to, left, options))
  }

  /** Removes a name. The result is EBUSY if its file has changed. */
  remove(seen: Seen, { parent, name }: Place): Answer<O, Outcome> {
    const inode = this.#unchanged(seen)
    if (!inode) return 'EBUSY'
    return this.submit({ type: 'unlink', parent, name, ino: inode.ino, dir: inode.isDir, time: this.#host.now() })
  }

  /** Makes a file or folder in `dir` as private as it would be below the folders `left`. */
  keepPrivate(inode: Inode, left: readonly Permissions[], dir = inode.parent): Answer<O, Outcome> {
    return this.close(inode, this.#closedAt(inode, left, dir))
  }

  /** Takes the `closed` bits from the mode and the ACL (lib/tree/permissions.ts). */
  close(inode: Inode, closed: number): Answer<O, Outcome> {
    return this.#run(this.#close(inode, closed))
  }

  /** Submits an op that recreates nothing, such as a change that a resync reapplies. */
  submit(op: FactualOp): Answer<O, Outcome> {
    return this.#run(this.#all([op]))
  }

  /** A free name for a conflict copy of the file at `place`, named after a device and a time in seconds. */
  conflictPlace({ parent, name }: Place, device: string, sec: number): Place {
    return { parent, name: conflictName(name, device, sec, (one) => this.#isTaken({ parent, name: one })) }
  }

  /** `place` itself if it is free, and otherwise as `conflictPlace`. */
  freePlace(place: Place, device: string, sec: number): Place {
    return this.#isTaken(place) ? this.conflictPlace(place, device, sec) : place
  }

  #isTaken({ parent, name }: Place): boolean {
    const dir = this.#tree.get(parent)
    return dir !== undefined && this.#tree.lookup(dir, name) !== 0
  }

  *#copy(original: Original, to: Place, content: Content | undefined, exceptions: Exceptions): Steps<Made> {
    const { linkKey } = original
    const first = linkKey === undefined ? undefined : this.#tree.get(this.#copies.get(linkKey)?.ino ?? 0)
    if (first?.nlink) return (yield* this.#link(first.ino, to, original.left)) || first.ino
    const op = this.#createOp(original, to)
    if (linkKey !== undefined) this.#copies.set(linkKey, op)
    const isFilled = (original.mode & S_IFMT) === S_IFREG && content !== undefined && content.size > 0
    const ino = yield* this.#create(op, original, exceptions, !isFilled && (original.mode & S_IFMT) !== S_IFDIR)
    if (typeof ino === 'string' || !isFilled) return ino
    return (yield* this.#write({ ino, version: 0 }, content)) || ino
  }

  #createOp(
    { mode, uid, gid, rdev, target, source }: Original,
    { parent, name }: Place,
    ino = this.#host.newIno(),
  ): CreateOp {
    const time = this.#host.now()
    const op: CreateOp = { type: 'create', parent, name, ino, mode, uid, gid, rdev, time }
    if (target) op.target = target
    if (source) op.facts = { source }
    return op
  }

  *#create(op: CreateOp, original: Original, exceptions: Exceptions, isTimed: boolean): Steps<Made> {
    const { mode, xattrs } = attributesFor(original, () => foldersFrom(this.#tree, op.parent), exceptions)
    op.mode = mode
    if (xattrs.length > 0) op.xattrs = xattrs.slice(0, MAX_CREATE_XATTRS)
    const outcome = yield op
    if (outcome !== '') return outcome
    const [{ ino }, ctime] = [op, this.#host.now()]
    const rest = xattrs
      .slice(MAX_CREATE_XATTRS)
      .map(([name, value]): FactualOp => ({ type: 'xattr', ino, name, value, ctime }))
    if (isTimed) rest.push({ type: 'setattr', ino, mtime: original.mtime, ctime })
    return (yield* this.#all(rest)) || ino
  }

  *#write({ ino, version }: Seen, content: Content): Steps<Outcome> {
    const tree = this.#tree
    // Writes that are not flushed yet end up on top of the new content.
    if (tree.get(ino)?.version !== version) return tree.get(ino) ? 'EBUSY' : 'ENOENT'
    const { size, mtime, extents } = content
    const base = (): number => tree.get(ino)?.version ?? 0
    const chunk = (num: number): ReturnType<Content['chunk']> => content.chunk(num)
    for (const op of wholeContent({ ino, base, size, extents, chunk, mtime, ctime: this.#host.now() })) {
      content.verify?.()
      const outcome = yield op
      if (outcome !== '') return outcome
    }
    return ''
  }

  #attributeOps(inode: Inode, original: Original): FactualOp[] {
    const [tree, { ino }, { uid, gid }, ctime] = [this.#tree, inode, original, this.#host.now()]
    const { mode, xattrs } = attributesFor(original, () => foldersFrom(tree, inode.parent), {})
    const removed = xattrsOf(tree, inode)
      .filter(([name]) => !isReservedXattr(name) && !xattrs.some(([wanted]) => wanted.equals(name)))
      .map(([name]) => [name, null] as const)
    const set = xattrs.filter(([name, value]) => !isReservedXattr(name) && !tree.getXattr(inode, name)?.equals(value))
    const ops = [...removed, ...set].map(([name, value]): FactualOp => ({ type: 'xattr', ino, name, value, ctime }))
    const isSame = inode.mode === mode && inode.uid === uid && inode.gid === gid
    if (!isSame && (mode & S_IFMT) !== S_IFLNK) ops.push({ type: 'setattr', ino, mode: mode & 0o7777, uid, gid, ctime })
    return ops
  }

  *#link(ino: number, { parent, name }: Place, left: readonly Permissions[]): Steps<Outcome> {
    const inode = this.#tree.get(ino)
    if (!inode) return 'ENOENT'
    if (this.#isTaken({ parent, name })) return 'EEXIST'
    const op: FactualOp = { type: 'link', ino, parent, name, time: this.#host.now() }
    const steps = this.#close(inode, this.#closedAt(inode, left, parent))
    // Other devices may have freed a file without a name, and would miss a change of its mode.
    return inode.nlink === 0 ? (yield op) || (yield* steps) : (yield* steps) || (yield op)
  }

  *#move(
    ino: number,
    from: Place,
    to: Place,
    left: readonly Permissions[],
    { over, isSave }: MoveOptions,
  ): Steps<Outcome> {
    const tree = this.#tree
    const [inode, replaced] = [tree.get(ino), over && this.#unchanged(over)]
    if (!inode) return 'ENOENT'
    if (over && !replaced) return 'EBUSY'
    const closedLikeOver = replaced && isSave ? closedBy(permissionsOf(tree, inode), permissionsOf(tree, replaced)) : 0
    const outcome = yield* this.#close(inode, closedLikeOver | this.#closedAt(inode, left, to.parent))
    if (outcome !== '') return outcome
    const [parent, newParent] = [from, to].map((place) => tree.rows.resolve(place.parent))
    const names = { parent, name: from.name, newParent, newName: to.name }
    const op: RenameOp = {
      type: 'rename',
      ...names,
      ino,
      over: over?.ino ?? 0,
      exchange: false,
      time: this.#host.now(),
    }
    if (over && isSave) op.facts = { succession: { ino, predecessor: over.ino, isSave } }
    return yield op
  }

  #unchanged({ ino, version }: Seen): Inode | undefined {
    const inode = this.#tree.get(ino)
    return inode?.version === version && !inode.pending ? inode : undefined
  }

  #closedAt(inode: Inode, left: readonly Permissions[], dir: number): number {
    if (left.length === 0) return 0
    return closedByFolders(permissionsOf(this.#tree, inode), left, foldersFrom(this.#tree, dir))
  }

  *#close(inode: Inode, closed: number): Steps<Outcome> {
    if (inode.isLink || (inode.mode & closed) === 0) return ''
    const [{ ino }, mode, ctime] = [inode, closing(inode.mode, closed) & 0o7777, this.#host.now()]
    const acl = this.#tree.getXattr(inode, ACL_ACCESS)
    return yield acl
      ? { type: 'xattr', ino, name: ACL_ACCESS, value: chmodAcl(acl, mode), mode, ctime }
      : { type: 'setattr', ino, mode, ctime }
  }

  *#all(ops: readonly FactualOp[]): Steps<Outcome> {
    for (const op of ops) {
      const outcome = yield op
      if (outcome !== '') return outcome
    }
    return ''
  }

  /** The only place that submits an op. It waits only for an outcome that the host does not have at once. */
  #run<T>(steps: Steps<T>, last: Outcome = ''): Answer<O, T> {
    for (let step = steps.next(last); ; step = steps.next(last)) {
      if (step.done) return step.value
      step.value.facts = { ...step.value.facts, reason: this.#reason }
      const outcome: Eventual = this.#host.submit(step.value)
      if (typeof outcome !== 'string') return outcome.then((known) => this.#run(steps, known)) as Answer<O, T>
      last = outcome
    }
  }
}
