/** An index of the ops around a merge. It tells which ops were concurrent, and what each did as its own device saw it. */
import type { Time } from '../clock.js'
import { isTidying, type Facts, type Succession } from '../log/facts.js'
import {
  INO_HIGH,
  type CreateOp,
  type LinkOp,
  type Op,
  type RenameOp,
  type SetAttrOp,
  type XattrOp,
} from '../log/ops.js'
import type { Vector } from '../log/version-vector.js'
import { firstKnowing, hasSeen, logOf, type Order } from '../replica/concurrency.js'
import { plainName } from '../tree/conflict-name.js'
import type { Tree } from '../tree/tree.js'
import { nameChangesOf, type Name, type NameChange } from '../vfs/superseded/name-changes.js'

export type { Name, NameChange }

/** A change that has taken one name from a file or folder, and given it another. */
export type Move = NameChange & { lost: Name; gained: Name }

/** With the op `id`, a new file has taken the name `place` from its predecessor. */
export interface Step extends Succession {
  id: number
  place: Name
}

/** The op `id` has replaced the version `base`, of the time `mtime`, without its program having opened it. */
export interface Overwrite {
  id: number
  base: number
  mtime: Time
}

export class RecentOps {
  /** By inode, the last op that has removed one of its names. */
  readonly removals = new Map<number, number>()
  /** By inode, the op that has created it. */
  readonly creations = new Map<number, number>()
  /** The names that were removed, or that another file has been renamed over. */
  readonly discards: { id: number; ino: number; lost: Name }[] = []
  readonly #order: Order
  readonly #tree: Tree
  /** For each log, the first entry that has not been read. */
  readonly #nextSeqs: Vector
  readonly #writes = new Map<number, number[]>()
  readonly #changes = new Map<number, NameChange[]>()
  /** By folder and name, the ops that have given a file that name, or the name of a conflict copy of it. */
  readonly #fillings = new Map<string, number[]>()
  /** By folder and name, the changes that have taken the name from a file. */
  readonly #losses = new Map<string, NameChange[]>()
  readonly #stepsFrom = new Map<number, Step[]>()
  readonly #stepsTo = new Map<number, Step[]>()
  readonly #attributeOps = new Map<number, { id: number; op: SetAttrOp | XattrOp }[]>()
  readonly #overwrites = new Map<number, Overwrite[]>()
  readonly #appends = new Set<number>()
  readonly #facts = new Map<number, Facts>()

  /** It reads from the start of the `window` to the end of the logs. Other logs may have a review of the same ops. */
  constructor(order: Order, tree: Tree, window: Vector) {
    this.#order = order
    this.#tree = tree
    this.#nextSeqs = new Map(window)
    for (const inc of order.timeline.incarnations())
      if (!window.has(inc)) this.#nextSeqs.set(inc, firstKnowing(order, inc, window))
  }

