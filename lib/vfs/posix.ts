/**
 * POSIX over the tree: what mode a new file gets, which bits a chown clears,
 * what a rename waits for, when an unlinked file is gone. By inode; mounts and
 * the path API share it.
 *
 * Results: what was asked for, or a code of errors.ts (never thrown for what a
 * program may run into every day), or a promise of either where the engine or
 * the disk takes its time.
 */
import type { AckOptions } from './replicated-sync.js'
import { nearestTime, type Time } from '../clock.js'
import type { DfsErrorCode } from '../errors.js'
import { fail } from '../errors.js'
import type { OpenFile } from '../file/file.js'
import type { FlushEngine } from '../file/flush.js'
import { opOfWrite } from '../file/lost-writes.js'
import { MAX_CREATE_XATTRS, MAX_FILE_BYTES, MAX_SYMLINK_BYTES } from '../limits.js'
import { WHATEVER, writtenAt, type ContentOp, type CreateOp, type Op, type Piece, type SetAttrOp, type XattrOp } from '../log/ops.js'
import { OpenCopies, type OpenCopiesHost } from './conflict-copies.js'
import type { Arrived, DriveEngine } from '../order/engine.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Space } from '../store/space.js'
import { ACL_ACCESS, ACL_DEFAULT, aclMode, chmodAcl, inherit } from '../tree/acl.js'
import { HAS_XATTRS, Inode, NEVER_LINKED, S_IFCHR, S_IFDIR, S_IFLNK, S_IFMT, S_IFREG, S_ISGID, S_ISUID, S_IXGRP } from '../tree/inode.js'
import type { ChangeSet } from '../tree/changes.js'
import type { Outcome } from '../tree/tree.js'
import type { LocalChunk } from '../log/ops.js'
import { wholeContent } from '../tree/clone-content.js'
import type { Replica } from '../replica/replica.js'
import { EarlyAnswers } from './early-answers.js'
import { Syncs, type SyncHost } from './syncs.js'
import { Watchers } from './watchers.js'
import { copyOf } from '../util/short-bytes.js'

export type Result<T> = T | DfsErrorCode
export type Soon<T> = T | Promise<T>

export interface Owner { uid: number; gid: number }

export interface MakeOptions {
  rdev?: number
  target?: Buffer
  xattrs?: [Buffer, Buffer][]
  /** May be called with the new inode before its name is there (early-answers.ts). */
  answer?: ((inode: Inode) => void) | undefined
}

/** Of a link or a rename by a program on a mount. */
export interface NameOptions {
  /** Nobody relies on it that the file's version is final when the call returns (file/named-content.ts). */
  mayLag?: boolean
  /** May be called once a rename is sure (early-answers.ts). */
  answer?: (() => void) | undefined
}

export interface AttrChange {
  mode?: number
  uid?: number
  gid?: number
  size?: number
  atime?: Time
  mtime?: Time
  /** Clear suid and sgid as a write by somebody without CAP_FSETID does. */
  killSuidGid?: boolean
  /** Asked about a sgid file that the group may not execute: whether the caller is in its group, or root. */
  keepsSgid?: (gid: number) => boolean
}

/** What a rename brings along without waiting for the disk: sealed on the spot, kept in the index. */
const RENAME_INLINE_BYTES = 128 << 10
const DAY_S = 86_400
/** Extents that one copy_file_range moves. */
const COPY_EXTENTS = 2048

export interface PosixHost extends OpenCopiesHost, SyncHost {
  readonly space: Space
  readonly chunks: ChunkTable
  readonly engine: DriveEngine
  readonly receipts: { isKept(id: Buffer): boolean }
  /** For content that is sealed on the spot. */
  readonly flusher: Pick<FlushEngine, 'sealInline'>
  readonly replica: Pick<Replica, 'applier' | 'applyLocal' | 'localLog' | 'mayAppend'>
}

