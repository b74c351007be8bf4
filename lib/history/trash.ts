/**
 * The trash is a view of the history, and stores nothing itself. Undoing a deletion needs no point in time, because a
 * deleted inode keeps its last content for as long as the history refers to it.
 */
import type { OnProgress, Path } from '../api/basics.js'
import type { TrashApi, TrashEntry, TrashListing, TrashOptions, UndeleteOptions, UndeleteReport } from '../api/trash.js'
import { slicer, type Clock } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import { encodeZ32 } from '../keys/zbase32.js'
import type { Replica } from '../replica/replica.js'
import type { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import { withSuffix } from '../tree/companions.js'
import { INO_HIGH, type Inode } from '../tree/inode.js'
import { split, text, typeOf, type PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'
import { hasExpiredChanges } from './change-feed.js'
import { ContentCheck } from './content-check.js'
import { BURST_GAP_MS } from './deletion.js'
import type { FormerAvailability } from './former-availability.js'
import { Folders } from './folders.js'
import { Removals } from './removals.js'
import { below, currentContent, isJournal, Restorer, type Named, type RestorerHost, type Source } from './restorer.js'
import type { Goal } from './restore-writer.js'
import { TrashList, type Item } from './trash-list.js'
import { planUndelete, type UndeletePlan } from './undelete-plan.js'

export interface TrashHost {
  db: Database
  replica: Replica
  paths: PathApi
  posix: Posix
  files: Files
  reader: RestorerHost['reader']
  chunks: ChunkTable
  clock: Clock
  content: Pick<FormerAvailability, 'unavailable'>
  device: { publicKey: Buffer }
  keys: { readonly canWrite: boolean }
}

const DEFAULT_LIMIT = 1000
/** Keeps a listing well below the size of the largest answer on the control socket. */
const MAX_LIMIT = 100_000
const MAX_SKIPPED_PATHS = 20

export class Trash implements TrashApi {
  readonly #host: TrashHost

  constructor(host: TrashHost) {
    this.#host = host
  }

  async trash(path: Path = '/', options: TrashOptions = {}): Promise<TrashListing> {
    const { tree, history } = this.#host.replica
    const { all = false, limit = DEFAULT_LIMIT, untilMs = Infinity, signal } = options
    if (!Number.isInteger(limit) || limit < 0 || limit > MAX_LIMIT) {
      throw fail('EINVAL', `the trash lists at most ${MAX_LIMIT} entries at a time`)
    }
    const folders = new Folders(tree, Buffer.from(path))
    if (!history.isOn()) return { fromMs: null, entries: [], hasMore: false }
    const list = new TrashList(folders, { all, limit, untilMs })
    let isKnown = folders.target !== undefined
    for await (const removal of this.#removals(folders).read(checking(signal, 'interrupted'))) {
      isKnown = true
      if (!list.add(removal)) break
    }
    if (!isKnown) throw fail('ENOENT', `${text(path)}: no such file or folder, and the trash does not have it`)
    const items = list.finish()
    const entries: TrashEntry[] = []
    const pause = slicer()
    for (const item of items.slice(0, limit)) {
      entries.push(this.#entry(folders, item))
      await pause()
    }
    return { fromMs: history.fromMs, entries, hasMore: items.length > limit }
  }

  async undelete(path: Path, options: UndeleteOptions = {}, onProgress?: OnProgress): Promise<UndeleteReport> {
    const { db, paths, replica } = this.#host
    const { to, force = false, dryRun, signal } = options
    const plan = await this.#plan(Buffer.from(path), signal)
    const skippedPaths: Buffer[] = []
    let skipped = 0
    const skip = (at: Buffer): void => {
      if (at.equals(goal.path)) {
        throw fail(
          'EEXIST',
          `${text(at)} exists again; use --to to restore the deleted file to a different path, or --force to replace the current one`,
        )
      }
      if (++skipped <= MAX_SKIPPED_PATHS) skippedPaths.push(at)
    }
    const source = this.#source(plan)
    const restorer = new Restorer(paths, { ...this.#host, tree: replica.tree }, source, {
      force,
      onSkipped: force ? undefined : skip,
      dryRun,
      keepsLoneJournals: to === undefined,
      namesInPlace: () => (to === undefined ? 0 : undefined),
      onProgress,
      signal,
    })
    const names = split(to ?? path)
    const goal = restorer.goal(names)
    const { isDir } = source.inode(plan.top)
    if (to !== undefined) restorer.checkDestination(Buffer.from(to), isDir)
    if (!force) await this.#checkContents(restorer, source, plan.top, goal)
    const { startMs, hasOlder } = plan
    const mayBeIncomplete =
      isDir && (plan.hasEvicted || (startMs - replica.history.fromMs <= BURST_GAP_MS && hasExpiredChanges(db)))
    restorer.total = plan.size
    const journals: Named[] = []
    for (const { suffix, ino } of plan.journals) {
      const content = source.content(source.inode(ino), goal.path)
      if (await isJournal(this.#host, suffix, content)) journals.push({ name: withSuffix(goal.name, suffix), ino })
    }
    await restorer.restore(plan.top, names, { inos: plan.path, isSame: to === undefined }, journals)
    return { ...restorer.report, startMs, skipped, skippedPaths, hasOlder, mayBeIncomplete }
  }

  async #plan(path: Buffer, signal: AbortSignal | undefined): Promise<UndeletePlan> {
    const { replica, keys, posix } = this.#host
    const { tree, history } = replica
    if (!keys.canWrite) {
      throw fail('EROFS', 'the drive is read-only on this device, so you can view its trash but cannot restore files')
    }
    if (!history.isOn()) {
      throw fail(
        'EINVAL',
        'history is off for this drive, so deleted files are not kept; to keep them from now on, run dfs config set retention auto',
      )
    }
    await posix.sync()
    const folders = new Folders(tree, path)
    const removals = this.#removals(folders)
    const plan = await planUndelete(tree, folders, removals.read(checking(signal, 'interrupted; nothing was changed')))
    if (plan) return Object.assign(plan, { hasEvicted: removals.evictedMs >= plan.startMs - BURST_GAP_MS })
    const { target } = folders
    if (!target) {
      throw fail(
        'ENOENT',
        `${text(path)} is not in the trash; use dfs trash to see what is, or dfs log to see whether it was renamed`,
      )
    }
    const what = target.isDir ? `nothing in ${text(path)} is in the trash` : `${text(path)} has not been deleted`
    throw fail('ENOENT', `${what}; use --at TIME to restore a previous version`)
  }

  /** Throws EIO if no device can provide the contents of a file that would come back. */
  async #checkContents(restorer: Restorer, source: Source, top: number, topGoal: Goal): Promise<void> {
    const check = new ContentCheck(this.#host.content)
    const visit = async (ino: number, goal: Goal): Promise<void> => {
      await source.pause()
      restorer.checkSignal()
      const inode = source.inode(ino)
      const there = restorer.there(goal)
      if (inode.isFile && !there) await check.add(goal.path, source.content(inode, goal.path))
      if (!inode.isDir || (there && !there.isDir)) return
      const parent = there?.ino ?? 0
      for (const { name, ino: child } of await source.list(ino)) {
        await visit(child, { parent, name, path: below(goal.path, name) })
      }
    }
    await visit(top, topGoal)
    await check.finish()
  }

  #removals(folders: Folders): Removals {
    const { tree, history, engine, journal } = this.#host.replica
    return new Removals({ db: this.#host.db, tree, history, engine, journal }, folders)
  }

  #source(plan: UndeletePlan): Source {
    const { tree } = this.#host.replica
    const inode = (ino: number): Inode => {
      const found = tree.get(ino)
      if (found) return found
      throw fail(
        'ENOENT',
        'a deleted file has just expired from the history; run the command again to restore the rest',
      )
    }
    return { inode, list: (dir) => plan.list(dir), content: (file) => currentContent(tree, file), pause: slicer() }
  }

  #entry(folders: Folders, { removal, ...totals }: Item): TrashEntry {
    const { replica, device: own } = this.#host
    const { folder, name, mode, timeMs, op, isTemporary, isReplaced } = removal
    const incarnation = Math.floor(op / INO_HIGH)
    const device = incarnation > 0 ? replica.log.deviceOf(incarnation) : undefined
    return {
      path: folders.pathOf(folder, name),
      type: typeOf(mode),
      timeMs,
      ...totals,
      device: device ? encodeZ32(device) : null,
      deviceName: replica.tree.rows.author(incarnation),
      isThisDevice: device?.equals(own.publicKey) ?? false,
      isTemporary,
      isReplaced,
    }
  }
}

function checking(signal: AbortSignal | undefined, ifAborted: string): () => void {
  return () => {
    if (signal?.aborted) throw fail('EINTR', ifAborted)
  }
}
