/** Reapplies the removals, moves and links of a device that has resynced (rebase.ts), to inodes that both sides have. */
import type { FactualOp } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import { splitJournal } from '../tree/companions.js'
import { conflictName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Outcome, Tree } from '../tree/tree.js'
import type { FormerIndex } from './former-index.js'
import type { Place, UnsharedChanges } from './unshared-changes.js'

export interface Name extends Place {
  /** The op that has placed the name. */
  op: number
}

interface Move {
  ino: number
  from: Name
  to: Place
}

export interface ReappliedNamesHost {
  readonly old: FormerIndex
  readonly replica: Replica
  readonly changes: UnsharedChanges
  readonly submit: (op: FactualOp) => Outcome
}

/** Inodes have their numbers in the new index, unless a comment says otherwise. */
export class ReappliedNames {
  readonly #host: ReappliedNamesHost
  /** The names that were asked for. Renames keep them current. */
  readonly #names = new Map<number, Name[]>()
  /** The inodes that are yet to be renamed or removed, each with its former number. */
  readonly #pending = new Map<number, number>()

  constructor(host: ReappliedNamesHost) {
    this.#host = host
  }

  /** Call it when the changes have been gathered. */
  notePending(): void {
    const { old, changes } = this.#host
    for (const [was, { isNamed }] of changes.touched) {
      const inode = isNamed ? old.now(was) : undefined
      if (inode) this.#pending.set(inode.ino, was)
    }
  }

  of(ino: number): Name[] {
    const { tree } = this.#host.replica
    if (!this.#names.has(ino)) this.#names.set(ino, namesOf(tree, tree.get(ino)))
    return this.#names.get(ino)!
  }

  /** The inode keeps its names after all. */
  stays(ino: number): void {
    this.#pending.delete(ino)
  }

  lookup(parent: number, name: Buffer): Inode | undefined {
    const { tree } = this.#host.replica
    const dir = tree.get(parent)
    const ino = dir?.isDir ? tree.lookup(dir, name) : 0
    return ino === 0 ? undefined : tree.get(ino)
  }

  freeName(parent: number, name: Buffer): Buffer {
    return this.lookup(parent, name) ? this.conflictName(parent, name) : name
  }

  /** `name`, or a conflict name if a journal of that name would belong to a database. */
  nameWithoutDatabase(parent: number, name: Buffer): Buffer {
    const { deviceName, clock } = this.#host.replica
    const isTaken = (one: Buffer): boolean =>
      [one, splitJournal(one)?.stem].some((other) => other && this.lookup(parent, other))
    return isTaken(name) ? conflictName(name, deviceName, clock.nowMs() / 1000, isTaken) : name
  }

  conflictName(parent: number, name: Buffer): Buffer {
    const { deviceName, clock } = this.#host.replica
    return conflictName(name, deviceName, clock.nowMs() / 1000, (free) => this.lookup(parent, free) !== undefined)
  }

  /** Removes the files and the empty directories among these. */
  remove(inos: readonly number[]): void {
    const { tree } = this.#host.replica
    const dirs = inos.filter((ino) => tree.get(ino)?.isDir)
    for (const ino of inos) if (!tree.get(ino)?.isDir) this.#remove(ino)
    // Each pass empties the directories of the next one.
    while (dirs.filter((ino) => this.#remove(ino)).length > 0);
  }

  #remove(ino: number): boolean {
    const { replica, submit } = this.#host
    const { tree, clock } = replica
    const inode = tree.get(ino)
    if (!inode?.nlink) return false
    return this.of(ino)
      .map(({ parent, name }) => submit({ type: 'unlink', parent, name, ino, dir: inode.isDir, time: clock.now() }))
      .includes('')
  }

  /** Gives each inode the wanted names. */
  move(wanted: Iterable<[ino: number, places: Place[]]>): void {
    const { replica, submit } = this.#host
    const { tree, clock } = replica
    const moves: Move[] = []
    const links: (Place & { ino: number })[] = []
    for (const [ino, places] of wanted) {
      const names = this.of(ino)
      if (places.length === 0) {
        this.stays(ino)
        continue
      }
      const lost = names.filter((name) => !places.some((place) => isSame(place, name)))
      const gained = places.filter((place) => !names.some((name) => isSame(place, name)))
      while (lost.length > 0 && gained.length > 0) moves.push({ ino, from: lost.pop()!, to: gained.pop()! })
      for (const to of tree.get(ino)!.isDir ? [] : gained) links.push({ ino, ...to })
      for (const { parent, name } of lost) submit({ type: 'unlink', parent, name, ino, dir: false, time: clock.now() })
    }
    this.#renameAll(moves)
    for (const link of links) {
      this.vacate(link)
      if (!this.lookup(link.parent, link.name)) submit({ type: 'link', ...link, time: clock.now() })
    }
    this.#pending.clear()
  }

  #renameAll(moves: Move[]): void {
    const { tree } = this.#host.replica
    const isPossible = ({ ino, to }: Move): boolean => !tree.isWithin(tree.get(to.parent)!, tree.get(ino)!)
    while (moves.length > 0) {
      const free = moves.findIndex((move) => !this.lookup(move.to.parent, move.to.name) && isPossible(move))
      // Otherwise each waits for another, or for what others have put there.
      const [{ ino, from, to }] = moves.splice(free >= 0 ? free : Math.max(0, moves.findIndex(isPossible)), 1)
      this.vacate(to)
      this.#rename({ ino, from, to: { parent: to.parent, name: this.freeName(to.parent, to.name) } })
    }
  }

  #rename({ ino, from, to }: Move): void {
    const { replica, submit } = this.#host
    const names = { parent: from.parent, name: from.name, newParent: to.parent, newName: to.name }
    const outcome = submit({ type: 'rename', ...names, ino, over: 0, exchange: false, time: replica.clock.now() })
    if (outcome === '') Object.assign(from, to, { op: 0 })
  }

  /** Gives an inode a conflict name. */
  putAside(ino: number, from: Name): void {
    this.#rename({ ino, from, to: { parent: from.parent, name: this.conflictName(from.parent, from.name) } })
  }

  /** Whether a name that something else needs is about to become free, as in `mv a b; mkdir a`. */
  isLeaving({ parent, name }: Place): boolean {
    const { old, changes } = this.#host
    const was = this.#pending.get(this.lookup(parent, name)?.ino ?? 0) ?? 0
    const now = changes.touched.has(was) && old.now(was)
    if (!now) return false
    return Boolean(old.tree.get(was)?.nlink) || (now.isDir && changes.isRemovedHere(was))
  }

  /** Frees such a name ahead of time. */
  vacate(place: Place): void {
    if (!this.isLeaving(place)) return
    const { ino } = this.lookup(place.parent, place.name)!
    const from = this.of(ino).find((name) => isSame(name, place))
    if (from) this.putAside(ino, from)
  }
}

export function namesOf(tree: Tree, inode: Inode | undefined): Name[] {
  return (inode ? tree.rows.namesOf(inode) : []).map(({ parent, key, name, op }) => ({
    parent,
    name: tree.openName(key, name),
    op: Math.abs(op),
  }))
}

export function isSame(a: Place, b: Place): boolean {
  return a.parent === b.parent && a.name.equals(b.name)
}
