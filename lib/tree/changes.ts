/**
 * What a batch of other devices' ops has changed for those who watch: names,
 * attributes, ranges of content. Ops may be taken back and applied again on the
 * way; only the difference between before and after counts.
 */
import type { Op } from '../log/ops.js'
import type { Inode } from './inode.js'
import type { Extent } from './read-extents.js'
import type { Named } from './undo-record.js'

/** What a watcher can see of an inode. */
interface Seen { mode: number; nlink: number; uid: number; gid: number; size: number; mtime: number; mtimeNs: number; ctime: number; ctimeNs: number; version: number; parent: number }

/** A range of a chunk that a file has gained (1) or lost (-1). */
export interface ExtentChange extends Extent { sign: 1 | -1 }

export class ChangeSet {
  /** As they were when first touched; null: there was none. */
  readonly inodes = new Map<number, Seen | null>()
  readonly dentries = new Map<number, Map<string, Named | null>>()
  /** Where extents of a file were touched. */
  readonly ranges = new Map<number, { from: number; to: number }>()
  /** Left out for new files. */
  readonly extentChanges = new Map<number, ExtentChange[]>()
  /** The files that were edited, and have kept their size and times (merged-edits.ts). */
  readonly hidden = new Set<number>()
  /** The keys, in latin1, of the extended attributes that were touched. */
  readonly xattrs = new Map<number, Set<string>>()
  /** The first name of each new inode: its key in latin1, and the sealed name. */
  readonly firstNames = new Map<number, { parent: number; key: string; name: Buffer }>()
  /** For each file that an op has put in another's place, that other file: as recorded, or the target of a rename. */
  readonly predecessors = new Map<number, number>()

  applied(op: Op): void {
    const succession = 'facts' in op ? op.facts?.succession : undefined
    if (succession) this.predecessors.set(succession.ino, succession.predecessor)
    else if (op.type === 'rename' && op.over !== 0) this.predecessors.set(op.ino, op.over)
  }

  inode(ino: number, inode: Inode | null): void {
    if (this.inodes.has(ino)) return
    this.inodes.set(ino, inode && seen(inode))
  }

  dentry(parent: number, key: Buffer, old: Named | null): void {
    let names = this.dentries.get(parent)
    if (!names) this.dentries.set(parent, (names = new Map()))
    const k = key.toString('latin1')
    if (!names.has(k)) names.set(k, old)
  }

  named(parent: number, key: Buffer, name: Buffer, ino: number): void {
    if (this.inodes.get(ino) === null && !this.firstNames.has(ino)) this.firstNames.set(ino, { parent, key: key.toString('latin1'), name })
  }

  xattr(ino: number, key: Buffer): void {
    this.xattrs.set(ino, (this.xattrs.get(ino) ?? new Set<string>()).add(key.toString('latin1')))
  }

  hasDentry(parent: number, key: Buffer): boolean {
    return this.dentries.get(parent)?.has(key.toString('latin1')) ?? false
  }

  extent(ino: number, change: ExtentChange): void {
    this.extents(ino, change.off, change.off + change.len)
    if (this.inodes.get(ino) === null) return
    if (!this.extentChanges.get(ino)?.push(change)) this.extentChanges.set(ino, [change])
  }

  extents(ino: number, from: number, to: number): void {
    const known = this.ranges.get(ino)
    if (!known) this.ranges.set(ino, { from, to })
    else {
      known.from = Math.min(known.from, from)
      known.to = Math.max(known.to, to)
    }
  }
}

export function seen(i: Inode): Seen {
  return { mode: i.mode, nlink: i.nlink, uid: i.uid, gid: i.gid, size: i.size, mtime: i.mtime, mtimeNs: i.mtimeNs, ctime: i.ctime, ctimeNs: i.ctimeNs, version: i.version, parent: i.parent }
}

export function isSame(a: Seen, b: Seen): boolean {
  return a.mode === b.mode && a.nlink === b.nlink && a.uid === b.uid && a.gid === b.gid && a.size === b.size && a.mtime === b.mtime &&
    a.mtimeNs === b.mtimeNs && a.ctime === b.ctime && a.ctimeNs === b.ctimeNs && a.version === b.version
}
