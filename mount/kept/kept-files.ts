/**
 * Lets the files of one Filesystem outlive the daemon. It records the handles, their locks and the views in shared
 * memory, and continues what an earlier daemon has recorded there (docs/internals/mount.md#keeping-the-mount).
 *
 * Invariants:
 * - A lock is recorded before its program is told that it has it.
 * - A handle whose lock or view has ended with a daemon is fenced. While one that had a lock is open, nobody gets a
 *   lock on that file.
 * - The kernel is shown no change that the death of this process would undo.
 */
import type { Drive } from '../../lib/drive.js'
import { namesOf } from '../../lib/stand-ins/stand-in.js'
import { NEVER_LINKED, ROOT_INO, type Inode } from '../../lib/tree/inode.js'
import type { LockRequest, LockResult, MountLocks } from '../../lib/vfs/locks/mount-locks.js'
import { NameFinder } from '../../lib/vfs/name-finder.js'
import type { Diverging } from '../../lib/vfs/watchers.js'
import type { KernelView } from '../kernel-view.js'
import type { Handle, OpenHandles } from '../open-handles.js'
import type { ShownNames } from '../shown-names.js'
import { Flag, HandleTable } from './handle-table.js'
import type { Region } from './shared-memory.js'
import { placesOf, ViewRecord, type Divergence } from './view-record.js'

/** The bytes that SQLite locks in a -shm file (sqlite.org/walformat.html). */
const SHARED_MEMORY_LOCKS = { start: 120, end: 129 }
/** So many invalidations fit into the addon's queue. */
const INVALIDATED_AT_ONCE = 50_000

/** What a kept mount gives each of its file systems. */
export interface KeptSide {
  readonly inodes: Region
  readonly handles: Region
  readonly views: Region
  /** The previous daemon has died during an open. */
  readonly wasOpening: boolean
  add(files: KeptFiles): void
}

export interface KeptFilesHost {
  readonly drive: Drive
  readonly names: ShownNames
  readonly kernel: KernelView
  readonly handles: OpenHandles
  release(fh: number): void
}

/** A file that a restart would fence. */
export interface AtRisk {
  name: string
  /** The processes that have locked it. */
  pids: number[]
}

export class KeptFiles {
  readonly #host: KeptFilesHost
  readonly #table: HandleTable
  readonly #views: ViewRecord
  /** For each locked node, the handles with HAS_LOCKED, and their processes. */
  readonly #lockers = new Map<number, Map<number, number>>()
  /** The handles from earlier daemons, by node. */
  readonly #inherited = new Map<number, Set<number>>()
  /** For each node that was locked under an earlier daemon, the function that frees it. */
  readonly #reserved = new Map<number, () => void>()
  /** The unnamed inodes that the kernel may have under a name. */
  readonly #misnamed = new Set<number>()
  readonly #stops: (() => void)[] = []
  #hasMerged = false
  #toldCount = 0
  #mayViewsDiffer = true
  #isClosed = false

  constructor(side: KeptSide, host: KeptFilesHost) {
    this.#host = host
    this.#table = new HandleTable(side.handles)
    this.#views = new ViewRecord(side.views, host.drive.order.views!.nodes)
    if (side.wasOpening) this.#table.set(this.#table.newest, Flag.IS_UNCONFIRMED)
    side.add(this)
  }

