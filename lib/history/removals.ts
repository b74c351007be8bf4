/** Reads the removals of single names at or below a path, newest first. */
import { isDeepStrictEqual } from 'node:util'
import { hasSeen, logOf, type Order } from '../replica/concurrency.js'
import { JOURNALS, splitSuffix, type Suffix } from '../tree/companions.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { NameStep } from '../tree/steps.js'
import { fileUnit } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { RecentMap } from '../util/recent-map.js'
import { readDepartures, type Departure, type FeedHost } from './change-feed.js'
import type { Folder, Folders } from './folders.js'
import { isOwnTemporary, isTemporaryFile } from './temporary-files.js'

export interface Removal {
  folder: Folder
  name: Buffer
  /** The file or folder that had the name. */
  ino: number
  mode: number
  isDir: boolean
  bytes: number
  mtimeMs: number
  timeMs: number
  /** No removal that is read after this one is later. */
  boundMs: number
  op: number
  /** Its path is the scope itself. */
  isTarget: boolean
  isTemporary: boolean
  /** It is temporary because a folder above it is. */
  isInTemporaryFolder: boolean
  /** Another file was renamed over it, or took its name as part of a save. */
  isReplaced: boolean
  /** Its name has another file now, which is neither a saved version nor a copy of it. False in a work tree. */
  isNameReused: boolean
  /** The same name in the same folder was deleted again later. Or it is a journal, and its database has changed since. */
  isSuperseded: boolean
  /** That later file was neither a saved version nor a copy of this one. False in a work tree. */
  isNamesake: boolean
  /** Files that are named like its journals, and were deleted right after it, as by `rm *`. */
  journals: { suffix: Suffix; ino: number }[]
}

/** The number of deleted names that are remembered to recognize superseded removals. */
const REMEMBERED_NAMES = 65_536
/** A journal that was deleted this much later than its database does not come back with it. */
const JOURNAL_GAP_MS = 60_000
const UPLOADS = Buffer.from('.dfs-uploads')

type RemovalsHost = FeedHost & { tree: Tree; order: Order | undefined }

export class Removals {
  /** The time of the latest deletion read so far whose file the history has evicted. */
  evictedMs = -Infinity
  readonly #host: RemovalsHost
  readonly #folders: Folders
  /** By key, which is unique to a name and its folder. */
  readonly #deleted = new RecentMap<string, Inode | 'evicted'>(REMEMBERED_NAMES)
  /** The keys of the names over which a file was renamed. */
  readonly #replaced = new RecentMap<string, true>(REMEMBERED_NAMES)
  /** The earliest deletion so far of each journal, by its folder and name. */
  readonly #journals = new RecentMap<string, NameStep>(REMEMBERED_NAMES)
  readonly #areTemporary = new WeakMap<Folder, boolean>()
  readonly #uploads: number

  constructor(host: RemovalsHost, folders: Folders) {
    this.#host = host
    this.#folders = folders
    this.#uploads = host.tree.lookup(host.tree.get(ROOT_INO)!, UPLOADS)
  }

