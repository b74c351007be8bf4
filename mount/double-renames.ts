/**
 * Makes a rename fail if another device has done the same one, on a drive with strong order.
 *
 * The kernel finds the old name in its cache and looks up the new one. If both are one inode it reports success without
 * asking (vfs_rename in fs/namei.c). So while the old name may be cached, a lookup that finds the inode gets ESTALE, on
 * which the kernel repeats the system call once without its cache. A rename then misses the old name, and any other
 * call finds the new one.
 *
 * A second ESTALE in one system call would reach the program. Requests do not say which call they belong to, so a
 * thread that got one is spared until its call has surely ended.
 *
 * The kernel does not repeat a call that would create the name (do_mkdirat and its siblings), which then fails with
 * ESTALE instead of EEXIST. Programs that lock by mkdir rely on that errno, so this is for files alone.
 */
import { RecentMap } from '../lib/util/recent-map.js'

const MAX_THREADS = 4096
/** How long a repeated system call may take. */
const SPARED_MS = 2000

/** A thread that may be repeating a system call. */
interface Spared {
  readonly untilMs: number
  /** The name that its latest lookup did not find. If that only revalidated a cached name, the real lookup follows. */
  missed?: string | undefined
}

export class DoubleRenames {
  readonly #drained: () => Promise<void>
  readonly #isKnown: (ino: number) => boolean
  /** Inodes that the kernel may still have cached under a former name. */
  readonly #moving = new Set<number>()
  /** Maps an inode that has taken a name to the inode that had it before. */
  readonly #replaced = new Map<number, number>()
  /** The threads whose latest lookup revalidated such a name. */
  readonly #revalidating = new Set<number>()
  readonly #spared = new RecentMap<number, Spared>(MAX_THREADS)

  /** For `drained`, see Notifier. `isKnown` returns whether the kernel holds an inode. */
  constructor(drained: () => Promise<void>, isKnown: (ino: number) => boolean) {
    this.#drained = drained
    this.#isKnown = isKnown
  }

  /** See Watcher.rebound. */
  rebound(was: number, is: number): void {
    if (!this.#isKnown(was)) return
    if (this.#moving.size === 0) void this.#drained().then(() => this.#settled())
    this.#moving.add(was)
    if (this.#isKnown(is)) this.#replaced.set(is, was)
  }

  /** A listing must not bring such an inode into the kernel's cache under its new name. */
  isMoving(ino: number): boolean {
    return this.#moving.has(ino)
  }

  /**
   * Whether a lookup that finds `ino` seems to revalidate a cached name. The kernel ignores ESTALE for those, and then
   * does the real lookup. This is assumed while the kernel holds the inode that had the name, although its FORGET may
   * be in flight.
   */
  seemsRevalidation(pid: number, ino: number): boolean {
    const replaced = this.#replaced.get(ino)
    return replaced !== undefined && this.#moving.has(ino) && this.#isKnown(replaced) && !this.#revalidating.has(pid)
  }

  /** A thread's lookup has found `ino`, or 0 for nothing. Returns whether it gets ESTALE instead. */
  mustRetry(pid: number, parent: number, name: Buffer, ino: number): boolean {
    // The threads of another PID namespace all have the number 0.
    if (pid === 0 || this.#isSpared(pid, parent, name, ino) || this.#moving.size === 0) return false
    if (this.seemsRevalidation(pid, ino)) {
      this.#revalidating.add(pid)
      return false
    }
    this.#revalidating.delete(pid)
    if (!this.#moving.has(ino)) return false
    this.retries(pid)
    return true
  }

  /** Records that a thread gets ESTALE and will retry its system call. */
  retries(pid: number): void {
    this.#spared.set(pid, { untilMs: performance.now() + SPARED_MS })
  }

  /** The kernel has dropped an inode, and all of its names. */
  forget(ino: number): void {
    this.#replaced.delete(ino)
    this.#moving.delete(ino)
  }

  /**
   * A system call never looks up another name after a failed lookup, so such a lookup shows that the call has ended.
   */
  #isSpared(pid: number, parent: number, name: Buffer, ino: number): boolean {
    const spared = this.#spared.get(pid)
    if (!spared) return false
    const at = `${parent}/${name.toString('latin1')}`
    if (performance.now() > spared.untilMs || (spared.missed !== undefined && spared.missed !== at)) {
      this.#spared.delete(pid)
      return false
    }
    spared.missed = ino === 0 ? at : undefined
    return true
  }

  #settled(): void {
    this.#moving.clear()
    this.#replaced.clear()
    this.#revalidating.clear()
  }
}
