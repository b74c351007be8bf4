/** Keeps what the device knows about the sets of a backup, in its plan. The caller saves the plan. */
import type { Clock } from '../clock.js'
import { lackedSets, markAhead, type Comparison } from './ahead.js'
import { diskIdOf, inOrder, publicSet, readCatalog, type Catalog } from './catalog.js'
import { noteDisk } from './disks.js'
import { expiredIn } from './expiry.js'
import type { Inventory, ListedSet } from './layout.js'
import type { BackupPlan } from './plan.js'
import { isWriter, type WriterRecord } from './writer.js'

export interface LedgerOptions extends Omit<Comparison, 'needsProof'> {
  plan: BackupPlan
  writer: WriterRecord
  clock: Pick<Clock, 'nowMs'>
}

export class Ledger {
  readonly #options: LedgerOptions
  /** Undefined if another backup writes to the target, which may then remove any set. */
  #diskId: string | undefined
  #catalog: Catalog = { sets: [], unreadable: [], missing: [] }

  constructor(options: LedgerOptions) {
    this.#options = options
  }

  /** Compares a listing with the remembered sets, and remembers the new ones. */
  async read(inventory: Inventory, { rereads = false } = {}): Promise<Catalog> {
    const { plan, target, writer, driveId, clock } = this.#options
    this.#diskId = isWriter(inventory, writer) ? await diskIdOf(target, inventory) : undefined
    const remembered = plan.disks?.find(({ id }) => id === this.#diskId)?.sets
    const found = await readCatalog(target, inventory, { driveId, remembered, rereads, damaged: plan.damaged })
    // A new set on a known disk was written by a copy of this store, or in a state that the store has lost.
    const catalog = await markAhead(found, plan, { ...this.#options, needsProof: remembered !== undefined })
    // Pruning has removed these. Forged names must not make the loss of a set look like that.
    const expired = plan.keep && expiredIn({ ...found, unreadable: [] }, plan.keep, clock.nowMs())
    const missing = catalog.missing.filter((set) => set.isAhead ?? !expired?.has(set))
    return this.#keep({ ...catalog, missing })
  }

  /** The ids of the sets that were ahead, and whose changes the store has received since. */
  async caughtUp(): Promise<Set<string>> {
    const ahead = this.#catalog.sets.filter(({ isAhead }) => isAhead)
    const lacked = new Set(await lackedSets(ahead, { ...this.#options, needsProof: true }))
    return new Set(ahead.filter((set) => !lacked.has(set)).map(({ id }) => id))
  }

  /** Lets these sets expire like any other. */
  release(ids: ReadonlySet<string>): void {
    const { plan } = this.#options
    plan.ahead = plan.ahead?.filter(({ id }) => !ids.has(id))
    const sets = this.#catalog.sets.map((set) => (ids.has(set.id) ? { ...set, isAhead: undefined } : set))
    this.#catalog = { ...this.#catalog, sets }
  }

  /** Remembers a set that has just been written. */
  add(set: ListedSet): void {
    this.#keep({ ...this.#catalog, sets: [...this.#catalog.sets, set] })
  }

  /** Forgets the missing sets that a check has reported. */
  forgetReported(): void {
    const reported = new Set(this.#options.plan.damaged)
    const { missing } = this.#catalog
    this.release(new Set(missing.filter(({ head }) => reported.has(head.name)).map(({ id }) => id)))
    this.#keep({ ...this.#catalog, missing: missing.filter(({ head }) => !reported.has(head.name)) })
  }

  #keep(catalog: Catalog): Catalog {
    const { plan } = this.#options
    const diskId = this.#diskId
    if (diskId !== undefined) {
      const sets = inOrder([...catalog.sets, ...catalog.missing]).map(({ id, head, isIncomplete }) => ({
        id,
        bytes: head.bytes,
        ...(isIncomplete && { isIncomplete }),
      }))
      noteDisk(plan, diskId, sets)
      const ahead = [...(plan.ahead ?? []), ...catalog.sets.filter(({ isAhead }) => isAhead).map(publicSet)]
      plan.ahead = inOrder([...new Map(ahead.map((set) => [set.id, set])).values()])
    }
    plan.isEmpty = catalog.sets.length === 0
    plan.missingSets = catalog.missing.length
    return (this.#catalog = catalog)
  }
}
