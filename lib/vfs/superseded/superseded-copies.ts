/**
 * Removes the conflict copies whose version its own author has since replaced or removed, by ordinary ops
 * (docs/internals/merging.md, "Conflict copies"). Every device that can write does so, because the author may be away.
 *
 * The evidence is in the ops that are not final. Invariant: no entry becomes final while a copy is due. A restart
 * therefore finds the evidence again, and nothing has to be stored.
 */
import { timeSlice, type Clock, type Timers } from '../../clock.js'
import type { Tasks } from '../../faults/tasks.js'
import type { Files } from '../../file/files.js'
import type { UnlinkOp } from '../../log/ops.js'
import { CausalEngine } from '../../order/causal/engine.js'
import type { Arrived } from '../../order/engine.js'
import type { Replica } from '../../replica/replica.js'
import type { ChangeSet } from '../../tree/changes.js'
import type { Inode } from '../../tree/inode.js'
import { describe } from '../../tree/seen-file.js'
import { Alarm } from '../../util/alarm.js'
import { nextTurn } from '../../util/wait.js'
import type { Watchers } from '../watchers.js'
import { NameChanges, nameChangesOf } from './name-changes.js'
import { supersededName, type CopyName } from './superseded-name.js'

const TASK = 'superseded-copies'
/** The work waits for a lull, because each further slice of a merge would undo and reapply the removals. */
const LULL_MS = 100
const RETRY_MS = 1000
const SLICE_MS = 8
/** The index serves all slices of a merge, and is then freed. */
const INDEX_LIFE_MS = 600_000

export interface SupersededCopiesHost {
  readonly keys: { readonly canWrite: boolean }
  readonly membership: { readonly isRemoved: boolean }
  readonly clock: Clock
  readonly timers: Timers
  readonly tasks: Tasks
  readonly files: Pick<Files, 'find'>
  readonly replica: Replica
  readonly posix: { readonly watchers: Watchers }
}

export class SupersededCopies {
  readonly #host: SupersededCopiesHost
  /** Undefined if the order has no conflicts, or if blocks can change which version an op has seen. */
  readonly #index: NameChanges | undefined
  readonly #due = new Set<number>()
  readonly #alarm: Alarm
  readonly #expiry: Alarm
  #isClosed = false

  constructor(host: SupersededCopiesHost) {
    const { replica, timers } = (this.#host = host)
    const { isReordered, unsettled } = replica.applier.order.to
    if (replica.engine instanceof CausalEngine && !isReordered)
      this.#index = new NameChanges(replica.engine.timeline, unsettled)
    this.#alarm = new Alarm(timers)
    this.#expiry = new Alarm(timers)
  }

  start(): void {
    this.#check(this.#host.replica.tree.rows.conflicts.keys())
  }

  /** Call it when ops of other devices have been applied. */
  received(arrived: readonly Arrived[], changes: ChangeSet): void {
    const { rows } = this.#host.replica.tree
    if (rows.conflicts.size === 0) return
    const inos = new Set(changes.inodes.keys())
    // The op that replaces a version leaves its copy unchanged.
    for (const { ops } of arrived) for (const op of ops) for (const { ino } of nameChangesOf(op, 0)) inos.add(ino)
    this.#check([...inos].flatMap((ino) => [ino, ...(rows.conflictsOf(ino) ?? [])]))
  }

  /** Does a slice of the outstanding work, and returns whether none is left. */
  mayBeFinal(): boolean {
    this.#run()
    return this.#due.size === 0
  }

  /** Does the outstanding work now, as far as possible. Returns false if there was none. */
  async flush(): Promise<boolean> {
    if (this.#due.size === 0) return false
    while (!this.mayBeFinal() && this.#mayWork) await nextTurn(this.#host.timers)
    return true
  }

  close(): void {
    this.#isClosed = true
    this.#alarm.close()
    this.#expiry.close()
  }

  #check(inos: Iterable<number>): void {
    for (const ino of this.#index ? inos : []) if (this.#isRecentCopy(ino)) this.#due.add(ino)
    if (this.#due.size > 0) this.#alarm.after(LULL_MS, () => this.#run())
  }

  /** A file that got its conflict name from a device, and not from a merge, is the copy of no inode. */
  #isRecentCopy(ino: number): boolean {
    const { tree, applier } = this.#host.replica
    const conflict = tree.rows.conflicts.get(ino)
    return conflict !== undefined && conflict.of !== 0 && !applier.order.to.unsettled.isFinal(conflict.op)
  }

  get #isOn(): boolean {
    const { keys, membership, replica, tasks } = this.#host
    const mayWrite = keys.canWrite && !membership.isRemoved && !replica.isEnded && !replica.journal.stopped
    return mayWrite && !tasks.isSuspended(TASK) && replica.applier.notes.hasBegun('saves')
  }

  get #mayWork(): boolean {
    const { engine } = this.#host.replica
    return !this.#isClosed && !engine.isHeld && !engine.isSettling
  }

  #run(): void {
    if (this.#due.size === 0 || this.#isClosed) return
    if (!this.#isOn) return this.#due.clear()
    if (!this.#mayWork) return void this.#alarm.after(RETRY_MS, () => this.#run())
    const index = this.#index!
    this.#host.tasks.run(TASK, () => this.#work(index))
    if (this.#due.size > 0) this.#alarm.soon(() => this.#run())
    if (!this.#expiry.isSet) this.#expiry.after(INDEX_LIFE_MS, () => index.clear())
  }

  #work(index: NameChanges): void {
    const { files, replica, timers } = this.#host
    // The index reads entries, and a user may just have chosen to keep a copy.
    replica.journal.end()
    const isOver = timeSlice(SLICE_MS, timers)
    while (index.readEntry()) if (isOver()) return
    for (const ino of this.#due) {
      this.#due.delete(ino)
      const copy = this.#isRecentCopy(ino) ? replica.tree.get(ino) : undefined
      const isIdle = copy?.isFile && copy.nlink > 0 && !copy.pending && !files.find(ino)?.writers
      const place = isIdle && supersededName(replica, index, copy)
      if (place) this.#remove(copy, place)
      if (isOver()) return
    }
  }

  /**
   * The removal is a resolution that keeps nothing. It brings no file back, and it loses against a user's concurrent
   * choice of the copy. `submit` would state that the user has chosen the other version.
   */
  #remove(copy: Inode, { parent, name }: CopyName): void {
    const { clock, posix, replica } = this.#host
    const { applier, engine, tree } = replica
    const op: UnlinkOp = { type: 'unlink', parent, name, ino: copy.ino, dir: false, time: clock.now() }
    op.basis = { file: describe(tree.rows, copy, 0), keeps: [] }
    if (copy.nlink > 1) op.basis.isLinked = true
    if (applier.notes.hasBegun('merge-2')) op.basis.isRevised = true
    if (engine.ownLog!.submitMerged(op) !== '') return
    // A copy with hard links may have another conflict name.
    if (copy.nlink > 0) this.#due.add(copy.ino)
    posix.watchers.tell(null, (w) => {
      w.entryChanged(parent, name)
      w.inodeChanged(copy.ino, -1, 0)
    })
    posix.watchers.events.removed(parent, name, copy.ino, false)
  }
}
