/**
 * Keeps files stable for the programs that have them open, on a drive whose changes are merged (docs/reference/locks.md).
 *
 * A file has a view from its first lock, or from the first conflict or removal while it is open for writing, until it is
 * closed. A database that was closed with a journal of this device beside it, as after a crash, keeps its view, even
 * across a restart: the table `guarded` lists the candidates.
 *
 * Views change the tree by ordinary ops only, so the merge still depends on log entries alone.
 */
import type { Timers } from '../../clock.js'
import type { ContentOp, Op } from '../../log/ops.js'
import type { CausalEngine } from '../../order/causal/engine.js'
import type { Arrived } from '../../order/engine.js'
import { logOf } from '../../replica/concurrency.js'
import type { ChangeSet } from '../../tree/changes.js'
import { SHARED_MEMORY, splitSuffix, type Suffix } from '../../tree/companions.js'
import { isConflictName, plainName } from '../../tree/conflict-name.js'
import { isUnchanged } from '../../tree/content-mark.js'
import { NEVER_LINKED, type Inode } from '../../tree/inode.js'
import { MinorFiles } from '../../tree/minor-files.js'
import type { Outcome } from '../../tree/tree.js'
import type { Posix } from '../posix.js'
import { DisplacedFiles } from './displaced-files.js'
import { beside, FileView, type Clone } from './file-view.js'
import { JournalReplays, type ReplaysHost } from './journal-replays.js'
import { guard } from './merge-guard.js'
import type { LastingTrades, NodeNumbers } from './node-numbers.js'
import { SliceEffects } from './slice-effects.js'
import { ViewTree, type Place } from './view-tree.js'
import { GuardedTable } from './guarded-table.js'

const TRADES = 'traded_nodes'

export interface FileViewsHost extends ReplaysHost {
  readonly keys: { readonly canWrite: boolean }
  readonly timers: Timers
  readonly posix: Pick<Posix, 'watchers' | 'forget' | 'introduce' | 'holders' | 'content'>
}

/** The target of a name that programs see differently from the tree: another name, or a private member of a view. */
export type Shown =
  | { kind: 'redirected'; view: FileView; place: Place }
  | { kind: 'private'; view: FileView; suffix: Suffix; inode: Inode | undefined }

export class FileViews {
  readonly #host: FileViewsHost
  readonly #engine: CausalEngine
  readonly #tree: ViewTree
  readonly #byNode = new Map<number, FileView>()
  /** The views that have clones or are redirected. */
  readonly #special = new Set<FileView>()
  readonly #databases = new Set<FileView>()
  /** The inode under which each view is in the table `guarded`. */
  readonly #stored = new Map<FileView, number>()
  /** The former names of files that another device removed or replaced while they were open for writing here. */
  readonly #removedFrom = new Map<number, Place>()
  readonly #displaced: DisplacedFiles
  readonly #replays: JournalReplays
  readonly #guarded: GuardedTable

