/**
 * Shows the shared drive, this device's local folders and the folder `.dfs` as one file system. A node number tells
 * which of the three it belongs to, so most requests are simply passed on. border.ts handles the names where the shared
 * drive and the local folders meet.
 */
import type { Drive } from '../lib/drive.js'
import { ROOT_INO } from '../lib/tree/inode.js'
import type { MountLocks } from '../lib/vfs/locks/mount-locks.js'
import { Border, FIRST_LOCAL_COOKIE } from './border.js'
import { DotDfs, isVirtual } from './dot-dfs.js'
import * as E from './errno.js'
import { Filesystem } from './filesystem.js'
import { withCreatorAsUser, withIdMap } from './idmap.js'
import type { KeptMount } from './kept/kept-mount.js'
import { isLocal } from './local-files.js'
import type {
  Attr,
  Caller,
  Created,
  DirSink,
  Errno,
  Interrupt,
  Notifier,
  Opened,
  Operations,
  Reply,
  SetAttr,
  StatFs,
  Writing,
} from './operations.js'
import { parseMountOptions, type MountOptions } from './options.js'

/** The file system that a mount of `drive` shows. */
export function operationsOf(
  drive: Drive,
  options: MountOptions = parseMountOptions([]),
  kept?: KeptMount,
): Operations {
  const router = new Router(drive, options, kept)
  const mapped = drive.settings.get('owners') === 'keep' ? withCreatorAsUser : withIdMap
  return options.idMap ? mapped(router, drive.creator) : router
}

class Router implements Operations {
  readonly locks: MountLocks | undefined
  readonly #shared: Filesystem
  readonly #border: Border
  readonly #dotDfs: DotDfs
  readonly #folders: Drive['local']

  constructor(drive: Drive, options: MountOptions, kept: KeptMount | undefined) {
    this.#shared = new Filesystem(drive, options, kept?.side('shared'))
    this.#border = new Border(this.#shared, drive, options, kept)
    this.#dotDfs = new DotDfs(this.#shared, drive, options, kept?.generation)
    this.#folders = drive.local
    this.locks = this.#shared.locks && routedLocks((node) => this.#of(node).locks!)
  }