/** Files whose new content is not here yet, and what stands for them meanwhile (history/former-content.ts). */
export interface StandIns {
  /** The inode that is seen in place of `ino`. */
  shownFor(ino: number): number
  /** Whether it is seen in place of another. */
  isShown(ino: number): boolean
  /** The inode whose size and content an open handle of `file` gets: a former version, or `file` itself. */
  contentFor(file: Inode): Inode
  /** The same, for a handle that is about to read. */
  reading(file: Inode): Inode
  /** Before `adopt`, when `ino` is opened to append. True: its name stands for another inode now. */
  yieldToAppend(ino: number): boolean
  /** It is about to be changed here. Throws. */
  adopt(ino: number): void
  /** What to await before `adopt`; undefined: nothing. */
  ready(ino: number): Promise<void> | undefined
  /** Ops of others were applied. */
  received(changes: ChangeSet): void
}

/** Keeps open files steady while others change them (views/file-views.ts). */
export interface OpenViews {
  beforeMerge(slice: readonly Arrived[]): (() => void) | undefined
  mustFollow(slice: readonly Arrived[], waiting: readonly Op[]): boolean
  received(changes: ChangeSet): void
  written(inode: Inode, op: ContentOp): Soon<Outcome> | undefined
  originalOf(ino: number): Inode | undefined
  released(ino: number): void
}

export class Posix {
  standIns: StandIns | null = null
  views: OpenViews | null = null
  redundant: { received(changes: ChangeSet): void; closed(ino: number): void } | null = null
  readonly watchers: Watchers
  readonly #p: PosixHost
  readonly copies: OpenCopies
  /** Asked before an unlinked inode is reaped: whether somebody still knows it. */
  readonly holders = new Set<(ino: number) => boolean>()
  readonly #syncs: Syncs
  readonly #early: EarlyAnswers

  constructor(host: PosixHost) {
    this.#p = host
    this.#syncs = new Syncs(host)
    this.#early = new EarlyAnswers(host)
    this.watchers = new Watchers(host)
    host.files.flushed.on((inode) => this.watchers.flushed(inode))
    this.copies = new OpenCopies(host, (parent, name) => this.watchers.tell(null, (w) => w.entryChanged(parent, name, 0)))
  }

  /** Ops of other devices were applied, just now. */
  received(changes: ChangeSet): void {
    this.redundant?.received(changes)
    this.copies.received(changes)
    this.tellChanges(changes)
    this.views?.received(changes)
  }

  /** Tells all watchers what ops of other devices have changed. */
  tellChanges(changes: ChangeSet): void {
    this.#p.replicatedSync.changed(changes)
    this.standIns?.received(changes)
    this.watchers.changed(changes)
  }

  // --- names --------------------------------------------------------------

  lookup(parentIno: number, name: Buffer): Result<Inode> {
    const parent = this.#p.tree.get(parentIno)
    if (!parent) return 'ENOENT'
    if (!parent.isDir) return 'ENOTDIR'
    const ino = this.#p.tree.lookup(parent, name)
    if (ino === 0) return 'ENOENT'
    return this.#p.tree.get(this.standIns?.shownFor(ino) ?? ino) ?? 'EIO'
  }

  /** Makes a node of any type. `umask` counts unless the directory has a default ACL. */
  make(parentIno: number, name: Buffer, mode: number, umask: number, owner: Owner, extra: MakeOptions = {}): Soon<Result<Inode>> {
    const { tree, journal } = this.#p
    const parent = tree.get(parentIno)
    if (!parent) return 'ENOENT'
    if (!parent.isDir) return 'ENOTDIR'
    if (parent.nlink === 0) return 'ENOENT'
    this.#writable()
    this.#p.space.takeMeta()
    if (extra.target && extra.target.length > MAX_SYMLINK_BYTES) return 'ENAMETOOLONG'
    const fresh = this.#fresh(parent, mode, umask, owner)
    // Field by field: to copy an object takes longer than all else here.
    const op: CreateOp = {
      type: 'create', parent: parentIno, name: copyOf(name), ino: journal.newIno(), mode: fresh.mode, uid: fresh.uid, gid: fresh.gid, time: fresh.time, rdev: extra.rdev ?? 0,
    }
    if (extra.target) op.target = Buffer.from(extra.target)
    if (fresh.xattrs || extra.xattrs) op.xattrs = [...fresh.xattrs ?? [], ...extra.xattrs ?? []]
    const { answer } = extra
    const outcome = this.#early.submit(op, answer && (() => answer(tree.get(op.ino)!)))
    return after(outcome, () => tree.get(op.ino) ?? 'EIO')
  }