  /** Call it after KernelView.start, and before the first request. */
  start(): void {
    const { inbox, journal, order, posix } = this.#host.drive
    this.#stops.push(
      inbox.applied.on(() => (this.#hasMerged = true)),
      journal.committed.on(() => (this.#hasMerged = false)),
      order.deviceLocks!.freed.on((node) => this.#freed(node)),
      order.deviceLocks!.keep(order.interim!.isUnbroken),
    )
    this.#hasMerged = true
    this.#inheritHandles()
    this.#correctNames()
    this.#views.update()
    // Locks wait for the invalidations.
    posix.watchers.count++
    void this.#invalidateInodes()
    order.interim!.mark()
  }

  /** May be called twice. */
  close(): void {
    this.#isClosed = true
    for (const stop of [...this.#stops.splice(0), ...this.#reserved.values()]) stop()
    this.#reserved.clear()
  }

  // --- recording --------------------------------------------------------------

  beforeRequest(): void {
    const { journal, posix } = this.#host.drive
    if (this.#mayViewsDiffer) this.#views.update()
    this.#mayViewsDiffer = false
    if (!this.#hasMerged && this.#toldCount === posix.watchers.count) return
    this.#toldCount = posix.watchers.count
    try {
      // The intent ring has no merges, and gets the ops of background work only when something depends on them.
      if (this.#hasMerged) journal.end()
      else journal.intents.secureAll()
    } catch {
      // The store has stopped, and reports that itself.
    }
    this.#hasMerged = false
  }

  readonly diverged = (view: Diverging): void => {
    this.#views.update(view)
    // The view may be in the middle of its change.
    this.#mayViewsDiffer = true
  }

  opened(fh: number, node: number, { file, mayWrite, appends, isDirect }: Handle): void {
    const flags = (mayWrite ? Flag.MAY_WRITE : 0) | (appends ? Flag.APPENDS : 0) | (isDirect ? Flag.IS_DIRECT : 0)
    this.#table.open(fh, node, flags)
    file.isKept = true
    if (mayWrite) this.changed(file.inode)
  }

  /** Call it after any change other than a write. The ring has no ops for a file that has never had a name. */
  changed(inode: Inode | undefined): void {
    if (inode && inode.flags & NEVER_LINKED) this.#host.drive.journal.intents.commitBeforeReply()
  }

  readsStandIn(fh: number): void {
    this.#table.set(fh, Flag.HAS_READ_STAND_IN)
  }

  released(fh: number): void {
    const node = this.#table.nodeOf(fh)
    this.#table.close(fh)
    if (this.#lockers.size > 0) this.#lockers.get(node)?.delete(fh)
    const others = this.#inherited.size > 0 ? this.#inherited.get(node) : undefined
    if (!others?.delete(fh)) return
    if (others.size === 0) this.#inherited.delete(node)
    const isLocked = [...others].some((other) => this.#isFencedLocker(other))
    if (isLocked || !this.#reserved.has(node)) return
    this.#host.kernel.notifier?.invalInode(node, 0, 0)
    this.#host.drive.posix.watchers.count++
    this.#reserved.get(node)!()
    this.#reserved.delete(node)
  }

  /** Call it after each FORGET. */
  forgot(node: number): void {
    if (!this.#views.isEmpty) this.#mayViewsDiffer = true
    if ((this.#inherited.size === 0 && this.#misnamed.size === 0) || this.#host.kernel.held.has(node)) return
    this.#misnamed.delete(node)
    // The kernel has never got these handles, or their release was lost with a daemon.
    for (const fh of this.#inherited.get(node) ?? []) this.#host.release(fh)
  }

  /** Adds the records and the fence to the locks of the mount. */
  recording(locks: MountLocks): MountLocks {
    return {
      ...locks,
      lock: (request, mode, waits, onInterrupt, fh = 0) => {
        if (this.isFenced(fh)) return 'EIO'
        const note = (result: LockResult): LockResult => {
          if (result === '' && locks.isLocked(request.ino)) this.#locked(fh, request)
          return result
        }
        const result = locks.lock(request, mode, waits, onInterrupt)
        return result instanceof Promise ? result.then(note) : note(result)
      },
    }
  }

  #locked(fh: number, { ino: node, pid, start, end }: LockRequest): void {
    const isSharedMemory = start >= SHARED_MEMORY_LOCKS.start && end <= SHARED_MEMORY_LOCKS.end
    this.#table.set(fh, Flag.HAS_LOCKED | (isSharedMemory ? Flag.IS_SHARED_MEMORY : 0))
    this.#lockers.set(node, (this.#lockers.get(node) ?? new Map<number, number>()).set(fh, pid))
  }

  #freed(node: number): void {
    for (const fh of this.#lockers.get(node)?.keys() ?? []) this.#table.clear(fh, Flag.HAS_LOCKED)
    this.#lockers.delete(node)
  }

  /** The open files that would be fenced if the daemon ended now. */
  atRisk(): AtRisk[] {
    const { drive, names } = this.#host
    const finder = new NameFinder(drive.tree)
    const table = this.#table
    const isDoomed = (fh: number): boolean => {
      const inode = drive.tree.get(names.inodeOf(table.nodeOf(fh)))
      return inode !== undefined && table.has(fh, Flag.MAY_WRITE) && names.isStaleWithoutWriters(inode)
    }
    const lost = table.all().filter((fh) => !table.has(fh, Flag.IS_FENCED | Flag.IS_UNCONFIRMED) && isDoomed(fh))
    const nodes = new Set([...this.#nodesToFence(this.#views.update()), ...lost.map((fh) => table.nodeOf(fh))])
    return [...nodes].map((node) => {
      const inode = drive.tree.get(names.inodeOf(node))
      const file = inode && (drive.order.views!.originalOf(inode.ino) ?? drive.posix.standIns.to.fileOf(inode))
      const grave = file && drive.tree.rows.orphan(file.ino)
      const lastName = grave?.name.length ? drive.tree.openName(grave.key, grave.name) : undefined
      const name = ((file && finder.entryOf(file)?.name) ?? lastName)?.toString() ?? 'a file without a name'
      return { name, pids: [...new Set(this.#lockers.get(node)?.values())] }
    })
  }

  // --- what earlier daemons have left -----------------------------------------

  /** Whether a request with this handle has to fail. */
  isFenced(fh: number): boolean {
    if (this.#inherited.size === 0) return false
    if (this.#table.has(fh, Flag.IS_UNCONFIRMED)) {
      this.#table.clear(fh, Flag.IS_UNCONFIRMED)
      if (this.#isLost(fh)) this.#table.set(fh, Flag.IS_FENCED)
      this.#reopen(fh)
    }
    return this.#table.has(fh, Flag.IS_FENCED)
  }

  /** Whether the kernel must look up again the name by which it has reached this node. */
  isMisnamed(node: number): boolean {
    if (this.#misnamed.size === 0 || !this.#misnamed.has(node)) return false
    const { drive, names } = this.#host
    const ino = names.inodeOf(node)
    if (drive.tree.get(ino)?.nlink || names.hasName(ino)) this.#misnamed.delete(node)
    return this.#misnamed.has(node)
  }

  #inheritHandles(): void {
    const table = this.#table
    const all = table.all()
    const fenced = this.#nodesToFence(this.#views.inherited)
    for (const fh of all) {
      const node = table.nodeOf(fh)
      this.#inherited.set(node, (this.#inherited.get(node) ?? new Set<number>()).add(fh))
      if (fenced.has(node) || this.#isLost(fh)) table.set(fh, Flag.IS_FENCED)
    }
    this.#host.handles.reserve(all)
    for (const fh of all) {
      if (this.#isFencedLocker(fh)) this.#reserve(table.nodeOf(fh))
      this.#reopen(fh)
    }
  }

  /** The open nodes that are locked, or for which programs see something other than the tree has. */
  #nodesToFence(divergences: readonly Divergence[]): Set<number> {
    const { drive, names } = this.#host
    const table = this.#table
    const diverged = new Set(divergences.flatMap(({ nodes, isPast }) => (isPast ? [] : nodes)))
    const isStandIn = (node: number): boolean => {
      const inode = drive.tree.get(names.inodeOf(node))
      return inode !== undefined && drive.posix.standIns.to.fileOf(inode).ino !== inode.ino
    }
    const handles = table.all().filter((fh) => {
      const node = table.nodeOf(fh)
      if (table.has(fh, Flag.IS_FENCED)) return false
      return table.has(fh, Flag.HAS_LOCKED | Flag.HAS_READ_STAND_IN) || diverged.has(node) || isStandIn(node)
    })
    return new Set(handles.map((fh) => table.nodeOf(fh)))
  }

  /** Whether the file is gone, or another device has removed it. The next write would have brought it back. */
  #isLost(fh: number): boolean {
    const { drive, names } = this.#host
    const inode = drive.tree.get(names.inodeOf(this.#table.nodeOf(fh)))
    return !inode?.isFile || (this.#table.has(fh, Flag.MAY_WRITE) && names.isStale(inode))
  }

  #isFencedLocker(fh: number): boolean {
    return this.#table.has(fh, Flag.IS_FENCED) && this.#table.has(fh, Flag.HAS_LOCKED)
  }

  #reopen(fh: number): void {
    const { drive, names, handles, kernel } = this.#host
    const table = this.#table
    if (table.has(fh, Flag.IS_FENCED | Flag.IS_UNCONFIRMED)) return
    const node = table.nodeOf(fh)
    const mayWrite = table.has(fh, Flag.MAY_WRITE)
    const file = drive.files.open(drive.tree.get(names.inodeOf(node))!, mayWrite)
    file.isKept = true
    file.owesClose ||= mayWrite
    handles.restore(fh, {
      file,
      mayWrite,
      appends: table.has(fh, Flag.APPENDS),
      isDirect: table.has(fh, Flag.IS_DIRECT),
    })
    // The kernel may have missed the last change of its size.
    if (table.has(fh, Flag.APPENDS)) kernel.ends.resized(node, 0)
  }

  #reserve(node: number): void {
    if (this.#reserved.has(node)) return
    const related = this.#views.inherited.filter(({ nodes }) => nodes.includes(node))
    const inos = [...new Set([this.#host.names.inodeOf(node), ...related.flatMap((one) => one.inos)])]
    const past = { nodes: [node], inos, places: related.flatMap(({ places }) => places), isPast: true }
    const free = this.#host.drive.order.deviceLocks!.reserve(inos, placesOf(past))
    if (related.length > 0) this.#views.past.add(past)
    this.#reserved.set(node, () => {
      free()
      this.#mayViewsDiffer ||= this.#views.past.delete(past)
    })
  }

  #correctNames(): void {
    const { drive, kernel, names } = this.#host
    const { tree } = drive
    for (const node of kernel.held.all()) {
      const ino = names.resolve(node)
      if (ino !== node) kernel.merged.merged(node, names.nodeOf(ino))
    }
    const divergences = this.#views.inherited.filter(({ isPast }) => !isPast)
    const diverged = new Set(
      divergences.flatMap(({ nodes, inos }) => [...nodes.map((node) => names.inodeOf(node)), ...inos]),
    )
    for (const { dir, name } of [...drive.order.interim!.changedNames, ...divergences.flatMap(placesOf)])
      kernel.missed(dir, name)
    for (const inode of [...diverged].flatMap((ino) => tree.get(ino) ?? []))
      for (const { parent, name } of namesOf(tree, inode)) kernel.missed(parent, name)
    for (const ino of tree.rows.orphans()) {
      const node = names.nodeOf(ino)
      if (!kernel.held.has(node) || drive.files.find(ino)?.opens) continue
      if (this.#hasHandle(node, Flag.IS_UNCONFIRMED)) continue
      if (diverged.has(ino) || (tree.get(ino)?.flags ?? 0) & NEVER_LINKED) this.#misnamed.add(node)
    }
  }

  #hasHandle(node: number, flag: number): boolean {
    return [...(this.#inherited.get(node) ?? [])].some((fh) => this.#table.has(fh, flag))
  }

  /** Drops all attributes, pages and listings, because the invalidations that were queued have been lost. */
  async #invalidateInodes(): Promise<void> {
    const { held, notifier } = this.#host.kernel
    const nodes = new Set([...this.#inherited.keys(), ROOT_INO, ...held.all()])
    let count = 0
    for (const node of nodes) {
      if (++count % INVALIDATED_AT_ONCE === 0) await notifier?.drained()
      if (this.#isClosed) return
      // SQLite would die of SIGBUS in its mapping, before it gets the error for its next lock.
      const keepsPages = this.#reserved.has(node) && this.#hasHandle(node, Flag.IS_SHARED_MEMORY)
      notifier?.invalInode(node, keepsPages ? -1 : 0, 0)
    }
  }
}
