/**
 * Lets the move of a log take along only its own lines (docs/internals/merging.md, "Appends"). If a device moves or links
 * a file without knowing that a merge has joined it with another (logs.ts), the two part first. These rules apply only to
 * ops with the mark `merge-4`.
 */
import type { Time } from '../../clock.js'
import type { LinkOp, RenameOp } from '../../log/ops.js'
import { plainName } from '../conflict-name.js'
import { sizeOf } from './contents.js'
import { joinedRuns, withoutHeld } from './lines.js'
import { isCopyNumber } from './numbers.js'
import { markOf, placementsBy, removedBy, type Placement } from './placements.js'
import { admitContents } from './privacy.js'
import { WAS_APPENDED_TO, type MergeInode, type MergeState, type View } from './state.js'
import type { MergeSteps } from './steps.js'

/** The logs that a moved file leaves behind, in the order in which they got its name. */
export type LeftLogs = MergeInode[]

export class MergeJoinedLogs {
  readonly #state: MergeState
  readonly #steps: MergeSteps

  constructor(state: MergeState, steps: MergeSteps) {
    this.#state = state
    this.#steps = steps
  }

  /** Before the op. Pass each result to `settle` afterwards. */
  separate(op: RenameOp | LinkOp, view: View): LeftLogs[] {
    const state = this.#state
    if (!state.isMerge4) return []
    return (op.type === 'rename' && op.exchange ? [op.ino, op.over] : [op.ino]).flatMap((ino) => {
      const file = state.get(ino)
      if (!file?.isFile || isCopyNumber(ino)) return []
      // This is how a joined log that is still open gets its conflict name back.
      if (op.type === 'link' && file.nlink === 0 && state.graveOf(file)?.parent === state.resolve(op.parent)) return []
      const left = this.#separate(file, op.type === 'rename', view)
      return left.length > 0 ? [left] : []
    })
  }

