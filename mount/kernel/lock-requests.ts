/**
 * Handles GETLK, SETLK and SETLKW, and the two ways in which closing a file releases locks: FLUSH releases the range
 * locks of a process, and RELEASE the flock of an open file (fs/fuse/file.c, fuse_setlk and fuse_prepare_release).
 *
 * There is no FLUSH for a file that was opened read-only while it had no locks (Opened.endsQuietly). RELEASE then
 * releases all locks that were taken through it.
 */
import type { FoundLock, LockRequest, LockResult, MountLocks } from '../../lib/vfs/locks/mount-locks.js'
import { EINVAL, errnoOfCode } from '../errno.js'
import type { Interrupt, Reply } from '../operations.js'
import { OUT_HEADER, getU64, putU64 } from './protocol.js'
import type { Replies } from './encode.js'

const READ = 0,
  WRITE = 1,
  UNLOCK = 2
const IS_FLOCK = 1,
  RELEASE_FLOCK = 2
/** The high word of the largest offset, which means "to the end of the file". */
const HIGHEST = 0x7fff_ffff

/** struct fuse_lk_in: fh, owner, { start, end, type, pid }, flags. The end is inclusive. */
function requestAt(ino: number, w: Uint32Array, body: number): { request: LockRequest; type: number } | undefined {
  const start = getU64(w, body + 4)
  const last = w[body + 7] >= HIGHEST ? Infinity : getU64(w, body + 6)
  const end = last >= Number.MAX_SAFE_INTEGER ? Infinity : last + 1
  if (start >= end || start > Number.MAX_SAFE_INTEGER) return undefined
  const request = {
    ino,
    owner: ownerAt(w, body + 2),
    isFlock: (w[body + 10] & IS_FLOCK) !== 0,
    start,
    end,
    pid: w[body + 9],
  }
  return { request, type: w[body + 8] }
}

/** Every close of a written file names an owner, which is mostly the same as the last time. */
let lastOwner = { low: -1, high: -1, text: '' }

function ownerAt(w: Uint32Array, i: number): string {
  if (w[i] === lastOwner.low && w[i + 1] === lastOwner.high) return lastOwner.text
  const text = [w[i + 1], w[i]].map((word) => word.toString(16).padStart(8, '0')).join('')
  lastOwner = { low: w[i], high: w[i + 1], text }
  return text
}

/** For each file handle, the owners that have locked ranges through it. */
export type Lockers = Map<number, Set<string>>

interface Found {
  type: number
  start: number
  end: number
  pid: number
}

export function getLock(locks: MountLocks, ino: number, w: Uint32Array, body: number): Reply<Found> {
  const asked = requestAt(ino, w, body)
  if (!asked) return EINVAL
  const found = locks.test(asked.request, asked.type === WRITE)
  return found instanceof Promise ? found.then(described) : described(found)
}

function described(found: FoundLock | undefined): Found {
  if (!found) return { type: UNLOCK, start: 0, end: 0, pid: 0 }
  // The pid of a process on another machine is meaningless here.
  return { type: found.isWrite ? WRITE : READ, start: found.start, end: found.end, pid: found.isHere ? found.pid : 0 }
}

export function setLock(
  locks: MountLocks,
  lockers: Lockers,
  ino: number,
  w: Uint32Array,
  body: number,
  waits: boolean,
  by: Interrupt,
): Reply<0> {
  const asked = requestAt(ino, w, body)
  if (!asked) return EINVAL
  const fh = getU64(w, body)
  if (!asked.request.isFlock && asked.type !== UNLOCK) {
    const owners = lockers.get(fh) ?? new Set()
    lockers.set(fh, owners.add(asked.request.owner))
  }
  const done =
    asked.type === UNLOCK
      ? locks.unlock(asked.request)
      : locks.lock(asked.request, asked.type === WRITE ? 'write' : 'read', waits, (stop) => by.onInterrupt(stop), fh)
  return replyOf(done)
}

function replyOf(result: LockResult | Promise<LockResult>): Reply<0> {
  if (typeof result !== 'string') return result.then(replyOf)
  return result === '' ? 0 : errnoOfCode(result)
}

/** Handles FLUSH, whose body is fh, two words, and the lock owner. */
export function flushed(locks: MountLocks, lockers: Lockers, ino: number, w: Uint32Array, body: number): Reply<0> {
  const owner = ownerAt(w, body + 4)
  lockers.get(getU64(w, body))?.delete(owner)
  return replyOf(locks.closed(ino, owner, false) ?? '')
}

/** Handles RELEASE, whose body is fh, flags, release flags, and the lock owner. Call this before closing the file. */
export function released(locks: MountLocks, lockers: Lockers, ino: number, w: Uint32Array, body: number): void {
  const fh = getU64(w, body)
  for (const owner of lockers.get(fh) ?? []) void locks.closed(ino, owner, false)
  lockers.delete(fh)
  if (w[body + 3] & RELEASE_FLOCK) void locks.closed(ino, ownerAt(w, body + 4), true)
}

/** struct fuse_lk_out. */
export function lockFound(to: Replies, { type, start, end, pid }: Found): number {
  putU64(to.out, 4, start)
  if (end === Infinity) [to.out[6], to.out[7]] = [0xffff_ffff, HIGHEST]
  else putU64(to.out, 6, Math.max(0, end - 1))
  to.out[8] = type
  to.out[9] = pid
  to.out[0] = OUT_HEADER + 24
  to.out[1] = 0
  return OUT_HEADER + 24
}
