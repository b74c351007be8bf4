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
import { slicer, timeSlice } from '../clock.js'
import { Alarm } from '../util/alarm.js'
import type { Bits } from '../util/bits.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { ChangeSet } from '../tree/changes.js'
import { authorOf, S_IFMT, S_IFREG, type Inode } from '../tree/inode.js'
import { Ticker } from '../util/ticker.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { headerIn } from '../log/entry.js'
import { finishedJournals } from './finished-journals.js'
import { renamedIn, ReplacedNames } from './replaced-names.js'
import { dependsOnOthers, fixed, isTooFragmented, type Source } from './stand-in.js'
import { StandInRoom } from './stand-in-room.js'
import { StandInTable, type FormerContentHost } from './stand-in-table.js'
import { StandInWrites } from './stand-in-writes.js'
import { EMPTIED_MS, SOON_MS, TrackedFile } from './tracked-file.js'
import { unsettledChanges } from './unsettled-changes.js'
import { WiderAccess } from './wider-access.js'

/** Intervals between checks for arrived content and connected devices, while any file is tracked. */
const PACE = { busyMs: 500, idleMs: 5000, restMs: 1000 }
/** How long one check may block the event loop: normally, and before entries become final. */
const SLICE_MS = 8
const FINAL_MS = 50

export class FormerContent {
  readonly #p: FormerContentHost
  readonly #table: StandInTable
  readonly #room: StandInRoom
  readonly #writes: StandInWrites
  readonly #names: ReplacedNames
  readonly #ticker: Ticker
  readonly #nextLook: Alarm

  constructor(parts: FormerContentHost) {
    this.#p = parts
    this.#table = new StandInTable(parts)
    this.#room = new StandInRoom(parts, this.#table, () => this.#recheck())
    this.#writes = new StandInWrites(parts, this.#table)
    this.#nextLook = new Alarm(parts.timers)
    this.#names = new ReplacedNames(parts.replica.tree)
    this.#ticker = new Ticker(parts.timers, PACE, () => {
      this.#step(() => this.#look())
      return this.#table.tracked.size > 0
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
    posix.holders.add((ino) => this.#table.fileOf.has(ino))
    cache.pins.replaced = this.#room
    if (chunks.lackedCount > 0) this.#step(() => this.#recover())
  }

  #step<T>(work: () => T): T | undefined {
    return this.#p.tasks.run('previous-versions', work)
  }

  /** The inode to show for a name that the tree maps to `ino`: its shown stand-in, or `ino` itself. */
  shownFor(ino: number): number {
    return this.#table.shown.size === 0 ? ino : (this.#table.shown.get(ino) ?? ino)
  }

  isShown(ino: number): boolean {
    return this.#table.isShown(ino)
  }

  fileOf(inode: Inode): Inode {
    return this.#room.fileOf(inode)
  }

  /** The inode whose size and content an open handle of `file` gets: the shown stand-in, or `file` itself. */
  contentFor(file: Inode): Inode {
    const standIn = this.#table.shown.size === 0 ? undefined : this.#table.shown.get(file.ino)
    if (
      standIn === undefined ||
      this.#table.tracked.get(file.ino)?.handles !== 'former' ||
      this.#isBeingWritten(file)
    ) {
      return file
    }
    return this.#p.replica.tree.get(standIn) ?? file
  }

  /** As `contentFor`, for a handle that is about to read. */
  reading(file: Inode): Inode {
    const t = this.#table.tracked.size === 0 ? undefined : this.#table.tracked.get(file.ino)
    if (!t) return file
    const content = this.contentFor(file)
    if (content === file && t.handles !== 'none') t.handles = 'reading'
    return content
  }

