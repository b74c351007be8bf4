/**
 * Keeps the kernel's caches from undoing the order that a quorum has decided.
 *
 * The kernel learns of other devices' changes by notifications, which take a moment. One about a name also needs the lock
 * of its directory, and a program holds that for all of a mkdir or rename. So a request cannot simply wait for them.
 *
 * After a change of a name, such as taking a lock by mkdir, a program must see all that came before it. The reply waits
 * briefly, which is enough for other directories. The kernel then refreshes the attributes of the changed directory
 * without holding its lock, and that request waits for the rest. So does OPEN.
 */
import { RecentMap } from '../lib/util/recent-map.js'
import { within } from '../lib/util/wait.js'
import type { Notifier } from './operations.js'

/** For a request that may hold the lock which notifications wait for. */
const LOCKED_MS = 2
/** For one that rarely does. */
const WALK_MS = 20
/** For one that never does. */
const OPEN_MS = 10_000
const MAX_REFUSED = 4096

export class OrderedCaches {
  readonly #notifier: Notifier
  readonly #watchers: { readonly count: number }
  /** `Watchers.count` when the kernel was last known to have taken in everything. */
  #toldCount = 0
  /** Set while the kernel may lack something that came before a change by a program here. */
  #owed: Promise<void> | undefined
  /** The threads that made these changes, until their next path walk. */
  readonly #walkers = new Set<number>()
  /** Opens of files without a name that got ESTALE, by thread and inode. */
  readonly #refused = new RecentMap<string, true>(MAX_REFUSED)

  constructor(notifier: Notifier, watchers: { readonly count: number }) {
    this.#notifier = notifier
    this.#watchers = watchers
  }

  /** A thread has changed a name. Returns what its reply waits for. */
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

  /** What a thread's GETATTR waits for. */
  beforeWalk(pid: number): Promise<void> | undefined {
    return this.#owed && this.#walkers.delete(pid) ? within(WALK_MS, this.#owed) : undefined
  }

  /** What an OPEN waits for. `wantsAll`: all that is applied here, and not only what came before a program's change. */
  beforeOpen(wantsAll: boolean): Promise<void> | undefined {
    const told = wantsAll ? this.#told() : this.#owed
    return told && within(OPEN_MS, told)
  }

  /**
   * A thread opens a file that has no name. Its path walk may have come before the notification that the file was replaced,
   * so it gets ESTALE, and the kernel walks again. If that finds the same file, as through /proc/self/fd, it is opened.
   */
  mustLookAgain(pid: number, ino: number): boolean {
    const key = `${pid}/${ino}`
    if (this.#refused.has(key)) return false
    this.#refused.set(key, true)
    return true
  }

  /** What a LOOKUP waits for that is to return the latest size of a file (grown-files.ts). */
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
