/**
 * Answers the requests of the thread that replays changes (mount/events/replay.ts). Only requests that read reach the
 * file system. All others are answered here, so the thread cannot change the drive.
 *
 * Everything that is made up has a time to live of 0, so the kernel asks again before it shows it to another program.
 */
import { randomInt } from 'node:crypto'
import { S_IFDIR, S_IFREG } from '../../lib/tree/inode.js'
import type { Entry } from '../../lib/vfs/tree-events.js'
import { ENODATA, ENOENT, EPERM } from '../errno.js'
import type { CallKind, ReplayCall, Route, Shown, Step } from '../events/replay.js'
import type { Attr, Operations, StatFs } from '../operations.js'
import { done, passing, statfs, type Replies } from './encode.js'
import { ENTRY_OUT, Fopen, In, OUT_HEADER, Op, getU64, putEntry, putU64 } from './protocol.js'

/** The answer to a request that does not belong to the current call (errno(3)). */
export const ECANCELED = 125

/** The high word of the node numbers of placeholders, and of the thread's file handle. No real number is as large. */
const MADE_UP = 0xffff_ffff
const MADE_UP_BASE = -(2 ** 32)

/** The request that completes each call that changes a name. */
const COMPLETED_BY: Partial<Record<CallKind, number>> = {
  mknod: Op.MKNOD,
  mkdir: Op.MKDIR,
  create: Op.CREATE,
  unlink: Op.UNLINK,
  rmdir: Op.RMDIR,
  rename: Op.RENAME,
}

/** These cannot be refused without harm to other programs, and never originate in a replayed call. */
const NEVER_CLAIMED: ReadonlySet<number> = new Set([
  Op.FORGET,
  Op.BATCH_FORGET,
  Op.INTERRUPT,
  Op.DESTROY,
  Op.READ,
  Op.WRITE,
])

export function isPlaceholder(node: number): boolean {
  return node > Number.MAX_SAFE_INTEGER
}

/** A request in the session's request area. */
export interface Request {
  readonly words: Uint32Array
  /** The word at which it begins. */
  readonly base: number
  /** Returns the name that begins `skip` bytes into the body. */
  name(skip: number): Buffer
}

/** The progress of one call. */
export class Attempt {
  /** The steps that the kernel has asked about. */
  readonly asked = new Set<Step>()
  #isCompleted = false

  constructor(
    readonly call: ReplayCall,
    readonly onGiven: (node: number) => void,
  ) {}

  /** False if the call changes a name, and its request has not been accepted. */
  get isComplete(): boolean {
    return this.#isCompleted || COMPLETED_BY[this.call.kind] === undefined
  }

  /** The first of the call's own names for which the kernel has relied on its cache. */
  get unasked(): Step | undefined {
    const { route, target } = this.call
    return [route.at(-1), target?.at(-1)].find((step) => step?.show && !this.asked.has(step))
  }

  find(dir: number, name: Buffer): Step | undefined {
    const { route, target = [] } = this.call
    return [...route, ...target].find((step) => step.show && step.dir === dir && step.name.equals(name))
  }

