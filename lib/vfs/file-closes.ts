/**
 * Records that a file was closed, and reads that record from the ops of other devices (docs/internals/formats.md, "Facts").
 *
 * Invariant: once the last writer on a device has closed a file that it has created or changed, the device's last op for
 * that content has the fact `isClosed`, or is followed by a close op.
 */
import type { OpenFile } from '../file/file.js'
import type { Journal } from '../log/journal.js'
import { CLOSED } from '../log/facts.js'
import type { ContentOp, Op } from '../log/ops.js'
import type { DriveEngine } from '../order/engine.js'
import { S_IFMT, S_IFREG } from '../tree/inode.js'
import { RecentMap } from '../util/recent-map.js'

/** A file whose writer's device has crashed is never closed, so the oldest are forgotten. */
const MAX_UNFINISHED = 65_536

export interface ClosesHost {
  readonly engine: Pick<DriveEngine, 'submit' | 'isShared'>
  readonly journal: Pick<Journal, 'stopped'>
}

/** Call it before `op` is submitted. `file` is undefined if the file is neither open nor dirty. */
export function recordWrite(op: ContentOp, file: OpenFile | undefined): void {
  // A flush knows whether the version that it has taken was closed, and a copy by dfs marks only its last op.
  if (!op.isFlush && !op.facts?.reason && (file?.writers ?? 0) === 0) op.facts = { ...op.facts, ...CLOSED }
  if (file) file.owesClose = !op.facts?.isClosed
}

/** Call it when the last writer has finished. It makes an op only if no flush is left to carry the fact. */
export function recordClose({ engine, journal }: ClosesHost, file: OpenFile): void {
  if (file.version === 'cut off') return
  file.version = 'closed'
  if (file.isFresh) return
  const last = file.flushes.at(-1)
  if (last && !last.hasOp) last.isClosed = true
  else if (file.owesClose && file.inode.nlink > 0 && engine.isShared && !file.isFenced && !journal.stopped) {
    file.owesClose = false
    const outcome = engine.submit({ type: 'close', ino: file.inode.ino })
    // As with close(2), nobody is left to be told of a failure.
    if (outcome instanceof Promise) outcome.catch(() => {})
  }
}

/** The files that programs on other devices are still writing. */
export class UnfinishedFiles {
  readonly #inos = new RecentMap<number, true>(MAX_UNFINISHED)

  has(ino: number): boolean {
    return this.#inos.has(ino)
  }

  /** Takes a batch of other devices' ops. Returns the files that it closes without creating or changing them. */
  follow(ops: Iterable<Op>): number[] {
    const written = new Set<number>()
    const closed = new Set<number>()
    for (const op of ops) {
      if (op.type === 'close') {
        this.#inos.delete(op.ino)
        closed.add(op.ino)
      } else if (op.type === 'content' || (op.type === 'create' && (op.mode & S_IFMT) === S_IFREG)) {
        written.add(op.ino)
        if (op.facts?.isClosed) this.#inos.delete(op.ino)
        else this.#inos.set(op.ino, true)
      }
    }
    return [...closed].filter((ino) => !written.has(ino))
  }
}