  /** Joins the logs again, and gives them their former name. If that is not free, they become a conflict copy. */
  settle(left: LeftLogs, id: number, time: Time): void {
    const [state, { names, versions }] = [this.#state, this.#steps]
    const [log, others] = [left.at(-1)!, left.slice(0, -1)]
    const joined = others.filter((other) => other.nlink === 0 && admitContents(state, log, other))
    if (joined.some((other) => sizeOf(other) > 0)) {
      const runs = joinedRuns(state, [log, ...joined])
      versions.remove(log, () => true)
      versions.extend(log, runs)
    }
    for (const other of left) if (other.nlink === 0 && !joined.includes(other)) names.resurrect(other, id, time)
    for (const { ino } of others) state.setConflict(ino, { of: log.ino, op: state.conflictOf(ino)?.op ?? id })

    const [aside, arrival] = [state.placeOf(log)!, this.#arrivalOf(log)]
    const [dir, name] = [state.get(aside.parent)!, arrival?.name ?? plainName(aside.name)]
    const holder = state.at(dir, name)?.ino ?? log.ino
    state.take(dir, aside.name)
    // Its own device must have seen the mark of its own name, or could not remove it.
    if (holder === log.ino) state.put(dir, name, log.ino, markOf(arrival), null)
    else state.put(dir, aside.name, log.ino, -id, null)
    state.setConflict(log.ino, holder === log.ino ? null : { of: holder, op: id })
    state.touchNames(dir, 0)
    state.stamp(dir, time)
  }

  #separate(file: MergeInode, isMoved: boolean, view: View): LeftLogs {
    const [state, { versions }] = [this.#state, this.#steps]
    const [members, successors] = [this.#membersOf(file), this.#successorsOf(file)]
    if (members.length + successors.length === 0) return []
    const isDisplacer = (arrival?: Placement): boolean =>
      arrival !== undefined && members.some(({ ino }) => state.conflictOf(ino)?.op === arrival.id)
    const knowsNone = isDisplacer(this.#arrivalOf(file))
    const strangers = members.filter((member) => knowsNone || this.#arrivalOf(member))
    const own = [file, ...members.filter((member) => !strangers.includes(member))]

    if (strangers.length > 0) versions.remove(file, ({ op }) => !view.sees(op) && this.#isFrom(strangers, op, view))
    for (const successor of isMoved ? successors : []) {
      const held = new Set(state.runs(file).map(({ op }) => op))
      const taken = versions.remove(successor, ({ op }) => own.some(({ ino }) => ino === this.#targetOf(op)))
      versions.extend(
        file,
        taken.filter(({ op }) => !held.has(op) && this.#targetOf(op) !== file.ino),
      )
    }
    const holder = successors.at(-1)
    for (const { ino } of holder ? strangers : []) {
      const conflict = state.conflictOf(ino)
      if (conflict) state.setConflict(ino, { ...conflict, of: holder!.ino })
    }
    if (holder) return []
    const arrivalOf = (log: MergeInode): number => this.#arrivalOf(log)?.id ?? 0
    return strangers.filter((log) => this.#isLiveLog(log)).sort((a, b) => state.compare(arrivalOf(a), arrivalOf(b)))
  }

  /** The files that `file` has displaced, also through one another, and the removed ones whose lines it has. */
  #membersOf(file: MergeInode): MergeInode[] {
    const state = this.#state
    const all = new Set([file])
    const hasUnseenLines = (file.flags & WAS_APPENDED_TO) !== 0 && state.unseenAppends(file).length > 0
    for (const { op } of hasUnseenLines ? state.runs(file) : []) {
      const source = state.get(this.#targetOf(op))
      if (source?.nlink === 0 && !state.conflictOf(source.ino)) all.add(source)
    }
    for (const { ino } of all) for (const other of state.everyCopyOf(ino)) if (this.#isPlainFile(other)) all.add(other)
    return [...all].slice(1).filter((other) => this.#isPlainFile(other))
  }

  /** The files that have taken over a file without a name, one from the other. Only the last one has a name. */
  #successorsOf(file: MergeInode): MergeInode[] {
    const chain = new Set([file])
    for (const { ino, nlink } of chain) {
      if (nlink > 0) return [...chain].slice(1)
      const next = this.#state.get(this.#state.conflictOf(ino)?.of ?? 0)
      if (next && this.#isPlainFile(next)) chain.add(next)
    }
    return []
  }

  /** The op that has given a file the contested name, if the current op had not seen it. */
  #arrivalOf({ ino }: MergeInode): Placement | undefined {
    const state = this.#state
    const clash = state.conflictOf(ino)?.op
    return state
      .unseenPlacements(ino)
      .filter((id) => clash === undefined || state.compare(id, clash) <= 0)
      .flatMap((id) => placementsBy(state.opOf(id), id))
      .findLast((placement) => placement.ino === ino)
  }

  /** Whether the lines of the append `id` were first appended to one of the `logs`. */
  #isFrom(logs: MergeInode[], id: number, view: View): boolean {
    const op = this.#state.opOf(id)
    if (op?.type !== 'content') return false
    return logs.some(
      (log) => log.ino === op.ino || (op.moved && this.#isLiveLog(log) && !withoutHeld(this.#state, log, op, id, view)),
    )
  }

  #targetOf(append: number): number {
    const op = this.#state.opOf(append)
    return op?.type === 'content' ? op.ino : 0
  }

  #isPlainFile({ ino, isFile }: MergeInode): boolean {
    return isFile && !isCopyNumber(ino)
  }

  /** Whether a file was only appended to. An empty one may have been removed while it had no name. */
  #isLiveLog(log: MergeInode): boolean {
    const state = this.#state
    if (log.nlink > 1 || state.rootOf(log) !== 0) return false
    return sizeOf(log) > 0 || !state.unseenNameChanges(log.ino).some((id) => removedBy(state.opOf(id)) === log.ino)
  }
}
