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
import { MAX_CREATE_XATTRS, MAX_FILE_BYTES, MAX_NAME_BYTES, MAX_SYMLINK_BYTES } from '../limits.js'
import { CLOSED, type Facts } from '../log/facts.js'
import { WHATEVER, writtenAt, type CreateOp, type LinkOp, type Op, type RenameOp, type UnlinkOp, type SetAttrOp, type XattrOp } from '../log/ops.js'
import { OpenCopies, type OpenCopiesHost } from './conflict-copies.js'
import type { DriveEngine } from '../order/engine.js'
import { type ChunkTable } from '../store/chunk-table.js'
import type { Space } from '../store/space.js'
import { ACL_ACCESS, ACL_DEFAULT, aclMode, chmodAcl } from '../tree/acl.js'
import { HAS_XATTRS, Inode, NEVER_LINKED, S_IFCHR, S_IFREG, S_ISGID, S_ISUID, S_IXGRP } from '../tree/inode.js'
import type { ChangeSet } from '../tree/changes.js'
import { SaveRecorder, type Program } from '../tree/save-recorder.js'
import { SystemFolder } from '../tree/system-folder.js'
import type { Outcome } from '../tree/tree.js'
import type { Replica } from '../replica/replica.js'
import { EarlyAnswers } from './early-answers.js'
import { recordClose, recordWrite } from './file-closes.js'
import { Syncs, type SyncHost } from './syncs.js'
import { Watchers } from './watchers.js'
import { copyOf } from '../util/short-bytes.js'
import { copyExtents, nextData, seekExtents } from './extent-calls.js'
import { opsIntroducing } from '../tree/introduce.js'
import { freshAttributes, type Access, type Owner } from './new-inodes.js'
import { NO_COPY_CLEANER, NO_SHOWN_FOLDERS, NO_STAND_INS, NO_VIEWS, type StandIns } from './posix-ports.js'
import { Port } from '../util/port.js'
import type { Tasks } from '../faults/tasks.js'

export type Result<T> = T | DfsErrorCode
export type Soon<T> = T | Promise<T>

export type { Owner, StandIns }

export interface MakeOptions {
  rdev?: number
  target?: Buffer
  xattrs?: [Buffer, Buffer][]
  access?: Access | undefined
  program?: Program | undefined
  /** Of a change that dfs makes by itself. */
  facts?: Facts | undefined
  /** May be called with the new inode before its name is there (early-answers.ts). */
  answer?: ((inode: Inode) => void) | undefined
}

/** Of a link or a rename by a program on a mount. */
export interface NameOptions {
  /** Nobody relies on it that the file's version is final when the call returns (file/named-content.ts). */
  mayLag?: boolean
  program?: Program | undefined
  /** Of a change that dfs makes by itself. */
  facts?: Facts | undefined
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
  /** The program may not have chosen `mtime`: the kernel sends one with a truncation, and under the writeback cache. */
  mayBeTimeOfWrite?: boolean
  /** Clear suid and sgid as a write by somebody without CAP_FSETID does. */
  killSuidGid?: boolean
  /** Asked about a sgid file that the group may not execute: whether the caller is in its group, or root. */
  keepsSgid?: (gid: number) => boolean
}

/** What a rename brings along without waiting for the disk: sealed on the spot, kept in the index. */
const RENAME_INLINE_BYTES = 128 << 10
const DAY_S = 86_400
const NO_TIME = { sec: 0, nsec: 0 }

export interface PosixHost extends OpenCopiesHost, SyncHost {
  readonly tasks: Tasks
  readonly space: Space
  readonly chunks: ChunkTable
  readonly engine: DriveEngine
  readonly receipts: { isKept(id: Buffer): boolean }
  /** For content that is sealed on the spot. */
  readonly flusher: Pick<FlushEngine, 'sealInline'>
  readonly replica: Pick<Replica, 'applier' | 'applyLocal' | 'history' | 'localLog'>
}