  /** Reads one more entry. Returns false if the index is up to date. */
  readEntry(): boolean {
    const { timeline, unsettled } = this.#order
    for (const inc of timeline.incarnations()) {
      const entry = timeline.find(inc, Math.max(this.#nextSeqs.get(inc) ?? 0, timeline.first(inc)!.seq))
      if (!entry) continue
      const first = inc * INO_HIGH + entry.first
      for (let id = first; id < first + entry.count; id++) this.#read(unsettled.opOf(id)!, id)
      this.#nextSeqs.set(inc, entry.seq + 1)
      return true
    }
    return false
  }

  /** The files and folders whose names have changed. */
  get renamed(): number[] {
    return [...this.#changes.keys()]
  }

  /** The files and folders that have got content or a name. */
  get written(): number[] {
    return [...this.#writes.keys()]
  }

  /** The ops that have given a file or folder content or a name. */
  writesTo(ino: number): readonly number[] {
    return this.#writes.get(ino) ?? []
  }

  /** In the order of their ops. */
  changesOf(ino: number): NameChange[] {
    return this.#changes.get(ino)?.toSorted((a, b) => this.compare(a.id, b.id)) ?? []
  }

  /** The moves of a file by people, in their order. A new hard link and the removal of another one are a move too. */
  movesOf(ino: number): Move[] {
    const changes = this.changesOf(ino).filter(({ id }) => !this.isTidying(id))
    return changes.flatMap((change, i) => {
      if (isMove(change)) return change
      const { id, lost, discarded } = change
      const link = changes.slice(0, i).findLast((one) => logOf(one.id) === logOf(id))
      const gained = link?.lost ? undefined : link?.gained
      return lost && gained && !discarded && !this.isSame(lost, gained) ? { id, ino, lost, gained } : []
    })
  }

  /** In the order of their ops. */
  overwritesOf(ino: number): Overwrite[] {
    return this.#overwrites.get(ino)?.toSorted((a, b) => this.compare(a.id, b.id)) ?? []
  }

  /** Whether the op `id` has changed a name of this file or folder. */
  isNaming(ino: number, id: number): boolean {
    return this.#changes.get(ino)?.some((change) => change.id === id) ?? false
  }

  /** The changes of a file's attributes that the op `by` had not seen, in their order. */
  attributesUnseenBy(ino: number, by: number): (SetAttrOp | XattrOp)[] {
    const unseen = this.#attributeOps.get(ino)?.filter(({ id }) => !this.hasSeen(by, id)) ?? []
    return unseen.sort((a, b) => this.compare(a.id, b.id)).map(({ op }) => op)
  }

  /** The changes of a file's attributes by people that are concurrent with the op `other`. */
  attributesBeside(ino: number, other: number): (SetAttrOp | XattrOp)[] {
    const all = this.#attributeOps.get(ino) ?? []
    return all.flatMap(({ id, op }) => (!this.isTidying(id) && this.areConcurrent(id, other) ? op : []))
  }

  isAppend(id: number): boolean {
    return this.#appends.has(id)
  }

  factsOf(id: number): Facts | undefined {
    return this.#facts.get(id)
  }

  /** Whether dfs has made the op to tidy up (lib/log/facts.ts). */
  isTidying(id: number): boolean {
    return isTidying({ facts: this.factsOf(id) })
  }

  /** The files that others have succeeded, each before its own predecessor. */
  get succeeded(): number[] {
    const firsts = [...this.#stepsFrom.keys()].map((ino) => this.stepsFrom(ino)[0])
    return firsts.sort((a, b) => this.compare(b.id, a.id)).map(({ predecessor }) => predecessor)
  }

  /** The successions in which this file is the predecessor, in the order of their ops. */
  stepsFrom(ino: number): Step[] {
    return this.#stepsFrom.get(ino)?.toSorted((a, b) => this.compare(a.id, b.id)) ?? []
  }

  /** The successions in which this file is the new one. */
  stepsTo(ino: number): readonly Step[] {
    return this.#stepsTo.get(ino) ?? []
  }

  /** The file and its predecessors, as far as `isFollowed` accepts the steps between them. */
  lineageOf(ino: number, isFollowed: (step: Step) => boolean): number[] {
    const found = new Set([ino])
    for (const one of found) for (const step of this.stepsTo(one)) if (isFollowed(step)) found.add(step.predecessor)
    return [...found]
  }

  /** Negative if the op `a` comes before `b`. */
  compare(a: number, b: number): number {
    return this.#order.timeline.compareOps(a, b)
  }

  /** Whether the op `id` was made with knowledge of the op `other`. */
  hasSeen(id: number, other: number): boolean {
    return hasSeen(this.#order, id, other)
  }

  areConcurrent(a: number, b: number): boolean {
    return !this.hasSeen(a, b) && !this.hasSeen(b, a)
  }

  /** Whether a device that knew of the op `id` has put a file or a conflict copy at this name. */
  isFilledAfter(place: Name, id: number): boolean {
    return this.#fillings.get(this.#keyOf(place))?.some((filling) => this.hasSeen(filling, id)) ?? false
  }

  /** The changes that have taken this name from a file. */
  lossesAt(place: Name): NameChange[] {
    return this.#losses.get(this.#keyOf(place))?.filter(({ lost }) => this.isSame(lost, place)) ?? []
  }

  isSame(a: Name | undefined, b: Name): boolean {
    return a?.name === b.name && this.#tree.rows.resolve(a.dir) === this.#tree.rows.resolve(b.dir)
  }

  #read(op: Op, id: number): void {
    if ('facts' in op && op.facts) this.#facts.set(id, op.facts)
    if (op.type === 'xattr' || (op.type === 'setattr' && (op.mode ?? op.uid ?? op.gid) !== undefined))
      add(this.#attributeOps, op.ino, { id, op })
    if (op.type === 'content' && op.facts?.overwritten)
      add(this.#overwrites, op.ino, { id, base: op.base, mtime: op.facts.overwritten })
    if (op.type === 'content' && op.appends) this.#appends.add(id)
    const step = this.#stepOf(op, id)
    if (step) add(this.#stepsFrom, step.predecessor, step)
    if (step) add(this.#stepsTo, step.ino, step)
    for (const change of nameChangesOf(op, id)) {
      if (!change.lost && !change.gained) continue
      add(this.#changes, this.#tree.rows.resolve(change.ino), change)
      if (change.lost) add(this.#losses, this.#keyOf(change.lost), change)
      if (change.gained) this.#named(change.ino, change.gained, id)
    }
    if (op.type === 'create') this.creations.set(op.ino, id)
    else if (op.type === 'unlink') this.#discarded(op.ino, op.parent, op.name, id)
    else if (op.type === 'rename' && op.over && !op.exchange) this.#discarded(op.over, op.newParent, op.newName, id)
    if (op.type === 'create') this.#named(op.ino, { dir: op.parent, name: op.name.toString('latin1') }, id)
    else if (op.type === 'unlink') this.removals.set(this.#tree.rows.resolve(op.ino), id)
    else if (op.type === 'content' && !op.unnamed) add(this.#writes, op.ino, id)
  }

  #stepOf(op: Op, id: number): Step | undefined {
    if (op.type !== 'create' && op.type !== 'link' && op.type !== 'rename') return undefined
    const succession = op.facts?.succession ?? this.#possibleSuccession(op)
    if (!succession) return undefined
    const isAtNewName = op.type === 'rename' && op.ino === succession.ino
    const [dir, name] = isAtNewName ? [op.newParent, op.newName] : [op.parent, op.name]
    return { ...succession, id, place: { dir, name: name.toString('latin1') } }
  }

  /** An op without the fact may still be a save: one of an earlier release, or one that was interrupted by a restart. */
  #possibleSuccession(op: CreateOp | LinkOp | RenameOp): Succession | undefined {
    const isNew = this.creations.has(op.ino) && !this.#changes.has(op.ino)
    const over = op.type === 'rename' && !op.exchange && isNew ? op.over : 0
    const predecessor = op.basis?.replaces?.ino ?? over
    return predecessor && predecessor !== op.ino && !isTidying(op)
      ? { ino: op.ino, predecessor, isSave: false }
      : undefined
  }

  #discarded(ino: number, dir: number, name: Buffer, id: number): void {
    this.discards.push({ id, ino, lost: { dir, name: name.toString('latin1') } })
  }

  #named(ino: number, place: Name, id: number): void {
    add(this.#fillings, this.#keyOf(place), id)
    add(this.#writes, this.#tree.rows.resolve(ino), id)
  }

  #keyOf({ dir, name }: Name): string {
    const plain = name.includes('(') ? plainName(bytesOf(name)).toString('latin1') : name
    return `${this.#tree.rows.resolve(dir)}/${plain}`
  }
}

export function isMove(change: NameChange): change is Move {
  return change.lost !== undefined && change.gained !== undefined
}

export function bytesOf(name: string): Buffer {
  return Buffer.from(name, 'latin1')
}

function add<K, T>(map: Map<K, T[]>, key: K, item: T): void {
  const known = map.get(key)
  if (known) known.push(item)
  else map.set(key, [item])
}
