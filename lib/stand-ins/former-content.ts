/**
 * Keeps a file readable after another device has changed or replaced it, until the new version is complete here.
 *
 *   tracked   the file was changed, or another file has its path, and some of the new content is elsewhere
 *   kept      the former version is held by a stand-in: a local inode without a name that refers to the same chunks
 *   shown     no connected device delivers the new content, so the name resolves to the stand-in
 *
 * When the new version is complete, the name resolves to it again and the stand-in is removed. A program that changes a
 * shown stand-in has not seen the new version: the stand-in then becomes the file of that name, and the new version
 * becomes a conflict copy.
 *
 * A device with a cache or a share treats the stand-in as pinned. It also pins the new version if that fits, so that it
 * is fetched. A stand-in whose new version is not being fetched is dropped when the cache needs room.
 *
 * Invariant: a stand-in is complete here, and is in the table `former` until it is removed or becomes a file.
 *
 * A stand-in is an ordinary inode without a name, so garbage collection, scrub, fsck and snapshots need no rule for it.
 */
import { slicer, timeSlice, type Timers } from '../clock.js'
import { fail, type DfsErrorCode } from '../errors.js'
import type { Files } from '../file/files.js'
import { Alarm } from '../util/alarm.js'
import type { Posix } from '../vfs/posix.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import type { ChangeSet } from '../tree/changes.js'
import { copyAttributes } from '../tree/clone.js'
import { conflictName } from '../tree/conflict-name.js'
import { authorOf, S_IFMT, S_IFREG, type Inode } from '../tree/inode.js'
import { RecentMap } from '../util/recent-map.js'
import { Ticker } from '../util/ticker.js'
import type { Warnings } from '../util/warnings.js'
import type { Cache } from '../cache/cache.js'
import type { ReplacedFiles } from '../cache/pins.js'
import type { PeerStatus } from '../api.js'
import type { Replica } from '../replica/replica.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { filesBelow } from '../tree/walk.js'
import { finishedJournals } from './finished-journals.js'
import { renamedIn, ReplacedNames } from './replaced-names.js'
import {
  createStandIn,
  fixedAt,
  hasNewContent,
  hasOnlyGrown,
  isJournaled,
  isTooFragmented,
  namesOf,
  type Source,
} from './stand-in.js'
import { EMPTIED_MS, SOON_MS, TrackedFile } from './tracked-file.js'
import { unsettledChanges } from './unsettled-changes.js'
import type { Tasks } from '../faults/tasks.js'

/** Intervals between checks for arrived content and connected devices, while any file is tracked. */
const PACE = { busyMs: 500, idleMs: 5000, restMs: 1000 }
/** How long one check may block the event loop: normally, and before entries become final. */
const SLICE_MS = 8
const FINAL_MS = 50
/** Removed stand-ins are remembered, because the kernel may still have their names cached. */
const MAX_ENDED = 16_384

export interface FormerContentHost {
  readonly tasks: Tasks
  readonly db: Database
  readonly chunks: ChunkTable
  readonly files: Files
  readonly space: { takeMeta(): void }
  readonly posix: Posix
  readonly replica: Replica
  readonly timers: Timers
  readonly warnings: Warnings
  readonly keys: { readonly canWrite: boolean }
  readonly cache: Pick<Cache, 'keepsEverything' | 'roomBytes' | 'pins'>
  /** Connected devices. */
  readonly connection: {
    readonly network: { peers(): PeerStatus[]; indirect(): { device: string; isDialable: boolean }[] } | null
  }
}

export class FormerContent implements ReplacedFiles {
  readonly #p: FormerContentHost
  readonly #tracked = new Map<number, TrackedFile>()
  /** Tracked files that have changed since they were last checked. */
  readonly #changed = new Set<number>()
  /** `#shown` maps a file to its shown stand-in. `#fileOf` maps every stand-in to its file. */
  readonly #shown = new Map<number, number>()
  readonly #fileOf = new Map<number, number>()
  readonly #ended = new RecentMap<number, true>(MAX_ENDED)
  readonly #names: ReplacedNames
  readonly #ticker: Ticker
  /** The sum of `TrackedFile.reservedBytes`. */
  #reservedBytes = 0
  readonly #nextLook: Alarm

