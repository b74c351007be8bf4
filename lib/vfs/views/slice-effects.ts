/** Which inodes and names a slice of other devices' entries is about, and what its writers had seen. */
import type { Op } from '../../log/ops.js'
import type { CausalEngine } from '../../order/causal/engine.js'
import type { Arrived } from '../../order/engine.js'
import type { View } from '../../tree/merge.js'
import type { Rows } from '../../tree/rows.js'
import type { Place } from './view-tree.js'

export interface Effect { op: Op; by: View }

export class SliceEffects {
  readonly #rows: Rows
  readonly #byInode = new Map<number, Effect[]>()
  readonly #byName = new Map<string, Effect[]>()

  /** Call it before the slice is applied. */
  constructor(slice: readonly Arrived[], engine: CausalEngine, rows: Rows) {
    this.#rows = rows
    const contexts = new Map<number, Map<number, number>>()
    for (const { inc, context: news, ops } of slice) {
      const context = new Map([...contexts.get(inc) ?? engine.seen(inc) ?? [], ...news])
      contexts.set(inc, context)
      const by = engine.timeline.view(inc, context)
      for (const op of ops) this.#note({ op, by })
    }
  }

  /** The ops that may change the content or the names of an inode. */
  onInode(ino: number): readonly Effect[] { return this.#byInode.get(ino) ?? [] }

  /** The ops that give a name to something. */
  onName(place: Place): readonly Effect[] { return this.#byName.get(this.#keyOf(place)) ?? [] }

  #note(effect: Effect): void {
    const { op } = effect
    if (op.type === 'create' || op.type === 'link') add(this.#byName, this.#keyOf({ dir: op.parent, name: op.name }), effect)
    if (op.type === 'rename') {
      add(this.#byName, this.#keyOf({ dir: op.newParent, name: op.newName }), effect)
      add(this.#byInode, op.over, effect)
    }
    if (op.type === 'content' || op.type === 'unlink' || op.type === 'rename') add(this.#byInode, op.ino, effect)
  }

  #keyOf({ dir, name }: Place): string { return `${this.#rows.resolve(dir)}/${name.toString('latin1')}` }
}

function add<K>(map: Map<K, Effect[]>, key: K, effect: Effect): void {
  const known = map.get(key)
  if (known) known.push(effect)
  else map.set(key, [effect])
}
