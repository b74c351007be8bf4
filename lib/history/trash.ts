/**
 * The trash is a view of the history, and stores nothing itself. Undoing a deletion needs no point in time, because a
 * deleted inode keeps its last content for as long as the history refers to it.
 */
import type { OnProgress, Path } from '../api/basics.js'
import type { TrashApi, TrashEntry, TrashListing, TrashOptions, UndeleteOptions, UndeleteReport } from '../api/trash.js'
import { slicer, type Clock } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import { Past } from '../tree/past.js'
import type { Files } from '../file/files.js'
import { orderOf } from '../replica/concurrency.js'
import type { Replica } from '../replica/replica.js'
import type { Database } from '../store/index/database.js'
import { withSuffix, type Suffix } from '../tree/companions.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { split, text, typeOf, type PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'
import { hasExpiredChanges } from './change-feed.js'
import { ContentCheck } from './content-check.js'
import { BURST_GAP_MS } from './deletion.js'
import { deviceOfOp } from './device-of-op.js'
import type { FormerAvailability } from './former-availability.js'
import { Folders } from './folders.js'
import { PermissionsThen } from './permissions-then.js'
import { isOtherFile, Removals, type Removal } from './removals.js'
import { below, currentContent, liveJournals, Restorer } from './restorer.js'
import type { Named, RestorerHost, Source } from './restorer.js'
import type { Goal } from './restore-writer.js'
import { RoutineRemovals } from './routine-removals.js'
import { TrashList, type Item } from './trash-list.js'
import { planUndelete, UndeletePlan } from './undelete-plan.js'
import { inodeBelow } from '../git/directories.js'
import { infoPathOf, isInCan, trashedItems, type DesktopTrashHost } from './desktop-trash.js'
import { TrashedItems, type PlacedItem } from './trashed-items.js'

export interface TrashHost {
  db: Database
  replica: Replica
  paths: PathApi
  posix: Posix
  files: Files
  reader: RestorerHost['reader'] & DesktopTrashHost['reader']
  clock: Clock
  content: Pick<FormerAvailability, 'unavailable'>
  device: { publicKey: Buffer }
  keys: { readonly canWrite: boolean }
}

/** A deletion by a file manager, at, above or below `path`. */
interface UntrashPlan {
  path: string
  trashed: TrashedItems
  items: PlacedItem[]
  hasEvicted: boolean
  hasOlder: boolean
  list(dir: number): Iterable<Named>
}

