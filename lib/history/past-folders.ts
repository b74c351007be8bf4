/**
 * Folders and files as they were at a past time, for `.dfs/at` in mounts and for listings over HTTP.
 *
 * Working out a listing reads all history of its folder, so listings are cached. They are cached only briefly, because
 * the past can change: a device that was away brings changes with old times.
 */
import type { Dirent, Path } from '../api.js'
import { slicer, timeSlice, toMs, turn, type Clock, type Timers } from '../clock.js'
import { fail } from '../errors.js'
import { knob } from '../knobs.js'
import type { Replica } from '../replica/replica.js'
import { INO_HIGH, ROOT_INO, type Inode } from '../tree/inode.js'
import { Past, type ContentThen, type NameThen } from '../tree/past.js'
import type { Permissions } from '../tree/permissions.js'
import { Alarm } from '../util/alarm.js'
import { BoundedMap } from '../util/bounded-map.js'
import { firstIndex } from '../util/search.js'
import { split, text } from '../vfs/paths.js'
import type { Posix } from '../vfs/posix.js'
import { statsOf } from '../vfs/stats.js'
import { checkPastTime, checkReach, listThen } from './past-listing.js'
import { PermissionsThen } from './permissions-then.js'
import { timeText } from '../util/parse-time.js'

const SLICE_MS = 10
const MAX_LISTINGS = knob('past-folders.MAX_LISTINGS', 256)
/** A listing is cached for this long, or for a multiple of the time that it took to work out. */
const LISTING_MS = 1000
const LISTING_TIMES = 20
/** After this long without a request, all caches are dropped. */
const IDLE_MS = 30_000
/** Writes older than this have been flushed. */
const UNFLUSHED_MS = 10_000

export interface PastFoldersHost {
  readonly replica: Pick<Replica, 'tree' | 'history' | 'engine' | 'journal'>
  readonly posix: Pick<Posix, 'sync' | 'systemFolder'>
  readonly keys: { readonly canWrite: boolean }
  readonly clock: Pick<Clock, 'nowMs'>
  readonly timers: Timers
}

/** An entry of a past folder. A listing continues after it at `cookie`, which is computed as in `Tree.list`. */
export interface PastEntry {
  name: Buffer
  ino: number
  cookie: number
}

interface Listing {
  /** In the order of their keys. */
  sorted: NameThen[]
  inos: Map<string, number>
}

export class PastFolders {
  readonly #p: PastFoldersHost
  readonly #listings = new BoundedMap<string, { listing: Promise<Listing>; untilMs: number }>(MAX_LISTINGS.value)
  readonly #idle: Alarm
  #past: Past | undefined
  #isUsed = false
  #isClosed = false

  constructor(host: PastFoldersHost) {
    this.#p = host
    this.#idle = new Alarm(host.timers)
  }