  /**
   * A file with its content and attributes, as one step: after a crash all of it is there, or nothing. For a name that nothing has. Undefined:
   * that takes more than a moment now.
   */
  makeWhole(parentIno: number, name: Buffer, owner: Owner, { data, xattrs, mtime }: { data: Buffer; xattrs: [Buffer, Buffer][]; mtime: Time }): Result<Inode> | undefined {
    const { engine, journal, space, clock } = this.#p
    // Two may be inherited.
    if (engine.isHeld || space.isLow || xattrs.length + 2 > MAX_CREATE_XATTRS) return undefined
    return journal.together(() => {
      const made = this.make(parentIno, name, S_IFREG | 0o644, 0, owner, { xattrs }) as Result<Inode>
      if (typeof made === 'string') return made
      const pieces = data.length > 0 ? [{ off: 0, data }] : []
      const outcome = engine.submit(opOfWrite(this.#p, { ino: made.ino, pieces, mtime, ctime: clock.now() })!)
      if (outcome !== '') throw new Error(`invariant: a new file takes no content (${String(outcome)})`)
      return made
    })
  }

  /** An unnamed file (O_TMPFILE), local until it is linked. */
  makeUnlinked(parentIno: number, mode: number, umask: number, owner: Owner): Result<Inode> {
    const { tree, journal } = this.#p
    const parent = tree.get(parentIno)
    if (!parent) return 'ENOENT'
    if (!parent.isDir) return 'ENOTDIR'
    this.#writable()
    this.#p.space.takeMeta()
    const inode = tree.createUnlinked({ ino: journal.newIno(), ...this.#fresh(parent, S_IFREG | (mode & 0o7777), umask, owner), rdev: 0 })
    journal.touched()
    return inode
  }

  link(ino: number, parentIno: number, name: Buffer, { mayLag = false }: NameOptions = {}): Soon<Result<Inode>> {
    const { tree } = this.#p
    const inode = tree.get(ino)
    if (!inode) return 'ENOENT'
    if (inode.isDir) return 'EPERM'
    const ready = this.standIns?.ready(ino)
    if (ready) return this.#later(ready, name, (copy) => this.link(ino, parentIno, copy))
    this.#writable()
    this.standIns?.adopt(ino)
    this.#p.space.takeMeta()
    const op: Op = { type: 'link', ino, parent: parentIno, name: copyOf(name), time: this.#p.clock.now() }
    const go = () => after(inode.nlink > 0 ? this.#p.engine.submit(op) : this.introduce(inode, parentIno, op.name), () => inode)
    const wait = this.#before(ino, inode.nlink > 0, mayLag)
    return wait ? wait.then(go) : go()
  }

  /** Gives a first name to an inode that others have never heard of: it is logged as made now, with what the tree has of it. */
  introduce(inode: Inode, parent: number, name: Buffer): Soon<Outcome> {
    const op: Op = { type: 'link', ino: inode.ino, parent, name, time: this.#p.clock.now() }
    // No other op may come between these.
    this.#p.journal.takeOwed()
    return this.#p.engine.introduce((id) => this.#p.replica.applyLocal(op, id), () => this.#introduce(inode, parent, name))
  }

  unlink(parentIno: number, name: Buffer, dir: boolean): Soon<Outcome> {
    const found = this.lookup(parentIno, name)
    if (typeof found === 'string') return found
    if (dir && !found.isDir) return 'ENOTDIR'
    if (!dir && found.isDir) return 'EISDIR'
    const ready = this.standIns?.ready(found.ino)
    if (ready) return this.#later(ready, name, (copy) => this.unlink(parentIno, copy, dir))
    this.#writable()
    this.standIns?.adopt(found.ino)
    const { engine, clock } = this.#p
    // Where a quorum decides, what has the name by then goes.
    const ino = engine.rules.namesBindInodes ? found.ino : 0
    const outcome = engine.submit({ type: 'unlink', parent: parentIno, name: copyOf(name), ino, dir, time: clock.now() })
    return after(outcome, () => {
      if (found.nlink === 0) this.#unnamed(found.ino)
      return '' as const
    })
  }

  /** flags: 1 no replace, 2 exchange, 4 whiteout: the old name stays, as the mark by which overlayfs knows what was removed; `owner` has it. */
  rename(parentIno: number, name: Buffer, newParentIno: number, newName: Buffer, flags: number, owner: Owner = { uid: 0, gid: 0 }, { mayLag = false, answer }: NameOptions = {}): Soon<Outcome> {
    const noReplace = (flags & 1) !== 0
    const exchange = (flags & 2) !== 0
    const whiteout = (flags & 4) !== 0
    if (flags & ~7 || (exchange && (noReplace || whiteout))) return 'EINVAL'
    const inode = this.lookup(parentIno, name)
    if (typeof inode === 'string') return inode
    const there = this.lookup(newParentIno, newName)
    if (typeof there === 'string' && there !== 'ENOENT') return there
    const over = typeof there === 'string' ? undefined : there
    if (noReplace && over) return 'EEXIST'
    if (exchange && !over) return 'ENOENT'
    if (over === inode) return ''
    const ready = this.standIns?.ready(inode.ino) ?? (over && this.standIns?.ready(over.ino))
    if (ready) {
      const to = copyOf(newName)
      return this.#later(ready, name, (copy) => this.rename(parentIno, copy, newParentIno, to, flags, owner))
    }
    this.#writable()
    if (whiteout) this.#p.space.takeMeta()
    else this.#p.space.takeChange()
    for (const i of [inode, over]) if (i) this.standIns?.adopt(i.ino)
    const { namesBindInodes } = this.#p.engine.rules
    const from = copyOf(name)
    const op: Op = {
      type: 'rename', parent: parentIno, name: from, ino: namesBindInodes ? inode.ino : 0, newParent: newParentIno, newName: copyOf(newName),
      over: namesBindInodes ? over?.ino ?? 0 : noReplace ? 0 : WHATEVER, exchange, time: this.#p.clock.now(),
    }
    const go = (early?: () => void): Soon<Outcome> => after(this.#early.submit(op, early), () => {
      if (over && over.nlink === 0) this.#unnamed(over.ino)
      return whiteout ? this.#whiteout(parentIno, from, owner) : ''
    })
    // A new name is never there without the data that the file had.
    const waits: Promise<void>[] = []
    for (const i of exchange ? [inode, over!] : [inode]) {
      const wait = this.#before(i.ino, true, mayLag)
      if (wait) waits.push(wait)
    }
    return waits.length ? Promise.all(waits).then(() => go()) : go(whiteout ? undefined : answer)
  }

  /** What was written to the file comes before what is submitted next, or is committed with it. `isKnown`: to others, too. */
  #before(ino: number, isKnown: boolean, mayLag: boolean): Promise<void> | undefined {
    const { files, engine } = this.#p
    const file = files.find(ino)
    if (!file) return undefined
    if (mayLag && isKnown && file.isDirty && files.named?.mayFollow(file, RENAME_INLINE_BYTES)) return undefined
    return !engine.rules.keepsWriteOrder || !isKnown ? files.flushSmall(file, RENAME_INLINE_BYTES) : files.inOrder(file)
  }

  /** An op of its own, which every device knows. Where a quorum decides, the name may be another's by now, who keeps it. */
  #whiteout(parentIno: number, name: Buffer, owner: Owner): Soon<Outcome> {
    const outcome = (made: Result<Inode>) => (typeof made !== 'string' || made === 'EEXIST' ? '' : made)
    const made = this.make(parentIno, name, S_IFCHR, 0, owner)
    return made instanceof Promise ? made.then(outcome) : outcome(made)
  }

  /** Repeats a call. The buffers of the caller are valid only until the first one returns, hence the copy. */
  #later<T>(ready: Promise<void>, name: Buffer, go: (name: Buffer) => Soon<T>): Promise<T> {
    const copy = copyOf(name)
    return ready.then(() => go(copy))
  }

  /** The last name of an inode has gone. */
  #unnamed(ino: number): void {
    // Who has the file open may keep it for long; after a crash nobody has.
    this.#p.journal.writes.drop(ino)
    this.forget(ino)
  }

  /** A handle or the kernel let go of an inode: without a name and unknown to all, it goes for good. */
  forget(ino: number): void {
    const { tree, files, journal, engine } = this.#p
    // One whose removal may yet be taken back stays until it may not.
    if (!engine.mayReap(ino)) return
    if ((files.find(ino)?.opens ?? 0) > 0) return
    for (const holds of this.holders) if (holds(ino)) return
    files.discard(ino)
    tree.reap(ino)
    journal.touched('derived')
  }

  // --- attributes ---------------------------------------------------------

  setattr(ino: number, change: AttrChange): Soon<Result<Inode>> {
    const { tree, files, journal } = this.#p
    const inode = tree.get(ino)
    if (!inode) return 'ENOENT'
    const ready = this.standIns?.ready(ino)
    if (ready) return ready.then(() => this.setattr(ino, change))
    this.#writable()
    if (change.size === undefined) this.#p.space.takeChange()
    this.standIns?.adopt(ino)
    if (change.size !== undefined) {
      if (inode.isDir) return 'EISDIR'
      if (!inode.isFile) return 'EINVAL'
      if (change.size > MAX_FILE_BYTES) return 'EFBIG'
      if (change.size > inode.size) this.#p.space.takeMeta()
      files.truncate(inode, change.size)
    }
    // A write that is replayed after a crash would bring its own time back.
    const wait = change.mtime && journal.writes.has(ino) ? files.leaveJournal(ino, RENAME_INLINE_BYTES) : undefined
    if (wait) return wait.then(() => this.#setattr(inode, change))
    return this.#setattr(inode, change)
  }

  #setattr(inode: Inode, change: AttrChange): Soon<Result<Inode>> {
    const { tree, clock } = this.#p
    const { ino } = inode
    const op: SetAttrOp = { type: 'setattr', ino, ctime: clock.now() }
    if (change.mode !== undefined) op.mode = change.mode & 0o7777
    if (change.uid !== undefined) op.uid = change.uid
    if (change.gid !== undefined) op.gid = change.gid
    if (change.atime) op.atime = nearestTime(change.atime)
    if (change.mtime) op.mtime = nearestTime(change.mtime)
    const kills = change.killSuidGid || ((change.uid !== undefined || change.gid !== undefined) && !inode.isDir)
    if (kills) {
      const mode = op.mode ?? inode.mode & 0o7777
      const kept = withoutSuid(mode, inode.gid, change.keepsSgid)
      if (kept !== mode) op.mode = kept
    }
    if (op.mode === undefined && op.uid === undefined && op.gid === undefined && !op.atime && !op.mtime) {
      // The size alone, or nothing (chown -1 -1): a content op carries the size.
      if (change.size !== undefined) return inode
    }
    return after(this.#submitAttributes(op), () => {
      if (change.mode === undefined || !(inode.flags & HAS_XATTRS || inode.decided?.xattrs.size)) return inode
      const acl = tree.getXattr(inode, ACL_ACCESS)
      if (!acl) return inode
      return after(this.#submitAttributes({ type: 'xattr', ino, name: ACL_ACCESS, value: chmodAcl(acl, change.mode), ctime: op.ctime }), () => inode)
    })
  }

  /** The attributes of a frozen file are set on the file in the tree, too. */
  #submitAttributes(op: SetAttrOp | XattrOp): Soon<Outcome> {
    const original = this.views?.originalOf(op.ino)
    const { engine, replica, tree } = this.#p
    // Others hear of it with the name.
    if (!original) return engine.ownLog && tree.get(op.ino)!.flags & NEVER_LINKED ? replica.applyLocal(op) : engine.submit(op)
    return replica.applyLocal(op) || (original.nlink > 0 ? engine.submit({ ...op, ino: original.ino }) : '')
  }

  /** The content was read: the access time moves if it is not newer than the last change, or a day old (relatime, mount(8)). Local to this device. */
  accessed(inode: Inode): void {
    const changed = Math.max(inode.mtime + inode.mtimeNs / 1e9, inode.ctime + inode.ctimeNs / 1e9)
    const atime = inode.atime + inode.atimeNs / 1e9
    if (atime > changed && inode.atime > this.#p.clock.nowMs() / 1000 - DAY_S) return
    const t = this.#p.clock.now()
    this.#p.tree.rows.touch(inode)
    inode.atime = t.sec
    inode.atimeNs = t.nsec
    this.#p.journal.touched('derived')
  }

  /** Before a write or truncation by somebody without CAP_FSETID. */
  killSuid(inode: Inode, keepsSgid: (gid: number) => boolean): Soon<Outcome> {
    const mode = inode.mode & 0o7777
    const kept = withoutSuid(mode, inode.gid, keepsSgid)
    if (kept === mode) return ''
    return this.#submitAttributes({ type: 'setattr', ino: inode.ino, mode: kept, ctime: this.#p.clock.now() })
  }

  /** flags: 1 create, 2 replace. value null: remove. */
  setXattr(ino: number, name: Buffer, value: Buffer | null, flags: number, killSgid: boolean): Soon<Outcome> {
    const { tree, clock } = this.#p
    const inode = tree.get(ino)
    if (!inode) return 'ENOENT'
    const known = tree.getXattr(inode, name) !== undefined
    if (value === null && !known) return name.equals(ACL_ACCESS) || name.equals(ACL_DEFAULT) ? '' : 'ENODATA'
    if (value !== null && flags & 1 && known) return 'EEXIST'
    if (value !== null && flags & 2 && !known) return 'ENODATA'
    const ready = this.standIns?.ready(ino)
    if (ready) {
      const to = value && Buffer.from(value)
      return this.#later(ready, name, (copy) => this.setXattr(ino, copy, to, flags, killSgid))
    }
    this.#writable()
    this.standIns?.adopt(ino)
    if (value !== null) this.#p.space.takeMeta()
    const op: Op = { type: 'xattr', ino, name: copyOf(name), value: value && Buffer.from(value), ctime: clock.now() }
    if (name.equals(ACL_ACCESS) && value !== null) {
      const acl = aclMode(value)
      if (!acl) return 'EINVAL'
      let mode = (inode.mode & 0o7000) | acl.bits
      if (killSgid) mode &= ~S_ISGID
      op.mode = mode
      if (acl.minimal) {
        op.value = null
        if (!known) return this.#submitAttributes({ type: 'setattr', ino, mode, ctime: op.ctime })
      }
    } else if (name.equals(ACL_DEFAULT) && !inode.isDir) {
      return 'EACCES'
    }
    return this.#submitAttributes(op)
  }

  // --- content ------------------------------------------------------------

  /** Everything written to `inode` so far survives power loss when it resolves; with `wish`, on other devices too. */
  fsync(inode: Inode, wish?: AckOptions): Promise<void> { return this.#syncs.file(inode, wish) }

  /** The whole drive. */
  sync(wish?: AckOptions): Promise<void> { return this.#syncs.drive(wish) }

  /** All ops so far, without the content that files have beyond them. */
  syncNames(): Promise<void> { return this.#syncs.names() }

  /**
   * Copies extents, not bytes. At most what one op should hold; gives the bytes copied. EXDEV for content that is out of
   * reach: the kernel then copies by reading.
   */
  async copy(from: Inode, offIn: number, to: Inode, offOut: number, length: number): Promise<number> {
    const { files, tree, chunks, clock } = this.#p
    this.#writable()
    if (!from.isFile || !to.isFile) throw fail('EINVAL', 'not a regular file')
    let n = Math.max(0, Math.min(length, from.size - offIn))
    if (n === 0) return 0
    if (offOut + n > MAX_FILE_BYTES) throw fail('EFBIG', `a file may have ${MAX_FILE_BYTES} bytes`)
    this.#p.space.takeMeta()
    for (const i of from === to ? [from] : [from, to]) {
      const file = files.find(i.ino)
      if (file?.isDirty) await files.flush(file)
    }
    // Between the flush and here nothing has run: the tree has all of both files.
    const extents = tree.rows.extents(from.ino, offIn, offIn + n, COPY_EXTENTS)
    if (extents.length === COPY_EXTENTS) {
      const last = extents[extents.length - 1]!
      n = Math.min(n, last.off + last.len - offIn)
    }
    const refs = new Map<number, number>()
    const list: LocalChunk[] = []
    const pieces: Piece[] = []
    let at = offIn
    for (const e of extents) {
      const a = Math.max(e.off, offIn)
      const b = Math.min(e.off + e.len, offIn + n)
      if (a >= b) continue
      if (a > at) pieces.push({ off: offOut + at - offIn, len: a - at, chunk: -1, coff: 0 })
      let index = refs.get(e.chunk)
      if (index === undefined) {
        const known = chunks.identity(e.chunk)
        if (!known) throw fail('EIO', `chunk ${e.chunk} is not in the index; run dfs fsck`)
        // Should this device be set aside before others hear of the copy, they may drop the content with the original.
        if (e.seg === ELSEWHERE && this.#p.engine.ownLog && !this.#p.receipts.isKept(known.id)) {
          throw fail('EXDEV', 'the content is not on this device, and no device that keeps it is connected')
        }
        index = list.push({ ...known, num: e.chunk, seg: 0, off: 0 }) - 1
        refs.set(e.chunk, index)
      }
      pieces.push({ off: offOut + a - offIn, len: b - a, chunk: index, coff: e.coff + a - e.off })
      at = b
    }
    if (at < offIn + n) pieces.push({ off: offOut + at - offIn, len: offIn + n - at, chunk: -1, coff: 0 })
    const t = clock.now()
    const outcome = await this.content({
      type: 'content', ino: to.ino, base: to.version, cut: Infinity, size: Math.max(to.size, offOut + n), chunks: list, pieces, mtime: t, ctime: t,
    })
    if (outcome !== '') throw fail(outcome, 'copy_file_range')
    return n
  }

  /** A content op, through the engine or, for an inode without a name, past it. */
  content(op: Op & { type: 'content' }): Soon<Outcome> {
    const { tree, engine, replica } = this.#p
    const inode = tree.get(op.ino)
    if (!inode) return replica.localLog.isTakenBack(op.ino) ? engine.submit(op) : 'ENOENT'
    const outcome = this.views?.written(inode, op)
    if (outcome !== undefined) return outcome
    // One that waits goes to the end that the file has then.
    if (op.appends && !replica.localLog.isHeld && !(engine.isShared && replica.mayAppend())) op = writtenAt(op, (inode.pending ?? inode).size)
    this.#p.replicatedSync.wrote(op)
    if (inode.nlink > 0 || !engine.ownLog) return this.copies.flushed(inode, () => this.#p.engine.submit(op))
    // Of one that may come back all must have the same. A copy that merging put away comes back with this.
    if (this.#p.engine.revises && !(inode.flags & NEVER_LINKED)) {
      return this.#p.engine.submit(this.#p.tree.isPutAway(inode) ? op : { ...op, unnamed: true })
    }
    return this.#p.replica.applyLocal(op)
  }

  /** A handle is closed, which was opened to write or not. */
  release(file: OpenFile, mayWrite: boolean): void {
    const { files, journal } = this.#p
    if (file.opens === 1) files.closed(file)
    files.release(file, mayWrite)
    if (mayWrite && file.writers === 0 && !journal.stopped) this.copies.closed(file)
    this.views?.released(file.inode.ino)
    if (mayWrite && file.writers === 0) this.redundant?.closed(file.inode.ino)
    if (file.inode.nlink === 0) this.forget(file.inode.ino)
    if (mayWrite) journal.closed()
  }

  /** Offset of the next data (or hole) at or behind `offset`; ENXIO for what is no place in the file (lseek(2)). */
  async seek(inode: Inode, offset: number, data: boolean): Promise<number> {
    if (offset < 0 || offset >= inode.size) throw fail('ENXIO', 'no place in the file')
    if (!inode.isFile) return data ? offset : inode.size
    const file = this.#p.files.find(inode.ino)
    if (file?.isDirty) await this.#p.files.flush(file)
    let at = offset
    for (;;) {
      const extents = this.#p.tree.rows.extents(inode.ino, at, inode.size, 512)
      if (extents.length === 0) {
        if (data) throw fail('ENXIO', 'no data behind the offset')
        return Math.min(at, inode.size)
      }
      for (const e of extents) {
        if (e.off > at) return data ? e.off : at
        if (data) return at
        at = e.off + e.len
      }
      if (at >= inode.size) return inode.size
    }
  }

  // --- inside -------------------------------------------------------------

  #writable(): void {
    if (!this.#p.keys.canWrite) throw fail('EROFS', 'this store holds a key that cannot write')
    this.#p.journal.check()
    this.#p.space.takeRemoval()
  }

  #fresh(parent: Inode, mode: number, umask: number, owner: Owner): Pick<CreateOp, 'mode' | 'uid' | 'gid' | 'time'> & { xattrs?: [Buffer, Buffer][] } {
    const { tree, clock } = this.#p
    const dir = (mode & S_IFMT) === S_IFDIR
    const xattrs: [Buffer, Buffer][] = []
    const inherited = (mode & S_IFMT) !== S_IFLNK ? tree.getXattr(parent, ACL_DEFAULT) : undefined
    if (inherited) {
      const acl = inherit(inherited, mode)
      mode = acl.mode
      if (acl.access) xattrs.push([ACL_ACCESS, acl.access])
      if (dir) xattrs.push([ACL_DEFAULT, inherited])
    } else {
      mode &= ~umask
    }
    let { gid } = owner
    if (parent.mode & S_ISGID) {
      gid = parent.gid
      if (dir) mode |= S_ISGID
    }
    const { uid } = owner
    const time = clock.now()
    return xattrs.length ? { mode, uid, gid, time, xattrs } : { mode, uid, gid, time }
  }

  /** The ops that make a formerly unnamed inode known to other devices. */
  *#introduce(inode: Inode, parent: number, name: Buffer): Generator<Op> {
    const { tree, chunks, journal } = this.#p
    const xattrs = tree.xattrNames(inode).map((n): [Buffer, Buffer] => [n, tree.getXattr(inode, n)!])
    const ctime = { sec: inode.ctime, nsec: inode.ctimeNs }
    const mtime = { sec: inode.mtime, nsec: inode.mtimeNs }
    const { ino } = inode
    let id = journal.newOpId()
    const made = xattrs.splice(0, MAX_CREATE_XATTRS)
    yield { type: 'create', parent, name, ino, mode: inode.mode, uid: inode.uid, gid: inode.gid, rdev: inode.rdev, time: ctime, ...(made.length ? { xattrs: made } : {}) }
    for (const [name, value] of xattrs) {
      id++
      yield { type: 'xattr', ino, name, value, ctime }
    }
    const size = inode.pending?.size ?? inode.size
    // What was written so far gets the id of the op that tells of it.
    tree.rows.touch(inode)
    inode.version = 0
    if (size === 0) {
      if (mtime.sec !== ctime.sec || mtime.nsec !== ctime.nsec) yield { type: 'setattr', ino, mtime, ctime }
      return
    }
    const chunk = (num: number): LocalChunk => ({ ...chunks.identity(num)!, num, seg: 0, off: 0 })
    for (const op of wholeContent({ ino, base: () => inode.version, size, extents: tree.rows.allExtents(ino), chunk, mtime, ctime })) {
      inode.version = ++id
      yield op
    }
  }
}

/** suid goes; sgid goes where the group may execute, and elsewhere unless the caller is in it (setattr_should_drop_sgid in fs/attr.c). */
export function withoutSuid(mode: number, gid: number, keepsSgid: (gid: number) => boolean = () => true): number {
  const kept = mode & ~S_ISUID
  if (!(kept & S_ISGID)) return kept
  return kept & S_IXGRP || !keepsSgid(gid) ? kept & ~S_ISGID : kept
}

/** Goes on when the outcome is known, if it is good. */
export function after<T>(outcome: Soon<Outcome>, then: () => Soon<Result<T>>): Soon<Result<T>> {
  if (typeof outcome === 'string') return outcome === '' ? then() : outcome
  return outcome.then((o) => (o === '' ? then() : o))
}