const NOTHING_CHANGED = 'interrupted; nothing was changed'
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
    const [scope, pause] = [pathText(folders.names), pausing(signal, 'interrupted')]
    const trashed = await this.#trashed(scope, pause)
    const moved = trashed.below(scope).filter(({ state }) => state !== 'restored')
    let isKnown = folders.target !== undefined || moved.length > 0
    for await (const removal of this.#removals(folders).read(checking(signal, 'interrupted'))) {
      isKnown = true
      if ((all || !trashed.explains(removal)) && !list.add(removal)) break
    }
    if (!isKnown) throw fail('ENOENT', `${text(path)}: no such file or folder, and the trash does not have it`)
    const items = list.finish()
    const entries: TrashEntry[] = []
    for (const item of items.slice(0, limit)) {
      entries.push(this.#entry(folders, item))
      await pause()
    }
    const shown = moved.filter(({ origin, timeMs, inode }) => {
      const now = this.#inodeAt(origin)
      return timeMs <= untilMs && (all || !now || isOtherFile(tree, now, inode))
    })
    await this.#load(trashed, shown.slice(0, limit), signal)
    for (const { inode, info, origin, timeMs } of shown.slice(0, limit)) {
      const what = {
        path: bytesOf(origin),
        type: typeOf(inode.mode),
        timeMs,
        startMs: timeMs,
        ...(await trashed.totals(inode, pause)),
      }
      const marks = { existsAgain: this.#inodeAt(origin) !== undefined, isTemporary: false, isReplaced: false }
      entries.push({ ...what, ...this.#authorOf(info.version || info.ino), ...marks })
    }
    entries.sort((a, b) => b.timeMs - a.timeMs)
    return { fromMs: history.fromMs, entries: entries.slice(0, limit), hasMore: items.length + shown.length > limit }
  }

  async undelete(path: Path, options: UndeleteOptions = {}, onProgress?: OnProgress): Promise<UndeleteReport> {
    const { db, paths, replica } = this.#host
    const { to, force = false, dryRun, signal } = options
    const deletedMs = options.deletedMs ?? (to === undefined ? undefined : await this.#reusedMs(path, signal))
    const plan = await this.#plan(Buffer.from(path), { ...options, deletedMs })
    const skippedPaths: Buffer[] = []
    let skipped = 0
    const skip = (at: Buffer): void => {
      if (at.equals(restorer.goal(split(to ?? path)).path)) {
        throw fail(
          'EEXIST',
          `${text(at)} exists again; use --to to restore the deleted file to a different path, --force to replace the current one, or --at TIME for an earlier version`,
        )
      }
      if (++skipped <= MAX_SKIPPED_PATHS) skippedPaths.push(at)
    }
    const source = await this.#source(plan, plan instanceof UndeletePlan ? plan.startMs : plan.items.at(-1)!.timeMs)
    const restorer: Restorer = new Restorer(paths, { ...this.#host, tree: replica.tree }, source, {
      force,
      onSkipped: force ? undefined : skip,
      dryRun,
      keepsLoneJournals: to === undefined,
      namesInPlace: () => (to === undefined && plan instanceof UndeletePlan ? 0 : undefined),
      onProgress,
      signal,
    })
    if (!(plan instanceof UndeletePlan)) {
      await this.#untrash(plan, restorer, source, { ...options, skipped: () => skipped })
      const mayBeIncomplete = plan.hasEvicted
      return {
        ...restorer.report,
        startMs: plan.items.at(-1)!.timeMs,
        skipped,
        skippedPaths,
        hasOlder: plan.hasOlder,
        mayBeIncomplete,
      }
    }
    const names = split(to ?? path)
    const goal = restorer.goal(names)
    const { isDir } = source.inode(plan.top)
    if (to !== undefined) restorer.checkDestination(Buffer.from(to), isDir)
    if (!force) await this.#checkContents(restorer, source, plan.top, goal)
    const { startMs, hasOlder, leftAlone } = plan
    const mayBeIncomplete =
      isDir && (plan.hasEvicted || (startMs - replica.history.fromMs <= BURST_GAP_MS && hasExpiredChanges(db)))
    restorer.total = plan.size
    const files = [{ suffix: '', ino: plan.top }, ...plan.journals]
    const journals = await this.#journals(goal.name, (suffix) => files.find((file) => file.suffix === suffix))
    await restorer.restore(plan.top, names, { inos: plan.path, isSame: to === undefined }, journals)
    const details = { ...restorer.report, ...(leftAlone.length > 0 && { leftAlone }) }
    return { ...details, startMs, skipped, skippedPaths, hasOlder, mayBeIncomplete }
  }

  /** When the file was deleted that the trash lists for this path, if another file has the path now. */
  async #reusedMs(path: Path, signal: AbortSignal | undefined): Promise<number | undefined> {
    if (!new Folders(this.#host.replica.tree, Buffer.from(path)).target?.isFile) return undefined
    return (await this.trash(path, { limit: 1, signal })).entries.at(0)?.timeMs
  }

  /** The journals that come back with a file as `name`. `deleted` gives that file and those that were deleted beside it. */
  async #journals<T extends { ino: number }>(
    name: Buffer,
    deleted: (suffix: Suffix) => T | undefined,
  ): Promise<(T & Named)[]> {
    const { tree } = this.#host.replica
    const live = await liveJournals(this.#host, async (suffix) => {
      const file = tree.get(deleted(suffix)?.ino ?? 0)
      return file?.isFile && currentContent(tree, file)
    })
    return live.map((suffix) => ({ ...deleted(suffix)!, name: withSuffix(name, suffix) }))
  }

  /** The items are copied, because another device may be emptying the can. `skipped` counts the paths that were left alone. */
  async #untrash(
    { path, trashed, items }: UntrashPlan,
    restorer: Restorer,
    source: Source,
    { to, force, dryRun, skipped }: UndeleteOptions & { skipped(): number },
  ): Promise<void> {
    const steps = items
      .filter(({ state }) => state !== 'restored')
      .map((item) => {
        const way = trashed.wayTo(item, path)
        const names = [...split(to ?? bytesOf(path || '/')), ...split(bytesOf(item.origin.slice(path.length) || '/'))]
        return { item, way, names, top: way.at(-1)! }
      })
    restorer.report.unchanged += items.length - steps.length
    if (to !== undefined)
      restorer.checkDestination(
        Buffer.from(to),
        steps.some(({ item, top }) => item.origin.length > path.length || source.inode(top).isDir),
      )
    for (const { top, names } of force ? [] : steps)
      await this.#checkContents(restorer, source, top, restorer.goal(names))
    for (const { item, way, names, top } of steps) {
      // Anywhere but in its own folder, the item stays as private as the can.
      const can = to === undefined && restorer.goal(names).parent !== 0 ? ROOT_INO : item.canIno
      const skippedBefore = skipped()
      // The items inside a restored folder have steps of their own.
      const beside = (suffix: Suffix) => trashed.beside(item, path + suffix)
      const journals = item.origin.length > path.length ? [] : await this.#journals(names.at(-1)!, beside)
      await restorer.restore(top, names, { inos: [can, ...way], isSame: false }, journals)
      const isBack = way.length === 1 && to === undefined && !dryRun && skipped() === skippedBefore
      for (const one of isBack ? [item, ...journals.map((journal) => journal.item)] : [])
        if (one.state === 'present') await this.#removeFromCan(one)
    }
  }

  async #removeFromCan(item: PlacedItem): Promise<void> {
    const path = `${item.can}/files/${item.name}`
    if (this.#inodeAt(path)?.ino !== item.inode.ino) return
    try {
      for (const one of [path, infoPathOf(item)])
        await this.#host.paths.rm(bytesOf(one), { recursive: true, force: true })
    } catch (error) {
      // It contains a local folder.
      if (!isDfsError(error, 'ENOTEMPTY') && !isDfsError(error, 'EBUSY')) throw error
    }
  }

  async #plan(
    path: Buffer,
    { signal, force = false, to, deletedMs = Infinity }: UndeleteOptions,
  ): Promise<UndeletePlan | UntrashPlan> {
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
    const { target } = folders
    const scope = pathText(folders.names)
    const trashed = await this.#trashed(scope, pausing(signal, NOTHING_CHANGED))
    const removals = this.#removals(folders)
    const check = checking(signal, NOTHING_CHANGED)
    const routine = to === undefined ? new RoutineRemovals(tree, folders, force, check) : undefined
    async function* ordinary(): AsyncGenerator<Removal> {
      for await (const removal of removals.read(check))
        if (removal.timeMs <= deletedMs && !trashed.explains(removal) && !(await routine?.excludes(removal)))
          yield removal
    }
    const plan = await planUndelete(tree, folders, ordinary())
    const leftAlone = routine?.finish(plan) ?? []
    const sinceMs = Math.floor(plan?.startMs ?? 0)
    if (!force && !target && trashed.mayHave(scope, sinceMs))
      throw fail(
        'EIO',
        `${text(path)} may be in a file manager's trash, whose records are not on this device; connect another device, or add --force for any older version`,
      )
    for (const items of trashed.deletionsAt(scope, target?.isDir === true)) {
      if (items[0].timeMs < sinceMs) break
      if (items[0].timeMs > deletedMs) continue
      const hasEvicted = await this.#load(trashed, items, signal)
      const hasOlder =
        target?.isDir === true &&
        trashed
          .below(scope)
          .slice(items.length)
          .some(({ origin, state }) => state !== 'restored' && !this.#inodeAt(origin))
      if (trashed.wayTo(items[0], scope).length > 0)
        return { path: scope, trashed, items, hasEvicted, hasOlder, list: (dir) => trashed.list(dir) }
    }
    if (plan) return Object.assign(plan, { leftAlone, hasEvicted: removals.evictedMs >= plan.startMs - BURST_GAP_MS })
    if (leftAlone.length > 0) {
      throw fail(
        'ENOENT',
        `the files that are missing from ${leftAlone[0]} were probably removed by its own program; to restore them anyway, specify one of them, or that folder with --force`,
      )
    }
    if (!target) {
      throw fail(
        'ENOENT',
        `${text(path)} is not in the trash; use dfs trash to see what is, or dfs log to see whether it was renamed`,
      )
    }
    const what = target.isDir ? `nothing in ${text(path)} is in the trash` : `${text(path)} has not been deleted`
    throw fail('ENOENT', `${what}; use --at TIME to restore a previous version`)
  }

  /** A path inside a can stands for itself. */
  async #trashed(scope: string, pause: () => Promise<void> | undefined): Promise<TrashedItems> {
    const { db, reader, replica } = this.#host
    const { tree, history, engine, journal } = replica
    return new TrashedItems(
      tree,
      isInCan(scope) ? [] : await trashedItems({ db, reader, tree, history, engine, journal }, pause),
    )
  }

  /** Returns whether the history has evicted files that may have been in these items. */
  async #load(trashed: TrashedItems, items: PlacedItem[], signal: AbortSignal | undefined): Promise<boolean> {
    const readers: Removals[] = []
    await trashed.load(items, (can) => {
      readers.unshift(this.#removals(new Folders(this.#host.replica.tree, bytesOf(can))))
      return readers[0].read(checking(signal, NOTHING_CHANGED))
    })
    return readers.some(({ evictedMs }) => evictedMs >= items.at(-1)!.timeMs)
  }

  #inodeAt(path: string): Inode | undefined {
    const { tree } = this.#host.replica
    return inodeBelow(tree, tree.get(ROOT_INO)!, path)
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
    const { db, replica } = this.#host
    const { tree, history, engine, journal } = replica
    return new Removals({ db, tree, history, engine, journal, order: orderOf(replica) }, folders)
  }

  async #source(plan: Pick<UntrashPlan, 'list'>, deletedMs: number): Promise<Source> {
    const { tree, history, engine, journal } = this.#host.replica
    const past = new Past({
      tree,
      history,
      engine,
      nowMs: () => this.#host.clock.nowMs(),
      commit: () => journal.commit(),
    })
    const pause = slicer()
    while (!past.sync(() => true)) await pause()
    const permissions = new PermissionsThen(tree, past, Math.floor(deletedMs) - 1)
    const inode = (ino: number): Inode => {
      const found = tree.get(ino)
      if (found) return found
      throw fail(
        'ENOENT',
        'a deleted file has just expired from the history; run the command again to restore the rest',
      )
    }
    const content: Source['content'] = (file) => currentContent(tree, file)
    return { inode, isPartial: true, list: (dir) => plan.list(dir), content, permissions, pause }
  }

  #entry(folders: Folders, { removal, ...totals }: Item): TrashEntry {
    const { folder, name, mode, timeMs, op, isTemporary, isReplaced } = removal
    return {
      path: folders.pathOf(folder, name),
      type: typeOf(mode),
      timeMs,
      ...totals,
      ...this.#authorOf(op),
      isTemporary,
      isReplaced,
    }
  }

  #authorOf(op: number): Pick<TrashEntry, 'device' | 'deviceName' | 'isThisDevice'> {
    return deviceOfOp(this.#host.replica, this.#host.device, op)
  }
}

const pathText = (names: Buffer[]): string => names.map((name) => `/${name.toString('latin1')}`).join('')
const bytesOf = (path: string): Buffer => Buffer.from(path, 'latin1')

function pausing(signal: AbortSignal | undefined, ifAborted: string): () => Promise<void> | undefined {
  const [check, pause] = [checking(signal, ifAborted), slicer()]
  return () => (check(), pause())
}

function checking(signal: AbortSignal | undefined, ifAborted: string): () => void {
  return () => {
    if (signal?.aborted) throw fail('EINTR', ifAborted)
  }
}
