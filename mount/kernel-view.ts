/**
 * Tracks the kernel's knowledge of a drive for one mount: the inodes that it holds, their numbers, and its cached
 * names, attributes and pages. Invalidates those caches when the drive changes, and reports this mount's changes to
 * others.
 *
 * A `node` is the number under which the kernel knows an inode; an `ino` is its number in the tree.
 */
import type { Drive } from '../lib/drive.js'
import { ROOT_INO, type Inode } from '../lib/tree/inode.js'
import type { EventReporter } from '../lib/vfs/tree-events.js'
import type { Watcher } from '../lib/vfs/watchers.js'
import { within } from '../lib/util/wait.js'
import { BelievedEnds } from './believed-ends.js'
import { DoubleRenames } from './double-renames.js'
import { MountEvents } from './events/mount-events.js'
import type { KnownNodes } from './events/routes.js'
import { GrownFiles, HOLD_MS } from './grown-files.js'
import { HeldInodes } from './lookup-counts.js'
import { MergedDirs } from './merged-directories.js'
import { MovedDirs } from './moved-directories.js'
import type { Attr, Notifier } from './operations.js'
import { OrderedCaches } from './ordered-caches.js'
import { PendingReads } from './pending-reads.js'
import type { ShownNames } from './shown-names.js'
import { ToldBlocks } from './told-blocks.js'

/** Longest wait of an append for an invalidation that may itself be waiting for that append. */
const LOCKED_MS = 2

type ViewedDrive = Pick<Drive, 'tasks' | 'posix' | 'tree' | 'order' | 'local'>

export class KernelView {
  /** Lookups that the kernel has not yet forgotten. */
  readonly held: HeldInodes
  readonly reads = new PendingReads()
  readonly grown = new GrownFiles()
  readonly ends = new BelievedEnds()
  readonly moved = new MovedDirs()
  readonly merged = new MergedDirs(
    (node) => this.#names.resolve(node),
    (ino) => this.held.has(ino),
  )
  /** Reports this mount's changes to the programs that watch the drive in other ways. */
  readonly events: EventReporter
  /** Undefined if the driver cannot send notifications. */
  notifier: Notifier | undefined
  /** These two exist only on a drive with strong order. */
  ordered: OrderedCaches | undefined
  renames: DoubleRenames | undefined
  readonly #drive: ViewedDrive
  readonly #names: ShownNames
  readonly #blocks = new ToldBlocks()
  readonly #holder = (ino: number) => this.#nodes(ino).some((node) => this.held.has(node))
  #watcher: Watcher | null = null
  #raised: MountEvents | undefined
  #unwatch = (): void => {}