  /** The files whose stand-ins contain any of these chunks. */
  *filesKeptBy(nums: Pick<Bits, 'has'>): Generator<number> {
    const { rows } = this.#p.replica.tree
    for (const [standIn, file] of this.#table.fileOf)
      if (rows.allExtents(standIn).some((e) => nums.has(e.chunk))) yield file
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
      replica: { applier, tree },
    } = this.#p
    if (cache.roomBytes === 0) return
    for (const [ino, old] of changes.inodes) {
      // Older versions of dfs numbered stand-ins from the inode counter. A lost log tail may have used that number.
      if (this.#table.fileOf.has(ino)) this.#table.untrack(this.#table.fileOf.get(ino)!)
      const file = old && (old.mode & S_IFMT) === S_IFREG ? tree.get(ino) : undefined
      if (!old || file?.ino !== ino) continue
      if ((this.#table.tracked.get(ino)?.version ?? old.version) !== old.version) this.#table.end(ino)
      const former = { ino, size: old.size, version: old.version, mtime: { sec: old.mtime, nsec: old.mtimeNs } }
      const hasGrown = file.size >= old.size && (changes.ranges.get(ino)?.from ?? Infinity) >= old.size
      const known = this.#table.tracked.get(ino)
      if (known) this.#changedAgain(file, known, hasGrown)
      else if (old.size === 0 || file.version === old.version || !changes.ranges.has(ino)) continue
      // Watching such a file would cost a pass over all of its extents for each change.
      else if (isTooFragmented(tree, file, old.size)) continue
      else if (!hasGrown) this.#track(ino, { kind: 'version', ...former }, file.version)
      // Do not track a file whose former content is still arriving. Checking its last byte is enough to tell.
      else if (this.#isHere(ino, old.size - 1)) this.#track(ino, { kind: 'prefix', ...former }, file.version)
    }
    const successors = this.#withoutExposed(changes)
    this.#replaced(successors)
    // A file that was empty before it took over the path is complete, and not the start of a save.
    for (const ino of successors.keys()) {
      const before = changes.inodes.get(ino)
      if (before !== null && !before?.size && tree.get(ino)?.size === 0) this.#table.end(ino)
    }
    // Programs rename a file once it is complete, so its beginning must not pass for the whole under the new name.
    for (const file of this.#table.tracked.size > 0 ? renamedIn(changes, tree) : []) {
      if (this.#table.tracked.get(file.ino)?.isBeginningOf(tree, file)) this.#table.end(file.ino)
    }
    for (const { main, since } of this.#table.tracked.size > 0 ? finishedJournals(changes, tree) : []) {
      const source = this.#table.tracked.get(main)?.source
      if (!source) continue
      // After a restart, it is not known which version a stand-in holds.
      const version = source.kind === 'inode' ? tree.get(source.ino)?.version : source.version
      if (!version || since === 0 || applier.order.to.compare(version, since) > 0) this.#table.end(main)
    }
  }

  /** Stops tracking the files that more people can read now. Returns the replaced files whose successors are as private. */
  #withoutExposed(changes: ChangeSet): Map<number, number> {
    const { tree } = this.#p.replica
    const { tracked } = this.#table
    const access = new WiderAccess(tree, changes, (ino) => tracked.has(ino))
    if (access.hasOpenedFolders) this.#names.forget()
    for (const ino of access.hasOpenedFolders ? [...tracked.keys()] : changes.inodes.keys()) {
      if (tracked.has(ino) && access.isOpened(ino)) this.#table.end(ino)
    }
    const successors = this.#names.find(changes, this.#p.timers.nowMs())
    for (const [ino, from] of successors)
      if (access.isWiderThan(tree.get(ino)!, tree.get(from)!)) successors.delete(ino)
    return successors
  }

  #changedAgain(file: Inode, t: TrackedFile, hasOnlyGrown: boolean): void {
    t.changedMs = t.movedMs = this.#p.timers.nowMs()
    this.#table.followAttributes(file, t)
    // A late append is merged in before the last one, and leaves the version as it is.
    if (!hasOnlyGrown) t.source = fixed(this.#p.replica, t.source)
    if (t.version === file.version) return
    t.version = file.version
    t.fetch = 'unknown'
    this.#table.changed.add(file.ino)
    // The file's writer is active again, or another device is relaying its changes.
    if (!this.#isFrozen(t)) this.#table.show(file, t, false)
    t.isEdited ||= !hasOnlyGrown
  }

  /** `files` has, for each file that has taken over a path, the file that was there before. */
  #replaced(files: ReadonlyMap<number, number>): void {
    const { tree } = this.#p.replica
    // The sources are found first, because a file may both have replaced one and have been replaced.
    const found = [...files].map(([ino, from]): [number, Source, number] => {
      const before = tree.get(from)!
      const t = this.#table.tracked.get(from)
      if (!t || (t.isWhole(tree.rows, before) && !t.isBeingFilled(before))) {
        return [ino, { kind: 'inode', ino: from, size: before.size }, 0]
      }
      // It has moved on to replace another file, and needs its stand-in there.
      if (this.#names.isInPlace(from)) {
        const standIn = t.standIn === 0 ? undefined : tree.get(t.standIn)
        return [
          ino,
          standIn ? { kind: 'inode', ino: standIn.ino, size: standIn.size } : fixed(this.#p.replica, t.source),
          0,
        ]
      }
      // That version never became complete, so the one before it is still the last readable one.
      this.#table.untrack(from)
      return [ino, fixed(this.#p.replica, t.source), t.standIn]
    })
    for (const [ino, source, standIn] of found) {
      this.#table.end(ino)
      this.#track(ino, source, tree.get(ino)?.version ?? -1, standIn).isSuccessor = true
      if (standIn !== 0) this.#table.store(ino, standIn)
    }
  }

  #track(ino: number, source: Source, version: number, standIn = 0): TrackedFile {
    const t = new TrackedFile(this.#p.timers, source, version)
    t.standIn = standIn
    if (source.ino === ino && (this.#p.files.find(ino)?.opens ?? 0) > 0) t.handles = 'idle'
    this.#table.tracked.set(ino, t)
    if (standIn !== 0) this.#table.fileOf.set(standIn, ino)
    this.#table.changed.add(ino)
    this.#ticker.touch()
    return t
  }

  /** Tracks the changes that a killed session had received but had not yet created stand-ins for. */
  #recover(): void {
    const { tree } = this.#p.replica
    this.received(unsettledChanges(this.#p.replica, this.#table.tracked))
    for (const ino of [...this.#table.tracked.keys()]) {
      const file = tree.get(ino)
      if (!file || this.#isWrittenHere(file)) this.#table.end(ino)
    }
  }

  /** Creates the stand-ins that need undo records, before their entries become final. False if time ran out. */
  mayBeFinal(): boolean {
    return this.#table.tracked.size === 0 || this.#step(() => this.#prepareForFinal()) === true
  }

  #prepareForFinal(): boolean {
    const { tree } = this.#p.replica
    const isOver = timeSlice(FINAL_MS, this.#p.timers)
    for (const [ino, t] of this.#table.tracked) {
      if (t.standIn !== 0 || t.source.kind === 'prefix') continue
      if (isOver()) return false
      const inode = tree.get(ino)
      if (inode && (t.isBeingFilled(inode) || !t.isWhole(tree.rows, inode))) this.#table.keep(inode, t)
    }
    return true
  }

  // --- periodic checks ------------------------------------------------------

  #recheck(): void {
    if (this.#table.shown.size === 0) return
    for (const ino of this.#table.shown.keys()) this.#table.changed.add(ino)
    this.#nextLook.after(0, () => this.#look())
  }

  /** Stops showing the stand-ins of the files that are complete, without waiting for the next check. */
  async refresh(): Promise<void> {
    const { tree, journal } = this.#p.replica
    const pause = slicer()
    for (const ino of [...this.#table.shown.keys()]) {
      if (journal.stopped) return
      this.#step(() => {
        const [t, inode] = [this.#table.tracked.get(ino), tree.get(ino)]
        if (t && inode && !this.#isFrozen(t) && t.isWhole(tree.rows, inode)) this.#table.show(inode, t, false)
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
    if (this.#table.tracked.size === 0) return this.#table.warn()
    const peers = new Set(network?.peers().map((peer) => peer.device))
    for (const { device, isDialable } of network?.indirect() ?? []) if (isDialable) peers.add(device)
    const isOver = timeSlice(SLICE_MS, this.#p.timers)
    const toPin: Inode[] = []
    // Files that do not fit into this time slice come first in the next one.
    for (const ino of this.#due()) {
      if (isOver()) break
      const t = this.#table.tracked.get(ino)!
      this.#table.changed.delete(ino)
      this.#table.tracked.delete(ino)
      this.#table.tracked.set(ino, t)
      this.#consider(ino, t, peers, toPin)
    }
    if (toPin.length > 0) {
      cache.pins.keep(toPin).catch((e: Error) => {
        if (!journal.stopped) process.emitWarning(`cannot fetch changed files: ${e.message}`)
      })
    }
    if (this.#table.changed.size > 0) this.#nextLook.after(4 * SLICE_MS, () => this.#step(() => this.#look()))
    else this.#nextLook.cancel()
    this.#table.warn()
  }

  /** All tracked files, those that were just changed first. */
  *#due(): Generator<number> {
    const changed = new Set<number>()
    for (const ino of this.#table.changed) {
      changed.add(ino)
      yield ino
    }
    for (const ino of [...this.#table.tracked.keys()]) if (!changed.has(ino) && this.#table.tracked.has(ino)) yield ino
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
    if (!inode || inode.version !== t.version || cache.roomBytes === 0) return this.#table.end(ino)
    const nowMs = timers.nowMs()
    if (inode.nlink === 0 || (t.isSuccessor && (inode.nlink > 1 || this.#names.hasPassedThrough(ino)))) {
      // Another file may be about to take its name, or its temporary name may be about to be removed.
      if (nowMs - t.changedMs >= EMPTIED_MS) this.#table.end(ino)
      else this.#table.show(inode, t, false)
      return
    }
    if (this.#isFrozen(t)) return this.#table.followAttributes(inode, t)
    const isReachable = peers.has(encodeZ32(log.deviceOf(authorOf(inode))))
    if (t.wasReachable && !isReachable && inode.size === 0 && nowMs - t.movedMs < EMPTIED_MS) t.isCutShort = true
    if (t.isCutShort && (isReachable || inode.size > 0 || !this.#mayBeRefilled(inode))) t.isCutShort = false
    t.wasReachable = isReachable
    if (t.isWhole(tree.rows, inode)) {
      if (t.isBeingFilled(inode)) this.#table.show(inode, t, false)
      else this.#table.end(ino)
      return
    }
    if (t.standIn === 0) {
      const comesSoon = cache.keepsEverything && isReachable && nowMs - t.sinceMs < SOON_MS
      if (comesSoon || !this.#table.keep(inode, t)) return
    }
    this.#table.followAttributes(inode, t)
    if (!cache.keepsEverything && t.fetch !== 'yes') this.#room.fetch(inode, t, toPin)
    const isFetched = cache.keepsEverything || t.fetch === 'yes'
    const mayCome = isReachable || (peers.size > 0 && (!isFetched || nowMs - t.movedMs < SOON_MS))
    this.#table.show(
      inode,
      t,
      !mayCome && !this.#isBeingWritten(inode) && (this.#table.shown.has(ino) || !dependsOnOthers(tree, inode)),
    )
  }

  /** Whether the device that has emptied a file may have more of that save: its log goes on, and shows nothing much later. */
  #mayBeRefilled(file: Inode): boolean {
    const { log, fencing } = this.#p.replica
    const author = authorOf(file)
    if (fencing.isEnded(author) || this.#isWrittenHere(file)) return false
    const last = log.stored(author, log.head(author).seq, 0).at(0)
    return !last || headerIn(last.signed).clockMs - file.ctime * 1000 < EMPTIED_MS
  }

  /** A locked file keeps showing one version, so that a write under the lock replaces nothing unseen. */
  #isFrozen({ standIn }: TrackedFile): boolean {
    return this.#table.isShown(standIn) && this.#p.posix.views.to.isLocked(standIn)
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

  // --- local changes --------------------------------------------------------

  yieldToAppend(ino: number): boolean {
    return this.#writes.yieldToAppend(ino)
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

  adopt(ino: number): void {
    this.#writes.adopt(ino)
  }

  attributesChanged(ino: number): void {
    const t = this.#table.tracked.get(ino)
    const file = t && this.#p.replica.tree.get(ino)
    if (file) this.#table.followAttributes(file, t)
  }

  /** May be called twice. */
  close(): void {
    this.#ticker.stop()
    this.#nextLook.close()
  }
}