  /**
   * Decides on a request that changes names. The kernel applies an accepted request to the names in its cache, so they
   * must be the ones that were made up for this call.
   */
  accepts(opcode: number, dir: number, name: Buffer, newDir = 0, newName = name): boolean {
    const { kind, route, target, isValid } = this.call
    if (this.#isCompleted || COMPLETED_BY[kind] !== opcode || !this.#wasAsked(route, dir, name)) return false
    if ((target && !this.#wasAsked(target, newDir, newName)) || isValid?.() === false) return false
    return (this.#isCompleted = true)
  }

  #wasAsked(route: Route, dir: number, name: Buffer): boolean {
    const last = route.at(-1)!
    return last.dir === dir && last.name.equals(name) && this.asked.has(last)
  }
}

export class ReplayRequests {
  /** Proves to the thread that it is on this mount, and is recognized. */
  readonly secret = randomInt(2 ** 47, 2 ** 48 - 1)
  /** Set for as long as the thread exists. */
  pid: number | undefined
  /** The names that a call has found cached. Until it is over, a program that polls them must not cache them again. */
  contested: Entry[] = []
  #attempt: Attempt | undefined
  /** Numbers the placeholders, because the kernel may still have the previous ones. */
  #calls = 0
  readonly #operations: Pick<Operations, 'getattr'>

  constructor(operations: Pick<Operations, 'getattr'>) {
    this.#operations = operations
  }

  begin(attempt: Attempt): void {
    this.#attempt = attempt
    this.#calls = (this.#calls + 1) % 2 ** 30
  }

  end(): void {
    this.#attempt = undefined
  }

  isContested(dir: number, name: Buffer): boolean {
    return this.contested.length > 0 && this.contested.some((entry) => entry.dir === dir && entry.name.equals(name))
  }

  /** Whether a request comes from the thread, or concerns something that was made up for it. */
  claims(words: Uint32Array, base: number): boolean {
    const opcode = words[base + In.OPCODE]
    if (words[base + In.NODEID + 1] === MADE_UP) return opcode !== Op.FORGET
    // The kernel sends RELEASE in the background, without the id of a thread.
    if (opcode === Op.RELEASE) return words[base + In.BODY + 1] === MADE_UP
    return words[base + In.PID] === this.pid && !NEVER_CLAIMED.has(opcode)
  }

  /**
   * Encodes the reply to a claimed request, as the functions of encode.ts do. Returns undefined for a request that only
   * reads, and that the file system is to answer. Never answers ENOSYS, which the kernel would remember.
   */
  answer(to: Replies, request: Request): number | undefined {
    const { words, base } = request
    const opcode = words[base + In.OPCODE]
    const node = getU64(words, base + In.NODEID)
    const isMadeUp = isPlaceholder(node)
    const own = (): Attr | undefined => (isMadeUp ? placeholder(words[base + In.NODEID]) : this.#attr(node))
    if (opcode === Op.RELEASE || opcode === Op.FLUSH) return done(to)
    // A fanotify listener may try to open a placeholder.
    if (words[base + In.PID] !== this.pid) return failure(to, ENOENT)
    switch (opcode) {
      case Op.STATFS:
        return statfs(to, { ...NO_SPACE, files: this.secret })
      case Op.LOOKUP: {
        const step = this.#attempt?.find(node, request.name(0))
        if (!step) return isMadeUp ? failure(to, ENOENT) : undefined
        this.#attempt!.asked.add(step)
        return this.#entry(to, step.show!())
      }
      case Op.GETATTR:
        return isMadeUp ? passing(to, own()!) : undefined
      case Op.GETXATTR:
        return isMadeUp ? failure(to, ENODATA) : undefined
      case Op.SETATTR: {
        const attr = own()
        return attr ? passing(to, attr) : failure(to, ENOENT)
      }
      case Op.OPEN:
        return withHandle(to, OUT_HEADER)
      case Op.MKNOD:
      case Op.CREATE: {
        if (!this.#attempt?.accepts(opcode, node, request.name(16))) return failure(to, ECANCELED)
        const length = this.#entry(to, 'file')
        return opcode === Op.CREATE ? withHandle(to, length) : length
      }
      case Op.MKDIR:
        if (!this.#attempt?.accepts(opcode, node, request.name(8))) return failure(to, ECANCELED)
        return this.#entry(to, this.#attempt.call.made?.() ?? 'directory')
      case Op.UNLINK:
      case Op.RMDIR:
        return this.#attempt?.accepts(opcode, node, request.name(0)) ? done(to) : failure(to, ECANCELED)
      case Op.RENAME: {
        const name = request.name(8)
        const newName = request.name(8 + name.length + 1)
        const newDir = getU64(words, base + In.BODY)
        return this.#attempt?.accepts(opcode, node, name, newDir, newName) ? done(to) : failure(to, ECANCELED)
      }
      default:
        return failure(to, EPERM)
    }
  }

  #entry(to: Replies, shown: Shown | undefined): number {
    if (shown === undefined) return failure(to, ENOENT)
    const isReal = typeof shown === 'number'
    const attr = isReal ? this.#attr(shown) : placeholder(2 * this.#calls + (shown === 'directory' ? 1 : 0))
    if (!attr) return failure(to, ENOENT)
    putEntry(to.out, OUT_HEADER / 4, attr, 0, 0)
    if (isReal) {
      this.#attempt!.onGiven(shown)
      to.given(shown)
    }
    return success(to, OUT_HEADER + ENTRY_OUT)
  }

  /** The kernel stores these attributes, so they must be the true ones. */
  #attr(node: number): Attr | undefined {
    const caller = { uid: process.geteuid!(), gid: process.getegid!(), pid: this.pid! }
    const attr = this.#operations.getattr(node, undefined, caller)
    return typeof attr === 'number' || attr instanceof Promise ? undefined : attr
  }
}

const NO_SPACE: StatFs = { blocks: 0, bfree: 0, bavail: 0, files: 0, ffree: 0, bsize: 0, namelen: 0, frsize: 0 }

/** `low` is the low word of the node number, which is odd for a directory. */
function placeholder(low: number): Attr {
  return {
    ino: MADE_UP_BASE + low,
    mode: low % 2 === 1 ? S_IFDIR | 0o700 : S_IFREG | 0o600,
    nlink: 1,
    uid: process.geteuid!(),
    gid: process.getegid!(),
    rdev: 0,
    size: 0,
    blocks: 0,
    atime: 0,
    atimeNs: 0,
    mtime: 0,
    mtimeNs: 0,
    ctime: 0,
    ctimeNs: 0,
  }
}

/** Appends a struct fuse_open_out to the first `length` bytes of a reply. */
function withHandle(to: Replies, length: number): number {
  const at = length / 4
  putU64(to.out, at, MADE_UP_BASE)
  to.out[at + 2] = Fopen.KEEP_CACHE | Fopen.NOFLUSH
  to.out[at + 3] = 0
  return success(to, length + 16)
}

function success(to: Replies, length: number): number {
  to.out[0] = length
  to.out[1] = 0
  return length
}

function failure(to: Replies, errno: number): number {
  to.out[0] = OUT_HEADER
  to.out[1] = -errno
  return OUT_HEADER
}
