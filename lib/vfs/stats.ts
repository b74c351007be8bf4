/** Converts an inode to the API's `Stats`. */
import type { FileType, Stats } from '../api.js'
import { toMs } from '../clock.js'
import { HAS_XATTRS, S_IFMT, type Inode } from '../tree/inode.js'
import { hiddenEditsOf } from '../tree/merged-edits.js'

const TYPES: Record<number, FileType> = {
  0o100000: 'file',
  0o040000: 'directory',
  0o120000: 'symlink',
  0o010000: 'fifo',
  0o140000: 'socket',
  0o020000: 'chardev',
  0o060000: 'blockdev',
}

export function typeOf(mode: number): FileType {
  return TYPES[mode & S_IFMT] ?? 'file'
}

export function statsOf(i: Inode): Stats {
  const stats: Stats = {
    ino: i.ino,
    type: typeOf(i.mode),
    mode: i.mode,
    nlink: i.nlink,
    uid: i.uid,
    gid: i.gid,
    rdev: i.rdev,
    size: i.size,
    atimeMs: toMs(i.atime, i.atimeNs),
    mtimeMs: toMs(i.mtime, i.mtimeNs),
    ctimeMs: toMs(i.ctime, i.ctimeNs),
    hasXattrs: (i.flags & HAS_XATTRS) !== 0,
  }
  const hidden = hiddenEditsOf(i)
  if (hidden) stats.hiddenEdits = hidden.count
  return stats
}
