/**
 * Turns the changes of other devices into events. A ChangeSet has only the states before and after a batch of ops, so
 * the events are one sequence of steps that leads from the first to the second.
 */
import type { ChangeSet } from '../tree/changes.js'
import { ROOT_INO, S_IFDIR, S_IFMT } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { keyOf, written, type Entry, type Subject, type TreeEvent } from './tree-events.js'

/** A name that referred to the inode `was`, and now refers to `is`. Either may be 0. */
export interface Rebinding extends Entry {
  was: number
  is: number
}

/** Steps that depend on each other in a longer chain are treated like a cycle, which protects the stack. */
const MAX_DEPTH = 256

interface Slot extends Rebinding {
  /** The name from which `is` was moved here, and the name to which `was` has moved. */
  source?: Slot | undefined
  target?: Slot | undefined
  isVacated: boolean
  arrival: 'due' | 'begun' | 'done'
}

export function remoteEvents(tree: Tree, changes: ChangeSet, names: readonly Rebinding[]): TreeEvent[] {
  return new Sequence(tree, changes, names).events()
}

class Sequence {
  readonly #tree: Tree
  readonly #changes: ChangeSet
  readonly #slots = new Map<string, Slot>()
  /** By the inode that has gained the name. */
  readonly #arrivals = new Map<number, Slot>()
  /** The names that were vacated, by directory. */
  readonly #departures = new Map<number, Slot[]>()
  /** The inodes that have gained or lost a name, which also changes their ctime. */
  readonly #renamed = new Set<number>()
  /** The files whose content has been reported. */
  readonly #written = new Set<number>()
  readonly #events: TreeEvent[] = []

  constructor(tree: Tree, changes: ChangeSet, names: readonly Rebinding[]) {
    this.#tree = tree
    this.#changes = changes
    for (const name of names) this.#add(name)
    for (const [key, slot] of this.#slots) if (slot.was === slot.is) this.#slots.delete(key)
    this.#pairMoves()
  }

  events(): TreeEvent[] {
    for (const slot of this.#slots.values()) {
      this.#arrive(slot, 0)
      this.#vacate(slot, 0)
    }
    for (const ino of this.#changes.inodes.keys()) this.#compare(ino)
    return this.#events
  }

  /** Two directories that were merged count as one, so their names do not seem to move. */
  #add({ dir, name, was, is }: Rebinding): void {
    const { rows } = this.#tree
    const at = { dir: rows.resolve(dir), name }
    const key = keyOf(at)
    const slot = this.#slots.get(key) ?? { dir: at.dir, name, was: 0, is: 0, isVacated: false, arrival: 'due' }
    slot.was ||= rows.resolve(was)
    slot.is ||= rows.resolve(is)
    this.#slots.set(key, slot)
    this.#renamed.add(was).add(is)
  }

  #pairMoves(): void {
    const lost = new Map<number, Slot[]>()
    for (const slot of this.#slots.values()) {
      if (slot.was === 0) continue
      append(lost, slot.was, slot)
      append(this.#departures, slot.dir, slot)
    }
    for (const slot of this.#slots.values()) {
      if (slot.is === 0) continue
      this.#arrivals.set(slot.is, slot)
      slot.source = lost.get(slot.is)?.pop()
      if (slot.source) slot.source.target = slot
    }
  }

  /** Reports how the name got its inode, after the steps that must come first. */
  #arrive(slot: Slot, depth: number): void {
    if (slot.is === 0 || slot.arrival !== 'due' || depth > MAX_DEPTH) return
    slot.arrival = 'begun'
    const parent = this.#arrivals.get(slot.dir)
    if (parent) this.#arrive(parent, depth + 1)
    const subject = this.#subject(slot.is)
    const temporary = slot.source ? undefined : this.#temporaryName(slot.is)
    const mayReplace = !slot.target && !subject.isDir && !this.#subject(slot.was).isDir
    if (!mayReplace || !(slot.source ?? temporary)) this.#vacate(slot, depth + 1)
    if (!slot.source) this.#create(temporary ?? slot, subject)
    const from = slot.source ?? temporary
    if (from) {
      const replaced = slot.isVacated ? 0 : slot.was
      this.#events.push({ type: 'moved', from: entryOf(from), at: entryOf(slot), ...subject, replaced })
    }
    if (slot.source) slot.source.isVacated = true
    slot.isVacated = true
    slot.arrival = 'done'
  }

