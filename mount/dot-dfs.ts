/**
 * Adds the folder `.dfs` to the root of a mount, unless the drive has its own (docs/reference/snapshots.md). It stands
 * between the driver and the file system, and passes on every request that concerns an inode of the tree.
 *
 *   .dfs             exists only in the mount; only the daemon's user may enter, since modes have no history
 *   .dfs/at          seems empty, but has a folder for every time (past-files.ts)
 *   .dfs/snapshots   the folder in the tree, or an empty placeholder until the first snapshot is created
 */
import type { Drive } from '../lib/drive.js'
import { ROOT_INO, S_IFDIR } from '../lib/tree/inode.js'
import { DOT_DFS, SNAPSHOTS } from '../lib/tree/system-folder.js'
import type { MountLocks } from '../lib/vfs/locks/mount-locks.js'
import * as E from './errno.js'
import type {
  Attr,
  Caller,
  Created,
  DirSink,
  Interrupt,
  Notifier,
  Opened,
  Operations,
  Reply,
  SetAttr,
  StatFs,
  Writing,
} from './operations.js'
import { addDots, notFound, PastFiles, TTL_SECONDS, type PastDrive } from './past-files.js'
import { FIRST_VIRTUAL_NODE } from './past-nodes.js'
import { storedXattr, xattrList } from './xattrs.js'

const TOP = FIRST_VIRTUAL_NODE + 1
const AT = FIRST_VIRTUAL_NODE + 2
const NO_SNAPSHOTS = FIRST_VIRTUAL_NODE + 3
const AT_NAME = Buffer.from('at')
const O_ACCMODE = 3
const O_TRUNC = 0o1000

const isVirtual = (node: number): boolean => node >= FIRST_VIRTUAL_NODE
const isFixed = (node: number): boolean => node <= NO_SNAPSHOTS

export class DotDfs implements Operations {
  readonly locks: MountLocks | undefined
  readonly #to: Operations
  readonly #drive: Pick<Drive, 'posix' | 'tree'>
  readonly #past: PastFiles
  readonly #mountedSeconds: number

  /** `timeout`: as the mount option. */
  constructor(to: Operations, drive: PastDrive & Pick<Drive, 'posix'>, { timeout }: { timeout?: number } = {}) {
    this.#to = to
    this.#drive = drive
    this.#past = new PastFiles(drive, timeout === undefined ? undefined : timeout * 1000)
    this.#mountedSeconds = drive.clock.now().sec
    this.locks = to.locks && withoutVirtualNodes(to.locks)
  }

  init(notifier: Notifier | undefined): void {
    this.#past.notifier = notifier
    this.#to.init(notifier)
  }

  destroy(): Promise<void> {
    this.#past.close()
    return this.#to.destroy()
  }

  // --- reading ------------------------------------------------------------