export class Posix {
  readonly standIns = new Port(NO_STAND_INS)
  readonly views = new Port(NO_VIEWS)
  readonly folders = new Port(NO_SHOWN_FOLDERS)
  readonly redundant = new Port(NO_COPY_CLEANER)
  readonly watchers: Watchers
  readonly systemFolder: SystemFolder
  readonly #p: PosixHost
  readonly copies: OpenCopies
  readonly saves = new SaveRecorder()
  /** Asked before an unlinked inode is reaped: whether somebody still knows it. */
  readonly holders = new Set<(ino: number) => boolean>()
  readonly #syncs: Syncs
  readonly #early: EarlyAnswers

  constructor(host: PosixHost) {
    this.#p = host
    this.#syncs = new Syncs(host)
    this.#early = new EarlyAnswers(host)
    this.watchers = new Watchers(host)
    this.systemFolder = new SystemFolder(host.tree)
    host.files.flushed.on((inode, isRetimed) => this.watchers.flushed(inode, isRetimed))
    this.copies = new OpenCopies(host, (parent, name) => {
      this.watchers.tell(null, (w) => w.entryChanged(parent, name, 0))
      this.watchers.events.rebound(parent, name)
    })
  }

  /** Ops of other devices were applied, just now. */
  received(changes: ChangeSet): void {
    this.redundant.to.received(changes)
    this.copies.received(changes)
    this.tellChanges(changes)
    this.views.to.received(changes)
  }

  /** Tells all watchers what ops of other devices have changed. */
  tellChanges(changes: ChangeSet): void {
    this.#p.replicatedSync.changed(changes)
    this.standIns.to.received(changes)
    this.watchers.changed(changes)
  }

  // --- names --------------------------------------------------------------

  lookup(parentIno: number, name: Buffer): Result<Inode> {
    const parent = this.#p.tree.get(parentIno)
    if (!parent) return 'ENOENT'
    if (!parent.isDir) return 'ENOTDIR'
    if (this.folders.to.isClosed(parent)) return 'EBUSY'
    const ino = this.folders.to.shownAt(parent.ino, name) ?? this.#p.tree.lookup(parent, name)
    if (ino === 0) return name.length > MAX_NAME_BYTES ? 'ENAMETOOLONG' : 'ENOENT'
    const inode = this.#p.tree.get(this.standIns.to.shownFor(ino))
    if (inode) this.found(inode, parent.ino, name)
    return inode ?? 'EIO'
  }

  /** A program has found a file under this name, and may write to it. */
  found(inode: Inode, parent: number, name: Buffer): void {
    if (inode.nlink > 1) this.#p.replica.applier.notes.found(inode, parent, name)
  }

