/**
 * The file system of the local store, with node and handle numbers that differ from those of the shared drive. It is
 * an ordinary Filesystem underneath, so local folders behave like any others.
 */
import type { Drive } from '../lib/drive.js'
import type { AddonReader } from '../lib/file/addon-reads.js'
import type { Anchors } from '../lib/local/anchors.js'
import { INO_HIGH } from '../lib/tree/inode.js'
import type { LockRequest, MountLocks } from '../lib/vfs/locks/mount-locks.js'
import { Filesystem } from './filesystem.js'
import type { KeptSide } from './kept/kept-files.js'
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

/**
 * A local node is an inode number plus this. It lies below the nodes of `.dfs` (past-nodes.ts), and the second term
 * lets `ino32` keep local and shared files apart.
 */
export const FIRST_LOCAL_NODE = 2 ** 51 + 64 * INO_HIGH
/** The session tracks locks by handle, so handles must be unique within a mount. */
const FIRST_HANDLE = 2 ** 29
/** The cookie of the entry '..'. */
export const DOTS_COOKIE = 2

/** The addon has the keys and segments of the shared drive only. */
const DECLINING_READER: AddonReader = { readsWith: () => false, range() {}, segment() {}, changes() {} }

/** The mount options that do not concern other devices. */
export interface LocalOptions {
  noAtime?: boolean
  writeback?: boolean
}

export const isLocal = (node: number): boolean => node >= FIRST_LOCAL_NODE
export const nodeOf = (ino: number): number => ino + FIRST_LOCAL_NODE
export const inoOf = (node: number): number => node - FIRST_LOCAL_NODE

export class LocalFiles implements Operations {
  readonly locks: MountLocks
  readonly #to: Filesystem
  readonly #anchors: Anchors

  constructor(drive: Drive, anchors: Anchors, { noAtime, writeback }: LocalOptions, kept?: KeptSide) {
    this.#to = new Filesystem(drive, { noAtime, writeback }, kept)
    this.#anchors = anchors
    this.locks = renumberedLocks(this.#to.locks!)
  }

  init(notifier: Notifier | undefined): void {
    this.#to.init(
      notifier && {
        invalInode: (ino, offset, length) => notifier.invalInode(nodeOf(ino), offset, length),
        invalEntry: (parent, name, isFree) => notifier.invalEntry(nodeOf(parent), name, isFree),
        drained: () => notifier.drained(),
        addonReader: notifier.addonReader && DECLINING_READER,
      },
    )
  }

  destroy(): Promise<void> {
    return this.#to.destroy()
  }

