/** Keeps what the device knows about the sets of a backup, in its plan. The caller saves the plan. */
import type { Clock } from '../clock.js'
import { diskIdOf, inOrder, readCatalog, type Catalog } from './catalog.js'
import { expiredIn } from './expiry.js'
import type { Inventory, ListedSet } from './layout.js'
import type { BackupPlan } from './plan.js'
import type { Target } from './target.js'
import { isWriter, type WriterRecord } from './writer.js'

const MAX_DISKS = 8

export interface LedgerOptions {
  plan: BackupPlan
  target: Target
  writer: WriterRecord
  driveId: Buffer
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
    // Pruning has removed these. Forged names must not make the loss of a set look like that.
    const expired = plan.keep && expiredIn({ ...found, unreadable: [] }, plan.keep, clock.nowMs())
    return this.#keep({ ...found, missing: found.missing.filter((set) => !expired?.has(set)) })
  }

  /** Remembers a set that has just been written. */
  add(set: ListedSet): void {
    this.#keep({ ...this.#catalog, sets: [...this.#catalog.sets, set] })
  }

  /** Forgets the missing sets that a check has reported. */
  forgetReported(): void {
    const reported = new Set(this.#options.plan.damaged)
    this.#keep({ ...this.#catalog, missing: this.#catalog.missing.filter(({ head }) => !reported.has(head.name)) })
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
      const others = plan.disks?.filter(({ id }) => id !== diskId) ?? []
      plan.disks = [{ id: diskId, sets }, ...others].slice(0, MAX_DISKS)
    }
    plan.missingSets = catalog.missing.length
    return (this.#catalog = catalog)
  }
}
