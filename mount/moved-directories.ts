/**
 * Directories that others moved into another directory, as long as the kernel may have them under the old name.
 *
 * With a look-up of the new name it moves there what it has, if it gets the lock of the former parent without waiting; else
 * it looks up a second time, and then fails with ESTALE (fs/dcache.c, __d_unalias). So where programs work in the
 * former parent, or the kernel is dropping the old name just then, many a program that came first would fail. Who asks a
 * second time is therefore answered when the old name is dropped; after HOLD_MS at the latest, since dropping waits for the lock of
 * the one directory while the kernel waits for this answer with the lock of the other.
 *
 * Without this wait, 43 % of the programs that waited for a small directory got ESTALE while files were created in its
 * former parent. Dropping a directory's name takes the kernel 8 to 13 µs for each name that it knows below, with the
 * parent locked. It is dropped after 2 s all the same, or the inode of a directory that nobody looks up would stay
 * known. A file's name is dropped at once: under an expired name, the content of a file that is removed next would stay
 * on the disk.
 */
import { within } from '../lib/util/wait.js'

const HOLD_MS = 100
/** Longer than the kernel keeps an old name (kernel/repeated-notifications.ts), and takes to drop it. */
const KEEP_MS = 10_000
const MAX_DIRS = 4096

interface Moved {
  untilMs: number
  /** 'asked': it was looked up once. A promise: the old name is being dropped. */
  state: 'kept' | 'asked' | Promise<void>
  drop(): Promise<void>
}

export class MovedDirs {
  /** By inode; the oldest first. */
  readonly #dirs = new Map<number, Moved>()

  /** `drop` drops the old name; it resolves when the kernel has done so. */
  note(ino: number, drop: () => Promise<void>): void {
    const nowMs = performance.now()
    this.#dirs.delete(ino)
    for (const [old, { untilMs }] of this.#dirs) {
      if (untilMs > nowMs && this.#dirs.size < MAX_DIRS) break
      this.#dirs.delete(old)
    }
    this.#dirs.set(ino, { untilMs: nowMs + KEEP_MS, state: 'kept', drop })
  }

  forget(ino: number): void {
    if (this.#dirs.size > 0) this.#dirs.delete(ino)
  }

  /** Drops all old names now, and resolves when the kernel has done so. */
  async dropAll(): Promise<void> {
    const nowMs = performance.now()
    const all = [...this.#dirs]
    await Promise.all(all.flatMap(([, moved]) => {
      if (moved.state instanceof Promise) return [moved.state]
      return moved.untilMs < nowMs ? [] : [(moved.state = moved.drop())]
    }))
    for (const [ino, moved] of all) if (this.#dirs.get(ino) === moved) this.#dirs.delete(ino)
  }

  /** A look-up found it. What to wait for before that is answered. */
  asked(ino: number): Promise<void> | undefined {
    const moved = this.#dirs.size > 0 ? this.#dirs.get(ino) : undefined
    if (!moved) return undefined
    if (moved.state === 'kept') {
      moved.state = 'asked'
      return undefined
    }
    if (moved.state === 'asked') {
      if (moved.untilMs < performance.now()) {
        this.#dirs.delete(ino)
        return undefined
      }
      const dropped = moved.state = moved.drop()
      void dropped.then(() => { if (this.#dirs.get(ino) === moved) this.#dirs.delete(ino) })
    }
    return within(HOLD_MS, moved.state)
  }
}
