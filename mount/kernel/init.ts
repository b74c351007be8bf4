/** FUSE_INIT: what we ask of the kernel, of what it offers. */
import { Init, Init2, MAX_WRITE, VERSION_MAJOR, VERSION_MINOR, getInit, putInit } from './protocol.js'

/**
 * Not asked for:
 * - ASYNC_DIO: with it a read with O_DIRECT waits where no signal reaches it, and no INTERRUPT is sent (fs/fuse/file.c, fuse_direct_IO);
 * - AUTO_INVAL_DATA: we say what changed, the kernel need not guess from mtimes;
 * - POSIX_LOCKS, FLOCK_LOCKS, unless `locks` says that the file system keeps them: they are the kernel's own;
 * - EXPORT_SUPPORT: an inode cannot be looked up by number alone.
 *
 * A connection outlives upgrades, so a change here needs a new KEPT_VERSION (mount/kept/mount-keeper.ts).
 */
const WANTED = Init.ASYNC_READ | Init.ATOMIC_O_TRUNC | Init.BIG_WRITES | Init.DONT_MASK | Init.DO_READDIRPLUS | Init.READDIRPLUS_AUTO |
  Init.PARALLEL_DIROPS | Init.POSIX_ACL | Init.ABORT_ERROR | Init.MAX_PAGES | Init.CACHE_SYMLINKS | Init.EXPLICIT_INVAL_DATA |
  Init.HANDLE_KILLPRIV_V2 | Init.SETXATTR_EXT | Init.INIT_EXT
/** The minor version that brought FOPEN_NOFLUSH. */
const NOFLUSH_MINOR = 35
const WANTED2 = Init2.DIRECT_IO_ALLOW_MMAP | Init2.NO_EXPORT_SUPPORT

/** What the kernel does and expects. */
export interface Agreed {
  /** OPENDIR may be refused with ENOSYS. */
  noOpendir: boolean
  /** SETXATTR has its long form, with flags of its own: Linux 5.13. Before, the name follows after 8 bytes. */
  hasXattrFlags: boolean
  /** It says with each request whether suid and sgid are to be cleared: Linux 5.12. Before, it clears them itself, but not when open(2) truncates. */
  saysKill: boolean
  /** It obeys FOPEN_NOFLUSH: Linux 5.16. Before, it sends FLUSH at each close(2) until that is refused with ENOSYS. */
  hasNoflush: boolean
  /** A file can be mapped into memory that was opened with direct I/O. */
  mapsDirect: boolean
}

/** Until INIT, and for what speaks no older protocol than ours. */
export const NEWEST: Agreed = { noOpendir: false, hasXattrFlags: true, saysKill: true, hasNoflush: true, mapsDirect: false }

/**
 * Reads the request at word `i` of `words` and writes the reply's body at word 4 of `out`. Undefined when the kernel
 * speaks a newer major version: it then asks again with ours.
 */
export function negotiate(words: Uint32Array, i: number, out: Uint32Array, options: { writeback: boolean; maxBackground: number; locks: boolean }): Agreed | undefined {
  const offered = getInit(words, i)
  const same = offered.major === VERSION_MAJOR
  putInit(out, 4, {
    minor: same ? Math.min(offered.minor, VERSION_MINOR) : VERSION_MINOR,
    maxReadahead: offered.maxReadahead,
    flags: same ? offered.flags & (WANTED | (options.writeback ? Init.WRITEBACK_CACHE : 0) | (options.locks ? Init.POSIX_LOCKS | Init.FLOCK_LOCKS : 0)) : 0,
    flags2: same ? offered.flags2 & WANTED2 : 0,
    maxBackground: options.maxBackground,
    maxWrite: MAX_WRITE,
  })
  if (!same) return undefined
  const has = (flag: number) => (offered.flags & flag) !== 0
  return {
    noOpendir: has(Init.NO_OPENDIR_SUPPORT), hasXattrFlags: has(Init.SETXATTR_EXT), saysKill: has(Init.HANDLE_KILLPRIV_V2),
    hasNoflush: offered.minor >= NOFLUSH_MINOR, mapsDirect: (offered.flags2 & Init2.DIRECT_IO_ALLOW_MMAP) !== 0,
  }
}
