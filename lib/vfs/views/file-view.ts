/**
 * One open file and its companions, as the programs of this device see them (docs/reference/locks.md).
 *
 *   shared   the programs work on inodes of the tree
 *   frozen   other devices have changed those inodes, and the programs continue on clones of their version
 *
 * A frozen view thaws when nothing depends on it any more. If a program writes first, the view is published instead:
 * the clones become files of the drive and take the names, and the other device's version becomes a conflict copy. A
 * view whose file loses its name that way follows the file, and never takes the name back, so two devices cannot fight
 * over it.
 *
 * Invariant: a companion of this device is beside the version of the main file that it was written for.
 */
import type { Files } from '../../file/files.js'
import { MAX_NAME_BYTES } from '../../limits.js'
import type { Op } from '../../log/ops.js'
import type { Replica } from '../../replica/replica.js'
import { COMPANIONS, JOURNALS, SHARED_MEMORY, withSuffix, type Suffix } from '../../tree/companions.js'
import { isConflictName } from '../../tree/conflict-name.js'
import { isUnchanged } from '../../tree/content-mark.js'
import { NEVER_LINKED, ROOT_INO, type Inode } from '../../tree/inode.js'
import type { Tree } from '../../tree/tree.js'
import type { Posix } from '../posix.js'
import type { Diverging } from '../watchers.js'
import type { Place, Snapshot, ViewTree } from './view-tree.js'

/** A private inode. `of` is its original. A companion that was created while the view was frozen has none. */
export interface Clone {
  inode: Inode
  of?: Omit<Snapshot, 'mtime' | 'extents'>
}

export type Members<T> = Map<Suffix, T>

export interface FileViewHost {
  readonly files: Files
  readonly replica: Replica
  readonly posix: Pick<Posix, 'watchers' | 'forget'>
}

const ALL_SUFFIXES = ['', ...COMPANIONS] as const

export class FileView {
  /** The number under which programs know the main file. It never changes. */
  readonly node: number
  /** All members while the view is frozen; otherwise at most the shared memory, which is never published. */
  readonly #clones: Members<Clone> = new Map()
  isLocked = false
  /** A program has locked the file, or it has a journal, so programs may keep companions and find them by name. */
  hasCompanions = false
  /** SQLite has locked it, and would apply any journal that it finds under the file's name. */
  isDatabase = false
  /** The view is frozen, and the file in the tree does not descend from the frozen version. */
  isDiverged = false
  /** A program here had removed the file when another device last wrote to it. */
  wasRemovedHere = false
  /** `shown`: where programs look for the file. `home`: where the tree has it, or had it when the view froze. */
  #names: { shown: Place; home: Place } | undefined
  readonly #host: FileViewHost
  readonly #tree: ViewTree

  constructor(host: FileViewHost, tree: ViewTree, node: number) {
    this.#host = host
    this.#tree = tree
    this.node = node
  }

  get clones(): ReadonlyMap<Suffix, Clone> {
    return this.#clones
  }

