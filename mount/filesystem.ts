/**
 * Every operation of a mount, by inode, over a drive. What the operations mean is in lib/vfs/posix.ts;
 * what the kernel holds and caches is in kernel-view.ts.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { AckOptions } from '../lib/vfs/replicated-sync.js'
import { TRANSACTION_BYTES } from '../lib/vfs/syncs.js'
import type { Drive } from '../lib/drive.js'
import type { DfsErrorCode } from '../lib/errors.js'
import { fail } from '../lib/errors.js'
import { AddonReads } from '../lib/file/addon-reads.js'
import { Reading } from '../lib/file/reading.js'
import { MAX_FILE_BYTES, READ_DEADLINE_MS } from '../lib/limits.js'
import { LOCAL_XATTR, isVirtualXattr, localXattr } from '../lib/cache/locality.js'
import { isXattrName } from '../lib/vfs/path-api.js'
import type { MountLocks } from '../lib/vfs/locks/mount-locks.js'
import type { AttrChange, Result, Soon } from '../lib/vfs/posix.js'
import { HAS_XATTRS, Inode, S_IFDIR, S_IFLNK, S_IFMT, S_IFREG } from '../lib/tree/inode.js'
import * as E from './errno.js'
import { isInGroup, isRoot } from './groups.js'
import { KeptFiles, type KeptSide } from './kept/kept-files.js'
import { KernelView } from './kernel-view.js'
import { HeldInodes } from './lookup-counts.js'
import { OpenHandles } from './open-handles.js'
import { READ_IN_ADDON } from './operations.js'
import { Programs } from './programs.js'
import { errno, mapped } from './replies.js'
import { ShownNames } from './shown-names.js'
import { storedXattr, unknownName, xattrList } from './xattrs.js'
import type {
  Attr, Caller, Created, DirSink, Errno, Interrupt, Notifier, Opened, Operations, Reply, SetAttr, StatFs, Writing,
} from './operations.js'
import { formerGitName, prepareLock, repositoryLockedBy } from '../lib/git/lock-files.js'
import { refusesPreview } from './previewers.js'
import { unlessDamaged } from '../lib/store/index/page-checks.js'

const O_EXCL = 0o200, O_TRUNC = 0o1000, O_ACCMODE = 3, O_WRONLY = 1, O_APPEND = 0o2000
const FALLOC_KEEP_SIZE = 1, FALLOC_PUNCH_HOLE = 2, FALLOC_ZERO_RANGE = 16
const SEEK_DATA = 3, SEEK_HOLE = 4
const RENAME_EXCHANGE = 2
const DOT = Buffer.from('.'), DOTDOT = Buffer.from('..')
/** Cookies of a directory: 1 after '.', 2 after '..', then the tree's own + 2. */
// A cookie is a position in the order of the names' keys. So an open directory needs no state, and entries may come and
// go while it is read.
const COOKIE_BASE = 2
const STATFS_BLOCK = 4096
/** For a FORGET that the kernel queued before a LOOKUP, and may deliver after it. */
const FORGET_MS = 3

export class Filesystem implements Operations {
  readonly locks: MountLocks | undefined
  readonly #drive: Drive
  readonly #noAtime: boolean
  readonly #isWriteback: boolean
  readonly #waitMs: number | undefined
  /** What a sync waits for on other devices. */
  readonly #wish: AckOptions | undefined
  /** Syncs that wait for them. */
  readonly #syncs = new Set<AbortController>()
  readonly #kernel: KernelView
  readonly #handles = new OpenHandles()
  /** Present if the mount can outlive this process. */
  readonly #kept: KeptFiles | undefined
  readonly #programs = new Programs()
  #addonReads: AddonReads | undefined
  readonly #names: ShownNames
  readonly #isCloseToOpen: boolean
  readonly #countsSolitude: boolean
  readonly #allowsPreviews: boolean