  init(notifier: Notifier | undefined): void {
    for (const part of [this.#dotDfs, this.#border, this.#shared]) part.init(notifier)
  }

  async destroy(): Promise<void> {
    const results = await Promise.allSettled([this.#dotDfs, this.#shared, this.#border].map((part) => part.destroy()))
    for (const result of results) if (result.status === 'rejected') throw result.reason
  }

  // --- names --------------------------------------------------------------

  lookup(parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    parent = this.#directoryOf(parent)
    if (this.#dotDfs.has(parent, name)) return this.#dotDfs.lookup(parent, name, caller)
    if (this.#isBorder(parent)) return this.#border.lookup(parent, name, caller)
    return this.#of(parent).lookup(parent, name, caller)
  }

  readdir(node: number, cookie: number, sink: DirSink): Reply<0> {
    node = this.#directoryOf(node)
    const isBorder = cookie >= FIRST_LOCAL_COOKIE ? !isVirtual(node) : this.#isBorder(node)
    return (isBorder ? this.#border : this.#of(node)).readdir(node, cookie, sink)
  }

  mkdir(parent: number, name: Buffer, mode: number, umask: number, caller: Caller): Reply<Attr> {
    parent = this.#directoryOf(parent)
    const isAnchor = isShared(parent) && this.#folders.patterns.matches({ dir: parent, name })
    return (
      this.#refusal(parent, name) ||
      (isAnchor ? this.#border : this.#of(parent)).mkdir(parent, name, mode, umask, caller)
    )
  }

  mknod(parent: number, name: Buffer, mode: number, rdev: number, umask: number, caller: Caller): Reply<Attr> {
    parent = this.#directoryOf(parent)
    return this.#refusal(parent, name) || this.#of(parent).mknod(parent, name, mode, rdev, umask, caller)
  }

  symlink(parent: number, name: Buffer, target: Buffer, caller: Caller): Reply<Attr> {
    parent = this.#directoryOf(parent)
    return this.#refusal(parent, name) || this.#of(parent).symlink(parent, name, target, caller)
  }

  link(node: number, parent: number, name: Buffer, caller: Caller): Reply<Attr> {
    parent = this.#directoryOf(parent)
    if (isVirtual(node) || isVirtual(parent)) return E.EROFS
    if (isLocal(node) !== isLocal(parent)) return E.EXDEV
    return this.#refusal(parent, name) || this.#of(parent).link(node, parent, name, caller)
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
    parent = this.#directoryOf(parent)
    return this.#refusal(parent, name) || this.#of(parent).create(parent, name, mode, flags, umask, caller, answer)
  }

  unlink(parent: number, name: Buffer, caller: Caller): Reply<0> {
    parent = this.#directoryOf(parent)
    if (this.#dotDfs.has(parent, name)) return E.EROFS
    if (this.#isBorder(parent)) return this.#border.unlink(parent, name, caller)
    return this.#of(parent).unlink(parent, name, caller)
  }

  rmdir(parent: number, name: Buffer, caller: Caller): Reply<0> {
    parent = this.#directoryOf(parent)
    if (this.#dotDfs.has(parent, name)) return E.EROFS
    if (this.#folders.opened && isShared(parent)) return this.#border.rmdir(parent, name, caller)
    return this.#of(parent).rmdir(parent, name, caller)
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
    parent = this.#directoryOf(parent)
    newParent = this.#directoryOf(newParent)
    if (this.#dotDfs.has(parent, name) || this.#dotDfs.has(newParent, newName)) return E.EROFS
    const isOneSided = this.#folders.opened
      ? isLocal(parent) && isLocal(newParent)
      : !(isShared(newParent) && this.#folders.patterns.matches({ dir: newParent, name: newName }))
    if (!isOneSided) return this.#border.rename(parent, name, newParent, newName, flags, caller, answer)
    return this.#of(parent).rename(parent, name, newParent, newName, flags, caller, answer)
  }

  // --- inodes -------------------------------------------------------------

  forget(node: number, nlookup: number): void {
    if (this.#isReplaced(node)) this.#border.replaced.delete(node)
    this.#of(node).forget(node, nlookup)
  }

  getattr(node: number, fh: number | undefined, caller: Caller): Reply<Attr> {
    return this.#isReplaced(node) ? E.ESTALE : this.#of(node).getattr(node, fh, caller)
  }

  setattr(node: number, set: SetAttr, caller: Caller): Reply<Attr> {
    return this.#isReplaced(node) ? E.ESTALE : this.#of(node).setattr(node, set, caller)
  }

  readlink(node: number): Reply<Buffer> {
    return this.#of(node).readlink(node)
  }

  setxattr(
    node: number,
    name: Buffer,
    value: Buffer,
    flags: number,
    killSgid: boolean | undefined,
    caller: Caller,
  ): Reply<0> {
    return this.#isReplaced(node) ? E.ESTALE : this.#of(node).setxattr(node, name, value, flags, killSgid, caller)
  }

  getxattr(node: number, name: Buffer, caller: Caller): Reply<Buffer> {
    return this.#of(node).getxattr(node, name, caller)
  }

  listxattr(node: number, caller: Caller): Reply<Buffer> {
    return this.#of(node).listxattr(node, caller)
  }

  removexattr(node: number, name: Buffer, caller: Caller): Reply<0> {
    return this.#of(node).removexattr(node, name, caller)
  }

  // --- open files ---------------------------------------------------------

  open(node: number, flags: number, killSuidGid: boolean, caller: Caller): Reply<Opened> {
    return this.#of(node).open(node, flags, killSuidGid, caller)
  }

  tmpfile(parent: number, mode: number, flags: number, umask: number, caller: Caller): Reply<Created> {
    parent = this.#directoryOf(parent)
    return this.#of(parent).tmpfile(parent, mode, flags, umask, caller)
  }

  read(node: number, fh: number, offset: number, size: number, signal: Interrupt): Reply<Buffer | Buffer[]> {
    return this.#of(node).read(node, fh, offset, size, signal)
  }

  write(node: number, fh: number, offset: number, data: Buffer, how: Writing): Reply<0> {
    return this.#of(node).write(node, fh, offset, data, how)
  }

  flush(node: number, fh: number, isUnasked?: boolean): Reply<0> {
    return this.#of(node).flush(node, fh, isUnasked)
  }

  release(node: number, fh: number): Reply<0> {
    return this.#of(node).release(node, fh)
  }

  fsync(node: number, fh: number, dataOnly: boolean, signal: Interrupt): Reply<0> {
    return this.#of(node).fsync(node, fh, dataOnly, signal)
  }

  /** The names in a shared directory may be in both stores. The root stands for the whole file system. */
  fsyncdir(node: number, signal: Interrupt): Reply<0> {
    const posix = isShared(node) ? this.#folders.opened?.local.posix : undefined
    const reply = this.#of(node).fsyncdir(node, signal)
    if (!posix) return reply
    return Promise.all([reply, node === ROOT_INO ? posix.sync() : posix.syncNames()]).then(([errno]) => errno)
  }

  fallocate(node: number, fh: number, offset: number, length: number, mode: number, caller: Caller): Reply<0> {
    return this.#of(node).fallocate(node, fh, offset, length, mode, caller)
  }

  lseek(node: number, fh: number, offset: number, whence: number): Reply<{ offset: number }> {
    return this.#of(node).lseek(node, fh, offset, whence)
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
    if (this.#of(nodeIn) !== this.#of(nodeOut)) return E.EXDEV
    return this.#of(nodeIn).copyFileRange(nodeIn, fhIn, offsetIn, nodeOut, fhOut, offsetOut, length, caller)
  }

  /** Both stores are on the same disk. */
  statfs(): Reply<StatFs> {
    return this.#shared.statfs()
  }

  // --- inside -------------------------------------------------------------

  #of(node: number): Omit<Operations, 'statfs'> {
    return isShared(node) ? this.#shared : isVirtual(node) ? this.#dotDfs : this.#border.local
  }

  /** A directory of a whole folder keeps its node when it passes to a saved version (lib/whole-folders/). */
  #directoryOf(node: number): number {
    return isShared(node) ? this.#shared.directoryOf(node) : node
  }

  #isBorder(dir: number): boolean {
    return isShared(dir) && !this.#border.isPlain(dir)
  }

  #isReplaced(node: number): boolean {
    return this.#border.replaced.size > 0 && this.#border.replaced.has(node)
  }

  #refusal(dir: number, name: Buffer): Errno {
    return this.#isBorder(dir) ? this.#border.refusal(dir, name) : 0
  }
}

function isShared(node: number): boolean {
  return !isLocal(node) && !isVirtual(node)
}

function routedLocks(of: (node: number) => MountLocks): MountLocks {
  return {
    isLocked: (node) => of(node).isLocked(node),
    test: (request, isWrite) => of(request.ino).test(request, isWrite),
    lock: (request, ...how) => of(request.ino).lock(request, ...how),
    unlock: (request) => of(request.ino).unlock(request),
    closed: (node, owner, isFlock) => of(node).closed(node, owner, isFlock),
  }
}
