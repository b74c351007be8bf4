/**
 * Keeps the kernel's caches from undoing the order that a quorum has decided.
 *
 * The kernel learns of other devices' changes by notifications, which take a moment. A notification about a name also
 * needs the lock of its directory, which a program holds throughout a mkdir or rename. So a request cannot simply wait
 * for notifications.
 *
 * After it changes a name, for example to take a lock by mkdir, a program must see all earlier changes. The reply waits
 * briefly, which is enough for other directories. The kernel then refreshes the attributes of the changed directory
 * without holding its lock, and that request waits for the remaining notifications. So does OPEN.
 */
import { RecentMap } from '../lib/util/recent-map.js'
import { within } from '../lib/util/wait.js'
import type { Notifier } from './operations.js'

/** Longest wait of a request that may hold the lock that notifications need. */
const LOCKED_MS = 2
/** Longest wait of a request that rarely holds it. */
const WALK_MS = 20
/** Longest wait of a request that never holds it. */
const OPEN_MS = 10_000
const MAX_REFUSED = 4096

export class OrderedCaches {
  readonly #notifier: Notifier
  readonly #watchers: { readonly count: number }
  /** The value of `Watchers.count` when the kernel was last known to have processed all invalidations. */
  #toldCount = 0
  /** Set while the kernel may be missing changes that were ordered before a local program's change. */
  #owed: Promise<void> | undefined
  /** The threads that made these changes, until their next path walk. */
  readonly #walkers = new Set<number>()
  /** Opens of files without a name that got ESTALE, by thread and inode. */
  readonly #refused = new RecentMap<string, true>(MAX_REFUSED)

  constructor(notifier: Notifier, watchers: { readonly count: number }) {
    this.#notifier = notifier
    this.#watchers = watchers
  }

  /** Records that a thread has changed a name. Returns a promise if its reply must wait. */
  changed(pid: number): Promise<void> | undefined {
    const told = this.#told()
    if (!told) return undefined
    this.#walkers.add(pid)
    const owed: Promise<void> = (this.#owed = told.then(() => {
      if (this.#owed !== owed) return
      this.#owed = undefined
      this.#walkers.clear()
    }))
    return within(LOCKED_MS, owed)
  }

  /** Returns a promise if a thread's GETATTR must wait. */
  beforeWalk(pid: number): Promise<void> | undefined {
    return this.#owed && this.#walkers.delete(pid) ? within(WALK_MS, this.#owed) : undefined
  }

  /**
   * Returns a promise if an OPEN must wait. With `wantsAll`, it waits for all changes that are applied here, not only
   * for those that came before a program's change.
   */
  beforeOpen(wantsAll: boolean): Promise<void> | undefined {
    const told = wantsAll ? this.#told() : this.#owed
    return told && within(OPEN_MS, told)
  }

  /**
   * A thread opens a file that has no name. Its path walk may have come before the notification that the file was
   * replaced, so it gets ESTALE, and the kernel walks again. If that finds the same file, as through /proc/self/fd, it
   * is opened.
   */
  mustLookAgain(pid: number, ino: number): boolean {
    const key = `${pid}/${ino}`
    if (this.#refused.has(key)) return false
    this.#refused.set(key, true)
    return true
  }

  /** Returns a promise if a LOOKUP must wait in order to report the latest size of a file (grown-files.ts). */
  mostlyTold(): Promise<void> | undefined {
    const told = this.#told()
    return told && within(LOCKED_MS, told)
  }

  #told(): Promise<void> | undefined {
    const { count } = this.#watchers
    return count === this.#toldCount
      ? undefined
      : this.#notifier.drained().then(() => {
          this.#toldCount = count
        })
  }
}