  /** As Tree.list, but as programs see the directory: with stand-ins, and without the system folder. */
  list(dir: Inode, cookie: number, take: (name: Buffer, ino: number, cookie: number) => boolean): void {
    if (this.folders.to.isClosed(dir)) throw fail('EBUSY', 'this folder is waiting for the version of another device; see dfs conflicts')
    this.#p.tree.list(dir, cookie, (name, ino, next) => {
      const other = this.folders.to.listedFor(ino)
      return other ? take(other.name, other.ino, next) : this.systemFolder.hides(dir, name, ino) || take(name, this.standIns.to.shownFor(ino), next)
    })
  }

  /** Makes a node of any type. `umask` counts unless the directory has a default ACL. */
  make(parentIno: number, name: Buffer, mode: number, umask: number, owner: Owner, extra: MakeOptions = {}): Soon<Result<Inode>> {
    const { tree, journal } = this.#p
    const parent = tree.get(parentIno)
    if (!parent) return 'ENOENT'
    if (!parent.isDir) return 'ENOTDIR'
    if (parent.nlink === 0) return 'ENOENT'
    if (this.#isDisplaced(extra.facts, parentIno)) return 'EBUSY'
    this.#writable(parent)
    journal.intents.unblock()
    this.#p.space.takeMeta()
    if (extra.target && extra.target.length > MAX_SYMLINK_BYTES) return 'ENAMETOOLONG'
    const fresh = freshAttributes(this.#p, parent, mode, umask, owner, extra.access)
    // Field by field: to copy an object takes longer than all else here.
    const op: CreateOp = {
      type: 'create', parent: parentIno, name: copyOf(name), ino: journal.newIno(), mode: fresh.mode, uid: fresh.uid, gid: fresh.gid, time: fresh.time, rdev: extra.rdev ?? 0,
    }
    if (extra.target) op.target = Buffer.from(extra.target)
    if (fresh.xattrs || extra.xattrs) op.xattrs = [...fresh.xattrs ?? [], ...extra.xattrs ?? []]
    if (extra.facts) op.facts = extra.facts
    this.saves.creating(op, extra.program)
    const { answer } = extra
    const outcome = this.#early.submit(op, answer && (() => answer(tree.get(op.ino)!)))
    return after(outcome, () => tree.get(op.ino) ?? 'EIO')
  }

  /**
   * A file with its content and attributes, as one step: after a crash all of it is there, or nothing. For a name that nothing has. Undefined:
   * that takes more than a moment now.
   */
  makeWhole(parentIno: number, name: Buffer, owner: Owner, { data, xattrs, mtime, access, program, facts }: { data: Buffer; xattrs: [Buffer, Buffer][]; mtime: Time; access?: Access; program?: Program; facts?: Facts }): Result<Inode> | undefined {
    const { engine, journal, space, clock } = this.#p
    // Two may be inherited.
    if (engine.isHeld || space.isLow || xattrs.length + 2 > MAX_CREATE_XATTRS) return undefined
    return journal.together(() => {
      const made = this.make(parentIno, name, S_IFREG | 0o644, 0, owner, { xattrs, access, program, facts }) as Result<Inode>
      if (typeof made === 'string') return made
      const pieces = data.length > 0 ? [{ off: 0, data }] : []
      const outcome = engine.submit({ ...opOfWrite(this.#p, { ino: made.ino, pieces, mtime, ctime: clock.now() })!, facts: facts ? { ...facts, ...CLOSED } : CLOSED })
      if (outcome !== '') throw new Error(`invariant: writing to a new file failed (${String(outcome)})`)
      return made
    })
  }

  /** An unnamed file (O_TMPFILE), local until it is linked. */
  makeUnlinked(parentIno: number, mode: number, umask: number, owner: Owner, access?: Access, program?: Program): Result<Inode> {
    const { tree, journal } = this.#p
    const parent = tree.get(parentIno)
    if (!parent) return 'ENOENT'
    if (!parent.isDir) return 'ENOTDIR'
    this.#writable(parent)
    this.#p.space.takeMeta()
    const inode = tree.createUnlinked({ ino: journal.newIno(), ...freshAttributes(this.#p, parent, S_IFREG | (mode & 0o7777), umask, owner, access), rdev: 0 })
    this.saves.created(inode.ino, inode.ctime, program)
    journal.touched()
    return inode
  }

  link(ino: number, parentIno: number, name: Buffer, { mayLag = false, program, facts }: NameOptions = {}): Soon<Result<Inode>> {
    const { tree } = this.#p
    const inode = tree.get(ino)
    if (!inode) return 'ENOENT'
    if (inode.isDir) return 'EPERM'
    if (this.#isDisplaced(facts, parentIno)) return 'EBUSY'
    const ready = this.#beforeChange(inode, 'grows', tree.get(parentIno))
    if (ready) return this.#later(ready, name, (copy) => this.link(ino, parentIno, copy, { program, facts }))
    const op: LinkOp = { type: 'link', ino, parent: parentIno, name: copyOf(name), time: this.#p.clock.now() }
    if (facts) op.facts = facts
    this.saves.linking(op, inode, program)
    const go = () => after(inode.nlink > 0 ? this.#p.engine.submit(op) : this.#linkUnnamed(inode, op), () => inode)
    const wait = this.#before(ino, inode.nlink > 0, mayLag)
    return wait ? wait.then(go) : go()
  }

  /** The intent ring has no record of what was written to it while the link was waiting. */
  #linkUnnamed(inode: Inode, op: LinkOp): Soon<Outcome> {
    const { files, journal } = this.#p
    const outcome = this.introduce(inode, op.parent, op.name, op.facts)
    const file = outcome === '' && journal.intents.isOn ? files.find(inode.ino) : undefined
    return (file?.isDirty ? files.recorder?.flush(file)?.then(() => outcome) : undefined) ?? outcome
  }

  /** Gives a first name to an inode that others have never heard of: it is logged as made now, with what the tree has of it. */
  introduce(inode: Inode, parent: number, name: Buffer, facts?: Facts): Soon<Outcome> {
    const op: Op = { type: 'link', ino: inode.ino, parent, name, time: this.#p.clock.now(), facts }
    const file = this.#p.files.find(inode.ino)
    const isClosed = !file || (file.isClosed && !file.isDirty)
    if (file) file.owesClose = !isClosed
    // No other op may come between these.
    this.#p.journal.takeOwed()
    // The tree has the whole file at once. After a commit of only some of its ops, a crash would leave the others with less.
    return this.#p.journal.together(() => this.#p.engine.introduce((id) => this.#p.replica.applyLocal(op, id), () => opsIntroducing(this.#p.tree, inode, parent, name, this.#p.journal.newOpId(), facts, isClosed)))
  }

  /** Whether a program must not change the names in a directory. dfs itself may. */
  #isDisplaced(facts: Facts | undefined, dir: number): boolean { return !facts?.reason && this.folders.to.isDisplaced(dir) }

  unlink(parentIno: number, name: Buffer, dir: boolean, facts?: Facts): Soon<Outcome> {
    const found = this.lookup(parentIno, name)
    if (typeof found === 'string') return found
    if (dir && !found.isDir) return 'ENOTDIR'
    if (!dir && found.isDir) return 'EISDIR'
    if (dir && this.folders.to.listedFor(found.ino)) return 'EBUSY'
    if (this.#isDisplaced(facts, parentIno)) return 'EBUSY'
    const ready = this.#beforeChange(found, 'shrinks')
    if (ready) return this.#later(ready, name, (copy) => this.unlink(parentIno, copy, dir, facts))
    this.#p.space.takeHistory()
    const { engine, clock } = this.#p
    // The history keeps the file. Flushing it once it has no name would make the next fsync a commit.
    if (this.#p.journal.writes.has(found.ino) && this.#p.replica.history.isOn()) void this.#p.files.leaveJournal(found.ino, RENAME_INLINE_BYTES)
    // Where a quorum decides, what has the name by then goes.
    const ino = engine.rules.namesBindInodes ? found.ino : 0
    const op: UnlinkOp = { type: 'unlink', parent: parentIno, name: copyOf(name), ino, dir, time: clock.now() }
    if (facts) op.facts = facts
    this.saves.unlinking(op, found)
    const outcome = this.views.to.withCommit(found, () => engine.submit(op))
    return after(outcome, () => {
      if (found.nlink === 0) this.#unnamed(found.ino)
      return '' as const
    })
  }

  /** flags: 1 no replace, 2 exchange, 4 whiteout: the old name stays, as the mark by which overlayfs knows what was removed; `owner` has it. */
  rename(parentIno: number, name: Buffer, newParentIno: number, newName: Buffer, flags: number, owner: Owner = { uid: 0, gid: 0 }, { mayLag = false, answer, program, facts }: NameOptions = {}): Soon<Outcome> {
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
    if (this.folders.to.listedFor(inode.ino) || (over && this.folders.to.listedFor(over.ino))) return 'EBUSY'
    if (this.#isDisplaced(facts, parentIno) || this.#isDisplaced(facts, newParentIno)) return 'EBUSY'
    const ready = this.#beforeChange(inode, whiteout ? 'grows' : 'changes', over ?? this.#p.tree.get(newParentIno))
    if (ready) {
      const to = copyOf(newName)
      return this.#later(ready, name, (copy) => this.rename(parentIno, copy, newParentIno, to, flags, owner, { program, facts }))
    }
    const { namesBindInodes } = this.#p.engine.rules
    const from = copyOf(name)
    const op: RenameOp = {
      type: 'rename', parent: parentIno, name: from, ino: namesBindInodes ? inode.ino : 0, newParent: newParentIno, newName: copyOf(newName),
      over: namesBindInodes ? over?.ino ?? 0 : noReplace ? 0 : WHATEVER, exchange, time: this.#p.clock.now(),
    }
    if (facts) op.facts = facts
    this.saves.renaming(op, inode, over, program)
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
    // A handle can outlive its drive, as that of an upload does during a resync.
    if (journal.stopped) return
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
    let truncated: Promise<void> | undefined
    // Permissions belong to the file, whichever version it shows.
    const file = this.#fileBehind(inode)
    if (file !== inode && change.size === undefined && !change.mtime && !change.atime) {
      const result = this.setattr(file.ino, change)
      const shown = (changed: Result<Inode>) => (typeof changed === 'string' ? changed : inode)
      return result instanceof Promise ? result.then(shown) : shown(result)
    }
    const ready = this.#beforeChange(inode, change.size === undefined ? 'changes' : 'shrinks')
    if (ready) return ready.then(() => this.setattr(ino, change))
    if (change.size !== undefined) {
      if (inode.isDir) return 'EISDIR'
      if (!inode.isFile) return 'EINVAL'
      if (change.size > MAX_FILE_BYTES) return 'EFBIG'
      // The truncation would take effect later, while the rest of the program's work fails.
      if (this.#p.engine.isRefusing && inode.nlink > 0) return 'EROFS'
      if (change.size > inode.size) this.#p.space.takeMeta()
      truncated = files.truncate(inode, change.size)
    }
    // A write that is replayed after a crash would bring its own time back.
    const wait = change.mtime && journal.writes.has(ino) ? files.leaveJournal(ino, RENAME_INLINE_BYTES) : undefined
    if (wait || truncated) return Promise.all([wait, truncated]).then(() => this.#setattr(inode, change))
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
    if (change.mtime && !change.mayBeTimeOfWrite) this.saves.dating(ino)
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

  newIno(): number { return this.#p.journal.newIno() }

  /** Lets the ops of `work` take effect at once, and in one commit. Undefined, without calling it, if ops have to wait now. */
  together<T>(work: () => T): T | undefined {
    const { engine, journal } = this.#p
    return engine.isHeld || !engine.ownLog ? undefined : journal.together(work)
  }

  /** Submits an op of posix-writer.ts as it is: nothing is inherited, and no bit of the mode is dropped. */
  perform(op: CreateOp | SetAttrOp | XattrOp): Soon<Outcome> {
    const { tree, engine, journal, files } = this.#p
    const inode = tree.get(op.type === 'create' ? op.parent : op.ino)
    if (!inode || inode.nlink === 0) return 'ENOENT'
    const ready = this.#beforeChange(inode, op.type === 'setattr' ? 'changes' : 'grows')
    if (ready) return ready.then(() => this.perform(op))
    if (op.type === 'create') {
      this.saves.creating(op, undefined)
      return engine.submit(op)
    }
    // As in `setattr`.
    const wait = 'mtime' in op && journal.writes.has(op.ino) ? files.leaveJournal(op.ino, RENAME_INLINE_BYTES) : undefined
    return wait ? wait.then(() => this.#submitAttributes(op)) : this.#submitAttributes(op)
  }

  /** The attributes of a frozen file are set on the file in the tree, too. */
  #submitAttributes(op: SetAttrOp | XattrOp): Soon<Outcome> {
    const outcome = this.#applyAttributes(op)
    if (outcome !== '' || op.type !== 'setattr' || !op.mtime) return outcome
    // A replay of the file's unflushed writes would bring their own time back.
    const { recorder } = this.#p.files
    const file = this.#p.files.find(op.ino)
    if (!file || !recorder) return outcome
    recorder.intents.secure()
    return recorder.recordEvent(file, 'date', op.mtime) ? outcome : recorder.flush(file)?.then(() => outcome) ?? outcome
  }

  #applyAttributes(op: SetAttrOp | XattrOp): Soon<Outcome> {
    const original = this.views.to.originalOf(op.ino)
    const { engine, replica, tree } = this.#p
    // Others hear of it with the name.
    if (!original && engine.ownLog && tree.get(op.ino)!.flags & NEVER_LINKED) return replica.applyLocal(op)
    if (!original) {
      const outcome = engine.submit(op)
      const follow = (known: Outcome) => (this.standIns.to.attributesChanged(op.ino), known)
      // A chmod can close the file's conflict copies too.
      for (const copy of tree.rows.conflictsOf(op.ino) ?? []) this.watchers.tell(null, (w) => w.inodeChanged(copy, -1, 0))
      return typeof outcome === 'string' ? follow(outcome) : outcome.then(follow)
    }
    return replica.applyLocal(op) || (original.nlink > 0 ? engine.submit({ ...op, ino: original.ino }) : '')
  }

  /** The content was read: the access time moves if it is not newer than the last change, or a day old (relatime, mount(8)). Local to this device. */
  accessed(inode: Inode): void {
    const changed = Math.max(inode.mtime + inode.mtimeNs / 1e9, inode.ctime + inode.ctimeNs / 1e9)
    const atime = inode.atime + inode.atimeNs / 1e9
    if (atime > changed && inode.atime > this.#p.clock.nowMs() / 1000 - DAY_S) return
    if (this.systemFolder.isFrozen(inode)) return
    const t = this.#p.clock.now()
    this.#p.tree.rows.touch(inode)
    inode.atime = t.sec
    inode.atimeNs = t.nsec
    this.#p.journal.touched('incidental')
  }

  /** Before a write or truncation by somebody without CAP_FSETID. */
  killSuid(inode: Inode, keepsSgid: (gid: number) => boolean): Soon<Outcome> {
    const mode = inode.mode & 0o7777
    const kept = withoutSuid(mode, inode.gid, keepsSgid)
    if (kept === mode) return ''
    return this.#submitAttributes({ type: 'setattr', ino: inode.ino, mode: kept, ctime: this.#p.clock.now() })
  }

  /** The file for which `inode` is shown as the previous version, or else `inode` itself. */
  #fileBehind(inode: Inode): Inode {
    return this.standIns.to.isShown(inode.ino) ? this.standIns.to.fileOf(inode) : inode
  }

  /** flags: 1 create, 2 replace. value null: remove. */
  setXattr(ino: number, name: Buffer, value: Buffer | null, flags: number, killSgid: boolean): Soon<Outcome> {
    const { tree, clock } = this.#p
    const inode = tree.get(ino)
    if (!inode) return 'ENOENT'
    const file = this.#fileBehind(inode)
    if (file !== inode) return this.setXattr(file.ino, name, value, flags, killSgid)
    const known = tree.getXattr(inode, name) !== undefined
    if (value === null && !known) return name.equals(ACL_ACCESS) || name.equals(ACL_DEFAULT) ? '' : 'ENODATA'
    if (value !== null && flags & 1 && known) return 'EEXIST'
    if (value !== null && flags & 2 && !known) return 'ENODATA'
    const ready = this.#beforeChange(inode, value === null ? 'shrinks' : 'grows')
    if (ready) {
      const to = value && Buffer.from(value)
      return this.#later(ready, name, (copy) => this.setXattr(ino, copy, to, flags, killSgid))
    }
    const op: Op = { type: 'xattr', ino: inode.ino, name: copyOf(name), value: value && Buffer.from(value), ctime: clock.now() }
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

  /**
   * The gate before a file is opened for writing, which also works on a full disk. 'stale': its name refers to another
   * inode now. After that, or after the promise, the caller must start again.
   */
  prepareWrite(inode: Inode, appends: boolean): 'stale' | Promise<void> | undefined {
    const { standIns } = this
    this.systemFolder.refuseFrozen(inode)
    if (appends && standIns.to.yieldToAppend(inode.ino)) return 'stale'
    const ready = standIns.to.ready(inode.ino)
    if (!ready) standIns.to.adopt(inode.ino)
    return ready
  }

  /** Everything written to `inode` so far survives power loss when it resolves; with `wish`, on other devices too. */
  fsync(inode: Inode, wish?: AckOptions, inlineBytes?: number): Promise<void> { return this.#syncs.file(inode, wish, inlineBytes) }

  /** As Syncs.closing. */
  closing(file: OpenFile): Promise<void> | undefined { return this.#syncs.closing(file) }

  /** The whole drive. */
  sync(wish?: AckOptions): Promise<void> { return this.#syncs.drive(wish) }

  /** The whole drive, for the fsync of a folder. */
  syncFolder(wish?: AckOptions): Promise<void> { return this.#syncs.folder(wish) }

  /** As Files.flushAll, for a command: throws EIO if the quorum does not respond. */
  flushAll(): Promise<void> { return this.#syncs.flushed() }

  /** All ops so far, without the content that files have beyond them. */
  syncNames(): Promise<void> { return this.#syncs.names() }

  /** As copyExtents. */
  async copy(from: Inode, offIn: number, to: Inode, offOut: number, length: number): Promise<number> {
    this.#writable(to)
    return copyExtents(this.#p, { from, offIn, to, offOut, length }, (op) => this.content(op))
  }

  nextData(inode: Inode, offset: number): ReturnType<typeof nextData> { return nextData(this.#p, inode, offset) }

  /** As seekExtents. */
  seek(inode: Inode, offset: number, data: boolean): Promise<number> { return seekExtents(this.#p, inode, offset, data) }

  /** A content op, through the engine or, for an inode without a name, past it. */
  content(op: Op & { type: 'content' }): Soon<Outcome> {
    const { tree, engine, replica } = this.#p
    const inode = tree.get(op.ino)
    if (!inode) return replica.localLog.isTakenBack(op.ino) ? engine.submit(op) : 'ENOENT'
    // A flush needs no check, because the file was opened for writing.
    if (!inode.pending) this.systemFolder.refuseFrozen(inode)
    recordWrite(op, this.#p.files.find(op.ino))
    this.saves.writing(op)
    const outcome = this.views.to.written(inode, op)
    if (outcome !== undefined) {
      // The data has gone to a view, by an op that the redo file may never hear of.
      this.#p.journal.writes.drop(op.ino)
      return outcome
    }
    // One that waits goes to the end that the file has then.
    if (op.appends && !replica.localLog.isHeld && !engine.isShared) op = writtenAt(op, (inode.pending ?? inode).size)
    this.#p.replicatedSync.wrote(op)
    if (inode.nlink > 0 || !engine.ownLog) return this.copies.flushed(inode, () => this.views.to.withCommit(inode, () => engine.submit(op)))
    // Of one that may come back all must have the same. A copy that merging put away comes back with this.
    if (this.#p.engine.revises && !(inode.flags & NEVER_LINKED)) {
      return this.#p.engine.submit(this.#p.tree.isPutAway(inode) ? op : { ...op, unnamed: true })
    }
    return this.#p.replica.applyLocal(op)
  }

  /** The file's writers have finished, so other devices may take what it has now for a whole version. */
  finish(file: OpenFile): void {
    if (file.version === 'open') this.#p.files.recorder?.recordEvent(file, 'close', NO_TIME)
    recordClose(this.#p, file)
  }

  /** A handle is closed, which was opened to write or not. */
  release(file: OpenFile, mayWrite: boolean): void {
    const { files, journal } = this.#p
    if (mayWrite && file.writers === 1) this.finish(file)
    if (file.opens === 1) files.closed(file)
    files.release(file, mayWrite)
    if (mayWrite && file.writers === 0 && !journal.stopped) this.copies.closed(file)
    this.views.to.released(file.inode.ino)
    if (mayWrite && file.writers === 0) this.redundant.to.closed(file.inode.ino)
    if (file.inode.nlink === 0) this.forget(file.inode.ino)
    if (mayWrite) journal.closed()
  }

  // --- inside -------------------------------------------------------------

  /**
   * The gate before a change to existing inodes: checks that it is allowed and fits, and turns stand-ins into real files.
   * If it returns a promise, nothing has happened, and the caller must start again after it.
   */
  #beforeChange(inode: Inode, index: 'grows' | 'changes' | 'shrinks', other?: Inode): Promise<void> | undefined {
    const { standIns } = this
    const ready = standIns.to.ready(inode.ino) ?? (other && standIns.to.ready(other.ino))
    if (ready) return ready
    this.#writable(inode, other)
    if (index === 'grows') this.#p.space.takeMeta()
    else if (index === 'changes') this.#p.space.takeChange()
    this.#p.files.appends?.submit()
    standIns.to.adopt(inode.ino)
    if (other) standIns.to.adopt(other.ino)
    return undefined
  }

  /** Takes the inodes that are about to change. */
  #writable(inode: Inode, other?: Inode): void {
    if (!this.#p.keys.canWrite) throw fail('EROFS', 'this store has a read-only key')
    this.systemFolder.refuseFrozen(inode)
    if (other) this.systemFolder.refuseFrozen(other)
    this.#p.journal.check()
    this.#p.space.takeRemoval()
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
