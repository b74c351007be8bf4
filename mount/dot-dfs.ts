/**
 * The folder `.dfs` in the root of a mount, unless the drive has its own (docs/reference/history.md#past-folders). router.ts passes
 * it the requests for its nodes, which are not inodes of the tree.
 *
 *   .dfs             exists only in the mount; only the daemon's user may enter, since modes have no history
 *   .dfs/at          seems empty, but has a folder for every time (past-files.ts)
 *   .dfs/snapshots   the folder in the tree, or an empty placeholder until the first snapshot is created
 */
import type { Drive } from '../lib/drive.js'
import { ACL_ACCESS } from '../lib/tree/acl.js'
import { ROOT_INO, S_IFDIR } from '../lib/tree/inode.js'
import { DOT_DFS, SNAPSHOTS } from '../lib/tree/system-folder.js'
import type { MountLocks } from '../lib/vfs/locks/mount-locks.js'
import * as E from './errno.js'
import type { Attr, Caller, DirSink, Interrupt, Notifier, Opened, Operations, Reply } from './operations.js'
import { addDots, notFound, PastFiles, TTL_SECONDS, type PastDrive } from './past-files.js'
import { FIRST_VIRTUAL_NODE } from './past-nodes.js'
import { ReadOnly } from './read-only.js'
import { storedXattr, xattrList } from './xattrs.js'

const TOP = FIRST_VIRTUAL_NODE + 1
const AT = FIRST_VIRTUAL_NODE + 2
const NO_SNAPSHOTS = FIRST_VIRTUAL_NODE + 3
const AT_NAME = Buffer.from('at')
const O_ACCMODE = 3
const O_TRUNC = 0o1000

export const isVirtual = (node: number): boolean => node >= FIRST_VIRTUAL_NODE
const isFixed = (node: number): boolean => node <= NO_SNAPSHOTS

export class DotDfs extends ReadOnly implements Omit<Operations, 'statfs'> {
  /** Grants every lock: nobody can change these files, and other devices do not know their numbers. */
  readonly locks: MountLocks = {
    isLocked: () => false,
    test: () => undefined,
    lock: () => '',
    unlock: () => '',
    closed: () => undefined,
  }
  readonly #shared: Pick<Operations, 'lookup'>
  readonly #drive: Pick<Drive, 'posix' | 'tree'>
  readonly #past: PastFiles
  readonly #mountedSeconds: number

  /** `timeout`: as the mount option. `generation`: the number of daemons that have served the mount before. */
  constructor(
    shared: Pick<Operations, 'lookup'>,
    drive: PastDrive & Pick<Drive, 'posix'>,
    { timeout }: { timeout?: number },
    generation = 0,
  ) {
    super()
    this.#shared = shared
    this.#drive = drive
    this.#past = new PastFiles(drive, timeout === undefined ? undefined : timeout * 1000, generation)
    this.#mountedSeconds = drive.clock.now().sec
  }

  init(notifier: Notifier | undefined): void {
    this.#past.notifier = notifier
  }

  async destroy(): Promise<void> {
    this.#past.close()
  }

  /** Whether a name is `.dfs` itself, or in it. */
  has(parent: number, name: Buffer): boolean {
    if (parent !== ROOT_INO) return isVirtual(parent)
    return name.length === DOT_DFS.length && name.equals(DOT_DFS) && !this.#drive.posix.systemFolder.isNameTaken
  }

  lookup(parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    if (parent === ROOT_INO) return this.#fixedAttr(TOP, caller)
    if (!isFixed(parent)) return this.#past.lookup(parent, name)
    if (parent === AT) return this.#past.lookupTime(name.toString())
    if (parent === TOP && name.equals(AT_NAME)) return this.#fixedAttr(AT, caller)
    if (parent !== TOP || !name.equals(SNAPSHOTS)) throw notFound()
    const { systemFolder } = this.#drive.posix
    return systemFolder.snapshots
      ? this.#shared.lookup(systemFolder.ino, name, caller)
      : this.#fixedAttr(NO_SNAPSHOTS, caller)
  }

  forget(): void {}

  getattr(node: number, _fh: number | undefined, caller: Caller): Reply<Attr> {
    return isFixed(node) ? this.#fixedAttr(node, caller) : this.#past.getattr(node)
  }

  readdir(node: number, cookie: number, sink: DirSink): Reply<0> {
    if (!isFixed(node)) return this.#past.readdir(node, cookie, sink, AT)
    if (!addDots(sink, cookie, node, node === TOP ? ROOT_INO : TOP) || node !== TOP) return 0
    if (cookie < 3 && !sink.add(AT_NAME, AT, S_IFDIR, 3)) return 0
    if (cookie < 4) sink.add(SNAPSHOTS, this.#drive.posix.systemFolder.snapshots?.ino ?? NO_SNAPSHOTS, S_IFDIR, 4)
    return 0
  }

  readlink(node: number): Reply<Buffer> {
    return isFixed(node) ? E.EINVAL : this.#past.withInode(node, (inode) => this.#drive.tree.readlink(inode))
  }

  getxattr(node: number, name: Buffer): Reply<Buffer> {
    if (isFixed(node)) return E.ENODATA
    if (name.equals(ACL_ACCESS)) return this.#past.acl(node)
    return this.#past.withInode(node, (inode) => storedXattr(this.#drive.tree, inode, name))
  }

  listxattr(node: number, caller: Caller): Reply<Buffer> {
    if (isFixed(node)) return Buffer.alloc(0)
    return this.#past.withInode(node, (inode) => xattrList(this.#drive.tree, inode, caller))
  }

  open(node: number, flags: number): Reply<Opened> {
    return flags & (O_ACCMODE | O_TRUNC) ? E.EROFS : this.#past.open(node)
  }

  read(_node: number, fh: number, offset: number, size: number, signal: Interrupt): Reply<Buffer | Buffer[]> {
    return this.#past.read(fh, offset, size, signal)
  }

  lseek(_node: number, fh: number, offset: number, whence: number): Reply<{ offset: number }> {
    return this.#past.lseek(fh, offset, whence)
  }

  release(_node: number, fh: number): Reply<0> {
    return this.#past.release(fh)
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
