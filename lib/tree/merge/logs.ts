/**
 * Joins logs that several devices created under one name (docs/internals/merging.md, "Appends").
 *
 * The later file keeps the name, as with any two files. When it gets its first lines, it takes over the lines of the
 * displaced files that were only appended to, and these files lose their names.
 */
import type { Time } from '../../clock.js'
import type { Basis } from '../../log/basis.js'
import { movedOrigin, type ContentOp } from '../../log/ops.js'
import { sizeOf, split } from './contents.js'
import { joinedRuns } from './lines.js'
import { isCopyNumber } from './numbers.js'
import { admitContents } from './privacy.js'
import { WAS_APPENDED_TO, type Conflict, type MergeInode, type MergeState, type View } from './state.js'
import type { MergeSteps } from './steps.js'

export class MergeLogs {
  readonly #state: MergeState
  readonly #steps: MergeSteps

  constructor(state: MergeState, steps: MergeSteps) {
    this.#state = state
    this.#steps = steps
  }

  /** `loser` has lost its name to `winner`: the files that it had displaced now conflict with `winner`. */
  handOver(loser: MergeInode, winner: number): void {
    for (const { ino } of this.#displacedBy(loser)) {
      if (ino !== winner) this.#state.setConflict(ino, { of: winner, op: this.#state.conflictOf(ino)!.op })
    }
  }

  /** Call before the op `id` appends lines to `log`. */
  join(log: MergeInode, id: number, view: View, time: Time): void {
    if (log.version !== 0 || sizeOf(log) > 0) return
    const state = this.#state
    const others = this.#displacedBy(log)
      .filter((other) => other.nlink === 1 && sizeOf(other) > 0 && state.rootOf(other) === 0)
      // A move or a hard link must not take the lines to another directory.
      .filter(
        (other) => !state.isMerge4 || (log.nlink === 1 && state.placeOf(log)?.parent === state.placeOf(other)?.parent),
      )
      .map((other) => ({ other, parts: split(state, other, view) }))
      .filter(({ parts }) => parts.seen.size === 0)
      .filter(({ other }) => admitContents(state, log, other))
    if (others.length === 0) return
    state.touch(log)
    log.flags |= WAS_APPENDED_TO
    const runs = new Map(others.flatMap(({ parts }) => parts.unseen).map((run) => [run.op, run]))
    const logs = others.map(({ other }) => other)
    const joined = state.isMerge4
      ? joinedRuns(state, logs)
      : [...runs.values()].sort((a, b) => state.compare(a.op, b.op))
    for (const run of joined) this.#steps.versions.lay(log, run, 0, false)
    for (const other of logs) this.#steps.copies.discard(other, id, time)
  }

  /**
   * The file that has taken over the lines of `log`. It also gets the lines that were appended to `log` concurrently.
   */
  successorOf(log: MergeInode, { isRevised }: Basis, view: View): MergeInode | undefined {
    if (log.nlink > 0) return undefined
    const visited = new Set<MergeInode>()
    let at: MergeInode | undefined = log
    while (at?.nlink === 0 && !visited.has(at)) {
      visited.add(at)
      const conflict: Conflict | undefined = isCopyNumber(at.ino) ? undefined : this.#state.conflictOf(at.ino)
      if (!conflict || (view.sees(conflict.op) && (at === log || !this.#state.isMerge4))) return undefined
      // The root of an older file depends on whether its first lines are before the horizon.
      if (isRevised && this.#state.opOf(conflict.op)?.type !== 'create') return undefined
      at = this.#state.get(conflict.of)
    }
    return at?.isFile && at.nlink > 0 && this.#state.rootOf(at) === 0 ? at : undefined
  }

  /**
   * For ops without `merge-4`. If `op` moves lines out of a joined log, `successor` may have taken the first of them from that log already.
   * Returns an op that appends the rest, or undefined if nothing is left.
   */
  withoutTaken(successor: MergeInode, op: ContentOp, view: View): ContentOp | undefined {
    const taken =
      op.again && op.rules && !op.rules.isMerge4 ? this.#takenBytes(successor, movedOrigin(op.again), view) : 0
    if (taken === 0) return op
    if (taken >= op.size) return undefined
    const pieces = op.pieces.flatMap(({ off, len, chunk, coff }) => {
      const cut = Math.max(0, taken - off)
      return cut < len ? { off: off + cut - taken, len: len - cut, chunk, coff: coff + cut } : []
    })
    return { ...op, size: op.size - taken, pieces }
  }

  /** The length of the consecutive appends to another log that `successor` has, starting at the one with `origin`. */
  #takenBytes(successor: MergeInode, origin: number, view: View): number {
    const state = this.#state
    const taken = new Set(state.runs(successor).map(({ op }) => op))
    const first = [...taken].find((op) => state.originOf(op) === origin)
    const append = first === undefined ? undefined : state.opOf(first)
    const log = append?.type === 'content' ? state.get(append.ino) : undefined
    let bytes = 0
    for (const { op, len } of log ? state.runs(log) : []) {
      if ((bytes === 0 && op !== first) || !view.sees(op)) continue
      if (!taken.has(op)) break
      bytes += len
    }
    return bytes
  }

  #displacedBy(inode: MergeInode): MergeInode[] {
    return this.#state.conflictsOf(inode.ino).filter((other) => other.isFile && !isCopyNumber(other.ino))
  }
}
