/** Knows which files a program was still writing at their last op (`Facts.isClosed`). A file that it has forgotten counts as finished. */
import type { Op } from '../log/ops.js'
import { RecentMap } from '../util/recent-map.js'

const MAX_FILES = 4096

export class UnfinishedFiles {
  readonly #isOpen = new RecentMap<number, boolean>(MAX_FILES)

  has(ino: number): boolean {
    return this.#isOpen.get(ino) === true
  }

  /** Call it for each op, in their order. */
  note(op: Op): void {
    if (op.type === 'close') this.#isOpen.set(op.ino, false)
    else if (op.type === 'content' || op.type === 'create') this.#isOpen.set(op.ino, !op.facts?.isClosed)
  }
}
