/**
 * Finds the content that a name had in the last state that two concurrent writers both knew. It uses the undo records, so
 * it works only until their entries are final. A wrong base would silently revert an edit, so any doubt gives no base.
 */
import { INO_HIGH, type Op } from '../log/ops.js'
import type { CausalEngine } from '../order/causal/engine.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Content } from '../tree/merge/state.js'
import { stepsOf } from '../tree/steps.js'
import { subjectOfName, USE, useOf, type Use } from '../tree/uses.js'

/** The entries that concern the conflicts are read in one step. */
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

  /** Does a part of the work of `find`. Returns true if another turn would do more. */
  prepare(forks: readonly Fork[]): boolean {
    const open = forks.filter((fork) => this.isConcurrent(fork))
    return open.length > 0 && this.#engine.search.prepare(this.#firstUncommon(open))
  }

  find(forks: readonly Fork[]): Map<Fork, Content | undefined> {
    const open = forks.filter((fork) => this.isConcurrent(fork))
    const start = this.#firstUncommon(open)
    const nameUses = open.map(({ key }) => useOf(USE.name, subjectOfName(key)))
    const namings = this.#changesWith(nameUses, start)
    const found = open.flatMap((fork) => {
      const names = namings?.get(nameOf(fork)) ?? []
      const file = namings && this.#commonFile(fork, names)
      return file?.isFile ? { fork, names, file } : []
    })
    const fileUses = found.map(({ file }) => useOf(USE.write, file.ino))
    const writes = this.#changesWith(fileUses, start)
    return new Map(
      writes &&
        found.map(({ fork, names, file }) => [fork, this.#baseOf(fork, file, names, writes.get(file.ino) ?? [])]),
    )
  }

  /** The file that had the name when the two sides parted. */
  #commonFile(fork: Fork, names: readonly Change[]): Inode | undefined {
    const { tree } = this.#replica
    const firstApart = names.find(({ id }) => !this.#isCommon(fork, id))
    const named = tree.rows.named(fork.dir, fork.key)
    const atName = firstApart?.before ?? (named && this.#isCommon(fork, Math.abs(named.op)) ? named.ino : 0)
    return tree.get(atName || this.#movedFile(fork, firstApart))
  }

  #isCommon({ versions }: Fork, id: number): boolean {
    return versions.every((side) => this.#sees(side, id))
  }

  #baseOf(fork: Fork, file: Inode, names: readonly Change[], writes: readonly Change[]): Content | undefined {
    const { applier } = this.#replica
    const { unsettled } = applier.order.to
    const [a, b] = fork.versions
    const isCommon = (id: number): boolean => this.#isCommon(fork, id)
    const version = writes.find(({ id }) => !isCommon(id))?.before ?? file.version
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

  /** The changes of names and files, in order. Only those with one of the uses are complete. Undefined if there are too many. */
  #changesWith(uses: readonly Use[], start: number): Map<string | number, Change[]> | undefined {
    const { search, timeline } = this.#engine
    const positions = uses.length > 0 ? search.positionsOf(uses, start) : []
    if (positions.reduce((sum, at) => sum + timeline.tail[at].count, 0) > MAX_OPS) return undefined
    const changes = new Map<string | number, Change[]>()
    const add = (subject: string | number, change: Change): unknown =>
      changes.get(subject)?.push(change) ?? changes.set(subject, [change])
    for (const at of positions) {
      for (const { op, id, record } of this.#engine.unsettled(at)!.ops) {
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