  /** Call it first for each time. Throws EINVAL if history is off or the time is in the future, and ENOENT if it is too old. */
  async prepare(atMs: number): Promise<void> {
    const { replica, posix, keys, clock } = this.#p
    if (keys.canWrite && clock.nowMs() - atMs < UNFLUSHED_MS) await posix.sync()
    checkPastTime(replica.history, atMs, await this.#withPast(always, (past) => past.untilMs))
  }

  /** Whether history still goes back to this time. */
  reaches(atMs: number): boolean {
    return atMs >= this.#p.replica.history.fromMs
  }

  /** The inode that `name` in the directory `dir` referred to; 0 if there was none. */
  async lookup(atMs: number, dir: number, name: Buffer): Promise<number> {
    const ino = await this.#follow(dir)
    const key = this.#p.replica.tree.pastKeyOf(ino, name).toString('latin1')
    return (await this.#listing(atMs, ino)).inos.get(key) ?? 0
  }

  /** The entries of the directory `dir` after `cookie`; 0 is the start. */
  async list(atMs: number, dir: number, cookie: number): Promise<Iterable<PastEntry>> {
    const { sorted } = await this.#listing(atMs, await this.#follow(dir))
    return this.#entries(sorted, cookie)
  }

  /** The contents of a file; undefined if history does not have that version. */
  async content(atMs: number, ino: number): Promise<ContentThen | undefined> {
    const { tree, journal, engine } = this.#p.replica
    // Copying a past folder into the drive would be slow with a commit for each file.
    const isInOpenBatch = (): boolean => {
      // Otherwise each op becomes history at once.
      if (!engine.isShared || !engine.ownLog) return false
      const version = tree.get(ino)?.version ?? 0
      const isOwn = Math.floor(version / INO_HIGH) === journal.incarnation
      return isOwn && version % INO_HIGH >= engine.nextOp(journal.incarnation)
    }
    return this.#withPast(isInOpenBatch, (past) => past.content(ino, atMs))
  }

  /** The permissions with which a file or folder is shown. */
  permissions(atMs: number, inode: Inode): Promise<Permissions> {
    const { tree, engine } = this.#p.replica
    // An op of the open batch may have opened it. Such an op has set its change time.
    const mayBeInOpenBatch = (): boolean =>
      engine.isShared && Math.abs(this.#p.clock.nowMs() - toMs(inode.ctime, inode.ctimeNs)) < UNFLUSHED_MS
    return this.#withPast(mayBeInOpenBatch, (past) => new PermissionsThen(tree, past, atMs).of(inode))
  }

  /** As DriveApi.opendirThen. */
  async *opendir(path: Path, time: number, { after = 0 }: { after?: number } = {}): AsyncIterable<Dirent> {
    const { tree, history } = this.#p.replica
    const atMs = Math.floor(time)
    await this.prepare(atMs)
    let dir = ROOT_INO
    for (const name of split(path)) {
      dir = await this.lookup(atMs, dir, name)
      const inode = tree.get(dir)
      if (!inode) throw fail('ENOENT', `${text(path)}: no such folder existed at ${timeText(atMs)}`)
      if (!inode.isDir) throw fail('ENOTDIR', `${text(path)} was not a folder at ${timeText(atMs)}`)
    }
    for (const { name, ino, cookie } of await this.list(atMs, dir, after)) {
      const inode = tree.get(ino)
      const then = inode && (await this.attributes(atMs, inode))
      checkReach(history, atMs)
      if (!then) continue
      const { mode, uid } = await this.permissions(atMs, inode)
      const mtimeMs = toMs(then.mtime, then.mtimeNs)
      const stats = { ...statsOf(inode), ino, mode, uid, size: then.size, nlink: then.nlink, mtimeMs, ctimeMs: mtimeMs }
      yield { name, ino, type: stats.type, stats, place: cookie }
    }
  }

  /**
   * The attributes that differ from the present ones. Only the size and time of files have a history; the others are
   * made plausible. A file whose version is missing never has the size 0, or tar would archive it without an error.
   */
  async attributes(
    atMs: number,
    inode: Inode,
  ): Promise<Pick<Inode, 'size' | 'blocks' | 'nlink' | 'mtime' | 'mtimeNs'>> {
    // For a directory, 1 tells programs such as find that the number of subdirectories is unknown.
    const nlink = inode.isDir ? 1 : Math.max(1, inode.nlink)
    const content = inode.isFile ? await this.content(atMs, inode.ino) : undefined
    if (content) {
      const bytes = content.extents.reduce((sum, { len }) => sum + len, 0)
      const { size, mtime } = content
      return { size, blocks: Math.ceil(bytes / 4096) * 8, nlink, mtime: mtime.sec, mtimeNs: mtime.nsec }
    }
    const isLater = toMs(inode.mtime, inode.mtimeNs) > atMs
    const [mtime, mtimeNs] = isLater ? [Math.floor(atMs / 1000), 0] : [inode.mtime, inode.mtimeNs]
    return {
      size: inode.isFile ? Math.max(1, inode.size) : inode.size,
      blocks: Math.max(1, inode.blocks),
      nlink,
      mtime,
      mtimeNs,
    }
  }

  /** May be called twice. */
  close(): void {
    this.#isClosed = true
    this.#idle.close()
  }

  /**
   * A program may be in a past directory when it turns out that another device had created the same one earlier. Its
   * history is then part of that one's. A directory that became an alias after it was deleted keeps its own.
   */
  async #follow(dir: number): Promise<number> {
    const target = this.#p.replica.tree.rows.resolve(dir)
    return target === dir || (await this.#withPast(never, (past) => past.wasDeleted(dir))) ? dir : target
  }

  *#entries(sorted: readonly NameThen[], cookie: number): Generator<PastEntry> {
    const prefixAt = (i: number): number | undefined => sorted[i]?.key.readUIntBE(0, 6)
    for (let i = firstIndex(sorted, ({ key }) => key.readUIntBE(0, 6) >= cookie); i < sorted.length; i++) {
      const { key, name, ino } = sorted[i]
      const prefix = prefixAt(i)!
      yield {
        name: this.#p.replica.tree.openName(key, name),
        ino,
        cookie: prefixAt(i + 1) === prefix ? prefix : prefix + 1,
      }
    }
  }

  #listing(atMs: number, dir: number): Promise<Listing> {
    const { timers } = this.#p
    const id = `${atMs} ${dir}`
    const known = this.#listings.touch(id)
    const startMs = timers.nowMs()
    if (known && known.untilMs > startMs) return known.listing
    const cached = { listing: this.#workOut(atMs, dir), untilMs: Infinity }
    this.#listings.set(id, cached)
    cached.listing.then(
      () => (cached.untilMs = timers.nowMs() + Math.max(LISTING_MS, LISTING_TIMES * (timers.nowMs() - startMs))),
      () => (cached.untilMs = 0),
    )
    return cached.listing
  }

  async #workOut(atMs: number, dir: number): Promise<Listing> {
    const { replica, posix } = this.#p
    const { tree, history } = replica
    const listing: Listing = { sorted: [], inos: new Map() }
    const add = (entry: NameThen): void => {
      if (entry.ino === posix.systemFolder.ino) return
      listing.sorted.push(entry)
      listing.inos.set(entry.key.toString('latin1'), entry.ino)
    }
    const reading = await this.#withPast(never, (past) => listThen({ tree, history, past }, dir, atMs, add))
    const pause = slicer()
    while (!(await this.#withPast(always, () => reading.next().done))) await pause()
    return listing
  }

  /** Calls `use` as soon as the past has taken in all entries. `mustCommit`: whether the open batch matters too. */
  async #withPast<T>(mustCommit: () => boolean, use: (past: Past) => T): Promise<T> {
    const { replica, clock, timers } = this.#p
    const { tree, engine, history, journal } = replica
    this.#noteUse()
    const past = (this.#past ??= new Past({ tree, engine, history, nowMs: () => clock.nowMs(), commit: () => {} }))
    for (; !this.#isClosed; await turn()) {
      if (mustCommit()) journal.commit()
      if (past.sync(timeSlice(SLICE_MS, timers))) return use(past)
    }
    throw fail('EINTR', 'the drive is being closed')
  }

  #noteUse(): void {
    this.#isUsed = true
    if (this.#idle.isSet) return
    this.#idle.every(IDLE_MS, () => {
      if (this.#isUsed) return void (this.#isUsed = false)
      this.#past = undefined
      this.#listings.clear()
      this.#idle.cancel()
    })
  }
}

const always = (): boolean => true
const never = (): boolean => false