  constructor(parts: FormerContentHost) {
    this.#p = parts
    this.#nextLook = new Alarm(parts.timers)
    this.#names = new ReplacedNames(parts.replica.tree)
    this.#ticker = new Ticker(parts.timers, PACE, () => {
      this.#step(() => this.#look())
      return this.#tracked.size > 0
    })
  }

  /** Resumes tracking the former versions that the last session kept. */
  start(): void {
    const {
      db,
      posix,
      chunks,
      cache,
      replica: { tree },
    } = this.#p
    db.sql.exec('CREATE TABLE IF NOT EXISTS former(ino INTEGER PRIMARY KEY, stand_in INTEGER NOT NULL)')
    // A stand-in that does not follow the changes to its file would hide them.
    if (this.#p.tasks.isSuspended('previous-versions')) db.sql.exec('DELETE FROM former')
    const rows = db.sql.prepare('SELECT ino, stand_in FROM former').raw(true).all() as [number, number][]
    for (const [ino, standIn] of rows) {
      const file = tree.get(ino)
      const source: Source = { kind: 'inode', ino: standIn, size: tree.get(standIn)?.size ?? 0 }
      const version = file && !this.#isWrittenHere(file) ? file.version : -1
      this.#track(ino, source, version, standIn).wasReachable = false
    }
    posix.holders.add((ino) => this.#fileOf.has(ino))
    cache.pins.replaced = this
    if (chunks.lackedCount > 0) this.#step(() => this.#recover())
  }

  #step<T>(work: () => T): T | undefined {
    return this.#p.tasks.run('previous-versions', work)
  }

  /** The inode to show for a name that the tree maps to `ino`: its shown stand-in, or `ino` itself. */
  shownFor(ino: number): number {
    return this.#shown.size === 0 ? ino : (this.#shown.get(ino) ?? ino)
  }

  isShown(ino: number): boolean {
    const of = this.#fileOf.get(ino)
    return of !== undefined && this.#shown.get(of) === ino
  }

  /** The inode whose size and content an open handle of `file` gets: the shown stand-in, or `file` itself. */
  contentFor(file: Inode): Inode {
    const standIn = this.#shown.size === 0 ? undefined : this.#shown.get(file.ino)
    if (standIn === undefined || this.#tracked.get(file.ino)?.handles !== 'former' || this.#isBeingWritten(file)) {
      return file
    }
    return this.#p.replica.tree.get(standIn) ?? file
  }

  /** As `contentFor`, for a handle that is about to read. */
  reading(file: Inode): Inode {
    const t = this.#tracked.size === 0 ? undefined : this.#tracked.get(file.ino)
    if (!t) return file
    const content = this.contentFor(file)
    if (content === file && t.handles !== 'none') t.handles = 'reading'
    return content
  }

  // --- changes by other devices ---------------------------------------------

  /** Called after ops of other devices have been applied. */
  received(changes: ChangeSet): void {
    this.#p.cache.pins.changed()
    this.#step(() => this.#follow(changes))
  }

  #follow(changes: ChangeSet): void {
    const {
      cache,
      timers,
      replica: { applier, tree },
    } = this.#p
    if (cache.roomBytes === 0) return
    for (const [ino, old] of changes.inodes) {
      // Older versions of dfs numbered stand-ins from the inode counter. A lost log tail may have used that number.
      if (this.#fileOf.has(ino)) this.#untrack(this.#fileOf.get(ino)!)
      const file = old && (old.mode & S_IFMT) === S_IFREG ? tree.get(ino) : undefined
      if (!old || file?.ino !== ino) continue
      if ((this.#tracked.get(ino)?.version ?? old.version) !== old.version) this.#end(ino)
      const former = { ino, size: old.size, mtime: { sec: old.mtime, nsec: old.mtimeNs } }
      const hasGrown = file.size >= old.size && (changes.ranges.get(ino)?.from ?? Infinity) >= old.size
      const known = this.#tracked.get(ino)
      if (known) this.#changedAgain(file, known, hasGrown ? undefined : old)
      else if (old.size === 0 || file.version === old.version || !changes.ranges.has(ino)) continue
      // Watching such a file would cost a pass over all of its extents for each change.
      else if (isTooFragmented(tree, file, old.size)) continue
      else if (!hasGrown) this.#track(ino, { kind: 'version', ...former, version: old.version }, file.version)
      // Do not track a file whose former content is still arriving. Checking its last byte is enough to tell.
      else if (this.#isHere(ino, old.size - 1)) this.#track(ino, { kind: 'prefix', ...former }, file.version)
    }
    const successors = this.#names.find(changes, timers.nowMs())
    this.#replaced(successors)
    // A file that was empty before it took over the path is complete, and not the start of a save.
    for (const ino of successors.keys()) {
      const before = changes.inodes.get(ino)
      if (before !== null && !before?.size && tree.get(ino)?.size === 0) this.#end(ino)
    }
    // Programs rename a file once it is complete, so its beginning must not pass for the whole under the new name.
    for (const file of this.#tracked.size > 0 ? renamedIn(changes, tree) : []) {
      if (this.#tracked.get(file.ino)?.isBeginningOf(tree, file)) this.#end(file.ino)
    }
    for (const { main, since } of this.#tracked.size > 0 ? finishedJournals(changes, tree) : []) {
      const source = this.#tracked.get(main)?.source
      if (!source) continue
      // After a restart, it is not known which version a stand-in holds.
      const version = source.kind === 'version' ? source.version : tree.get(source.ino)?.version
      if (!version || since === 0 || applier.order.to.compare(version, since) > 0) this.#end(main)
    }
  }

  /** `edited` is the file's state before the change, unless the file has only grown. */
  #changedAgain(file: Inode, t: TrackedFile, edited: { version: number } | undefined): void {
    t.changedMs = t.movedMs = this.#p.timers.nowMs()
    this.#followAttributes(file, t)
    if (t.version === file.version) return
    t.version = file.version
    t.fetch = 'unknown'
    this.#changed.add(file.ino)
    // The file's writer is active again, or another device is relaying its changes.
    this.#show(file, t, false)
    if (!edited) return
    t.isEdited = true
    t.source = fixedAt(t.source, edited.version)
  }

  /** `files` has, for each file that has taken over a path, the file that was there before. */
  #replaced(files: ReadonlyMap<number, number>): void {
    const { tree } = this.#p.replica
    // The sources are found first, because a file may both have replaced one and have been replaced.
    const found = [...files].map(([ino, from]): [number, Source, number] => {
      const before = tree.get(from)!
      const t = this.#tracked.get(from)
      if (!t || (t.isWhole(tree.rows, before) && !t.isBeingFilled(before))) {
        return [ino, { kind: 'inode', ino: from, size: before.size }, 0]
      }
      // That version never became complete, so the one before it is still the last readable one.
      this.#untrack(from)
      return [ino, fixedAt(t.source, before.version), t.standIn]
    })
    for (const [ino, source, standIn] of found) {
      this.#end(ino)
      this.#track(ino, source, tree.get(ino)?.version ?? -1, standIn).isSuccessor = true
      if (standIn !== 0) this.#store(ino, standIn)
    }
  }

  #track(ino: number, source: Source, version: number, standIn = 0): TrackedFile {
    const t = new TrackedFile(this.#p.timers, source, version)
    t.standIn = standIn
    if (source.ino === ino && (this.#p.files.find(ino)?.opens ?? 0) > 0) t.handles = 'idle'
    this.#tracked.set(ino, t)
    if (standIn !== 0) this.#fileOf.set(standIn, ino)
    this.#changed.add(ino)
    this.#ticker.touch()
    return t
  }

  /** Tracks the changes that a killed session had received but had not yet created stand-ins for. */
  #recover(): void {
    const { tree } = this.#p.replica
    this.received(unsettledChanges(this.#p.replica, this.#tracked))
    for (const ino of [...this.#tracked.keys()]) {
      const file = tree.get(ino)
      if (!file || this.#isWrittenHere(file)) this.#end(ino)
    }
  }

  /** Creates the stand-ins that need undo records, before their entries become final. False if time ran out. */
  mayBeFinal(): boolean {
    return this.#tracked.size === 0 || this.#step(() => this.#prepareForFinal()) === true
  }

  #prepareForFinal(): boolean {
    const { tree } = this.#p.replica
    const isOver = timeSlice(FINAL_MS, this.#p.timers)
    for (const [ino, t] of this.#tracked) {
      if (t.standIn !== 0 || t.source.kind === 'prefix') continue
      if (isOver()) return false
      const inode = tree.get(ino)
      if (inode && (t.isBeingFilled(inode) || !t.isWhole(tree.rows, inode))) this.#keep(inode, t)
    }
    return true
  }

  // --- periodic checks ------------------------------------------------------

  recheck(): void {
    if (this.#shown.size === 0) return
    for (const ino of this.#shown.keys()) this.#changed.add(ino)
    this.#nextLook.after(0, () => this.#look())
  }

  /** Stops showing the stand-ins of the files that are complete, without waiting for the next check. */
  async refresh(): Promise<void> {
    const { tree, journal } = this.#p.replica
    const pause = slicer()
    for (const ino of [...this.#shown.keys()]) {
      if (journal.stopped) return
      this.#step(() => {
        const [t, inode] = [this.#tracked.get(ino), tree.get(ino)]
        if (t && inode && t.isWhole(tree.rows, inode)) this.#show(inode, t, false)
      })
      await pause()
    }
  }

  #look(): void {
    const {
      cache,
      connection: { network },
      replica: { journal },
    } = this.#p
    if (journal.stopped) return
    if (this.#tracked.size === 0) return this.#warn()
    const peers = new Set(network?.peers().map((peer) => peer.device))
    for (const { device, isDialable } of network?.indirect() ?? []) if (isDialable) peers.add(device)
    const isOver = timeSlice(SLICE_MS, this.#p.timers)
    const toPin: Inode[] = []
    // Files that do not fit into this time slice come first in the next one.
    for (const ino of this.#due()) {
      if (isOver()) break
      const t = this.#tracked.get(ino)!
      this.#changed.delete(ino)
      this.#tracked.delete(ino)
      this.#tracked.set(ino, t)
      this.#consider(ino, t, peers, toPin)
    }
    if (toPin.length > 0) {
      cache.pins.keep(toPin).catch((e: Error) => {
        if (!journal.stopped) process.emitWarning(`cannot fetch changed files: ${e.message}`)
      })
    }
    if (this.#changed.size > 0) this.#nextLook.after(4 * SLICE_MS, () => this.#step(() => this.#look()))
    else this.#nextLook.cancel()
    this.#warn()
  }

  /** All tracked files, those that were just changed first. */
  *#due(): Generator<number> {
    const changed = new Set<number>()
    for (const ino of this.#changed) {
      changed.add(ino)
      yield ino
    }
    for (const ino of [...this.#tracked.keys()]) if (!changed.has(ino) && this.#tracked.has(ino)) yield ino
  }

  #warn(): void {
    const {
      warnings,
      replica: { tree },
    } = this.#p
    const [ino] = this.#shown.keys()
    const first = ino === undefined ? undefined : tree.get(ino)
    if (!first) return warnings.clear('former')
    const place = tree.rows.findName(first.parent, first.ino)
    const name = place ? tree.openName(place.key, place.name).toString() : ''
    const author = tree.rows.author(authorOf(first)) || 'another device'
    const what =
      this.#shown.size === 1
        ? `"${name}" shows its old contents`
        : `${this.#shown.size} files, including "${name}", show their old contents`
    warnings.set('former', `${what} on this device: the newer data exists only on ${author}, which is not connected`)
  }

  /** Updates the state of one tracked file. Adds to `toPin` the inodes that a cache must now keep or fetch. */
  #consider(ino: number, t: TrackedFile, peers: ReadonlySet<string>, toPin: Inode[]): void {
    const {
      cache,
      timers,
      replica: { tree, log },
    } = this.#p
    const inode = tree.get(ino)
    // A stand-in must never hide what was written here.
    if (!inode || inode.version !== t.version || cache.roomBytes === 0) return this.#end(ino)
    const nowMs = timers.nowMs()
    if (inode.nlink === 0 || (inode.nlink > 1 && t.isSuccessor)) {
      // Another file may be about to take its name, or its temporary name may be about to be removed.
      if (nowMs - t.changedMs >= EMPTIED_MS) this.#end(ino)
      else this.#show(inode, t, false)
      return
    }
    const isReachable = peers.has(encodeZ32(log.deviceOf(authorOf(inode))))
    if (t.wasReachable && !isReachable && inode.size === 0 && nowMs - t.movedMs < EMPTIED_MS) t.isCutShort = true
    if (isReachable || inode.size > 0) t.isCutShort = false
    t.wasReachable = isReachable
    if (t.isWhole(tree.rows, inode)) {
      if (t.isBeingFilled(inode)) this.#show(inode, t, false)
      else this.#end(ino)
      return
    }
    if (t.standIn === 0) {
      const comesSoon = cache.keepsEverything && isReachable && nowMs - t.sinceMs < SOON_MS
      if (comesSoon || !this.#keep(inode, t)) return
    }
    this.#followAttributes(inode, t)
    if (!cache.keepsEverything && t.fetch !== 'yes') this.#fetch(inode, t, toPin)
    const isFetched = cache.keepsEverything || t.fetch === 'yes'
    const mayCome = isReachable || (peers.size > 0 && (!isFetched || nowMs - t.movedMs < SOON_MS))
    this.#show(
      inode,
      t,
      !mayCome && !this.#isBeingWritten(inode) && (this.#shown.has(ino) || !isJournaled(tree, inode)),
    )
  }

  /** Arranges to fetch the new version if it is pinned, or fits into the cache with the others being fetched. */
  #fetch(file: Inode, t: TrackedFile, toPin: Inode[]): void {
    const {
      cache,
      timers,
      replica: { tree },
    } = this.#p
    const standIn = t.fetch === 'unknown' ? tree.get(t.standIn) : undefined
    if (standIn) toPin.push(standIn)
    this.#reserve(t, 0)
    const bytes = cache.pins.of(file) === 'no' ? file.bytes : 0
    t.fetch = this.#reservedBytes + bytes <= cache.roomBytes ? 'yes' : 'no'
    if (t.fetch === 'no') return
    this.#reserve(t, bytes)
    t.movedMs = timers.nowMs()
    toPin.push(file)
  }

  #reserve(t: TrackedFile, bytes: number): void {
    this.#reservedBytes += bytes - t.reservedBytes
    t.reservedBytes = bytes
  }

  #isBeingWritten(file: Inode): boolean {
    const open = this.#p.files.find(file.ino)
    return open !== undefined && (open.writers > 0 || open.isDirty)
  }

  #isWrittenHere(file: Inode): boolean {
    const { log, journal } = this.#p.replica
    return log.deviceOf(authorOf(file)).equals(log.deviceOf(journal.incarnation))
  }

  /** Whether the byte at `offset` is here, or in a hole. */
  #isHere(ino: number, offset: number): boolean {
    return this.#p.replica.tree.rows.extents(ino, offset, offset + 1, 1)[0]?.seg !== ELSEWHERE
  }

  // --- stand-ins ------------------------------------------------------------

  /** Creates the stand-in. If the former version is unknown, incomplete or too large, untracks and returns false. */
  #keep(inode: Inode, t: TrackedFile): boolean {
    const standIn = createStandIn(this.#p.replica, inode, t.source)
    if (!standIn) {
      this.#untrack(inode.ino)
      return false
    }
    t.standIn = standIn.ino
    this.#fileOf.set(standIn.ino, inode.ino)
    this.#store(inode.ino, standIn.ino)
    // A cache learns of it at its next scan, before it evicts anything.
    if (!this.#p.cache.keepsEverything) this.#p.cache.pins.changed()
    return true
  }

  attributesChanged(ino: number): void {
    const t = this.#tracked.get(ino)
    const file = t && this.#p.replica.tree.get(ino)
    if (file) this.#followAttributes(file, t)
  }

  /** A stand-in has the permissions that its file has now, so that a file that was made private stays private. */
  #followAttributes(file: Inode, t: TrackedFile): void {
    const { tree, journal } = this.#p.replica
    const standIn = t.standIn === 0 ? undefined : tree.get(t.standIn)
    if (!standIn || !copyAttributes(tree, file, standIn)) return
    journal.touched()
    this.#p.posix.watchers.tell(null, (w) => w.inodeChanged(standIn.ino, -1, 0))
  }

  #store(ino: number, standIn: number): void {
    this.#p.db.sql.prepare('INSERT OR REPLACE INTO former VALUES (?,?)').run(ino, standIn)
    this.#p.replica.journal.touched()
  }

  /** Makes the name resolve to the stand-in, or to the file itself. */
  #show(file: Inode, t: TrackedFile, isShown: boolean): void {
    if (this.#shown.has(file.ino) === isShown) return
    const {
      posix,
      replica: { tree },
    } = this.#p
    const wasFormer = !isShown && t.handles === 'former'
    if (isShown) {
      this.#shown.set(file.ino, t.standIn)
      // A program that has read part of the new version must not continue reading the former one.
      if (t.handles === 'reading' && hasNewContent(tree, file, t.standIn)) t.handles = 'none'
      if (t.handles !== 'none') t.handles = 'former'
    } else this.#shown.delete(file.ino)
    for (const { parent, name } of namesOf(tree, file)) posix.watchers.tell(null, (w) => w.entryChanged(parent, name))
    if (!isShown) posix.watchers.events.written(file.ino, t.standIn)
    if (!wasFormer && t.handles !== 'former') return
    const formerSize = tree.get(t.standIn)?.size ?? 0
    tree.rows.contentChanges(file.ino)
    const isShorter = isShown ? formerSize < file.size : file.size < formerSize
    posix.watchers.tell(null, (w) => w.inodeChanged(file.ino, 0, 0, isShorter))
  }

  /** Stops tracking a file. The caller takes ownership of its stand-in, if it has one. */
  #untrack(ino: number): void {
    const {
      cache,
      db,
      replica: { tree, journal },
    } = this.#p
    const t = this.#tracked.get(ino)
    if (!t) return
    const inode = tree.get(ino)
    if (inode) this.#show(inode, t, false)
    this.#shown.delete(ino)
    this.#tracked.delete(ino)
    this.#changed.delete(ino)
    this.#reserve(t, 0)
    if (t.standIn === 0) return
    this.#fileOf.delete(t.standIn)
    db.sql.prepare('DELETE FROM former WHERE ino = ?').run(ino)
    journal.touched()
    if (!cache.keepsEverything) cache.pins.changed()
  }

  /** Stops tracking a file, and removes its stand-in. */
  #end(ino: number): void {
    const standIn = this.#tracked.get(ino)?.standIn
    this.#untrack(ino)
    if (!standIn) return
    this.#ended.set(standIn, true)
    this.#p.posix.forget(standIn)
  }

  // --- with a cache ---------------------------------------------------------

  kept(): Inode[] {
    if (this.#p.cache.keepsEverything) return []
    const fetched = [...this.#fileOf.values()].filter((ino) => this.#tracked.get(ino)?.fetch === 'yes')
    return [...this.#inodes(this.#fileOf.keys()), ...this.#inodes(fetched).filter((file) => file.nlink > 0)]
  }

  fileOf(inode: Inode): Inode {
    return this.#p.replica.tree.get(this.#fileOf.get(inode.ino) ?? inode.ino) ?? inode
  }

  makeRoom(): void {
    for (const [ino, t] of [...this.#tracked]) if (t.fetch === 'no') this.#giveUp(ino)
  }

  async evicting(inode: Inode): Promise<void> {
    const {
      cache,
      replica: { tree },
    } = this.#p
    if (this.#tracked.size === 0) return
    for await (const file of filesBelow(tree, inode)) {
      if (this.#tracked.has(file.ino) && cache.pins.of(file) === 'no') this.#giveUp(file.ino)
    }
  }

  /** Drops a stand-in. Like any eviction, this needs another device to read the file from. */
  #giveUp(ino: number): void {
    if (!this.#shown.has(ino) && (this.#p.connection.network?.peers().length ?? 0) > 0) this.#end(ino)
  }

  #inodes(inos: Iterable<number>): Inode[] {
    return [...inos].flatMap((ino) => this.#p.replica.tree.get(ino) ?? [])
  }

  // --- local changes --------------------------------------------------------

  /**
   * A program opens `ino` to append to it. If it is a shown stand-in and the file has only grown since, the name goes
   * back to the file, because appends merge without a conflict. True: the name has to be looked up again.
   */
  yieldToAppend(ino: number): boolean {
    if (!this.isShown(ino)) return this.#isOutdated(ino)
    const { tree } = this.#p.replica
    const [file, standIn] = [tree.get(this.#fileOf.get(ino)!), tree.get(ino)]
    if (!file || !standIn || !hasOnlyGrown(tree, file, standIn)) return false
    this.#end(file.ino)
    return true
  }

  /** Whether `ino` is a stand-in whose name has gone back to the file. What is written to it would be lost. */
  #isOutdated(ino: number): boolean {
    return !this.isShown(ino) && (this.#fileOf.has(ino) || this.#ended.has(ino))
  }

  /** Resolves when the stand-in `ino` can be adopted; undefined if it can be now. Adopting needs log entries. */
  ready(ino: number): Promise<void> | undefined {
    const { journal, localLog } = this.#p.replica
    return journal.isHeld && this.isShown(ino)
      ? new Promise((resolve) => {
          localLog.whenReady(resolve)
        })
      : undefined
  }

  /**
   * Called before `ino` is changed on this device. If it is a stand-in, it becomes the file of its name, and the new
   * version becomes a conflict copy. Throws EROFS, ENOSPC, or EBUSY if that is not possible at the moment.
   */
  adopt(ino: number): void {
    if (this.#isOutdated(ino)) throw fail('EBUSY', 'a newer version of the file has just arrived; open it again')
    const of = this.#fileOf.get(ino)
    if (of === undefined) return
    const {
      posix,
      keys,
      replica: { tree, journal },
    } = this.#p
    const file = tree.get(of)
    const [first, ...others] = file ? namesOf(tree, file) : []
    const dir = first && tree.get(first.parent)
    if (!keys.canWrite) throw fail('EROFS', 'the drive is read-only on this device')
    if (!file || !dir || journal.isHeld)
      throw fail('EBUSY', 'a newer version of the file is being applied; try again in a moment')
    const { name } = first
    const aside = conflictName(
      name,
      tree.rows.author(authorOf(file)),
      file.mtime,
      (free) => tree.lookup(dir, free) !== 0,
    )
    this.#shown.delete(of)
    const renamed = (from: Buffer, to: Buffer) => {
      check(posix.rename(dir.ino, from, dir.ino, to, 0))
    }
    // Without this entry, the calls below treat the stand-in as an ordinary file.
    this.#fileOf.delete(ino)
    try {
      renamed(name, aside)
      try {
        check(posix.link(ino, dir.ino, name))
      } catch (e) {
        renamed(aside, name)
        throw e
      }
    } catch (e) {
      this.#shown.set(of, ino)
      this.#fileOf.set(ino, of)
      throw e
    }
    const isRedirected = this.#tracked.get(of)?.handles === 'former'
    this.#untrack(of)
    if (isRedirected) posix.watchers.tell(null, (w) => w.inodeChanged(of, 0, 0, true))
    posix.watchers.tell(null, (w) => w.entryChanged(dir.ino, aside))
    posix.watchers.tell(null, (w) => w.inodeChanged(ino, -1, 0))
    posix.watchers.events.rebound(dir.ino, aside)
    // Hard links stay together. Should this fail, the remaining names have the new version.
    for (const other of others) posix.watchers.tell(null, (w) => w.entryChanged(other.parent, other.name))
    for (const other of others) {
      this.#p.space.takeMeta()
      check(posix.unlink(other.parent, other.name, false))
      check(posix.link(ino, other.parent, other.name))
    }
  }

  /** May be called twice. */
  close(): void {
    this.#ticker.stop()
    this.#nextLook.close()
  }
}

/** Throws if a posix call returned an error code. Any remaining work of the call is done later. */
function check(outcome: unknown): void {
  if (typeof outcome === 'string' && outcome !== '')
    throw fail(outcome as DfsErrorCode, 'cannot save the newer version of the file as a conflict copy')
}
