/**
 * Keeps the kernel's caches from undoing the order that a quorum has decided.
 *
 * The kernel learns of other devices' changes by notifications, which take a moment. One about a name also needs the lock
 * of its directory, and a program holds that for all of a mkdir or rename. So a request cannot simply wait for them.
 *
 * After a change of a name, such as taking a lock by mkdir, a program must see all that came before it. The reply waits
 * briefly, which is enough for other directories. The kernel then refreshes the attributes of the changed directory
 * without holding its lock, and that request waits for the rest. So does OPEN.
 *
 * A rename must fail if another device has done the same one. The kernel finds the old name in its cache and looks up
 * the new one; if both are one inode it reports success without asking (vfs_rename in fs/namei.c). So while the old name
 * may be cached, a lookup that finds the inode gets ESTALE, on which the kernel repeats the system call once without its
 * cache. A rename then misses the old name, and any other call finds the new one.
 */
import { RecentMap } from '../lib/util/recent-map.js'
import type { Notifier } from './operations.js'
import { within } from './within.js'

/** For a request that may hold the lock which notifications wait for. */
const LOCKED_MS = 2
/** For one that rarely does. */
const WALK_MS = 20
/** For one that never does. */
const OPEN_MS = 10_000
const MAX_THREADS = 4096

export class OrderedCaches {
  readonly #notifier: Notifier
  readonly #watchers: { readonly count: number }
  readonly #isKnown: (ino: number) => boolean
  /** `Watchers.count` when the kernel was last known to have taken in everything. */
  #toldCount = 0
  /** Set while the kernel may lack something that came before a change by a program here. */
  #owed: Promise<void> | undefined
  /** The threads that made these changes, until their next path walk. */
  readonly #walkers = new Set<number>()
  /** Inodes that the kernel may have under a name which they have lost. */
  readonly #moving = new Set<number>()
  /** Inodes that have taken a name from one that the kernel knows. The first lookup only revalidates that name. */
  readonly #replacing = new Set<number>()
  /** How far each thread has come with a moving inode. */
  #threads = new RecentMap<number, 'revalidated' | 'retries'>(MAX_THREADS)

  constructor(notifier: Notifier, watchers: { readonly count: number }, isKnown: (ino: number) => boolean) {
    this.#notifier = notifier
    this.#watchers = watchers
    this.#isKnown = isKnown
  }

  // --- seeing what came before ----------------------------------------------

  /** A thread has changed a name. Returns what its reply waits for. */
  changed(pid: number): Promise<void> | undefined {
    const told = this.#told()
    if (!told) return undefined
    this.#walkers.add(pid)
    const owed: Promise<void> = this.#owed = told.then(() => {
      if (this.#owed !== owed) return
      this.#owed = undefined
      this.#walkers.clear()
    })
    return within(LOCKED_MS, owed)
  }

  /** What a thread's GETATTR waits for. */
  beforeWalk(pid: number): Promise<void> | undefined {
    return this.#owed && this.#walkers.delete(pid) ? within(WALK_MS, this.#owed) : undefined
  }

  /** What an OPEN waits for. `wantsAll`: all that is applied here, and not only what came before a program's change. */
  beforeOpen(wantsAll: boolean): Promise<void> | undefined {
    const told = wantsAll ? this.#told() : this.#owed
    return told && within(OPEN_MS, told)
  }

  /** What a LOOKUP waits for that is to return the latest size of a file (grown-files.ts). */
  mostlyTold(): Promise<void> | undefined {
    const told = this.#told()
    return told && within(LOCKED_MS, told)
  }

  #told(): Promise<void> | undefined {
    const { count } = this.#watchers
    return count === this.#toldCount ? undefined : this.#notifier.drained().then(() => { this.#toldCount = count })
  }

  // --- renames ----------------------------------------------------------------

  /** As Watcher.rebound. */
  rebound(was: number, is: number): void {
    if (!this.#isKnown(was)) return
    if (this.#moving.size === 0) void this.#notifier.drained().then(() => this.#settled())
    this.#moving.add(was)
    if (this.#isKnown(is)) this.#replacing.add(is)
  }

  /** A listing must not bring such an inode into the kernel's cache under its new name. */
  isMoving(ino: number): boolean { return this.#moving.has(ino) }

  /** A thread's lookup has found `ino`, or 0 for nothing. Returns whether it gets ESTALE instead. */
  mustRetry(pid: number, ino: number): boolean {
    // The threads of another PID namespace all have the number 0, and a second ESTALE would reach the program.
    if (this.#moving.size === 0 || pid === 0) return false
    // Its rename has missed the old name.
    if (ino === 0) this.#threads.delete(pid)
    const state = this.#threads.get(pid)
    if (!this.#moving.has(ino) || state === 'retries') return false
    const isRevalidation = state === undefined && this.#replacing.has(ino)
    this.#threads.set(pid, isRevalidation ? 'revalidated' : 'retries')
    return !isRevalidation
  }

  /** The kernel has dropped an inode, and all of its names. */
  forget(ino: number): void {
    this.#replacing.delete(ino)
    this.#moving.delete(ino)
  }

  #settled(): void {
    this.#moving.clear()
    this.#replacing.clear()
    this.#threads = new RecentMap(MAX_THREADS)
  }
}