  /** `check` is called for each removal in the drive, and may throw to stop the reading. */
  async *read(check: () => void): AsyncGenerator<Removal> {
    for await (const departure of readDepartures(this.#host)) {
      check()
      const { isGone, how } = departure.step
      const removal = isGone || how === 'unlink' ? this.#describe(departure) : undefined
      if (removal) yield removal
    }
  }

  #describe({ step, role }: Departure): Removal | undefined {
    const { tree } = this.#host
    const folders = this.#folders
    const folder = folders.get(step.ino)
    if (!folder) return undefined
    const isTarget = folders.isParentOfScope(folder)
    if (!isTarget && !folders.isInScope(folder)) return undefined
    const name = tree.openName(step.key, step.name)
    const place = `${folder.ino}/${name.toString('latin1')}`
    if (step.isGone && splitSuffix(name).suffix !== '') this.#journals.set(place, step)
    if (isTarget && !name.equals(folders.names.at(-1)!)) return undefined
    const inode = tree.get(step.was)
    const isReplaced = step.how === 'rename'
    const key = step.key.toString('latin1')
    if (!inode && !isReplaced) {
      this.evictedMs = Math.max(this.evictedMs, step.tMs)
      if (!this.#deleted.has(key)) this.#deleted.set(key, 'evicted')
    }
    // A merge has revived the inode, because another device changed it without having seen the deletion.
    if (!inode || (step.isGone && inode.nlink > 0)) return undefined
    // An earlier version must not pass for the file that was deleted.
    if (isReplaced && this.#deleted.get(key) === 'evicted') return undefined
    const known = this.#deleted.get(key)
    const later = known === 'evicted' ? undefined : known
    if (isReplaced) this.#replaced.set(key, true)
    else this.#deleted.set(key, inode)
    const isInTemporaryFolder = this.#isTemporaryFolder(folder)
    return {
      folder,
      name,
      ino: inode.ino,
      mode: inode.mode,
      isDir: inode.isDir,
      bytes: inode.isFile ? inode.size : 0,
      mtimeMs: mtimeMsOf(inode),
      journals: inode.isFile ? this.#journalsOf(place, step.tMs) : [],
      timeMs: step.tMs,
      boundMs: step.boundMs,
      op: step.op,
      isTarget,
      // If the new version has moved on, the old one was not lost.
      isReplaced: isReplaced || (role === 'replaced' && tree.rows.dentry(step.ino, step.key) === 0),
      isNameReused: role === undefined && this.#isOtherDocument(folder, folders.occupant(folder, name), inode),
      isSuperseded: later !== undefined || this.#isOutdatedJournal(step, name),
      isNamesake: role === undefined && this.#isOtherDocument(folder, later, inode),
      isInTemporaryFolder,
      isTemporary: isInTemporaryFolder || role === 'backup' || this.#isTemporary(folder, name, inode),
    }
  }

  /** Beside a database that was written or replaced after its removal, a journal would be applied to the wrong version. */
  #isOutdatedJournal(step: NameStep, name: Buffer): boolean {
    const { stem, suffix } = splitSuffix(name)
    const key = suffix === '-wal' ? this.#host.tree.keyOf(step.ino, stem)?.toString('latin1') : undefined
    const database = key === undefined ? undefined : this.#deleted.get(key)
    if (database === undefined || database === 'evicted') return false
    return this.#replaced.has(key!) || this.#isWrittenAfter(database, step)
  }

  /** It goes by the order of the ops, because clocks and modification times can be wrong. */
  #isWrittenAfter({ ino, version }: Inode, { op, n = Infinity }: NameStep): boolean {
    const { order, history } = this.#host
    const write = version || ino
    if (logOf(write) === logOf(op)) return write > op
    if (order && !order.timeline.isFinal(write)) return !hasSeen(order, op, write)
    return history.before(ino, history.end, 1).some(([row]) => row > n)
  }

  #isOtherDocument(folder: Folder, now: Inode | undefined, deleted: Inode): boolean {
    // Git deletes and creates files on every checkout.
    return now !== undefined && isOtherFile(this.#host.tree, now, deleted) && !this.#folders.workTreeAround(folder)
  }

  #journalsOf(place: string, deletedMs: number): Removal['journals'] {
    return JOURNALS.flatMap((suffix) => {
      const step = this.#journals.get(place + suffix)
      const journal = step && step.tMs - deletedMs <= JOURNAL_GAP_MS ? this.#host.tree.get(step.was) : undefined
      // One that was written later belongs to another database.
      return journal?.isFile && mtimeMsOf(journal) <= deletedMs ? { suffix, ino: journal.ino } : []
    })
  }

  #isTemporary(folder: Folder, bytes: Buffer, inode: Inode): boolean {
    const name = bytes.toString('latin1')
    if (inode.isDir) return isOwnTemporary(name)
    return isTemporaryFile(name, {
      foldersInWorkTree: () => this.#folders.namesInWorkTree(folder),
      isNamesake: () =>
        splitSuffix(bytes).suffix !== '' && fileUnit(this.#host.tree, folder.ino, bytes, inode).main === name,
      hasSibling: (sibling) => {
        const other = Buffer.from(sibling, 'latin1')
        const key = this.#host.tree.keyOf(folder.ino, other)?.toString('latin1') ?? ''
        return this.#deleted.has(key) || this.#folders.occupant(folder, other) !== undefined
      },
    })
  }

  #isTemporaryFolder(folder: Folder): boolean {
    let isTemporary = false
    for (let at: Folder | undefined = folder; at && !isTemporary; at = at.parent) {
      const known = this.#areTemporary.get(at)
      isTemporary = known ?? (at.ino === this.#uploads || isOwnTemporary(at.name?.toString('latin1') ?? ''))
      if (known !== undefined) break
    }
    this.#areTemporary.set(folder, isTemporary)
    return isTemporary
  }
}

export function mtimeMsOf({ mtime, mtimeNs }: Inode): number {
  return mtime * 1000 + Math.floor(mtimeNs / 1e6)
}

/** Whether `deleted` may have contents that its successor `now` lacks. A restored file shares its chunks until a repack. */
export function isOtherFile({ rows }: Tree, now: Inode, deleted: Inode): boolean {
  if (!deleted.isFile || deleted.size === 0) return false
  if (!now.isFile || now.size !== deleted.size) return true
  return !isDeepStrictEqual(rows.allExtents(now.ino), rows.allExtents(deleted.ino))
}
