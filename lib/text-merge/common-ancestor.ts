/**
 * Finds the content that a name had in the last state that two concurrent writers both knew. It uses the undo records, so
 * it works only until their entries are final. A wrong base would silently revert an edit, so any doubt gives no base.
 */
import { INO_HIGH, type Op } from '../log/ops.js'
import type { CausalEngine } from '../order/causal/engine.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName } from '../tree/conflict-name.js'
import type { Content } from '../tree/merge/state.js'
import { stepsOf } from '../tree/steps.js'

/** The concurrent ops are read in one step. */
const MAX_OPS = 200_000

/** A conflict at the name with `key` in the folder `dir`. */
export interface Fork {
  dir: number
  key: Buffer
  /** The last content op of each side. */
  versions: [number, number]
  /** The op that has made the conflict copy. */
  op: number
}

/** An op has changed a name that had the inode `before`, or a file that had the version `before`. */
interface Change {
  id: number
  before: number
}

const nameOf = ({ dir, key }: Pick<Fork, 'dir' | 'key'>): string => `${dir} ${key.toString('latin1')}`

export class CommonAncestors {
  readonly #replica: Replica
  readonly #engine: CausalEngine

  constructor(replica: Replica, engine: CausalEngine) {
    this.#replica = replica
    this.#engine = engine
  }

  /** Whether the two versions were written apart, and not by programs that both knew of the conflict. */
  isConcurrent({ versions: [a, b], op }: Fork): boolean {
    const isUnsettled = [a, b].every((id) => this.#engine.timeline.findOp(id))
    return isUnsettled && !this.#sees(a, b) && !this.#sees(b, a) && !(this.#sees(a, op) && this.#sees(b, op))
  }

  find(forks: readonly Fork[]): Map<Fork, Content | undefined> {
    const open = forks.filter((fork) => this.isConcurrent(fork))
    const changes = open.length > 0 ? this.#changesFrom(this.#firstUncommon(open)) : undefined
    return new Map(changes && open.map((fork) => [fork, this.#baseOf(fork, changes)]))
  }

  #baseOf(fork: Fork, changes: ReadonlyMap<string | number, Change[]>): Content | undefined {
    const { tree, applier } = this.#replica
    const { unsettled } = applier.order.to
    const [a, b] = fork.versions
    const isCommon = (id: number): boolean => this.#sees(a, id) && this.#sees(b, id)
    const firstApart = (list: Change[]): number | undefined => list.find(({ id }) => !isCommon(id))?.before
    const names = changes.get(nameOf(fork)) ?? []
    const named = tree.rows.named(fork.dir, fork.key)
    const atName = firstApart(names) ?? (named && isCommon(Math.abs(named.op)) ? named.ino : 0)
    const file = tree.get(
      atName ||
        this.#movedFile(
          fork,
          names.find(({ id }) => !isCommon(id)),
        ),
    )
    if (!file?.isFile) return undefined
    const writes = changes.get(file.ino) ?? []
    const version = firstApart(writes) ?? file.version
    const all = [...names, ...writes].map(({ id }) => id)
    const apart = all.filter((id) => !isCommon(id))
    // An op that has seen the last common op of a log has seen the earlier ones too.
    const common = [version, ...all.filter(isCommon)].sort((x, y) => x - y)
    const lastCommon = [...new Map(common.map((id) => [Math.floor(id / INO_HIGH), id])).values()]
    const continues = (id: number): boolean => {
      const op = unsettled.opOf(id)!
      // A program with an open file may write to an older version than its device has.
      if (op.type === 'content' && op.base !== version && isCommon(op.base)) return false
      return !concernsCopy(op) && lastCommon.every((earlier) => this.#sees(id, earlier))
    }
    const [ofA, ofB] = [a, b].map((side) => apart.filter((id) => this.#sees(side, id)))
    const isSure =
      isCommon(version) &&
      !concernsCopy(unsettled.opOf(fork.op)) &&
      [ofA, ofB].every((ops) => ops.length > 0 && ops.every(continues))
    return isSure ? applier.versionOf(file, version) : undefined
  }

  /** The file that one side has given this name with `change`, if the other side has edited it in place. Otherwise 0. */
  #movedFile({ versions }: Fork, change: Change | undefined): number {
    const { unsettled } = this.#replica.applier.order.to
    const move = change && unsettled.opOf(change.id)
    if (move?.type !== 'rename') return 0
    const edits = versions.filter((id) => !this.#sees(id, change!.id)).map((id) => unsettled.opOf(id))
    return edits.every((edit) => edit?.type === 'content' && edit.ino === move.ino) ? move.ino : 0
  }

  /** Whether the device that made the op `id` had the op `other`, or made it. */
  #sees(id: number, other: number): boolean {
    return this.#replica.applier.order.to.unsettled.viewOf(id)!.sees(other)
  }

  /** The place in the order of the first entry that some side of the forks had not seen. */
  #firstUncommon(forks: readonly Fork[]): number {
    const { timeline } = this.#engine
    let first = timeline.tail.length
    for (const entry of new Set(forks.flatMap(({ versions }) => versions.map((id) => timeline.findOp(id)!)))) {
      const context = this.#engine.contextAt(entry.inc, entry.seq)
      for (const inc of timeline.incarnations()) {
        const seq = inc === entry.inc ? entry.seq : (context.get(inc) ?? 0) + 1
        const unseen = timeline.find(inc, Math.max(seq, timeline.first(inc)!.seq))
        if (unseen) first = Math.min(first, timeline.after(unseen) - 1)
      }
    }
    return first
  }

  /** The changes of each name and of each file, in order. Undefined if there are too many. */
  #changesFrom(start: number): Map<string | number, Change[]> | undefined {
    const entries = this.#engine.timeline.tail.slice(start)
    if (entries.reduce((sum, { count }) => sum + count, 0) > MAX_OPS) return undefined
    const changes = new Map<string | number, Change[]>()
    const add = (subject: string | number, change: Change): unknown =>
      changes.get(subject)?.push(change) ?? changes.set(subject, [change])
    for (const i of entries.keys()) {
      for (const { op, id, record } of this.#engine.unsettled(start + i)!.ops) {
        for (const image of record)
          if (image.t === 'dentry')
            add(nameOf({ dir: image.parent, key: image.key }), { id, before: image.old?.ino ?? 0 })
        for (const step of op.type === 'content' ? stepsOf(op, id, record, 0) : [])
          if (step.what === 'content') add(step.ino, { id, before: step.version })
      }
    }
    return changes
  }
}

/** Whether a device has set a version aside or chosen between two, so that its file may continue either of them. */
function concernsCopy(op: Op | undefined): boolean {
  if (op && 'basis' in op && (op.basis?.isCopy || op.basis?.keeps)) return true
  return op?.type === 'rename' && [op.name, op.newName].some(isConflictName)
}