  constructor(host: FileViewsHost, engine: CausalEngine, mayBeUsing: (device: Buffer) => boolean) {
    this.#host = host
    this.#engine = engine
    this.#tree = new ViewTree(host, engine)
    this.#replays = new JournalReplays(host, this.#tree, mayBeUsing)
    this.#guarded = new GuardedTable(host.replica.db)
    this.#displaced = new DisplacedFiles(host)
    host.posix.holders.add((ino) => this.#cloneOf(ino) !== undefined)
    host.posix.holders.add((ino) => this.#removedFrom.has(ino) && host.files.find(ino)?.isDirty === true)
  }

  /**
   * Restores the views of databases that the last session has left with a journal. `continuesMounts` tells whether a
   * kernel may still use that session's numbers.
   */
  start(continuesMounts: boolean): void {
    const { localLog, db } = this.#host.replica
    const trades = JSON.parse(db.getMeta(TRADES) ?? '[]') as LastingTrades
    if (continuesMounts) this.nodes.inherit(trades)
    else if (trades.length > 0) this.#storeTrades()
    // Under a new key, this device does not recognize its journals. The resync that follows needs the table as it is.
    if (this.#host.replica.isAnother) return
    const restore = () => {
      for (const ino of this.#guarded.all()) {
        const view = this.#viewOf(this.nodes.nodeOf(ino))
        view.hasCompanions = true
        this.#stored.set(view, ino)
        this.#update(view)
      }
    }
    restore()
    // A resync brings the databases of the former index along, once the log is no longer held.
    if (localLog.isHeld) localLog.whenReady(restore)
  }

  get nodes(): NodeNumbers {
    return this.#tree.nodes
  }

  // --- locks ----------------------------------------------------------------

  /**
   * The view of a file that a program wants to lock. Undefined for the shared memory of a database, which belongs to
   * its view.
   */
  forLock(node: number): FileView | undefined {
    const known = this.#byNode.get(node)
    if (known?.hasCompanions) return known
    const inode = this.#host.replica.tree.get(this.nodes.inodeOf(node))
    if (!inode?.isFile || this.#isSharedMemory(inode)) return undefined
    const view = this.#viewOf(node)
    view.hasCompanions = true
    return view
  }

  isLocked(ino: number): boolean {
    return this.#byNode.get(this.nodes.nodeOf(ino))?.isLocked === true
  }

  #isSharedMemory(inode: Inode): boolean {
    if (inode.flags & NEVER_LINKED) return this.#cloneOf(inode.ino)?.suffix === SHARED_MEMORY
    return [...this.#databases].some(
      (view) => view.main?.parent === inode.parent && view.members().get(SHARED_MEMORY) === inode,
    )
  }

  /**
   * The name that a file has lost in a merge, if its locks still stand for that name: the file has been open since
   * then, or it is a conflict copy that is empty or removed.
   */
  lostName(view: FileView): Place | undefined {
    const { tree } = this.#host.replica
    const inode = view.original
    if (!inode || (inode.nlink > 0 && !tree.rows.conflicts.has(inode.ino))) return undefined
    const grave = tree.rows.orphan(inode.ino)
    let place = inode.size === 0 ? view.names?.home : undefined
    if (grave && grave.name.length > 0) place = { dir: grave.parent, name: tree.openName(grave.key, grave.name) }
    const isCopy = place && (isConflictName(place.name) || tree.isPutAway(inode))
    const lost = this.#displaced.get(inode.ino) ?? (isCopy ? place : undefined)
    return lost && { dir: lost.dir, name: plainName(lost.name) }
  }

  /** SQLite has locked the file. */
  lockedBySqlite(view: FileView): void {
    if (!view.isDatabase && !view.isFrozen && !view.isRedirected) this.#showWhereOpened(view)
    view.isDatabase = true
    this.#databases.add(view)
  }

  /**
   * If the file has lost its name since SQLite opened it, its journals must not land beside the file that has the name
   * now.
   */
  #showWhereOpened(view: FileView): void {
    const main = view.main!
    const displacedFrom = this.#displaced.take(main.ino)
    const place = main.nlink === 0 ? this.#removedFrom.get(main.ino) : displacedFrom
    // One name cannot refer to two databases, and a database that is already in use under it has priority.
    if (
      !place ||
      [...this.#databases].some((other) => other.isOpen && this.#suffixOf(other, place.dir, place.name) === '')
    )
      return
    if (this.#removedFrom.delete(main.ino) && main.nlink === 0) view.freezeRemoved(this.#tree.snapshot(main), place)
    else view.showAt(place)
    this.#update(view)
  }

  /** The file gets its first lock. */
  locked(view: FileView): void {
    view.isLocked = true
    if (!this.#engine.isShared || view.isFrozen) return
    const members = this.#tree.pairs.membersFor(view)
    if (members) this.#freeze(view, members)
    this.#update(view)
  }

  /** The file has no lock, so it may show what other devices have changed. */
  unlocked(view: FileView): void {
    const {
      files,
      replica: { journal },
    } = this.#host
    // A replay that has failed gives up its lock without an fsync, so its writes reach `written` later.
    const isUnflushed = !view.isFrozen && files.find(this.nodes.inodeOf(view.node))?.isDirty
    if (isUnflushed && this.#engine.isShared && !journal.stopped) this.#guardReplay(view)
    view.isLocked = false
    if (!view.isFrozen || journal.stopped) return
    if (!journal.isHeld) view.thaw()
    this.#update(view)
  }

  /** A handle of the inode was closed. */
  released(ino: number): void {
    if (!this.#host.files.find(ino)) this.#removedFrom.delete(ino)
    const view = this.#byNode.size === 0 ? undefined : this.#byNode.get(this.nodes.nodeOf(ino))
    if (view) this.#update(view)
    this.#displaced.released(ino)
  }

  /** Programs that have an original open, or know its number, go on with its copy. Call it in the commit that names the copies. */
  handOver(pairs: Iterable<[original: Inode, copy: Inode]>): void {
    this.nodes.restoreLasting(this.#isKnown)
    for (const [from, to] of pairs) {
      if (!this.#isKnown(from.ino)) continue
      this.#tree.move(from, to, true)
      // The copy has another ctime, and may have fewer links.
      this.#host.posix.watchers.tell(null, (watcher) => watcher.inodeChanged(to.ino, -1, 0))
      const view = this.#byNode.get(this.nodes.nodeOf(to.ino))
      if (view) this.#update(view)
    }
    this.#storeTrades()
  }

  /** A mount no longer knows the inode. */
  forgotten(ino: number): void {
    if (!this.#host.files.find(ino)) this.#removedFrom.delete(ino)
    this.nodes.restore(ino, this.#isKnown)
  }

  readonly #isKnown = (ino: number): boolean => {
    const { files, posix } = this.#host
    return (
      this.#byNode.has(this.nodes.nodeOf(ino)) ||
      files.find(ino) !== undefined ||
      [...posix.holders].some((holds) => holds(ino))
    )
  }

  #storeTrades(): void {
    const { db, journal } = this.#host.replica
    db.setMeta(TRADES, JSON.stringify(this.nodes.lasting))
    journal.touched()
  }

  // --- merging --------------------------------------------------------------

  /**
   * Whether a slice has to wait until the log is no longer held. A waiting op goes to the tree, even if its view has
   * frozen meanwhile. A journal would then end up beside another device's version of its database.
   */
  mustFollow(slice: readonly Arrived[], waiting: readonly Op[]): boolean {
    return [...this.#byNode.values()].some((view) => {
      if (!view.hasCompanions || view.isFrozen) return false
      const touches = view.touchedBy()
      return waiting.some(touches) && slice.some(({ ops }) => ops.some(touches))
    })
  }

  /** Call this before entries of other devices are applied, and call the returned function right afterwards. */
  beforeMerge(slice: readonly Arrived[]): (() => void) | undefined {
    const { files } = this.#host
    const views = new Set(this.#byNode.values())
    for (const { ops } of slice) {
      for (const op of ops) {
        const ino = op.type === 'content' || op.type === 'unlink' ? op.ino : op.type === 'rename' ? op.over : 0
        if (!files.find(ino)?.writers) continue
        if (op.type !== 'content' && !this.#noteRemoval(ino)) continue
        const view = this.#viewOf(this.nodes.nodeOf(ino))
        view.wasRemovedHere = this.#wasRemovedHere(ino)
        views.add(view)
      }
    }
    const regained = this.#replays.ownJournalsIn(slice)
    if (views.size === 0 && regained.length === 0) return undefined
    // A companion is kept by the view of its main file.
    for (const view of [...views]) {
      view.noticeJournals()
      const companions =
        view.hasCompanions && !view.isFrozen ? [...view.members()].filter(([suffix]) => suffix !== '') : []
      for (const [, { ino }] of companions) views.delete(this.#byNode.get(this.nodes.nodeOf(ino))!)
    }
    const effects = new SliceEffects(slice, this.#engine)
    const guards = [...views].flatMap((view) => {
      const after = guard(view, effects, this.#tree, this.#host)
      return after ? [{ view, after }] : []
    })
    // A merge may undo and reapply the op that created an inode. A pinned inode keeps its object.
    const pinned = guards.flatMap(({ view }) => [...view.members().values()])
    for (const inode of pinned) inode.pins++
    return () => {
      const torn = guards.filter(({ after }) => after())
      for (const inode of pinned) inode.pins--
      for (const { view } of torn) this.#host.replica.localLog.whenReady(() => this.#publish(view))
      for (const { view } of guards) this.#update(view)
      for (const main of regained.flatMap((place) => this.#tree.fileAt(place) ?? [])) {
        const view = this.#viewOf(this.nodes.nodeOf(main.ino))
        view.hasCompanions = true
        this.#update(view)
      }
    }
  }

  /** Ops of other devices were applied, and the mounts have been sent the changes. */
  received(changes: ChangeSet): void {
    this.#displaced.received(changes)
  }

  // --- writing --------------------------------------------------------------

  /**
   * A flush of `inode` is about to be applied. Returns its outcome if the view has taken care of it. Publishes the view
   * if the flush holds a program's work.
   */
  written(inode: Inode, op: ContentOp): Outcome | Promise<Outcome> | undefined {
    const removedFrom = inode.nlink === 0 ? this.#removedFrom.get(inode.ino) : undefined
    if (removedFrom) return this.#writeRemoved(inode, op, removedFrom)
    if (this.#byNode.size === 0 || !this.#engine.isShared) return undefined
    const { posix, replica } = this.#host
    const found = this.#cloneOf(inode.ino)
    if (!found) {
      const view = this.#byNode.get(this.nodes.nodeOf(inode.ino))
      return view?.isLocked && this.#guardReplay(view) ? replica.applyLocal({ ...op, ino: view.main!.ino }) : undefined
    }
    const { view, suffix, clone } = found
    if (view.isScratch) return undefined
    if (suffix === SHARED_MEMORY || (suffix === '' ? this.#replays.replaysClone(view) : op.size === 0)) return undefined
    const original = clone.of?.inode
    if (op.appends && original && original.nlink > 0 && !view.isDiverged && view.clones.size === 1) {
      // Appended lines are merged with the writes of other devices.
      return replica.applyLocal(op) || posix.content({ ...op, ino: original.ino, base: original.version })
    }
    const submit = () => {
      this.#publish(view)
      // Publishing renames the file, which has changed its ctime.
      return posix.content({ ...op, base: inode.version, ctime: { sec: inode.ctime, nsec: inode.ctimeNs } })
    }
    return replica.journal.isHeld
      ? new Promise<void>((resolve) => replica.localLog.whenReady(resolve)).then(submit)
      : submit()
  }

  divertsWrites(inode: Inode): boolean {
    if (inode.nlink === 0 && this.#removedFrom.has(inode.ino)) return true
    if (this.#byNode.size === 0 || !this.#engine.isShared) return false
    const view = this.#byNode.get(this.nodes.nodeOf(inode.ino))
    return this.isClone(inode.ino) || (view?.isLocked === true && this.#replays.isReplay(view))
  }

  /**
   * Runs `submit`, which removes or changes a file. For a rollback journal that is the commit. A device that has all
   * pages but not the commit rolls them back, so the entry must also write to the database, to make that a conflict.
   */
  withCommit<T>(file: Inode, submit: () => T): T {
    if (this.#databases.size === 0 || !this.#engine.isShared) return submit()
    const { files, replica } = this.#host
    const isCommitted = (view: FileView) => view.main?.parent === file.parent && view.journalToCommit === file
    const main = [...this.#databases].find(isCommitted)?.main
    if (!main || files.find(main.ino)?.isDirty) return submit()
    return replica.journal.together(() => {
      if (!replica.applier.order.to.openOp(main.version)) this.#tree.takeOver(main)
      return submit()
    })
  }

  #wasRemovedHere(ino: number): boolean {
    const { tree, localLog } = this.#host.replica
    const removal = tree.rows.orphan(ino)?.op
    if (!removal || tree.rows.conflicts.has(ino) || this.#removedFrom.has(ino)) return false
    return localLog.lineage.includes(logOf(removal))
  }

  /** Remembers the name of an open file that is about to lose it. Returns whether the file could come back there. */
  #noteRemoval(ino: number): boolean {
    const { tree } = this.#host.replica
    const inode = tree.get(ino)
    const place = inode?.nlink === 1 ? this.#tree.placeOf(inode) : undefined
    // A journal belongs to the view of its database, and must not come back by itself.
    if (!place || !tree.companions.isOrdinary(inode!, place.dir, place.name)) return false
    if (new MinorFiles(tree).roleAt(place.dir, place.name) === 'cache') return false
    this.#removedFrom.set(ino, place)
    return true
  }

  /** The other device had not seen this write, so the file comes back with it, as after a concurrent removal. */
  #writeRemoved(inode: Inode, op: ContentOp, place: Place): Outcome | Promise<Outcome> | undefined {
    this.#removedFrom.delete(inode.ino)
    const view = this.#viewOf(this.nodes.nodeOf(inode.ino))
    view.freezeRemoved(this.#tree.snapshot(inode), place)
    this.#special.add(view)
    const clone = view.main!
    return this.written(clone, { ...op, ino: clone.ino })
  }

  /**
   * Call this on a write to the main file, which may replay another device's journal. Returns whether it froze the
   * view.
   */
  #guardReplay(view: FileView): boolean {
    if (this.#replays.admit(view)) return false
    // The journal's writer may be in the middle of its transaction, so the replay must not reach it.
    this.#freeze(view, view.members())
    this.#update(view)
    return true
  }

  /** The inode of the tree that a clone stands for. Attributes are set on both. */
  originalOf(ino: number): Inode | undefined {
    return this.#cloneOf(ino)?.clone.of?.inode
  }

  // --- names ----------------------------------------------------------------

  /** Whether programs see all names and inodes exactly as they are in the tree. */
  get isPlain(): boolean {
    return this.#special.size === 0
  }

  isClone(ino: number): boolean {
    return this.#cloneOf(ino) !== undefined
  }

  /** Whether the inode is a clone that its view has given up. A kernel may still have a name for it. */
  isAbandoned(inode: Inode): boolean {
    return (inode.flags & NEVER_LINKED) !== 0 && this.nodes.nodeOf(inode.ino) !== inode.ino && !this.isClone(inode.ino)
  }

  /** The inode that programs see in place of one in the tree. */
  shownFor(inode: Inode): Inode {
    for (const view of this.#special)
      for (const clone of view.clones.values()) if (clone.of?.inode === inode) return clone.inode
    return inode
  }

  /** Returns undefined if programs see the name as it is in the tree. */
  shownAt(dir: number, name: Buffer): Shown | undefined {
    for (const view of this.#special) {
      const suffix = this.#suffixOf(view, dir, name)
      if (suffix === undefined) continue
      if (view.isFrozen || view.clones.has(suffix))
        return { kind: 'private', view, suffix, inode: view.clones.get(suffix)?.inode }
      if (view.isRedirected) return { kind: 'redirected', view, place: beside(view.names!.home, suffix) }
    }
    return undefined
  }

  /**
   * Where a name is in the tree, for a program that is about to change it. Publishes a frozen view first. EBUSY if that
   * is not possible at the moment.
   */
  placeToChange(dir: number, name: Buffer): Place | 'EBUSY' {
    let shown = this.shownAt(dir, name)
    if (shown?.kind === 'private' && shown.view.isFrozen) {
      if (this.#host.replica.journal.isHeld) return 'EBUSY'
      this.#publish(shown.view)
      shown = this.shownAt(dir, name)
    }
    if (shown?.kind !== 'redirected') return { dir, name }
    const { view, place } = shown
    // The kernel knows of the change under one of the two names only.
    this.#host.timers.soon(() => view.tellNames())
    return place
  }

  /** A program wants to give an inode another name. Publishes a frozen view first; false if that is not possible. */
  mayLink(ino: number): boolean {
    const found = this.#cloneOf(ino)
    if (found && (found.suffix === SHARED_MEMORY || this.#host.replica.journal.isHeld)) return false
    if (found) this.#publish(found.view)
    return true
  }

  /** Like `shownAt`, for a name that a program is about to create. New shared memory never enters a shared tree. */
  shownForNew(dir: number, name: Buffer): Shown | undefined {
    const isWatched = this.#databases.size > 0 && this.#engine.isShared && splitSuffix(name).suffix === SHARED_MEMORY
    for (const view of isWatched ? this.#databases : []) {
      if (!view.isLocked || this.#suffixOf(view, dir, name) !== SHARED_MEMORY || view.members().has(SHARED_MEMORY))
        continue
      return { kind: 'private', view, suffix: SHARED_MEMORY, inode: view.clones.get(SHARED_MEMORY)?.inode }
    }
    return this.shownAt(dir, name)
  }

  /** A program has created a private companion. */
  created({ view, suffix }: Shown & { kind: 'private' }, inode: Inode): void {
    view.setClone(suffix, { inode })
    this.#special.add(view)
  }

  /** A program removes a private member. Returns false if the tree has to do that. */
  removes({ view, suffix }: Shown & { kind: 'private' }): boolean {
    const clone = view.clones.get(suffix)
    if (suffix === '' || !clone) return false
    const { of } = clone
    const isInTree = of?.isOwn && of.inode.nlink > 0 && isUnchanged(of) && of.inode.size > 0
    if (isInTree && suffix !== SHARED_MEMORY) return false
    view.setClone(suffix, undefined)
    this.#update(view)
    return true
  }

  // --- internals ------------------------------------------------------------

  #viewOf(node: number): FileView {
    let view = this.#byNode.get(node)
    if (!view) this.#byNode.set(node, (view = new FileView(this.#host, this.#tree, node)))
    return view
  }

  /** Returns the suffix of the view's member that programs see under this name, or undefined if there is none. */
  #suffixOf(view: FileView, dir: number, name: Buffer): Suffix | undefined {
    const { rows } = this.#host.replica.tree
    const shown = view.names?.shown
    if (!shown || rows.resolve(shown.dir) !== rows.resolve(dir)) return undefined
    if (name.equals(shown.name)) return ''
    const { stem, suffix } = splitSuffix(name)
    return stem.equals(shown.name) && view.includes(suffix) ? suffix : undefined
  }

  #cloneOf(ino: number): { view: FileView; suffix: Suffix; clone: Clone } | undefined {
    for (const view of this.#special) {
      for (const [suffix, clone] of view.clones) if (clone.inode.ino === ino) return { view, suffix, clone }
    }
    return undefined
  }

  #freeze(view: FileView, members: Map<Suffix, Inode>): void {
    view.freeze(new Map([...members].map(([suffix, inode]) => [suffix, this.#tree.snapshot(inode)])))
  }

  #publish(view: FileView): void {
    if (!view.isFrozen || view.isScratch) return
    const { journal } = this.#host.replica
    const openedAs = this.lostName(view) ?? view.names?.shown
    const home = view.names?.home
    const theirs = home && this.#tree.fileAt(home)
    try {
      view.publish()
    } catch (error) {
      // A partly published database must not be committed. The store reopens from its durable state.
      journal.stop(error as Error)
      throw error
    }
    if (openedAs) this.#displaced.note(view.main!.ino, openedAs)
    if (theirs) this.#displaced.note(theirs.ino, home)
    this.#update(view)
  }

  /** Updates the bookkeeping for a view, and ends the view if it is no longer needed. */
  #update(view: FileView): void {
    const {
      files,
      replica: { journal },
    } = this.#host
    if (journal.stopped || this.#byNode.get(view.node) !== view) return
    const isInUse = view.isOpen || view.isLocked
    const dirty = [...view.clones]
      .flatMap(([suffix, { inode }]) => (suffix === SHARED_MEMORY ? [] : (files.find(inode.ino) ?? [])))
      .find((file) => file.isDirty)
    if (!isInUse && dirty) {
      // The flush may publish the view. If it fails, the flush schedule retries it.
      files.flush(dirty).then(
        () => this.#update(view),
        () => this.#host.timers.after(1000, () => this.#update(view)),
      )
    } else if (!isInUse) view.close()
    if (view.clones.size > 0 || view.isRedirected) this.#special.add(view)
    else this.#special.delete(view)
    const isNeeded = isInUse || dirty !== undefined || (this.#engine.isShared && view.hasOwnJournal)
    if (!isNeeded) {
      this.#byNode.delete(view.node)
      this.#databases.delete(view)
    }
    if (!view.isFrozen) this.#store(view, isNeeded)
  }

  #store(view: FileView, isNeeded: boolean): void {
    const {
      files,
      replica: { journal },
    } = this.#host
    const stored = this.#stored.get(view)
    const { main } = view
    const mayLeaveJournal =
      main &&
      view.hasCompanions &&
      (stored !== undefined || (files.find(main.ino)?.writers ?? 0) > 0 || view.hasOwnJournal)
    const ino = isNeeded && mayLeaveJournal && this.#engine.isShared ? main.ino : undefined
    if (ino === stored) return
    if (stored !== undefined) this.#guarded.delete(stored)
    if (ino === undefined) this.#stored.delete(view)
    else {
      this.#guarded.add(ino)
      this.#stored.set(view, ino)
    }
    journal.touched(ino === undefined ? 'derived' : 'local')
  }
}
