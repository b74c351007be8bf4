/**
 * An inode as kept in memory. The tree holds at most one object per inode
 * number, so that every room sees the same one.
 *
 * `size`, `mtime` and `ctime` are what programs see. While the file has writes
 * that are not in the tree yet, `pending` holds what the tree has: rows are
 * written from there, so that a crash never shows a size without its data.
 */
import { S_IFDIR, S_IFLNK, S_IFMT, S_IFREG } from '../log/fields.js'
import { INO_HIGH } from '../log/ops.js'

export { S_IFBLK, S_IFCHR, S_IFDIR, S_IFIFO, S_IFLNK, S_IFMT, S_IFREG, S_IFSOCK } from '../log/fields.js'
export const S_ISUID = 0o4000, S_ISGID = 0o2000, S_IXGRP = 0o0010

/** Inode flags, local to this device. */
export const NEVER_LINKED = 1
/** It has, or once had, extended attributes: others need no look-up. */
export const HAS_XATTRS = 2
/** By an op that appends, once others took part. */
export const WAS_APPENDED_TO = 4
// The next six bits hold the ceiling of a directory (merge/privacy.ts).

export const ROOT_INO = 1
export { INO_HIGH }

/** What the tree has of a file with unflushed writes. */
export interface Pending { size: number; mtime: number; mtimeNs: number; ctime: number; ctimeNs: number }

/**
 * What the tree has of an inode with attributes that a program has set and that have no place in the order yet
 * (order/quorum/attributes-ahead.ts). The times count unless there is `pending`, which has them then.
 */
export interface Decided {
  mode: number
  uid: number
  gid: number
  mtime: number
  mtimeNs: number
  ctime: number
  ctimeNs: number
  /** As programs see them; null: removed. By name, in latin1. */
  xattrs: Map<string, Buffer | null>
}

/** How many merges have edited a file and kept its size and times, and these times at the last one. */
export interface HiddenEdits extends Omit<Pending, 'size'> { count: number }

export class Inode {
  readonly ino: number
  mode = 0
  nlink = 0
  uid = 0
  gid = 0
  rdev = 0
  /** Bytes. */
  size = 0
  /** Directories: the directory that holds it. Others: the one in which it got its last name, which may be gone; 0: not known. */
  parent = 0
  /** Id of the op that last changed the content. */
  version = 0
  atime = 0
  atimeNs = 0
  mtime = 0
  mtimeNs = 0
  ctime = 0
  ctimeNs = 0
  flags = 0
  /** Bytes under extents in the tree. */
  bytes = 0

  /** Set while unflushed writes exist. */
  pending: Pending | null = null
  /** What is written and not in the tree yet. */
  unflushed: { readonly bytes: number } | null = null
  /** Set while attributes wait for their place. */
  decided: Decided | null = null
  /** Counts the merges that have changed the content (merged-edits.ts). It is not stored. */
  mergedEdits = 0
  /** It is not stored, but outlives this object. */
  hiddenEdits: HiddenEdits | undefined = undefined
  /** Counts the changes, flushed or not, to bytes that the file had already. It is not stored. */
  rewrites = 0
  /** The row differs from the database. */
  dirty = false
  /** Held by open files, dirty data, a walk: not to be evicted. */
  pins = 0
  /** Global id, (incarnation, counter) in 24 bytes; made when first asked for. */
  globalId: Buffer | null = null

  constructor(ino: number) {
    this.ino = ino
  }

  /** What programs see of size and times is about to leave the tree behind. */
  begin(): void {
    const { mtime, mtimeNs, ctime, ctimeNs } = this.decided ?? this
    this.pending ??= { size: this.size, mtime, mtimeNs, ctime, ctimeNs }
  }

  /**
   * The tree has caught up with what was written. Returns whether that has changed the times that programs see, which
   * happens if an op of another device came while the flush was waiting.
   */
  end(): boolean {
    const { pending, decided, mtime, mtimeNs, ctime, ctimeNs } = this
    if (!pending) return false
    this.size = pending.size
    const times = decided ?? this
    times.mtime = pending.mtime
    times.mtimeNs = pending.mtimeNs
    times.ctime = pending.ctime
    times.ctimeNs = pending.ctimeNs
    this.pending = null
    return this.mtime !== mtime || this.mtimeNs !== mtimeNs || this.ctime !== ctime || this.ctimeNs !== ctimeNs
  }

  /** As a new one, to the tree; what is held and unflushed stays. */
  reset(): this {
    const p = this.pending ?? this
    p.size = p.mtime = p.mtimeNs = p.ctime = p.ctimeNs = 0
    this.mode = this.nlink = this.uid = this.gid = this.rdev = this.parent = this.version = this.flags = this.bytes = 0
    return this
  }

  /** The size and times that the tree has. The fields of the inode itself include unflushed writes. */
  get stored(): Pending { return this.pending ?? this }

  get isDir(): boolean { return (this.mode & S_IFMT) === S_IFDIR }
  get isFile(): boolean { return (this.mode & S_IFMT) === S_IFREG }
  get isLink(): boolean { return (this.mode & S_IFMT) === S_IFLNK }

  /** 512-byte units. Unflushed bytes count as new ones, unless the file is full with less: an estimate until they are flushed. */
  get blocks(): number {
    if (this.isDir) return 8
    const bytes = this.pending ? Math.min(this.size, this.bytes + (this.unflushed?.bytes ?? 0)) : this.bytes
    return Math.ceil(bytes / 4096) * 8
  }
}

/** The id by which all devices know an inode. `incarnation` is the id of the log that numbered it. */
export function globalIdOf(incarnation: Buffer, ino: number): Buffer {
  const id = Buffer.alloc(24)
  incarnation.copy(id)
  id.writeUIntLE(ino % INO_HIGH, 16, 6)
  return id
}

/** Local index of the incarnation that wrote what the inode holds. */
export function authorOf(inode: Pick<Inode, 'ino' | 'version'>): number { return Math.floor((inode.version || inode.ino) / INO_HIGH) }