  lookup(parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    return then(this.#to.lookup(inoOf(parent), name, caller), shownAttr)
  }

  forget(node: number, nlookup: number): void {
    this.#to.forget(inoOf(node), nlookup)
  }

  getattr(node: number, fh: number | undefined, caller: Caller): Reply<Attr> {
    return then(this.#to.getattr(inoOf(node), fh && fh - FIRST_HANDLE, caller), shownAttr)
  }

  setattr(node: number, set: SetAttr, caller: Caller): Reply<Attr> {
    const own = set.fh ? { ...set, fh: set.fh - FIRST_HANDLE } : set
    return then(this.#to.setattr(inoOf(node), own, caller), shownAttr)
  }

  readlink(node: number): Reply<Buffer> {
    return this.#to.readlink(inoOf(node))
  }

  mknod(parent: number, name: Buffer, mode: number, rdev: number, umask: number, caller: Caller): Reply<Attr> {
    return then(this.#to.mknod(inoOf(parent), name, mode, rdev, umask, caller), shownAttr)
  }

  mkdir(parent: number, name: Buffer, mode: number, umask: number, caller: Caller): Reply<Attr> {
    return then(this.#to.mkdir(inoOf(parent), name, mode, umask, caller), shownAttr)
  }

  symlink(parent: number, name: Buffer, target: Buffer, caller: Caller): Reply<Attr> {
    return then(this.#to.symlink(inoOf(parent), name, target, caller), shownAttr)
  }

  link(node: number, parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    return then(this.#to.link(inoOf(node), inoOf(parent), name, caller), shownAttr)
  }

  unlink(parent: number, name: Buffer, caller: Caller): Reply<0> {
    return this.#to.unlink(inoOf(parent), name, caller)
  }

  rmdir(parent: number, name: Buffer, caller: Caller): Reply<0> {
    return this.#to.rmdir(inoOf(parent), name, caller)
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
    return this.#to.rename(inoOf(parent), name, inoOf(newParent), newName, flags, caller, answer)
  }

  open(node: number, flags: number, killSuidGid: boolean, caller: Caller): Reply<Opened> {
    return then(this.#to.open(inoOf(node), flags, killSuidGid, caller), shownOpened)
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
    const early = answer && ((made: Created): void => answer(shownCreated(made)))
    return then(this.#to.create(inoOf(parent), name, mode, flags, umask, caller, early), shownCreated)
  }

  tmpfile(parent: number, mode: number, flags: number, umask: number, caller: Caller): Reply<Created> {
    return then(this.#to.tmpfile(inoOf(parent), mode, flags, umask, caller), shownCreated)
  }

  read(node: number, fh: number, offset: number, size: number, signal: Interrupt): Reply<Buffer | Buffer[]> {
    return this.#to.read(inoOf(node), fh - FIRST_HANDLE, offset, size, signal)
  }

  write(node: number, fh: number, offset: number, data: Buffer, how: Writing): Reply<0> {
    return this.#to.write(inoOf(node), fh - FIRST_HANDLE, offset, data, how)
  }

  flush(node: number, fh: number, isUnasked?: boolean): Reply<0> {
    return this.#to.flush(inoOf(node), fh - FIRST_HANDLE, isUnasked)
  }

  release(node: number, fh: number): Reply<0> {
    return this.#to.release(inoOf(node), fh - FIRST_HANDLE)
  }

  fsync(node: number, fh: number, dataOnly: boolean, signal: Interrupt): Reply<0> {
    return this.#to.fsync(inoOf(node), fh - FIRST_HANDLE, dataOnly, signal)
  }

  fsyncdir(node: number, signal: Interrupt): Reply<0> {
    return this.#to.fsyncdir(inoOf(node), signal)
  }

  fallocate(node: number, fh: number, offset: number, length: number, mode: number, caller: Caller): Reply<0> {
    return this.#to.fallocate(inoOf(node), fh - FIRST_HANDLE, offset, length, mode, caller)
  }

  lseek(node: number, fh: number, offset: number, whence: number): Reply<{ offset: number }> {
    return this.#to.lseek(inoOf(node), fh - FIRST_HANDLE, offset, whence)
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
    const [from, to] = [fhIn - FIRST_HANDLE, fhOut - FIRST_HANDLE]
    return this.#to.copyFileRange(inoOf(nodeIn), from, offsetIn, inoOf(nodeOut), to, offsetOut, length, caller)
  }

  readdir(node: number, cookie: number, sink: DirSink): Reply<0> {
    return this.#to.readdir(inoOf(node), cookie, {
      plus: sink.plus,
      add: (name, ino, mode, next, attr) => {
        const sharedParent = next === DOTS_COOKIE ? this.#anchors.dirOf(ino) : undefined
        if (sharedParent) return sink.add(name, sharedParent.ino, mode, next, sharedParent)
        return sink.add(name, nodeOf(ino), mode, next, attr && shownAttr(attr))
      },
    })
  }

  statfs(): Reply<StatFs> {
    return this.#to.statfs()
  }

  setxattr(
    node: number,
    name: Buffer,
    value: Buffer,
    flags: number,
    killSgid: boolean | undefined,
    caller: Caller,
  ): Reply<0> {
    return this.#to.setxattr(inoOf(node), name, value, flags, killSgid, caller)
  }

  getxattr(node: number, name: Buffer, caller: Caller): Reply<Buffer> {
    return this.#to.getxattr(inoOf(node), name, caller)
  }

  listxattr(node: number, caller: Caller): Reply<Buffer> {
    return this.#to.listxattr(inoOf(node), caller)
  }

  removexattr(node: number, name: Buffer, caller: Caller): Reply<0> {
    return this.#to.removexattr(inoOf(node), name, caller)
  }
}

/** Converts the result of a reply, and passes an errno on. It is a promise only if `reply` is one. */
export function then<T extends object, R>(reply: Reply<T>, convert: (result: T) => R): Reply<R> {
  if (reply instanceof Promise) return reply.then((result) => (typeof result === 'number' ? result : convert(result)))
  return typeof reply === 'number' ? reply : convert(reply)
}

/** Copies field by field, because `attr` may be the tree's inode, some of whose fields are getters. */
function shownAttr(attr: Attr): Attr {
  const { mode, nlink, uid, gid, rdev, size, blocks, atime, atimeNs, mtime, mtimeNs, ctime, ctimeNs, ttlSeconds } = attr
  const ino = nodeOf(attr.ino)
  return { ino, mode, nlink, uid, gid, rdev, size, blocks, atime, atimeNs, mtime, mtimeNs, ctime, ctimeNs, ttlSeconds }
}

function shownOpened({ fh, directIo, keepCache, endsQuietly }: Opened): Opened {
  return { fh: fh + FIRST_HANDLE, directIo, keepCache, endsQuietly }
}

function shownCreated({ attr, fh, directIo, keepCache, endsQuietly }: Created): Created {
  return { attr: shownAttr(attr), fh: fh + FIRST_HANDLE, directIo, keepCache, endsQuietly }
}

function renumberedLocks(locks: MountLocks): MountLocks {
  const own = (request: LockRequest): LockRequest => ({ ...request, ino: inoOf(request.ino) })
  return {
    isLocked: (node) => locks.isLocked(inoOf(node)),
    test: (request, isWrite) => locks.test(own(request), isWrite),
    lock: (request, mode, waits, onInterrupt, fh) =>
      locks.lock(own(request), mode, waits, onInterrupt, fh && fh - FIRST_HANDLE),
    unlock: (request) => locks.unlock(own(request)),
    closed: (node, owner, isFlock) => locks.closed(inoOf(node), owner, isFlock),
  }
}