  constructor(drive: ViewedDrive, names: ShownNames, held = new HeldInodes()) {
    this.held = held
    this.#drive = drive
    this.#names = names
    this.events = drive.posix.watchers.eventsOf(() => this.#watcher)
  }

  /** Starts to follow changes that come from elsewhere: other devices, the command line, other mounts. */
  start(notifier: Notifier | undefined, hasStrongOrder: boolean, diverged?: Watcher['diverged']): void {
    const { posix } = this.#drive
    posix.holders.add(this.#holder)
    if (!notifier) return
    this.notifier = notifier
    if (hasStrongOrder) {
      this.ordered = new OrderedCaches(notifier, posix.watchers)
      this.renames = new DoubleRenames(
        () => notifier.drained(),
        (ino) => this.held.has(ino),
      )
    }
    const raised = notifier.replayer && new MountEvents(this.#drive, this.#knownNodes(), notifier, notifier.replayer)
    this.#raised = raised
    this.#watcher = {
      happened: raised && ((events) => raised.add(events)),
      // With strong order, requests that are still waiting depend on the notifications too.
      knows: (ino) => hasStrongOrder || this.#nodes(ino).some((node) => this.#knows(node)),
      rebound: (was, is) => {
        if (this.renames && !this.#drive.tree.get(was)?.isDir) this.renames.rebound(was, is)
      },
      merged: (from, to) => {
        if (this.#names.nodeOf(from) === from) this.merged.merged(from, this.#names.nodeOf(to))
      },
      entryChanged: (parent, name, moved = 0) => {
        for (const dir of this.#nodes(parent))
          if (this.#knows(dir)) this.#renamed(notifier, dir, name, this.#names.nodeOf(moved))
      },
      inodeChanged: (ino, from, length, _isShorter, sizeBefore) => {
        const own = this.#names.nodeOf(ino)
        this.reads.changed(own, from, length)
        const known = this.#nodes(ino).filter((node) => this.#knows(node))
        for (const node of known) notifier.invalInode(node, from, length)
        if (known.length === 0 || from < 0) return
        const size = this.#drive.tree.get(ino)?.size ?? 0
        if (sizeBefore !== size) this.ends.resized(own, Math.min(size, sizeBefore ?? 0))
        this.grown.changed(own, size, () => notifier.drained())
      },
      flushed: (inode) => {
        const node = this.#names.nodeOf(inode.ino)
        if (this.#blocks.isOutdated(inode) && this.#knows(node)) notifier.invalInode(node, -1, 0)
      },
      diverged,
      told: () => notifier.drained(),
    }
    this.#unwatch = posix.watchers.add(this.#watcher)
  }

  close(): void {
    this.#drive.posix.holders.delete(this.#holder)
    this.#unwatch()
    this.#raised?.close()
  }

  /** Invalidates a name that changed before `start`. */
  missed(parent: number, name: Buffer): void {
    for (const dir of this.#nodes(parent)) if (this.#knows(dir)) this.notifier?.invalEntry(dir, name, () => false)
  }

  /** Whether a request comes from the thread that raises events. */
  isReplay(pid: number): boolean {
    return pid === this.notifier?.replayer?.pid
  }

  /** The attributes to give the kernel for `inode`, which it knows as `node`. A stand-in appears to have a name. */
  attr(inode: Inode, node: number): Attr {
    this.#blocks.answered(inode)
    const numbered = node === inode.ino ? inode : (Object.create(inode, { ino: { value: node } }) as Attr)
    const { size, mtime, mtimeNs, ino } = this.#drive.posix.standIns.to.contentFor(inode)
    if (ino !== inode.ino) return Object.assign(Object.create(numbered) as Attr, { size, mtime, mtimeNs })
    const attr = this.grown.attr(numbered)
    if (attr.nlink !== 0 || !this.#names.hasName(inode.ino)) return attr
    return Object.create(attr, { nlink: { value: 1 } }) as Attr
  }

  /** Handles a FORGET. The state of an inode is dropped with its last lookup. */
  forget(node: number, nlookup: number): void {
    if (!this.held.drop(node, nlookup)) return
    const ino = this.#names.inodeOf(node)
    this.grown.forget(node)
    this.ends.forget(node)
    this.#blocks.forget(ino)
    this.moved.forget(node)
    this.renames?.forget(node)
    this.merged.forget(node)
    this.#drive.posix.forget(this.#drive.tree.rows.resolve(ino))
    this.#drive.order.views?.forgotten(ino)
  }

  /** Whether other watchers must be notified of this mount's changes before the program continues. */
  get isWatched(): boolean {
    return this.#drive.posix.watchers.isAny(this.#watcher)
  }

  /** Notifies the other watchers that this mount has changed a name. */
  named(parent: number, name: Buffer, moved = 0): void {
    if (!this.isWatched) return
    const copy = Buffer.from(name)
    this.#drive.posix.watchers.tell(this.#watcher, (w) => w.entryChanged(parent, copy, moved))
  }

  /** Notifies the other watchers that this mount has changed an inode. Does nothing for `ino` 0. */
  changed(ino: number, from = -1, length = 0, isShorter = false): void {
    if (ino === 0 || !this.isWatched) return
    this.#drive.posix.watchers.tell(this.#watcher, (w) => w.inodeChanged(ino, from, length, isShorter))
    if (from >= 0) this.events.changed('modified', ino)
  }

  changedXattr(ino: number): void {
    this.changed(ino)
    this.events.changed('attributes', ino)
  }

  /** Returns the inode of a name that is about to change, for `changed`, or 0 if there is none or no other watcher. */
  behind(parent: number, name: Buffer): number {
    if (!this.isWatched) return 0
    const found = this.#names.lookup(parent, name)
    return typeof found === 'string' ? 0 : found.ino
  }

  /**
   * Handles an append that went to offset `at`, while the kernel believes that it went to `believed`. Invalidates the
   * old last page, and the appended bytes if they went through the page cache. Returns what the writer must wait for.
   */
  appended(node: number, size: number, isDirect: boolean, at: number, believed: number): Promise<void> | undefined {
    const { notifier } = this
    if (!notifier || (isDirect ? !this.grown.isStale(node) : at === believed)) return undefined
    notifier.invalInode(node, Math.min(at, believed), 0)
    const drained = notifier.drained()
    this.grown.changed(node, size, () => drained)
    return within(isDirect ? HOLD_MS : LOCKED_MS, drained)
  }

  /** Invalidates the pages under a write that bypassed the page cache. Returns what the writer must wait for. */
  overwritten(node: number, at: number, length: number): Promise<void> | undefined {
    this.reads.changed(node, at, length)
    this.notifier?.invalInode(node, at, length)
    return this.notifier && within(HOLD_MS, this.notifier.drained())
  }

  /** All numbers under which the kernel may know an inode. */
  #nodes(ino: number): readonly number[] {
    return this.merged.nodes(this.#names.nodeOf(ino))
  }

  #knows(node: number): boolean {
    return node === ROOT_INO || this.held.has(node)
  }

  #knownNodes(): KnownNodes {
    const nodeOf = (ino: number): number => this.merged.shown(this.#names.nodeOf(this.#drive.tree.rows.resolve(ino)))
    return {
      nodeOf,
      knows: (ino) => this.#knows(nodeOf(ino)),
      hold: (node) => this.held.add(node),
      shownAt: ({ dir, name }) => {
        const found = this.#names.lookup(dir, name)
        return typeof found === 'string' ? 0 : found.ino
      },
      isCovered: (entry) => this.#drive.local.opened?.anchors.at(entry) !== undefined,
      dropFormerNames: () => this.moved.dropAll(),
      isNamed: (inode) => inode.nlink > 0 || this.#names.hasName(inode.ino),
    }
  }

  /** Invalidates a name in the node `dir` that now refers to something else; see Watcher.entryChanged. */
  #renamed(notifier: Notifier, dir: number, name: Buffer, moved: number): void {
    const { posix, tree } = this.#drive
    const inodeOf = (node: number) => tree.get(this.#names.directoryOf(node))
    const found = () => posix.lookup(this.#names.directoryOf(dir), name)
    const isFree = () => typeof found() === 'string'
    const now = found()
    const directory = typeof now !== 'string' && now.isDir ? now.ino : 0
    // The directory was merged with another, and is still shown under its old number.
    if (moved !== 0 && this.merged.shown(moved) !== moved && directory === moved) return
    // A program may enter a new directory before the kernel gets this. Dropping its name would then break getcwd(3).
    notifier.invalEntry(dir, name, moved !== 0 || directory !== 0 ? isFree : undefined)
    if (moved === 0 || inodeOf(moved)?.parent === inodeOf(dir)?.ino) return
    this.moved.note(moved, () => {
      notifier.invalEntry(dir, name, isFree() ? undefined : isFree)
      return notifier.drained()
    })
    // The listing of the moved directory contains '..', which has changed.
    for (const node of this.merged.nodes(moved)) notifier.invalInode(node, 0, 0)
  }
}
