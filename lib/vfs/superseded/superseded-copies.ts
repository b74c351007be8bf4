/**
 * Removes the conflict copies whose version its own author has since replaced or removed, by ordinary ops
 * (docs/internals/merging.md, "Conflict copies"). Every device that can write does so, because the author may be away.
 */
import type { Clock } from '../../clock.js'
import type { Files } from '../../file/files.js'
import { CausalEngine } from '../../order/causal/engine.js'
import type { Arrived } from '../../order/engine.js'
import type { MergeFollower } from '../../replica/after-merge.js'
import { TidyingJob, type TidyingJobHost } from '../../replica/tidying-job.js'
import type { ChangeSet } from '../../tree/changes.js'
import { Alarm } from '../../util/alarm.js'
import type { Watchers } from '../watchers.js'
import { NameChanges, nameChangesOf } from './name-changes.js'
import { removeCopy } from './remove-copy.js'
import { supersededName } from './superseded-name.js'

/** The index serves all slices of a merge, and is then freed. */
const INDEX_LIFE_MS = 600_000

export interface SupersededCopiesHost extends TidyingJobHost {
  readonly clock: Clock
  readonly files: Pick<Files, 'find'>
  readonly posix: { readonly watchers: Watchers }
}

export class SupersededCopies implements MergeFollower {
  readonly #host: SupersededCopiesHost
  /** Undefined if the order has no conflicts, or if blocks can change which version an op has seen. */
  readonly #index: NameChanges | undefined
  readonly #due = new Set<number>()
  readonly #job: TidyingJob
  readonly #expiry: Alarm

  constructor(host: SupersededCopiesHost) {
    const { replica, timers } = (this.#host = host)
    const { isReordered, unsettled } = replica.applier.order.to
    if (replica.engine instanceof CausalEngine && !isReordered)
      this.#index = new NameChanges(replica.engine.timeline, unsettled)
    this.#job = new TidyingJob(host, 'superseded-copies', {
      isDue: () => this.#due.size > 0,
      slice: (isOver) => this.#work(this.#index!, isOver),
      abandon: () => this.#due.clear(),
    })
    this.#expiry = new Alarm(timers)
  }

  start(): void {
    this.#check(this.#host.replica.tree.rows.conflicts.keys())
  }

  received(changes: ChangeSet, arrived: readonly Arrived[]): void {
    const { rows } = this.#host.replica.tree
    if (rows.conflicts.size === 0) return
    const inos = new Set(changes.inodes.keys())
    // The op that replaces a version leaves its copy unchanged.
    for (const { ops } of arrived) for (const op of ops) for (const { ino } of nameChangesOf(op, 0)) inos.add(ino)
    this.#check([...inos].flatMap((ino) => [ino, ...(rows.conflictsOf(ino) ?? [])]))
  }

  mayBeFinal(): boolean {
    return this.#job.mayBeFinal()
  }

  flush(): Promise<boolean> {
    return this.#job.flush()
  }

  close(): void {
    this.#job.close()
    this.#expiry.close()
  }

  #check(inos: Iterable<number>): void {
    for (const ino of this.#index ? inos : []) if (this.#isRecentCopy(ino)) this.#due.add(ino)
    this.#job.schedule()
  }

  /** A file that got its conflict name from a device, and not from a merge, is the copy of no inode. */
  #isRecentCopy(ino: number): boolean {
    const { tree, applier } = this.#host.replica
    const conflict = tree.rows.conflicts.get(ino)
    return conflict !== undefined && conflict.of !== 0 && !applier.order.to.unsettled.isFinal(conflict.op)
  }

  #work(index: NameChanges, isOver: () => boolean): void {
    const { files, replica } = this.#host
    if (!this.#expiry.isSet) this.#expiry.after(INDEX_LIFE_MS, () => index.clear())
    while (index.readEntry()) if (isOver()) return
    for (const ino of this.#due) {
      this.#due.delete(ino)
      const copy = this.#isRecentCopy(ino) ? replica.tree.get(ino) : undefined
      const isIdle = copy?.isFile && copy.nlink > 0 && !copy.pending && !files.find(ino)?.writers
      const place = isIdle && supersededName(replica, index, copy)
      // A copy with hard links may have another conflict name.
      if (place && removeCopy(this.#host, copy, place, 'superseded-copy') && copy.nlink > 0) this.#due.add(ino)
      if (isOver()) return
    }
  }
}
