/**
 * Returns the space of deleted index rows to the file system. SQLite keeps free pages for later rows. The compactor
 * moves pages from the end of the file into free ones, a few per turn of the event loop, and a checkpoint then
 * truncates the file.
 */
import { slicer } from '../clock.js'
import type { Journal } from '../log/journal.js'
import type { Database } from '../store/index/database.js'
import { indexThread } from '../store/index/index-thread.js'

/** Pages moved in one step, which takes about a millisecond. */
const STEP_PAGES = 32
/** Steps per commit. More would outgrow the space reserved for the write-ahead log. */
const COMMIT_STEPS = 4
/** If fewer pages are free than this (4 MiB), or than this share of all pages, they are left for new rows. */
const MIN_FREE_PAGES = 1024
const MIN_FREE_SHARE = 0.1

export interface IndexCompactorHost {
  readonly db: Database
  readonly journal: Pick<Journal, 'stopped' | 'touched' | 'settle'>
}

export class IndexCompactor {
  readonly #p: IndexCompactorHost

  constructor(host: IndexCompactorHost) {
    this.#p = host
  }

  /**
   * Whether enough pages are free to make compaction worthwhile. False for an index that an older dfs created, because
   * SQLite cannot shrink it incrementally.
   */
  get isWorthIt(): boolean {
    const { db } = this.#p
    const free = db.freePages()
    return free >= MIN_FREE_PAGES && free >= db.pages() * MIN_FREE_SHARE && db.canShrink
  }

  /** Runs until no page is free, or until `isOver` returns true. */
  async run(isOver: () => boolean): Promise<void> {
    const { db, journal } = this.#p
    const pause = slicer()
    for (let step = 1; !isOver() && !journal.stopped && db.freePages() > 0; step++) {
      db.shrink(STEP_PAGES)
      journal.touched('derived')
      if (step % COMMIT_STEPS === 0) await journal.settle()
      await pause()
    }
    if (journal.stopped) return
    await journal.settle()
    await indexThread(db).checkpoint()
  }
}
