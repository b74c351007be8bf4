/** The inodes that a slice of other devices' entries writes to, and the ops that its writers had seen. */
import type { Op } from '../../log/ops.js'
import type { CausalEngine } from '../../order/causal/engine.js'
import type { Arrived } from '../../order/engine.js'
import type { View } from '../../tree/merge.js'

export interface Effect {
  op: Op
  by: View
}

export class SliceEffects {
  readonly #byInode = new Map<number, Effect[]>()
  readonly #entries: { ops: readonly Op[]; by: View }[] = []

  /** Call it before the slice is applied. */
  constructor(slice: readonly Arrived[], engine: CausalEngine) {
    const contexts = new Map<number, Map<number, number>>()
    for (const { inc, context: news, ops } of slice) {
      const context = new Map(contexts.get(inc) ?? engine.seen(inc))
      // The timeline lacks the entries of this slice. Seeing one of them implies seeing all earlier entries of its log.
      for (const [other, seq] of news)
        context.set(other, contexts.has(other) ? Math.min(seq, engine.applied(other)) : seq)
      contexts.set(inc, context)
      const by = engine.timeline.view(inc, context)
      if (ops.length > 0) this.#entries.push({ ops, by })
      for (const op of ops) if (op.type === 'content') this.#add(op.ino, { op, by })
    }
  }

  /** The ops that write to an inode. */
  onInode(ino: number): readonly Effect[] {
    return this.#byInode.get(ino) ?? []
  }

  /** The views of the entries with such an op. If there are none, any entry may be the cause of a change, so all count. */
  viewsOf(isRelated: (op: Op) => boolean): View[] {
    const related = this.#entries.filter(({ ops }) => ops.some(isRelated))
    return (related.length > 0 ? related : this.#entries).map(({ by }) => by)
  }

  #add(ino: number, effect: Effect): void {
    const known = this.#byInode.get(ino)
    if (known) known.push(effect)
    else this.#byInode.set(ino, [effect])
  }
}