  /** `noAtime`: reading leaves access times alone; else as relatime. `timeout`: how long a read waits, seconds; else as the drive's. `acks`, `confirms`, `writeback`, `cto`, `fullWait`, `previews`: as the mount options. */
  constructor(drive: Drive, options: { noAtime?: boolean; timeout?: number; acks?: number; confirms?: number; writeback?: boolean; cto?: boolean; fullWait?: boolean; previews?: boolean } = {}, kept?: KeptSide) {
    this.#drive = drive
    this.#names = new ShownNames(drive)
    this.#kernel = new KernelView(drive, this.#names, new HeldInodes(kept?.inodes))
    this.#kept = kept && new KeptFiles(kept, { drive, names: this.#names, kernel: this.#kernel, handles: this.#handles, release: (fh) => void this.release(0, fh) })
    const locks = drive.order.locksForMount()
    this.locks = locks && (this.#kept?.recording(locks) ?? locks)
    this.#isWriteback = options.writeback ?? false
    this.#noAtime = options.noAtime ?? false
    this.#waitMs = options.timeout === undefined ? undefined : options.timeout * 1000
    this.#countsSolitude = !options.fullWait
    this.#allowsPreviews = options.previews ?? false
    this.#isCloseToOpen = options.cto ?? false
    if (options.cto && !drive.order.follower) throw fail('USAGE', 'the mount option cto requires the full key and a drive with strong order (dfs create --order raft)')
    if (options.confirms && !drive.order.hasBlocks) throw fail('USAGE', 'the mount option confirms requires a drive with the ordering mode chain (dfs create --order chain)')
    if (options.acks || options.confirms) this.#wish = { acks: options.acks ?? 0, confirms: options.confirms, waitMs: this.#waitMs ?? READ_DEADLINE_MS }
  }

  init(notifier: Notifier | undefined): void {
    if (this.#wish) this.#drive.wishes.ofMounts.add(this.#wish)
    if (notifier?.addonReader) this.#addonReads = AddonReads.for(this.#drive, notifier.addonReader)
    this.#kernel.start(notifier, Boolean(this.#drive.order.follower), this.#kept?.diverged)
    this.#kept?.start()
  }

  /** The directory that the kernel means by a number. The calls on names and `readdir` take the result. */
  directoryOf(node: number): number { return this.#names.directoryOf(node) }

  /** The inode that the kernel means by a number. */
  #inode(node: number): Inode | undefined { return this.#drive.tree.get(this.#names.inodeOf(node)) }

  async destroy(): Promise<void> {
    this.#kernel.close()
    this.#kept?.close()
    if (this.#wish) this.#drive.wishes.ofMounts.delete(this.#wish)
    for (const sync of this.#syncs) sync.abort()
    this.#addonReads?.close()
    this.locks?.end?.()
    for (const fh of this.#handles.all) this.#cutOff(fh)
    await this.#drive.replica.localLog.unlessHeld(this.#drive.sync())
    for (const ino of this.#drive.tree.rows.orphans()) this.#drive.posix.forget(ino)
  }

  // --- names --------------------------------------------------------------

  lookup(parent: number, name: Buffer, { pid }: Caller): Reply<Attr> {
    if (!this.#isCloseToOpen || this.#kernel.isReplay(pid)) return this.#lookup(parent, name, pid)
    const copy = Buffer.from(name)
    return this.#drive.order.follower!.caughtUp().then(() => this.#kernel.ordered?.mostlyTold()).then(() => this.#lookup(parent, copy, pid))
  }

  #lookup(parent: number, name: Buffer, pid: number, hasWaited = false): Reply<Attr> {
    if (name.length <= 2 && name[0] === 46) {
      if (name.length === 1) return this.#attr(this.#names.nodeOf(parent))
      if (name[1] === 46) {
        const dir = this.#drive.tree.get(parent)
        return dir ? this.#attr(this.#kernel.merged.shown(this.#names.nodeOf(dir.parent))) : E.ENOENT
      }
    }
    const found = this.#names.lookup(parent, name)
    const ino = typeof found === 'string' ? 0 : found.ino
    if (!hasWaited && this.#kernel.renames?.seemsRevalidation(pid, ino)) {
      const kept = Buffer.from(name)
      return sleep(FORGET_MS).then(() => this.#lookup(parent, kept, pid, true))
    }
    const dropped = ino === 0 ? undefined : this.#kernel.moved.asked(this.#names.nodeOf(ino))
    if (this.#kernel.renames?.mustRetry(pid, parent, name, ino)) return E.ESTALE
    if (!dropped) return this.#entry(found)
    const copy = Buffer.from(name)
    return dropped.then(() => this.#entry(this.#names.lookup(parent, copy)))
  }

  #hasLeftPath(dir: number, { pid }: Caller): boolean {
    return this.#drive.posix.folders.to.mustLookAgain(dir, pid) && !this.#kernel.isReplay(pid)
  }

  /** Makes the kernel repeat the system call without its cache. */
  #stale({ pid }: Caller): Errno {
    this.#kernel.renames?.retries(pid)
    return E.ESTALE
  }

  /** Tells the other mounts that this one has changed a name that is not in the tree (border.ts). */
  named(parent: number, name: Buffer): void { this.#kernel.named(parent, name) }

  forget(node: number, nlookup: number): void {
    this.#kernel.forget(node, nlookup)
    this.#kept?.forgot(node)
  }

  mknod(parent: number, name: Buffer, mode: number, rdev: number, umask: number, caller: Caller): Reply<Attr> {
    if ((mode & S_IFMT) === 0) mode |= S_IFREG
    return this.#inOrder(caller, this.#made(parent, name, this.#names.make(parent, name, mode, umask, caller, { rdev, program: this.#programs.of(caller) })))
  }

  mkdir(parent: number, name: Buffer, mode: number, umask: number, caller: Caller): Reply<Attr> {
    return this.#inOrder(caller, this.#made(parent, name, this.#names.make(parent, name, S_IFDIR | (mode & 0o7777), umask, caller)))
  }

  symlink(parent: number, name: Buffer, target: Buffer, caller: Caller): Reply<Attr> {
    return this.#inOrder(caller, this.#made(parent, name, this.#names.make(parent, name, S_IFLNK | 0o777, 0, caller, { target })))
  }

  link(node: number, parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    const ino = this.#names.inodeOf(node)
    return this.#inOrder(caller, this.#made(parent, name, this.#names.link(ino, parent, name, { mayLag: true, program: this.#programs.of(caller) }), () => this.#kernel.changed(ino)))
  }

  unlink(parent: number, name: Buffer, caller: Caller): Reply<0> {
    const ino = this.#kernel.behind(parent, name)
    return this.#inOrder(caller, this.#unnamed(parent, name, this.#names.unlink(parent, name), ino, false))
  }

  rmdir(parent: number, name: Buffer, caller: Caller): Reply<0> {
    const ino = this.#kernel.behind(parent, name)
    return this.#inOrder(caller, this.#unnamed(parent, name, this.#drive.posix.unlink(parent, name, true), ino, true))
  }

  rename(parent: number, name: Buffer, newParent: number, newName: Buffer, flags: number, caller: Caller, answer?: () => void): Reply<0> {
    const inos = [this.#kernel.behind(parent, name), this.#kernel.behind(newParent, newName)]
    const outcome = this.#names.rename(parent, name, newParent, newName, flags, caller, { mayLag: true, program: this.#programs.of(caller), answer: this.#kernel.isWatched ? undefined : answer })
    if (outcome instanceof Promise) [name, newName] = [Buffer.from(name), Buffer.from(newName)]
    return this.#inOrder(caller, errno(outcome, () => {
      const [moved, other] = inos.map((ino) => (ino !== 0 && this.#drive.tree.get(ino)?.isDir ? ino : 0))
      this.#kernel.named(parent, name, moved)
      this.#kernel.named(newParent, newName, flags & RENAME_EXCHANGE ? other : 0)
      for (const ino of inos) this.#kernel.changed(ino)
      this.#kernel.events[flags & RENAME_EXCHANGE ? 'exchanged' : 'moved'](parent, name, newParent, newName, inos[0], inos[1])
    }))
  }

  /** A program whose change of a name has its place goes on to see all that came before it. */
  #inOrder<T>({ pid }: Caller, reply: Reply<T>): Reply<T> {
    const ordered = this.#kernel.ordered
    if (!ordered || !(reply instanceof Promise)) return reply
    return reply.then((result) => (typeof result === 'number' && result !== 0 ? result : ordered.changed(pid)?.then(() => result) ?? result))
  }

  // --- attributes ---------------------------------------------------------

  getattr(node: number, fh: number | undefined, caller: Caller): Reply<Attr> {
    if (fh !== undefined && this.#kept?.isFenced(fh)) return E.EIO
    if (this.#kept?.isMisnamed(node)) return E.ESTALE
    const told = this.#kernel.ordered?.beforeWalk(caller.pid)
    if (told) return told.then(() => this.getattr(node, fh, caller))
    if (!this.#drive.files.find(this.#names.inodeOf(node))?.writers) this.#kernel.ends.refreshed(node)
    return this.#attr(node)
  }

  setattr(node: number, set: SetAttr, caller: Caller): Reply<Attr> {
    if (set.fh !== undefined && this.#kept?.isFenced(set.fh)) return E.EIO
    if (this.#kept?.isMisnamed(node)) return E.ESTALE
    const ino = this.#names.inodeOf(node)
    const time = (t: SetAttr['atime']) => (t === 'now' ? this.#drive.clock.now() : t)
    const { mode, uid, gid, size } = set
    let { killSuidGid } = set
    const keepsSgid = keeps(caller)
    if (mode === undefined && uid === undefined && gid === undefined && size === undefined && !set.atime && !set.mtime) {
      // chown(-1, -1), which clears suid like any chown; or the kernel before a write, which comes with a flag of its own and
      // looks the same. So a stranger, who may do the second and not the first, changes nothing.
      const inode = this.#drive.tree.get(ino)
      if (inode && !inode.isDir && (isRoot(caller) || caller.uid === inode.uid)) killSuidGid = true
    }
    const atime = time(set.atime)
    const mtime = time(set.mtime)
    const sized = size === undefined ? undefined : this.#drive.tree.get(ino)
    // As open does.
    if (sized && this.#names.isStale(sized)) return this.#stale(caller)
    const before = sized?.size ?? 0
    // With a new ctime the next read moves atime.
    this.#addonReads?.changes(ino)
    const change: AttrChange = { keepsSgid }
    if (mode !== undefined) change.mode = mode
    if (uid !== undefined) change.uid = uid
    if (gid !== undefined) change.gid = gid
    if (size !== undefined) change.size = size
    if (atime) change.atime = atime
    if (mtime) change.mtime = mtime
    if (set.mtime === 'now' || set.ctime) change.mayBeTimeOfWrite = true
    if (killSuidGid) change.killSuidGid = true
    return mapped(this.#drive.posix.setattr(ino, change), (inode) => {
      if (size !== undefined) {
        this.#kernel.grown.wrote(node, size)
        this.#kernel.ends.forget(node)
      }
      this.#kernel.changed(ino, size === undefined ? -1 : Math.min(size, before), 0, size !== undefined && size < before)
      this.#kept?.changed(inode)
      if (size === undefined) this.#kernel.events.changed('attributes', ino)
      return this.#kernel.attr(inode, node)
    })
  }

  readlink(node: number): Reply<Buffer> {
    const inode = this.#inode(node)
    if (!inode) return E.ENOENT
    return inode.isLink ? this.#drive.tree.readlink(inode) : E.EINVAL
  }

  setxattr(node: number, name: Buffer, value: Buffer, flags: number, killSgid: boolean | undefined, caller: Caller): Reply<0> {
    const ino = this.#names.inodeOf(node)
    if (!isXattrName(name)) return unknownName(name)
    if (isVirtualXattr(name)) return E.EPERM
    killSgid ??= !keeps(caller)(this.#drive.tree.get(ino)?.gid ?? 0)
    return errno(this.#drive.posix.setXattr(ino, name, value, flags, killSgid), () => this.#changedXattr(ino))
  }

  getxattr(node: number, name: Buffer, _caller: Caller): Reply<Buffer> {
    const inode = this.#inode(node)
    if (!inode) return E.ENOENT
    if (isVirtualXattr(name)) return inode.isFile && name.equals(LOCAL_XATTR) ? localXattr(this.#drive.tree, inode) : E.ENODATA
    return storedXattr(this.#drive.tree, inode, name)
  }

  listxattr(node: number, caller: Caller): Reply<Buffer> {
    const inode = this.#inode(node)
    if (!inode) return E.ENOENT
    return xattrList(this.#drive.tree, inode, caller)
  }

  removexattr(node: number, name: Buffer, _caller: Caller): Reply<0> {
    const ino = this.#names.inodeOf(node)
    if (!isXattrName(name)) return unknownName(name)
    if (isVirtualXattr(name)) return E.EPERM
    return errno(this.#drive.posix.setXattr(ino, name, null, 0, false), () => this.#changedXattr(ino))
  }

  #changedXattr(ino: number): void {
    this.#kernel.changedXattr(ino)
    this.#kept?.changed(this.#drive.tree.get(ino))
  }

  // --- open files ---------------------------------------------------------

  open(node: number, flags: number, killSuidGid: boolean, caller: Caller): Reply<Opened> {
    if (this.#kept?.isMisnamed(node)) return E.ESTALE
    const told = this.#kernel.ordered?.beforeOpen(this.#isCloseToOpen)
    return told ? told.then(() => this.#open(node, flags, killSuidGid, caller)) : this.#open(node, flags, killSuidGid, caller)
  }

  #open(node: number, flags: number, killSuidGid: boolean, caller: Caller, isAdmitted = false): Reply<Opened> {
    const ino = this.#names.inodeOf(node)
    const inode = this.#drive.tree.get(ino)
    if (!inode?.nlink && this.#kernel.ordered?.mustLookAgain(caller.pid, node)) return this.#stale(caller)
    if (!inode) return E.ENOENT
    if (this.#hasLeftPath(inode.parent, caller)) return this.#stale(caller)
    const former = inode.nlink === 0 && inode.isFile ? formerGitName(this.#drive, inode) : undefined
    if (former && this.#names.lookup(former.parent, former.name) !== inode) return this.#stale(caller)
    const refusing = !isAdmitted && (flags & O_ACCMODE) === 0 &&
      (this.#drive.arrivingPacks.decided(inode)?.then(() => false) ?? (!this.#allowsPreviews && refusesPreview(this.#drive, inode, caller.pid)))
    if (refusing) {
      const kept = { ...caller }
      return refusing.then((isRefused) => (isRefused ? E.EACCES : this.#open(node, flags, killSuidGid, kept, true)))
    }
    if (this.#drive.arrivingPacks.isStalled(inode)) return E.EIO
    if (inode.isDir && (flags & O_ACCMODE) !== 0) return E.EISDIR
    // By a name that the kernel still has, and merging has put away: it looks it up again.
    if ((flags & O_ACCMODE) !== 0 ? this.#names.isStale(inode) : this.#names.isDropped(inode)) return this.#stale(caller)
    const again = (flags & O_ACCMODE) !== 0 && this.#drive.posix.prepareWrite(inode, (flags & O_APPEND) !== 0)
    if (again) return again === 'stale' ? this.#stale(caller) : again.then(() => this.open(node, flags, killSuidGid, caller))
    if ((flags & O_ACCMODE) !== O_WRONLY && !(flags & O_TRUNC)) this.#programs.of(caller)?.opened(ino)
    // Invalidation is explicit: what the kernel still has is true.
    if (!(flags & O_TRUNC)) return this.#opened(inode, flags)
    const opened = () => this.#opened(inode, flags)
    const isShorter = inode.size > 0
    this.#drive.posix.saves.emptying(inode, this.#programs.of(caller))
    return mapped(this.#drive.posix.setattr(ino, { size: 0, ...(killSuidGid ? { killSuidGid, keepsSgid: keeps(caller) } : {}) }), () => {
      this.#kernel.changed(ino, 0, 0, isShorter)
      return opened()
    })
  }

  create(parent: number, name: Buffer, mode: number, flags: number, umask: number, caller: Caller, answer?: (made: Created) => void): Reply<Created> {
    if (this.#hasLeftPath(parent, caller)) return this.#stale(caller)
    const repository = flags & O_EXCL && !this.#kernel.isReplay(caller.pid) ? repositoryLockedBy(this.#drive, parent, name) : undefined
    if (!repository) return this.#create(parent, name, mode, flags, umask, caller, answer)
    const [keptName, keptCaller] = [Buffer.from(name), { ...caller }]
    const create = () => this.#create(parent, keptName, mode, flags, umask, keptCaller)
    return this.#drive.order.exclusively(repository, () => prepareLock(this.#drive, repository, parent, keptName)?.then(create) ?? create())
  }

  #create(parent: number, name: Buffer, mode: number, flags: number, umask: number, caller: Caller, answer?: (made: Created) => void): Reply<Created> {
    let answered: Created | undefined
    const early = answer && !this.#kernel.isWatched ? (inode: Inode) => answer((answered = this.#created(inode, flags))) : undefined
    const result = this.#names.make(parent, name, S_IFREG | (mode & 0o7777), umask, caller, { answer: early, program: this.#programs.of(caller) })
    if (answered) return answered
    const made = result instanceof Promise ? Buffer.from(name) : name
    const reply = mapped(result, (i) => {
      this.#kernel.named(parent, made)
      this.#kernel.events.created(parent, made, i)
      return this.#created(i, flags)
    })
    // Another device, or another program while this one waited, has made the file. On ESTALE the kernel looks the name up again (fs/namei.c, do_filp_open).
    const again = (r: Created | Errno) => (r === E.EEXIST && (flags & O_EXCL) === 0 ? this.#stale(caller) : r)
    return this.#inOrder(caller, reply instanceof Promise ? reply.then(again) : again(reply))
  }

  tmpfile(parent: number, mode: number, flags: number, umask: number, caller: Caller): Reply<Created> {
    return mapped(this.#drive.posix.makeUnlinked(parent, mode, umask, caller, undefined, this.#programs.of(caller)), (i) => this.#created(i, flags))
  }

  release(_ino: number, fh: number): Reply<0> {
    this.#kept?.released(fh)
    const handle = this.#handles.release(fh)
    if (handle) this.#drive.posix.release(handle.file, handle.mayWrite)
    if (handle?.mayWrite) this.#kernel.events.changed('closed', handle.file.inode.ino)
    return 0
  }

  /** Releases a handle that its program has not closed. */
  #cutOff(fh: number): void {
    const handle = this.#handles.release(fh)
    if (handle?.mayWrite) handle.file.version = 'cut off'
    if (handle) this.#drive.posix.release(handle.file, handle.mayWrite)
  }

  read(ino: number, fh: number, offset: number, size: number, signal: Interrupt): Reply<Buffer | Buffer[]> {
    if (this.#kept?.isFenced(fh)) return E.EIO
    const { posix, reader } = this.#drive
    const content = () => {
      const file = this.#inode(ino)
      const shown = file && posix.standIns.to.reading(file)
      if (shown !== file) this.#kept?.readsStandIn(fh)
      return shown
    }
    const inode = content()
    if (!inode) return E.ENOENT
    if (!this.#noAtime) posix.accessed(inode)
    this.#kernel.grown.read(ino, offset + size, inode.size)
    // Only the addon's session sends the bytes at once.
    const whole = this.#kernel.notifier?.addonReader && offset === 0 && size >= inode.size ? reader.whole(inode) : undefined
    if (whole) return whole
    if (inode.ino === ino && this.#addonReads?.takes(inode, offset, size)) return READ_IN_ADDON
    const read = reader.start(inode, offset, size, { waitMs: this.#waitMs, countsSolitude: this.#countsSolitude })
    if (!(read instanceof Reading)) return read
    return this.#kernel.reads.wait({
      ino, offset, size, read, signal,
      again: (deadline) => {
        const now = content()
        return now ? reader.start(now, offset, size, { deadline }) : []
      },
    })
  }

  write(ino: number, fh: number, offset: number, data: Buffer, { killFor, appends = false, durably, answer }: Writing): Reply<0> {
    if (this.#kept?.isFenced(fh)) return E.EIO
    if (durably && this.#handles.isDirect(fh)) {
      return Promise.resolve(this.write(ino, fh, offset, data, { killFor, appends })).then((errno) => errno || this.fsync(ino, fh, true, durably))
    }
    const inode = this.#handles.file(fh)?.inode ?? this.#inode(ino)
    if (!inode) return E.ENOENT
    if (this.#drive.journal.stopped) this.#drive.journal.check()
    const killed = killFor ? this.#drive.posix.killSuid(inode, keeps(killFor)) : ''
    // The kernel does so itself where the bytes go through its cache.
    const stripped = inode.flags & HAS_XATTRS && this.#handles.isDirect(fh) && this.#drive.tree.getXattr(inode, CAPABILITY)
      ? this.#drive.posix.setXattr(inode.ino, CAPABILITY, null, 0, false) : ''
    for (const outcome of [killed, stripped]) if (typeof outcome === 'string' && outcome !== '') return E.errnoOfCode(outcome)
    if (killed === '' && stripped === '') return this.#write(inode, fh, offset, data, appends, answer)
    const copy = Buffer.from(data)
    return Promise.all([killed, stripped]).then((outcomes) => {
      const refused = outcomes.find((o) => o !== '')
      return refused ? E.errnoOfCode(refused) : this.#write(inode, fh, offset, copy, appends)
    })
  }

  #write(inode: Inode, fh: number, offset: number, data: Buffer, mayAppend: boolean, answer?: () => void): Reply<0> {
    const { files } = this.#drive
    const { ino } = inode
    const node = this.#names.nodeOf(ino)
    const { length } = data
    // Without notifications, and while own ops are taken back, the size changes unannounced.
    const appends = mayAppend && (!this.#kernel.notifier || this.#drive.journal.isHeld || this.#kernel.ends.isAppend(node, offset, inode.size))
    const at = appends ? inode.size : offset
    const isDirect = this.#handles.isDirect(fh)
    const wait = appends ? files.append(inode, data) : files.write(inode, offset, data, isDirect || this.#kernel.isWatched ? undefined : answer)
    const told = appends ? this.#kernel.appended(node, inode.size, isDirect, at, offset) : isDirect ? this.#kernel.overwritten(node, at, length) : undefined
    if (!told) this.#kernel.grown.wrote(node, inode.size)
    this.#kernel.changed(ino, at, length)
    if (!wait) return told ? told.then(() => 0 as const) : 0
    // It may have waited for room, and be there only now.
    return wait.then(async () => {
      await told
      this.#kernel.changed(ino, at, length)
      return 0 as const
    })
  }

  flush(_ino: number, fh: number, isUnasked = false): Reply<0> {
    const file = this.#handles.file(fh)
    const decided = file && this.#handles.mayWrite(fh) && !this.#isCloseToOpen ? this.#drive.posix.closing(file) : undefined
    if (decided || isUnasked) return decided?.then(() => 0 as const) ?? 0
    if (this.#isCloseToOpen && file?.writers) return this.#drive.posix.fsync(file.inode).then(() => 0)
    return file?.isDirty ? this.#drive.files.flush(file).then(() => 0) : 0
  }

  fsync(ino: number, fh: number, _dataOnly: boolean, signal: Interrupt): Reply<0> {
    if (this.#kept?.isFenced(fh)) return E.EIO
    const inode = this.#handles.file(fh)?.inode ?? this.#inode(ino)
    if (!inode) return E.ENOENT
    return this.#synced(signal, (wish) => this.#drive.posix.fsync(inode, wish, TRANSACTION_BYTES), this.#wish ?? this.#drive.wishes.byDefault({ timeoutMs: this.#waitMs }))
  }

  fsyncdir(_ino: number, signal: Interrupt): Reply<0> {
    return this.#synced(signal, (wish) => this.#drive.posix.syncFolder(wish))
  }

  /** What waits for this device alone is seen through. */
  #synced(signal: Interrupt, sync: (wish?: AckOptions) => Promise<void>, wish = this.#wish): Promise<0> {
    if (!wish) return sync().then(() => 0)
    const waits = new AbortController()
    this.#syncs.add(waits)
    signal.onInterrupt(() => waits.abort())
    return sync({ ...wish, signal: waits.signal }).then(() => 0 as const).finally(() => this.#syncs.delete(waits))
  }

  fallocate(ino: number, fh: number, offset: number, length: number, mode: number, caller: Caller): Reply<0> {
    if (this.#kept?.isFenced(fh)) return E.EIO
    const { files, space } = this.#drive
    const inode = this.#inode(ino)
    if (!inode) return E.ENOENT
    if (!inode.isFile) return E.ENODEV
    const end = offset + length
    const keep = (mode & FALLOC_KEEP_SIZE) !== 0
    if (end > MAX_FILE_BYTES) return E.EFBIG
    const what = mode & ~FALLOC_KEEP_SIZE
    if (what !== 0 && what !== FALLOC_ZERO_RANGE && (what !== FALLOC_PUNCH_HOLE || !keep)) return E.ENOTSUP
    // Nothing is set aside ahead: content is stored where it is sealed, not where it was. The room is checked.
    if (what === 0) space.take(length, files.dirtyBytes)
    const punched = what === 0 ? undefined : files.punch(inode, offset, end)
    const sized = !keep && end > inode.size ? files.truncate(inode, end, true) : files.touch(inode)
    this.#kernel.changed(inode.ino, offset, 0)
    return punched || sized ? Promise.all([punched, sized]).then(() => this.#killed(inode, caller)) : this.#killed(inode, caller)
  }

  lseek(ino: number, fh: number, offset: number, whence: number): Reply<{ offset: number }> {
    if (this.#kept?.isFenced(fh)) return E.EIO
    const inode = this.#inode(ino)
    if (!inode) return E.ENOENT
    if (whence !== SEEK_DATA && whence !== SEEK_HOLE) return E.EINVAL
    return this.#drive.posix.seek(inode, offset, whence === SEEK_DATA).then((o) => ({ offset: o }))
  }

  copyFileRange(inoIn: number, fhIn: number, offsetIn: number, inoOut: number, fhOut: number, offsetOut: number, length: number, caller: Caller): Reply<{ bytes: number }> {
    if (this.#kept?.isFenced(fhIn) || this.#kept?.isFenced(fhOut)) return E.EIO
    const from = this.#inode(inoIn)
    const to = this.#inode(inoOut)
    if (!from || !to) return E.ENOENT
    return this.#drive.posix.copy(from, offsetIn, to, offsetOut, length).then(async (bytes) => {
      this.#kernel.changed(to.ino, offsetOut, bytes)
      this.#kept?.changed(to)
      const errno = await this.#killed(to, caller)
      return errno === 0 ? { bytes } : errno
    })
  }

  // --- directories and the whole ------------------------------------------

  readdir(ino: number, cookie: number, sink: DirSink): Reply<0> {
    const { tree } = this.#drive
    const dir = tree.get(ino)
    if (!dir) return E.ENOENT
    if (!dir.isDir) return E.ENOTDIR
    if (cookie < 1 && !sink.add(DOT, this.#names.nodeOf(ino), dir.mode, 1, dir)) return 0
    if (cookie < 2 && !sink.add(DOTDOT, this.#kernel.merged.shown(this.#names.nodeOf(dir.parent)), S_IFDIR, 2, tree.get(dir.parent))) return 0
    this.#drive.posix.list(dir, Math.max(0, cookie - COOKIE_BASE), (name, child, next) => {
      const stored = unlessDamaged(() => tree.get(child))
      // Looking it up fails.
      if (!stored) return sink.add(name, child, 0, next + COOKIE_BASE)
      const inode = this.#names.listed(ino, name, stored)
      if (!inode) return true
      const node = this.#kernel.merged.shown(this.#names.nodeOf(inode.ino))
      const attr = this.#kernel.renames?.isMoving(node) ? undefined : this.#kernel.attr(inode, node)
      if (!sink.add(name, node, inode.mode, next + COOKIE_BASE, attr)) return false
      if (sink.plus && attr) this.#kernel.held.add(node)
      return true
    })
    return 0
  }

  statfs(): Reply<StatFs> {
    const { space, files, journal } = this.#drive
    const total = Math.floor(space.totalBytes() / STATFS_BLOCK)
    const free = Math.min(total, Math.floor(space.availableBytes(files.dirtyBytes) / STATFS_BLOCK))
    const made = journal.inodesMade
    return { blocks: total, bfree: free, bavail: free, files: 2 ** 32, ffree: 2 ** 32 - made, bsize: STATFS_BLOCK, namelen: 255, frsize: STATFS_BLOCK }
  }

  // --- inside -------------------------------------------------------------

  #attr(ino: number): Attr | Errno {
    const inode = this.#inode(ino)
    return inode ? this.#kernel.attr(inode, ino) : E.ENOENT
  }

  /** An answer that makes the kernel know the inode. */
  #entry(result: Soon<Result<Inode>>): Reply<Attr> {
    return mapped(result, (inode) => {
      const node = this.#kernel.merged.shown(this.#names.nodeOf(inode.ino))
      this.#kernel.held.add(node)
      return this.#kernel.attr(inode, node)
    })
  }

  #made(parent: number, name: Buffer, result: Soon<Result<Inode>>, also: () => void = () => {}): Reply<Attr> {
    if (result instanceof Promise) name = Buffer.from(name)
    return mapped(result, (inode) => {
      const node = this.#names.nodeOf(inode.ino)
      this.#kernel.held.add(node)
      this.#kernel.named(parent, name)
      also()
      this.#kernel.events.created(parent, name, inode)
      return node === inode.ino && inode.nlink > 0 ? inode : this.#kernel.attr(inode, node)
    })
  }

  #unnamed(parent: number, name: Buffer, outcome: Soon<'' | DfsErrorCode>, ino: number, isDir: boolean): Reply<0> {
    if (outcome instanceof Promise) name = Buffer.from(name)
    return errno(outcome, () => {
      this.#kernel.named(parent, name)
      if (!isDir) this.#kernel.changed(ino)
      this.#kernel.events.removed(parent, name, ino, isDir)
    })
  }

  #created(inode: Inode, flags: number): Created {
    this.#kernel.held.add(inode.ino)
    const { fh, directIo, keepCache, endsQuietly } = this.#opened(inode, flags)
    this.#handles.file(fh)!.owesClose = true
    return { attr: this.#names.hasName(inode.ino) ? this.#kernel.attr(inode, inode.ino) : inode, fh, directIo, keepCache, endsQuietly }
  }

  /** Requests that change content but carry no flag for suid and sgid: root keeps them, as with CAP_FSETID. */
  #killed(inode: Inode, caller: Caller): Reply<0> {
    return isRoot(caller) ? 0 : errno(this.#drive.posix.killSuid(inode, keeps(caller)))
  }

  /**
   * Where others may append to the file too, the kernel's cache has no part in what is appended here: the kernel puts it to where it
   * believes the end to be. With -o writeback the kernel alone knows the end, and dfs has only the part that was written back.
   */
  #opened(inode: Inode, flags: number): Required<Opened> {
    const mayWrite = (flags & O_ACCMODE) !== 0
    const appends = (flags & O_APPEND) !== 0 && mayWrite
    const directIo = appends && !this.#isWriteback && (this.#drive.isShared || this.#kernel.isWatched)
    const endsQuietly = !mayWrite && this.locks?.isLocked(this.#names.nodeOf(inode.ino)) === false
    const handle = { file: this.#drive.files.open(inode, mayWrite), mayWrite, appends, isDirect: directIo }
    const fh = this.#handles.open(handle)
    this.#kept?.opened(fh, this.#names.nodeOf(inode.ino), handle)
    this.#kernel.notifier?.readahead?.setShort(this.#drive.reader.prefetcher.wantsShortReads(inode))
    // Field by field: to copy an object takes as long as all the rest of an open.
    return { fh, directIo, keepCache: true, endsQuietly }
  }
}

/** Whether a caller may leave sgid on a file of this group. */
const keeps = (caller: Caller) => (gid: number): boolean => isRoot(caller) || isInGroup(caller, gid)

const CAPABILITY = Buffer.from('security.capability')
