/**
 * Notifications to the kernel's caches: struct fuse_notify_inval_inode_out and
 * friends, handed to threads of the addon (mount/native/notify.c says why).
 *
 * The addon's queue is bounded. What does not fit waits here, at most one
 * message for each inode and each name, for a later one covers an earlier; whoever
 * changes much awaits `drained()` between slices.
 *
 * The kernel processes LOOKUP, READDIR and calls that create names under the directory's lock, for which INVAL_ENTRY
 * waits. READ holds its pages locked, for which INVAL_INODE waits. So only attributes and the names of moved
 * directories need repeated notifications.
 */
import type { AddonReader } from '../../lib/file/addon-reads.js'
import type { Replayer } from '../events/replay.js'
import type { Notifier } from '../operations.js'
import { EXPIRE_ONLY, Notify, OUT_HEADER, putU64 } from './protocol.js'
import { Repeats } from './repeated-notifications.js'

/** The part of the addon's session that is needed; tests bring their own. */
export interface NotifyQueue {
  notify(key: number, message: Uint8Array): number
  pending(): number
}

const RETRY_MS = 5

export class KernelNotifier implements Notifier {
  /** Told of each outdated name, also after `close`: the number of the parent, '/', and the name in latin1. */
  onName: ((at: string) => void) | undefined
  readonly #queue: NotifyQueue
  readonly #waiting = new Map<string, { key: number; message: Buffer }>()
  readonly #repeats = new Repeats<number>((ino) => this.#invalidate(ino, -1, 0))
  /** Names of directories that moved: the last time they are dropped, if the kernel still has them. */
  readonly #moved = new Repeats<string>((at, isLast) => this.#expired(at, isLast))
  readonly #isFree = new Map<string, () => boolean>()
  /** The names whose invalidation the kernel may not have processed yet. */
  readonly #outdated = new Set<string>()
  #timer: NodeJS.Timeout | undefined
  #closed = false
  /** One for all who wait: it goes on while there is anything, theirs included. */
  #draining: Promise<void> | undefined

  constructor(queue: NotifyQueue, readonly addonReader?: AddonReader, readonly readahead?: Notifier['readahead'], readonly replayer?: Replayer) {
    this.#queue = queue
  }

  /** See Notifier. For a directory, offset 0 drops the kernel's listing of it. */
  invalInode(ino: number, offset: number, length: number): void {
    this.#invalidate(ino, offset, length)
    if (!this.#closed) this.#repeats.note(ino)
  }

  #invalidate(ino: number, offset: number, length: number): void {
    this.#send(ino, `i${ino}`, invalInode(ino, offset, length), () => invalInode(ino, 0, 0))
  }

  /**
   * Also drops the parent's listing: the kernel does so only when it knows the name. That of a directory that moved only
   * expires: dropping takes as long as the kernel knows names below, with the parent locked, and their pages go too; whereas
   * the next look-up of the new name finds the directory by its inode, and moves all that to there (d_splice_alias).
   */
  invalEntry(parent: number, name: Buffer, isFree?: () => boolean): void {
    const at = `${parent}/${name.toString('latin1')}`
    this.#entry(at, isFree ? EXPIRE_ONLY : 0)
    this.#noteOutdated(at)
    this.invalInode(parent, 0, 0)
    if (!isFree) {
      this.#moved.forget(at)
      this.#isFree.delete(at)
    } else if (!this.#closed) {
      this.#moved.note(at)
      this.#isFree.set(at, isFree)
    }
  }

  /**
   * RENAME carries only names. If the old name has just changed elsewhere, dfs moves the file that has it now, while the
   * kernel gives the new name to the file that it had cached. Expiring the new name makes the kernel look it up again.
   */
  entryMoves(parent: number, name: Buffer, newParent: number, newName: Buffer): void {
    if (this.#outdated.size === 0 || !this.#outdated.has(`${parent}/${name.toString('latin1')}`)) return
    const at = `${newParent}/${newName.toString('latin1')}`
    this.#entry(at, EXPIRE_ONLY)
    this.#noteOutdated(at)
  }

  #noteOutdated(at: string): void {
    this.onName?.(at)
    const isFirst = this.#outdated.size === 0
    this.#outdated.add(at)
    if (isFirst) void this.#forgetOutdated()
  }

