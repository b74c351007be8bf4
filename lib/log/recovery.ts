/** The order in which the journal takes back what a crash has left in the redo file and the intent ring. */
import { fail } from '../errors.js'
import type { Database } from '../store/index/database.js'
import type { JournaledWrite, LostWrites } from './journaled-writes.js'
import type { Op } from './ops.js'
import { noteRecovered } from './recovered.js'
import type { RedoDamage, RedoTail } from './redo-tail.js'

/** The steps that replay the intent ring. `redo` has the writes of the redo file, and `last` is its last record. */
export interface IntentReplay {
  /** Returns the number of the last redo record whose changes the ring has, or undefined if the ring is not used. */
  ops(redo: LostWrites | undefined, last: number, isRedoDamaged: boolean): number | undefined
  files(redo: LostWrites | undefined): void
  commit(): void
}

export interface Recovery {
  /** Undefined if there is no redo file. */
  path: string | undefined
  /** Applies an op of this device under its id, and returns the outcome. */
  apply: (op: Op, id: number) => string
  /** Makes the op of a write that had none, if its file exists. */
  written: (write: JournaledWrite) => Op | undefined
  /** Submits an op for appends, on a drive with other devices. */
  appended: (write: JournaledWrite) => void
  replay: IntentReplay | undefined
  /** Reports that changes may be lost whose paths are not known. */
  reportLoss: () => void
  /** Reports the damage, and keeps what is safe of the records behind it. */
  salvage: (damage: RedoDamage, writes: LostWrites) => void
}

export interface RecoveryHost {
  readonly journal: {
    readonly incarnation: number
    readonly nextOpCounter: number
    redo(op: Op, apply: Recovery['apply']): string
  }
  readonly db: Database
  readonly tail: RedoTail
  /** Keeps the journal from committing during `work`. */
  readonly together: (work: () => void) => void
}

/** The caller commits. Throws STORE_DAMAGED if the tree refuses an op of the redo file. */
export function recoverLost({ journal, db, tail, together }: RecoveryHost, recovery: Recovery): void {
  const { path, apply, written, appended, replay, salvage } = recovery
  const from = journal.nextOpCounter
  const hasLostFile = path !== undefined && tail.hasLostFile(path, from)
  const lost = path === undefined ? undefined : tail.lost(path, from)
  const redo = (op: Op): void => {
    const outcome = journal.redo(op, apply)
    if (outcome === '') return
    throw fail(
      'STORE_DAMAGED',
      `the redo file ${path} does not match the index (${op.type}: ${outcome}); restore the store from a backup`,
    )
  }
  lost?.ops.forEach(redo)
  together(() => {
    const reached = replay?.ops(lost?.writes, lost?.last ?? 0, lost?.damage !== undefined)
    if (hasLostFile) recovery.reportLoss()
    if (!lost?.damage || (reached ?? 0) >= lost.damage.last) return
    // A ring that is used has the changes of all intact records.
    salvage(reached === undefined ? lost.damage : { ...lost.damage, behind: [], incomplete: [] }, lost.writes)
  })
  for (const write of lost?.writes.all ?? []) {
    const op = written(write)
    if (op) redo(op)
  }
  // In one commit with the note that they are recovered: after another crash, they must not be appended again.
  together(() => {
    lost?.writes.appends.forEach(appended)
    if (lost) tail.recovered(lost.damage?.last ?? lost.last)
    replay?.files(lost?.writes)
  })
  const to = journal.nextOpCounter - 1
  if (to >= from) noteRecovered(db, { incarnation: journal.incarnation, from, to })
}
