/** Finds the changes to whole folders that are applied here, and that an arriving entry has not seen. */
import type { Vector } from '../log/version-vector.js'
import type { CausalEngine } from '../order/causal/engine.js'
import type { Arrived } from '../order/engine.js'
import { WholeFolders } from '../tree/whole-folders.js'
import type { CheckoutSaverHost } from './checkout-saver.js'
import { LogChanges } from './folder-changes.js'
import { nextOpOf } from './version-edits.js'

type Host = Pick<CheckoutSaverHost, 'tree' | 'replica' | 'device'>

export class UnseenChanges {
  readonly #host: Host
  readonly #changes = new Map<number, LogChanges>()

  constructor(host: Host) {
    this.#host = host
    // The ops of the open batch are taken back, and their numbers are used again.
    host.replica.localLog.holding.on(() => this.#changes.clear())
  }

  /** For each other log, the counter of the first op that is applied here, and is not in the entry's context. */
  firstOps(entry: Arrived, context: Vector): Map<number, number> {
    const { journal, engine } = this.#host.replica
    const { timeline } = engine as CausalEngine
    const unseen = new Map<number, number>()
    for (const inc of [journal.incarnation, ...timeline.incarnations()].filter((one) => one !== entry.inc)) {
      const seq = Math.max((context.get(inc) ?? 0) + 1, timeline.first(inc)?.seq ?? 0)
      const from = timeline.find(inc, seq)?.first ?? engine.nextOp(inc)
      if (from < nextOpOf(this.#host.replica, inc)) unseen.set(inc, from)
    }
    return unseen
  }

  /** The logs among `unseen`, a result of `firstOps`, that have changed a folder. */
  changersOf(folder: number, unseen: ReadonlyMap<number, number>, folders: WholeFolders): number[] {
    return [...unseen].flatMap(([inc, from]) => (this.#changesOf(inc).hasChanged(folder, from, folders) ? inc : []))
  }

  /** Whether this device has changed a folder in a way that the entry has not seen. */
  hasOwn(folder: number, entry: Arrived, context: Vector): boolean {
    const folders = new WholeFolders(this.#host.tree)
    return [...this.firstOps(entry, context)].some(
      ([inc, from]) => this.isOwn(inc) && this.#changesOf(inc).hasChanged(folder, from, folders),
    )
  }

  isOwn(inc: number): boolean {
    return this.#host.replica.log.deviceOf(inc).equals(this.#host.device.publicKey)
  }

  #changesOf(inc: number): LogChanges {
    return this.#changes.getOrInsertComputed(inc, () => new LogChanges(this.#host.replica, inc))
  }
}
