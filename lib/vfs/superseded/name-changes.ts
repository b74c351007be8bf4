/** An index of what the ops that are not final did to the names of each file, as their own devices saw it. */
import type { SeenFile } from '../../log/basis.js'
import { INO_HIGH, type Op } from '../../log/ops.js'
import type { Timeline } from '../../order/causal/timeline.js'
import type { UnsettledOps } from '../../tree/merge-order.js'

/** The name is in Latin-1. */
export interface Name {
  dir: number
  name: string
}

/** The effect of the op `id` on the file `ino`. */
export interface NameChange {
  id: number
  ino: number
  lost?: Name
  gained?: Name
  /** The content of the file, if it lost its last name. */
  discarded?: SeenFile | undefined
  /** A user resolved a conflict in favor of the file. */
  isKept?: true
  /** Another file took a name that this one had. */
  isReplaced?: true
}

export function nameChangesOf(op: Op, id: number): NameChange[] {
  const { file, keeps, replaces, isLinked } = ('basis' in op && op.basis) || {}
  const changes = (keeps ?? []).map(({ ino }): NameChange => ({ id, ino, isKept: true }))
  if (replaces) changes.push({ id, ino: replaces.ino, isReplaced: true })
  // If a resolution has failed to remove a file, another resolution has overruled it.
  const removes = file && !keeps
  if (op.type === 'link') {
    changes.push({ id, ino: op.ino, gained: nameIn(op.parent, op.name) })
  } else if (op.type === 'unlink' && removes) {
    changes.push({ id, ino: op.ino, lost: nameIn(op.parent, op.name), discarded: isLinked ? undefined : file })
  } else if (op.type === 'rename' && op.ino !== op.over) {
    const [from, to] = [nameIn(op.parent, op.name), nameIn(op.newParent, op.newName)]
    changes.push({ id, ino: op.ino, lost: from, gained: to })
    if (op.exchange) changes.push({ id, ino: op.over, lost: to, gained: from })
    else if (removes) changes.push({ id, ino: op.over, lost: to, discarded: replaces ? undefined : file })
  }
  return changes
}

function nameIn(dir: number, name: Buffer): Name {
  return { dir, name: name.toString('latin1') }
}

export class NameChanges {
  readonly #timeline: Timeline
  readonly #ops: Pick<UnsettledOps, 'opOf'>
  readonly #byInode = new Map<number, NameChange[]>()
  /** For each log, the first entry that has not been read. */
  readonly #nextSeqs = new Map<number, number>()

  constructor(timeline: Timeline, ops: Pick<UnsettledOps, 'opOf'>) {
    this.#timeline = timeline
    this.#ops = ops
  }

  /** Reads one more entry. Returns false if the index is up to date. */
  readEntry(): boolean {
    for (const inc of this.#timeline.incarnations()) {
      const entry = this.#timeline.find(inc, Math.max(this.#nextSeqs.get(inc) ?? 0, this.#timeline.first(inc)!.seq))
      if (!entry) continue
      const first = inc * INO_HIGH + entry.first
      for (let id = first; id < first + entry.count; id++) {
        for (const change of nameChangesOf(this.#ops.opOf(id)!, id)) {
          const known = this.#byInode.get(change.ino)
          if (known) known.push(change)
          else this.#byInode.set(change.ino, [change])
        }
      }
      this.#nextSeqs.set(inc, entry.seq + 1)
      return true
    }
    return false
  }

  of(ino: number): NameChange[] {
    return this.#byInode.get(ino)?.filter(({ id }) => this.#timeline.findOp(id)) ?? []
  }

  clear(): void {
    this.#byInode.clear()
    this.#nextSeqs.clear()
  }
}