  async #forgetOutdated(): Promise<void> {
    while (this.isBusy) await this.drained()
    this.#outdated.clear()
  }

  get isBusy(): boolean { return !this.#closed && (this.#waiting.size > 0 || this.#queue.pending() > 0) }

  /** Who has made something of that name since is not to lose it: an expired name that is right is good again with the next look-up. */
  #expired(at: string, isLast: boolean): void {
    this.#entry(at, isLast && this.#isFree.get(at)?.() ? 0 : EXPIRE_ONLY)
    if (isLast) this.#isFree.delete(at)
  }

  /** `at`: number of the parent, '/', name in latin1. */
  #entry(at: string, flags: number): void {
    const slash = at.indexOf('/')
    const parent = Number(at.slice(0, slash))
    this.#send(parent, `e${at}`, invalEntry(parent, Buffer.from(at.slice(slash + 1), 'latin1'), flags))
  }

  /** Resolves when all that was sent has been written to the kernel. */
  drained(): Promise<void> {
    return (this.#draining ??= this.#drain().finally(() => (this.#draining = undefined)))
  }

  async #drain(): Promise<void> {
    // The kernel usually takes microseconds, and a timer at least a millisecond.
    for (const untilMs = performance.now() + 1; this.isBusy;) {
      await new Promise(resolve => (performance.now() < untilMs ? setImmediate(resolve) : setTimeout(resolve, 1)))
    }
  }

  close(): void {
    this.#closed = true
    this.#repeats.close()
    this.#moved.close()
    this.#isFree.clear()
    this.#waiting.clear()
    clearTimeout(this.#timer)
  }

  #send(ino: number, identity: string, message: Buffer, covering?: () => Buffer): void {
    if (this.#closed) return
    const key = (ino ^ Math.floor(ino / 0x1_0000_0000)) >>> 0
    if (this.#waiting.size === 0 && this.#queue.notify(key, message) >= 0) return
    const known = this.#waiting.get(identity)
    // Behind what came since: a listing is dropped after the name that changed in it, whose lock waits for who is reading it.
    this.#waiting.delete(identity)
    this.#waiting.set(identity, { key, message: known && covering ? covering() : message })
    this.#timer ??= setTimeout(() => this.#retry(), RETRY_MS)
  }

  #retry(): void {
    this.#timer = undefined
    for (const [identity, { key, message }] of this.#waiting) {
      if (this.#queue.notify(key, message) < 0) {
        this.#timer = setTimeout(() => this.#retry(), RETRY_MS)
        return
      }
      this.#waiting.delete(identity)
    }
  }
}

/** A message of `body` bytes: in fuse_out_header, unique 0 says "not a reply" and `error` holds the code. */
function begin(code: number, body: number): { bytes: Buffer; words: Uint32Array } {
  const memory = new ArrayBuffer(OUT_HEADER + body + 3 & ~3)
  const words = new Uint32Array(memory)
  words[0] = OUT_HEADER + body
  words[1] = code
  return { bytes: Buffer.from(memory, 0, OUT_HEADER + body), words }
}

export function invalInode(ino: number, offset: number, length: number): Buffer {
  const { bytes, words } = begin(Notify.INVAL_INODE, 24)
  putU64(words, 4, ino)
  putU64(words, 6, offset)
  putU64(words, 8, length)
  return bytes
}

/** `flags`: EXPIRE_ONLY, or 0 to drop it. Kernels before 7.38 drop it. */
export function invalEntry(parent: number, name: Buffer, flags = 0): Buffer {
  const { bytes, words } = begin(Notify.INVAL_ENTRY, 16 + name.length + 1)
  putU64(words, 4, parent)
  words[6] = name.length
  words[7] = flags
  bytes.set(name, OUT_HEADER + 16)
  return bytes
}
