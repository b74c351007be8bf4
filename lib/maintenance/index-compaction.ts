/**
 * Gives the disk back what deleted rows took in the index. SQLite keeps their pages for later rows; here pages from the end of the file
 * move into free ones, a few at a time between turns of the loop, and a checkpoint cuts the file off.
 */
import { slicer } from '../clock.js'
import type { Journal } from '../log/journal.js'
import type { Database } from '../store/index/database.js'
import { indexThread } from '../store/index/index-thread.js'

/** Pages that move without a pause: a millisecond or so. */
const STEP_PAGES = 32
/** Then they are committed: more at a time would outgrow the room that the write-ahead log has. */
const COMMIT_STEPS = 4
/** Fewer free pages than this (4 MiB), or than this share of all, are left for new rows. */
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

  /** Whether so much is free that it is worth the work. False for an index that an older dfs made: SQLite cannot shrink it in steps. */
  get isWorthIt(): boolean {
    const { db } = this.#p
    const free = db.freePages()
    return free >= MIN_FREE_PAGES && free >= db.pages() * MIN_FREE_SHARE && db.canShrink
  }

  /** Goes on until no page is free, or `isOver`. */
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