  lookup(parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    if (this.#isTop(parent, name)) return this.#fixedAttr(TOP, caller)
    if (!isVirtual(parent)) return this.#to.lookup(parent, name, caller)
    if (!isFixed(parent)) return this.#past.lookup(parent, name)
    if (parent === AT) return this.#past.lookupTime(name.toString())
    if (parent === TOP && name.equals(AT_NAME)) return this.#fixedAttr(AT, caller)
    if (parent !== TOP || !name.equals(SNAPSHOTS)) throw notFound()
    const { systemFolder } = this.#drive.posix
    return systemFolder.snapshots
      ? this.#to.lookup(systemFolder.ino, name, caller)
      : this.#fixedAttr(NO_SNAPSHOTS, caller)
  }

  forget(node: number, nlookup: number): void {
    if (!isVirtual(node)) this.#to.forget(node, nlookup)
  }

  getattr(node: number, fh: number | undefined, caller: Caller): Reply<Attr> {
    if (!isVirtual(node)) return this.#to.getattr(node, fh, caller)
    return isFixed(node) ? this.#fixedAttr(node, caller) : this.#past.getattr(node)
  }

  readdir(node: number, cookie: number, sink: DirSink): Reply<0> {
    if (!isVirtual(node)) return this.#to.readdir(node, cookie, sink)
    if (!isFixed(node)) return this.#past.readdir(node, cookie, sink, AT)
    if (!addDots(sink, cookie, node, node === TOP ? ROOT_INO : TOP) || node !== TOP) return 0
    if (cookie < 3 && !sink.add(AT_NAME, AT, S_IFDIR, 3)) return 0
    if (cookie < 4) sink.add(SNAPSHOTS, this.#drive.posix.systemFolder.snapshots?.ino ?? NO_SNAPSHOTS, S_IFDIR, 4)
    return 0
  }

  readlink(node: number): Reply<Buffer> {
    if (!isVirtual(node)) return this.#to.readlink(node)
    return isFixed(node) ? E.EINVAL : this.#past.withInode(node, (inode) => this.#drive.tree.readlink(inode))
  }

  getxattr(node: number, name: Buffer, caller: Caller): Reply<Buffer> {
    if (!isVirtual(node)) return this.#to.getxattr(node, name, caller)
    return isFixed(node) ? E.ENODATA : this.#past.withInode(node, (inode) => storedXattr(this.#drive.tree, inode, name))
  }

  listxattr(node: number, caller: Caller): Reply<Buffer> {
    if (!isVirtual(node)) return this.#to.listxattr(node, caller)
    if (isFixed(node)) return Buffer.alloc(0)
    return this.#past.withInode(node, (inode) => xattrList(this.#drive.tree, inode, caller))
  }

  open(node: number, flags: number, killSuidGid: boolean, caller: Caller): Reply<Opened> {
    if (!isVirtual(node)) return this.#to.open(node, flags, killSuidGid, caller)
    return flags & (O_ACCMODE | O_TRUNC) ? E.EROFS : this.#past.open(node)
  }

  read(node: number, fh: number, offset: number, size: number, signal: Interrupt): Reply<Buffer | Buffer[]> {
    return isVirtual(node) ? this.#past.read(fh, offset, size, signal) : this.#to.read(node, fh, offset, size, signal)
  }

  lseek(node: number, fh: number, offset: number, whence: number): Reply<{ offset: number }> {
    return isVirtual(node) ? this.#past.lseek(fh, offset, whence) : this.#to.lseek(node, fh, offset, whence)
  }

  flush(node: number, fh: number): Reply<0> {
    return isVirtual(node) ? 0 : this.#to.flush(node, fh)
  }

  release(node: number, fh: number): Reply<0> {
    return isVirtual(node) ? this.#past.release(fh) : this.#to.release(node, fh)
  }

  fsync(node: number, fh: number, dataOnly: boolean, signal: Interrupt): Reply<0> {
    return isVirtual(node) ? 0 : this.#to.fsync(node, fh, dataOnly, signal)
  }

  fsyncdir(node: number, signal: Interrupt): Reply<0> {
    return isVirtual(node) ? 0 : this.#to.fsyncdir(node, signal)
  }

  statfs(): Reply<StatFs> {
    return this.#to.statfs()
  }

  // --- changing -----------------------------------------------------------

  setattr(node: number, set: SetAttr, caller: Caller): Reply<Attr> {
    return isVirtual(node) ? E.EROFS : this.#to.setattr(node, set, caller)
  }

  setxattr(
    node: number,
    name: Buffer,
    value: Buffer,
    flags: number,
    killSgid: boolean | undefined,
    caller: Caller,
  ): Reply<0> {
    return isVirtual(node) ? E.EROFS : this.#to.setxattr(node, name, value, flags, killSgid, caller)
  }

  removexattr(node: number, name: Buffer, caller: Caller): Reply<0> {
    return isVirtual(node) ? E.EROFS : this.#to.removexattr(node, name, caller)
  }

  mknod(parent: number, name: Buffer, mode: number, rdev: number, umask: number, caller: Caller): Reply<Attr> {
    return isVirtual(parent) ? E.EROFS : this.#to.mknod(parent, name, mode, rdev, umask, caller)
  }

  mkdir(parent: number, name: Buffer, mode: number, umask: number, caller: Caller): Reply<Attr> {
    return isVirtual(parent) ? E.EROFS : this.#to.mkdir(parent, name, mode, umask, caller)
  }

  symlink(parent: number, name: Buffer, target: Buffer, caller: Caller): Reply<Attr> {
    return isVirtual(parent) ? E.EROFS : this.#to.symlink(parent, name, target, caller)
  }

  link(node: number, parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    return isVirtual(node) || isVirtual(parent) ? E.EROFS : this.#to.link(node, parent, name, caller)
  }

  unlink(parent: number, name: Buffer, caller: Caller): Reply<0> {
    return this.#isReadOnly(parent, name) ? E.EROFS : this.#to.unlink(parent, name, caller)
  }

  rmdir(parent: number, name: Buffer, caller: Caller): Reply<0> {
    return this.#isReadOnly(parent, name) ? E.EROFS : this.#to.rmdir(parent, name, caller)
  }

  rename(
    parent: number,
    name: Buffer,
    newParent: number,
    newName: Buffer,
    flags: number,
    caller: Caller,
    answer?: () => void,
  ): Reply<0> {
    if (this.#isReadOnly(parent, name) || this.#isReadOnly(newParent, newName)) return E.EROFS
    return this.#to.rename(parent, name, newParent, newName, flags, caller, answer)
  }

  create(
    parent: number,
    name: Buffer,
    mode: number,
    flags: number,
    umask: number,
    caller: Caller,
    answer?: (made: Created) => void,
  ): Reply<Created> {
    return isVirtual(parent) ? E.EROFS : this.#to.create(parent, name, mode, flags, umask, caller, answer)
  }

  tmpfile(parent: number, mode: number, flags: number, umask: number, caller: Caller): Reply<Created> {
    return isVirtual(parent) ? E.EROFS : this.#to.tmpfile(parent, mode, flags, umask, caller)
  }

  // These three need a handle that is open for writing, which a virtual node never has.

  write(node: number, fh: number, offset: number, data: Buffer, how: Writing): Reply<0> {
    return this.#to.write(node, fh, offset, data, how)
  }

  fallocate(node: number, fh: number, offset: number, length: number, mode: number, caller: Caller): Reply<0> {
    return this.#to.fallocate(node, fh, offset, length, mode, caller)
  }

  copyFileRange(
    nodeIn: number,
    fhIn: number,
    offsetIn: number,
    nodeOut: number,
    fhOut: number,
    offsetOut: number,
    length: number,
    caller: Caller,
  ): Reply<{ bytes: number }> {
    // On EXDEV the kernel reads and writes instead.
    if (isVirtual(nodeIn)) return E.EXDEV
    return this.#to.copyFileRange(nodeIn, fhIn, offsetIn, nodeOut, fhOut, offsetOut, length, caller)
  }

  // --- inside -------------------------------------------------------------

  #isTop(parent: number, name: Buffer): boolean {
    if (parent !== ROOT_INO || name.length !== DOT_DFS.length) return false
    return name.equals(DOT_DFS) && !this.#drive.posix.systemFolder.isNameTaken
  }

  #isReadOnly(parent: number, name: Buffer): boolean {
    return isVirtual(parent) || this.#isTop(parent, name)
  }

  /** The kernel checks the mode. The owner is given in the drive's ids, which idmap.ts maps back. */
  #fixedAttr(node: number, { ids }: Caller): Attr {
    const [uid, gid] = [process.getuid!(), process.getgid!()]
    const time = this.#mountedSeconds
    return {
      ino: node,
      mode: S_IFDIR | 0o700,
      nlink: 1,
      uid: ids?.uid(uid) ?? uid,
      gid: ids?.gid(gid) ?? gid,
      rdev: 0,
      size: 0,
      blocks: 0,
      atime: time,
      atimeNs: 0,
      mtime: time,
      mtimeNs: 0,
      ctime: time,
      ctimeNs: 0,
      // The real folder must take the place of the placeholder at once.
      ttlSeconds: node === NO_SNAPSHOTS ? 0 : TTL_SECONDS,
    }
  }
}

/** Grants every lock on a virtual node: nobody can change it, and other devices do not know its number. */
function withoutVirtualNodes(locks: MountLocks): MountLocks {
  return {
    isLocked: (node) => !isVirtual(node) && locks.isLocked(node),
    test: (request, isWrite) => (isVirtual(request.ino) ? undefined : locks.test(request, isWrite)),
    lock: (request, ...how) => (isVirtual(request.ino) ? '' : locks.lock(request, ...how)),
    unlock: (request) => (isVirtual(request.ino) ? '' : locks.unlock(request)),
    closed: (node, owner, isFlock) => (isVirtual(node) ? undefined : locks.closed(node, owner, isFlock)),
    end: () => locks.end?.(),
  }
}