  /** Reports how the name lost its former inode. A move that is part of a cycle becomes a removal and a creation. */
  #vacate(slot: Slot, depth: number): void {
    if (slot.was === 0 || slot.isVacated) return
    if (slot.target) this.#arrive(slot.target, depth + 1)
    if (slot.isVacated) return
    slot.isVacated = true
    if (slot.target) slot.target.source = undefined
    else if (depth <= MAX_DEPTH)
      for (const child of this.#departures.get(slot.was) ?? []) this.#vacate(child, depth + 1)
    this.#events.push({ type: 'removed', at: entryOf(slot), ...this.#subject(slot.was) })
  }

  #create(at: Entry, subject: Subject): void {
    this.#events.push({ type: 'created', at: entryOf(at), ...subject })
    const inode = this.#tree.get(subject.ino)
    const isHardLink = inode && inode.nlink > 1 && this.#changes.inodes.get(inode.ino)
    if (!inode?.isFile || isHardLink) return
    this.#written.add(inode.ino)
    this.#events.push(...written(inode.ino))
  }

  /** The name under which a new inode was created and then renamed, if that name was free before and is free now. */
  #temporaryName(ino: number): Entry | undefined {
    const first = this.#changes.firstNames.get(ino)
    if (!first || this.#changes.dentries.get(first.parent)?.get(first.key)) return undefined
    const key = Buffer.from(first.key, 'latin1')
    if (this.#tree.rows.dentry(first.parent, key) !== 0 || !this.#tree.get(first.parent)?.nlink) return undefined
    if ((this.#arrivals.get(first.parent)?.arrival ?? 'done') !== 'done') return undefined
    return { dir: first.parent, name: this.#tree.openName(key, first.name) }
  }

  #compare(ino: number): void {
    const old = this.#changes.inodes.get(ino)
    const now = old && this.#tree.get(ino)
    if (!now || now.ino !== ino || now.nlink === 0 || this.#written.has(ino)) return
    // A write that arrives late can change what lies before the last append, which still gives the version.
    const mayDiffer = this.#changes.ranges.has(ino) && this.#tree.rows.appended.first(ino)?.isLoose === true
    const isWritten = now.isFile && (old.version !== now.version || old.size !== now.size || mayDiffer)
    if (isWritten) this.#events.push(...written(ino))
    // Writes and changes of names set the times too. The root's attributes also hold the drive's settings.
    const hasOwnTimes = !isWritten && !this.#changes.dentries.has(ino)
    const isTouched = old.mtime !== now.mtime || old.mtimeNs !== now.mtimeNs
    const hasNewCtime =
      (old.ctime !== now.ctime || old.ctimeNs !== now.ctimeNs) && !this.#renamed.has(ino) && ino !== ROOT_INO
    const hasNewAccess = old.mode !== now.mode || old.uid !== now.uid || old.gid !== now.gid
    if (hasNewAccess || (hasOwnTimes && (isTouched || hasNewCtime))) this.#events.push({ type: 'attributes', ino })
  }

  #subject(ino: number): Subject {
    const mode = ino === 0 ? 0 : ((this.#changes.inodes.get(ino) ?? this.#tree.get(ino))?.mode ?? 0)
    return { ino, isDir: (mode & S_IFMT) === S_IFDIR }
  }
}

function entryOf({ dir, name }: Entry): Entry {
  return { dir, name }
}

function append<T>(lists: Map<number, T[]>, key: number, item: T): void {
  const list = lists.get(key)
  if (list) list.push(item)
  else lists.set(key, [item])
}