  /** The inode that programs read and write. Undefined once it is gone. */
  get main(): Inode | undefined {
    return this.#host.replica.tree.get(this.#tree.nodes.inodeOf(this.node))
  }
  /** The inode that other devices know the file by. It differs from `main` while the view is frozen. */
  get original(): Inode | undefined {
    return this.clones.get('')?.of?.inode ?? this.main
  }
  get isFrozen(): boolean {
    return this.clones.has('')
  }
  /** The clone of a file that was removed on purpose is never published. */
  get isScratch(): boolean {
    return this.wasRemovedHere && this.isFrozen && this.#names === undefined
  }
  get isOpen(): boolean {
    return (this.#host.files.find(this.#tree.nodes.inodeOf(this.node))?.opens ?? 0) > 0
  }
  get isRedirected(): boolean {
    return this.#names !== undefined && this.#names.shown !== this.#names.home
  }

  /** See Diverging. */
  get divergence(): Diverging['divergence'] {
    if (this.clones.size === 0 && !this.isRedirected) return undefined
    const members = [...this.clones.values()].flatMap(({ inode, of }) => (of ? [inode, of.inode] : [inode]))
    const main = this.isRedirected ? [this.#tree.nodes.inodeOf(this.node)] : []
    const places = [...new Set(this.#names && [this.#names.shown, this.#names.home])]
      .flatMap((place) => ALL_SUFFIXES.map((suffix) => beside(place, suffix)))
      .filter(({ name }) => name.length <= MAX_NAME_BYTES)
    return { inos: [...main, ...members.map(({ ino }) => ino)], places }
  }

  /** Undefined if the file has no name. A rename or removal that was not followed ends a redirection. */
  get names(): { shown: Place; home: Place } | undefined {
    const { main } = this
    if (this.isFrozen || (this.#names && this.#tree.fileAt(this.#names.home) === main)) return this.#names
    if (this.isRedirected) this.tellNames()
    const home = main && this.#tree.placeOf(main)
    return (this.#names = home && { shown: home, home })
  }

  /** The members in the tree, for a view that is not frozen. */
  members(): Members<Inode> {
    const { main, names } = this
    const members: Members<Inode> = new Map(main && [['', main]])
    for (const suffix of names && this.hasCompanions ? COMPANIONS : []) {
      const inode = this.clones.has(suffix) ? undefined : this.#tree.fileAt(names!.home, suffix)
      if (inode && this.includes(suffix)) members.set(suffix, inode)
    }
    return members
  }

  /** Whether the name with this suffix belongs to the view. It does not if an ordinary file has it. */
  includes(suffix: Suffix): boolean {
    if (!this.hasCompanions) return false
    if (this.isDatabase || this.clones.has(suffix) || !this.#names) return true
    const place = beside(this.#names.home, suffix)
    const there = this.#tree.fileAt(place)
    return !there || !this.#host.replica.tree.companions.isOrdinary(there, place.dir, place.name)
  }

  /** SQLite may take its first lock long after it has opened a file, and then needs the journal of its version. */
  noticeJournals(): void {
    const home = this.hasCompanions || this.isFrozen ? undefined : this.names?.home
    if (!home) return
    this.hasCompanions = JOURNALS.some((suffix) => {
      const [there, { dir, name }] = [this.#tree.fileAt(home, suffix), beside(home, suffix)]
      return there !== undefined && !this.#host.replica.tree.companions.isOrdinary(there, dir, name)
    })
  }

  /** Returns a predicate for ops that write to a member, or change which inode a member's name refers to. */
  touchedBy(): (op: Op) => boolean {
    const { rows } = this.#host.replica.tree
    const inos = new Set([...this.members().values()].map(({ ino }) => ino))
    const home = this.names?.home
    const isMember = (dir: number, name: Buffer) =>
      home !== undefined &&
      rows.resolve(dir) === rows.resolve(home.dir) &&
      ALL_SUFFIXES.some((suffix) => name.equals(withSuffix(home.name, suffix)))
    return (op) => {
      if (op.type === 'content') return inos.has(op.ino)
      if (op.type === 'rename' && isMember(op.newParent, op.newName)) return true
      return 'parent' in op && (inos.has(op.ino) || isMember(op.parent, op.name))
    }
  }

  /** Whether this device has written a journal that is still there. */
  get hasOwnJournal(): boolean {
    const members = this.members()
    return JOURNALS.some((suffix) => {
      const journal = members.get(suffix)
      return journal !== undefined && journal.size > 0 && this.#tree.isOwn(journal)
    })
  }

  /** This device's rollback journal, if it has since written to the database. Only the commit may be left to do. */
  get journalToCommit(): Inode | undefined {
    const { main } = this
    const journal = this.isDatabase && !this.isFrozen ? this.members().get('-journal') : undefined
    if (!main || !journal?.stored.size || main.version < journal.version) return undefined
    return this.#tree.isOwn(main) && this.#tree.isOwn(journal) ? journal : undefined
  }

  /** Pinned inodes keep their objects in the tree's cache, so a clone's are always current. */
  setClone(suffix: Suffix, clone: Clone | undefined): void {
    const old = this.#clones.get(suffix)
    for (const inode of [old?.inode, old?.of?.inode]) if (inode) inode.pins--
    for (const inode of [clone?.inode, clone?.of?.inode]) if (inode) inode.pins++
    if (clone) this.#clones.set(suffix, clone)
    else this.#clones.delete(suffix)
    this.#host.posix.watchers.diverged(this)
  }

  /** Moves programs to clones of these snapshots. If the main file is among them, the view is frozen. */
  freeze(snapshots: Members<Snapshot>): void {
    for (const [suffix, snapshot] of snapshots) {
      const { inode, version, size, mergedEdits, isOwn } = snapshot
      const clone = this.#tree.clone(snapshot)
      this.#tree.move(inode, clone)
      this.setClone(suffix, { inode: clone, of: { inode, version, size, mergedEdits, isOwn } })
    }
    this.tellNames()
  }

  /** Freezes a file that another device has removed from `place`, in order to publish it there. */
  freezeRemoved(snapshot: Snapshot, place: Place): void {
    this.#names = { shown: place, home: place }
    this.freeze(new Map([['', snapshot]]))
  }

  /** Shows the file and its companions under a name that it had when it was opened. */
  showAt(shown: Place): void {
    const home = this.names?.home
    if (!home || isSamePlace(shown, home)) return
    this.#names = { shown, home }
    this.tellNames()
  }

  /**
   * A merge may have moved the main file. Moves this device's companions beside it; `before` are the members as they
   * were.
   */
  follow(before: Members<Snapshot>): void {
    const { main } = this
    if (!main || !this.#names || this.#tree.fileAt(this.#names.home) === main) return
    const own = JOURNALS.flatMap((suffix) => (before.get(suffix)?.isOwn ? [{ suffix, ...before.get(suffix)! }] : []))
    const { shown } = this.#names
    this.#host.replica.localLog.whenReady(() => this.#moveHome(main, own, shown))
  }

  #moveHome(main: Inode, own: (Snapshot & { suffix: Suffix })[], shown: Place): void {
    if (own.length > 0 || this.#host.files.find(main.ino)?.writers) this.#tree.nameAgain(main)
    const home = this.#tree.placeOf(main)
    if (!home) return
    for (const journal of own) {
      const from = this.#tree.hasChanged(journal) ? undefined : this.#tree.placeOf(journal.inode)
      const isThere = this.#tree.fileAt(home, journal.suffix) === journal.inode
      if (from && !isThere) this.#tree.displace(journal.inode, from, beside(home, journal.suffix))
    }
    const isKept = this.isLocked || (this.isOpen && this.#host.replica.tree.rows.conflicts.has(main.ino))
    this.#names = { shown: isKept && !isSamePlace(shown, home) ? shown : home, home }
    this.tellNames(shown)
  }

  /** Whether the tree has this inode as the member with `suffix`; for undefined, whether it has none. */
  isAtHome(suffix: Suffix, inode: Inode | undefined): boolean {
    return (this.#names && this.includes(suffix) ? this.#tree.fileAt(this.#names.home, suffix) : undefined) === inode
  }

  /** Makes the clones files of the drive. The log must not be held. Throws if the store has stopped. */
  publish(): void {
    const { tree, journal } = this.#host.replica
    const main = this.clones.get('')!
    const clones = [...this.clones].filter(([suffix]) => suffix !== SHARED_MEMORY)
    const names = this.#names
    const hasHome = names !== undefined && (tree.get(names.home.dir)?.nlink ?? 0) > 0
    const near = hasHome
      ? names.home
      : { dir: folderLeftOf(tree, names?.home.dir ?? ROOT_INO), name: names?.home.name ?? Buffer.from('recovered') }
    const original = main.of?.inode.nlink ? main.of.inode : this.#tree.fileAt(near)
    for (const [, { inode }] of clones) this.#tree.keepPrivate(inode, original, hasHome ? near.dir : undefined)
    // Large files take several entries. The names change in one, so that no device sees half of them.
    const staged = this.#tree.freeHome(near, main.inode)
    const places = new Map(
      clones.map(([suffix, { inode }]) => [suffix, this.#tree.introduce(inode, beside(staged, suffix))]),
    )
    let home = near
    journal.together(() => {
      if (!hasHome || isConflictName(home.name)) {
        // A rename would take it off the list of conflicts. Displaced, it gets a free name and is listed.
        this.#removeSuperseded(main)
        this.#tree.vacate(places.get('')!)
        // An empty file equals the placeholder that displaced it, so the merge has taken its name.
        this.#tree.nameAgain(main.inode)
        home = this.#tree.placeOf(main.inode)!
        places.delete('')
      }
      for (const [suffix, clone] of this.clones)
        if (suffix !== '' && !this.#hasOtherDatabase(clone)) this.#removeSuperseded(clone)
      const theirs = places.has('') ? this.#tree.fileAt(home) : undefined
      const theirJournals = JOURNALS.filter((suffix) => {
        const there = this.includes(suffix) ? this.#tree.fileAt(home, suffix) : undefined
        return there !== undefined && !clones.some(([, { inode }]) => inode === there)
      })
      const isNeeded =
        theirs && theirJournals.some((suffix) => this.#belongsTo(this.#tree.fileAt(home, suffix)!, theirs))
      this.#removeSuperseded(main, isNeeded ? theirs : undefined)
      this.#removeWithoutLog(main)
      // If an equal file displaced it, their file would be dropped, although its journal makes it a different database.
      if (isNeeded) this.#tree.vacate(home)
      for (const suffix of theirJournals) this.#tree.vacate(beside(home, suffix))
      for (const [suffix, { inode }] of clones) {
        if (places.has(suffix)) this.#tree.displace(inode, places.get(suffix)!, beside(home, suffix))
        this.setClone(suffix, undefined)
      }
    })
    journal.commit()
    this.isDiverged = false
    const now = this.#tree.fileAt(home) === main.inode ? home : this.#tree.placeOf(main.inode)!
    this.#names = { shown: names && this.hasCompanions && this.isOpen ? names.shown : now, home: now }
    for (const [, { of }] of clones) if (of) this.#tellContent(of.inode)
    this.tellNames(names?.shown)
  }

  #belongsTo(journal: Inode, main: Inode): boolean {
    return journal.size > 0 && !this.#tree.pairs.isForeign(main, journal)
  }

  /** Whether another device has given the original of a journal a new copy of its database, which needs it. */
  #hasOtherDatabase({ of }: Clone): boolean {
    const database = of?.inode.nlink ? this.#tree.pairs.locate(of.inode)?.database : undefined
    const main = this.clones.get('')!.of
    if (!database || !main || database.version === main.version) return false
    return this.#host.replica.tree.rows.pairs.verdict(database, of!.inode) === 'paired'
  }

  /** Removes this device's version of a member from the tree, because the clone has the same content. */
  #removeSuperseded({ of }: Clone, except?: Inode): void {
    if (!of?.isOwn) return
    for (const copy of this.#tree.copiesOf(of)) this.#tree.remove(copy)
    if (of.inode !== except && isUnchanged(of)) this.#tree.remove(of.inode)
  }

  /**
   * Removes the conflict copies of another device's version whose write-ahead log this device has continued. They hold
   * nothing that the clones lack, and are corrupt without that log if a checkpoint had begun.
   */
  #removeWithoutLog({ of }: Clone): void {
    if (!of || of.isOwn || !this.clones.get('-wal')?.of?.isOwn) return
    const { pairs } = this.#host.replica.tree.rows
    for (const copy of this.#tree.copiesOf(of))
      if (pairs.journalsOf(copy).every(({ nlink }) => nlink === 0)) this.#tree.remove(copy)
  }

  /** Moves programs to a clone of the shared memory, and removes any conflict copy of it. */
  keepSharedMemory(snapshot: Snapshot): void {
    this.freeze(new Map([[SHARED_MEMORY, snapshot]]))
    const clone = this.clones.get(SHARED_MEMORY)!
    this.#host.replica.localLog.whenReady(() => this.#removeSuperseded(clone))
  }

  /** Moves programs back to the inodes of the tree, if that is possible now. The main file must not be locked. */
  thaw(): void {
    const { files } = this.#host
    const main = this.clones.get('')
    if (!main?.of || [...this.clones].some(([suffix, { inode }]) => suffix !== '' && files.find(inode.ino))) return
    // A program that may write could still have pages of its version in memory.
    if (this.isDiverged && files.find(main.inode.ino)?.writers) return
    const { inode } = main.of
    // Two states of one file cannot be joined, and a removed file would lose what is written next.
    if (inode.nlink === 0 || files.find(inode.ino) || files.find(main.inode.ino)?.isDirty) return
    this.#tree.move(main.inode, inode)
    this.#drop()
    this.#tellContent(inode, main.inode.size)
    if (this.hasCompanions) this.follow(new Map())
  }

  /** The last handle is closed: the names show the tree again. */
  close(): void {
    this.#drop()
    if (this.#names) this.#names = { shown: this.#names.home, home: this.#names.home }
  }

  /** Drops the clones. Each is deleted once nothing refers to it. */
  #drop(): void {
    const clones = [...this.clones.values()]
    if (clones.length > 0 || this.isRedirected) this.tellNames()
    const original = this.clones.get('')?.of?.inode
    for (const suffix of [...this.clones.keys()]) this.setClone(suffix, undefined)
    this.isDiverged = false
    if (original) this.#host.posix.watchers.events.written(original.ino)
    for (const { inode } of clones) if (inode.flags & NEVER_LINKED) this.#host.posix.forget(inode.ino)
  }

  /** Invalidates the names of all members in the kernels' caches. */
  tellNames(formerly?: Place): void {
    this.#host.posix.watchers.diverged(this)
    const places = new Set([formerly, this.#names?.shown, this.#names?.home].flatMap((place) => place ?? []))
    for (const place of places) {
      for (const suffix of this.hasCompanions ? ALL_SUFFIXES : ['' as const]) {
        const { dir, name } = beside(place, suffix)
        if (name.length <= MAX_NAME_BYTES) this.#host.posix.watchers.tell(null, (w) => w.entryChanged(dir, name))
      }
    }
  }

  #tellContent({ ino, size }: Inode, sizeBefore = size): void {
    this.#host.posix.watchers.tell(null, (w) => w.inodeChanged(ino, 0, 0, size < sizeBefore, sizeBefore))
  }
}

export function beside({ dir, name }: Place, suffix: Suffix): Place {
  return { dir, name: withSuffix(name, suffix) }
}

function isSamePlace(a: Place, b: Place): boolean {
  return a.dir === b.dir && a.name.equals(b.name)
}

/** The nearest folder above a removed one that still exists. Any higher one could show a private name to more users. */
function folderLeftOf(tree: Tree, removed: number): number {
  const seen = new Set<number>()
  for (let dir = removed; !seen.has(dir); dir = tree.rows.resolve(tree.rows.orphan(dir)?.parent ?? ROOT_INO)) {
    if (tree.get(dir)?.nlink) return dir
    seen.add(dir)
  }
  return ROOT_INO
}
