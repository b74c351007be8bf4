/**
 * The folders that stay on this device (docs/reference/local-folders.md): owns their store, and implements the API.
 * Mounts join the two trees in mount/joined.ts.
 */
import { join } from 'node:path'
import type { FsckProblem, FsckReport, IndexRepair, GcReport, OnProgress, Path } from '../api.js'
import type { Conversion, ConvertOptions, LocalFolder, LocalStatus } from '../api/local.js'
import type { Timers } from '../clock.js'
import { fail, isDfsError, understood } from '../errors.js'
import { isInGitDirectory } from '../git/directories.js'
import type { Device } from '../keys/device.js'
import { MAX_NAME_BYTES } from '../limits.js'
import type { Journal } from '../log/journal.js'
import type { Inbox } from '../replica/inbox.js'
import type { Replica } from '../replica/replica.js'
import type { Space } from '../store/space.js'
import { ROOT_INO, S_IFDIR, S_IFMT } from '../tree/inode.js'
import { DOT_DFS } from '../tree/system-folder.js'
import { filesBelow } from '../tree/walk.js'
import { Alarm } from '../util/alarm.js'
import { Signal } from '../util/signal.js'
import type { Warnings } from '../util/warnings.js'
import { skippedWarnings } from '../vfs/skipped-changes.js'
import type { PathApi } from '../vfs/path-api.js'
import { DOTDOT, error, split, text } from '../vfs/paths.js'
import { Anchors, type Anchor, type SharedSide } from './anchors.js'
import { makeLocal, shareLocal, type Sides } from './conversions.js'
import { FolderCopy, type Job } from './folder-copy.js'
import { closeLocalStore, hasLocalStore, openLocalStore, type DriveOpener, type LocalDrive } from './local-store.js'
import { Patterns, type PatternsHost } from './patterns.js'
import { inodeAt, removeFolder, type Place } from './side.js'
import { LOCAL_STORE } from './store-names.js'
import { TrackedFolders, type TrackedFoldersHost } from './tracked-folders.js'

const UNAVAILABLE = 'local folders'
/** After a shared directory is renamed, the paths of the local folders are recorded with this delay. */
const SAVE_PATHS_MS = 10_000
/** After a shared directory has appeared, orphans are put back with this delay, or later if there are very many. */
const REATTACH_MS = 100
const REATTACH_REST_TIMES = 20

export type LocalFoldersHost = SharedSide &
  Sides['shared'] &
  PatternsHost &
  TrackedFoldersHost & {
    readonly dir: string
    readonly device: Device
    readonly timers: Timers
    readonly space: Pick<Space, 'takeMeta'>
    readonly journal: Pick<Journal, 'stopped' | 'touched'>
    readonly replica: Pick<Replica, 'localLog'>
    readonly inbox: Pick<Inbox, 'applied'>
    readonly paths: Pick<PathApi, 'stat'>
    readonly warnings: Warnings
  }

export interface OpenLocal<D extends LocalDrive> extends Sides {
  readonly local: D
}

export class LocalFolders<D extends LocalDrive> {
  readonly patterns: Patterns
  readonly tracked: TrackedFolders
  /** Undefined until there is a local folder. */
  opened: OpenLocal<D> | undefined
  /** The local store has stopped, as after a failed sync. It works again once the drive is reopened. */
  readonly failed = new Signal<[error: Error]>()
  readonly #host: LocalFoldersHost
  readonly #opener: DriveOpener<D>
  #opening: Promise<OpenLocal<D>> | undefined
  readonly #saving: Alarm
  readonly #reattaching: Alarm
  #reattachMs = REATTACH_MS
  /** The last run of `Anchors.reattach`. The next one waits for it. */
  #reattached: Promise<void> = Promise.resolve()
  readonly #closing = new AbortController()
  /** The work that `close` must wait for. */
  readonly #jobs = new Set<Promise<unknown>>()

  constructor(host: LocalFoldersHost, opener: DriveOpener<D>) {
    this.#host = host
    this.#opener = opener
    this.#saving = new Alarm(host.timers)
    this.#reattaching = new Alarm(host.timers)
    this.patterns = new Patterns(host)
    this.tracked = new TrackedFolders(host, {
      isInUse: () => this.opened !== undefined || !this.patterns.isEmpty,
      isLocalHere: (place) => this.opened?.anchors.at(place) !== undefined,
      matchesPattern: (place) => this.patterns.matches(place),
    })
  }

  /** Opens the local store if there is one. If that fails, the shared drive works without it, and its status warns. */
  async start(): Promise<void> {
    if (!hasLocalStore(this.#host.dir)) return
    const opened = await this.open().catch(() => {})
    if (!opened) return
    this.#inBackground(opened.anchors.clean(this.#closing.signal))
    this.#host.replica.localLog.whenReady(() => this.#reattach(opened.anchors))
  }

  /** Returns the local store, and creates it if necessary. Throws ENOSPC and EIO. */
  open(): Promise<OpenLocal<D>> {
    if (this.#closing.signal.aborted) return Promise.reject(fail('EIO', 'the drive is being closed'))
    return (this.#opening ??= this.#track(this.#open()).catch((cause: unknown) => {
      this.#opening = undefined
      throw cause
    }))
  }

  async close(): Promise<void> {
    if (this.#closing.signal.aborted) return
    this.#closing.abort()
    this.#saving.close()
    this.#reattaching.close()
    while (this.#jobs.size > 0) await Promise.allSettled(this.#jobs)
    if (!this.opened) return
    // Older paths only make the list of orphans less exact.
    if (!this.#host.journal.stopped) await this.opened.anchors.savePaths().catch(() => {})
    await closeLocalStore(this.opened.local, this.#host.dir)
  }

  // --- the whole store ------------------------------------------------------

  async sync(): Promise<void> {
    await this.opened?.local.posix.sync()
  }

  /** Attaches local folders to the directories that have replaced theirs, without the usual delay. Never throws. */
  async reattach(): Promise<void> {
    if (this.opened) this.#reattach(this.opened.anchors)
    await this.#reattached
  }

  /** Undefined if there are no local folders. */
  async status(): Promise<LocalStatus | undefined> {
    if (!this.opened) return undefined
    const counts = this.opened.anchors.count()
    if (counts.folders === 0) return undefined
    const { files, logicalBytes, dirtyBytes, damaged, indexDamage } = await this.opened.local.status()
    return {
      ...counts,
      files,
      bytes: logicalBytes,
      dirtyBytes,
      isDamaged: damaged > 0,
      ...(indexDamage && { indexDamage }),
    }
  }

  /** The warning about changes in local folders that a crash has cost, if there are any. */
  async skippedWarnings(): Promise<string[]> {
    if (!this.opened || skippedWarnings(this.opened.local).length === 0) return []
    const { local, anchors } = this.opened
    const tops = (await anchors.list()).flatMap(({ ino, path }) => {
      const top = local.tree.get(ino)
      return top ? { inside: local.tree.dirPath(top), path: path.toString() } : []
    })
    return skippedWarnings(local, (path) => {
      const top = tops.find(({ inside }) => `${path}/`.startsWith(`${inside}/`))
      return top ? top.path + path.slice(top.inside.length) : path
    })
  }

  /** Adds the check of the local store to the report of the shared drive. */
  async fsck(
    report: FsckReport,
    options: { data?: boolean; repair?: boolean },
    onProgress?: OnProgress,
  ): Promise<FsckReport> {
    if (!hasLocalStore(this.#host.dir)) return report
    const opened = await this.open().catch((cause: Error) => cause)
    if (opened instanceof Error)
      return { ...report, problems: [...report.problems, { kind: 'index', detail: opened.message, mended: false }] }
    const { problems, comparisons: _none, ...counts } = await opened.local.fsck(options, onProgress)
    return { ...sum(report, counts), problems: [...report.problems, ...shownProblems(opened.anchors, problems)] }
  }

  /** As DriveApi.repairIndex, for the local store. */
  async repairIndex(force: boolean): Promise<IndexRepair> {
    if (!hasLocalStore(this.#host.dir)) return { state: 'sound', problems: [] }
    const opened = await this.open().catch((cause: Error) => cause)
    if (opened instanceof Error)
      return { state: 'alone', problems: [{ kind: 'index', detail: opened.message, mended: false }] }
    const { local, anchors } = opened
    const { state, problems } = await local.repairIndex({ force })
    return { state, problems: shownProblems(anchors, problems) }
  }

  /** Adds a garbage collection of the local store to the report of the shared drive. */
  async gc(report: GcReport, onProgress?: OnProgress): Promise<GcReport> {
    return this.opened ? sum<keyof GcReport, GcReport>(report, await this.opened.local.gc(onProgress)) : report
  }

  // --- single folders -------------------------------------------------------

  async list(): Promise<LocalFolder[]> {
    if (!hasLocalStore(this.#host.dir)) return []
    const { local, anchors } = await this.open()
    const all = await anchors.list()
    all.sort((a, b) => a.path.compare(b.path) || Number(!a.dir) - Number(!b.dir) || a.ino - b.ino)
    /** The paths in use, each with the last number that was added to it. */
    const taken = new Map<string, number>()
    const folders: LocalFolder[] = []
    for (const { ino, place, path, dir } of all) {
      const top = local.tree.get(ino)
      if (!top) continue
      const plain = path.toString('latin1')
      let [shown, n] = [plain, taken.get(plain) ?? 1]
      while (taken.has(shown)) shown = `${plain} (${++n})`
      taken.set(shown, 1).set(plain, n)
      const sizes = new Map<number, number>()
      for await (const file of filesBelow(local.tree, top)) sizes.set(file.ino, file.size)
      folders.push({
        id: ino,
        path: Buffer.from(shown, 'latin1'),
        files: sizes.size,
        bytes: [...sizes.values()].reduce((total, size) => total + size, 0),
        isOrphaned: dir === undefined,
        hidesShared: dir !== undefined && inodeAt(this.#host, { dir, name: place.name }) !== undefined,
      })
    }
    return folders
  }

  /** The path of the local folder that is or contains `path`. */
  folderAt(path: Path): string | undefined {
    let dir = this.#host.tree.get(ROOT_INO)
    for (const name of split(path)) {
      const folder = dir && this.opened?.anchors.at({ dir: dir.ino, name })
      if (folder) return this.opened!.anchors.get(folder.ino)?.path.toString()
      dir &&= inodeAt(this.#host, { dir: dir.ino, name })
    }
    return undefined
  }

  async make(path: Path, { dryRun, signal }: ConvertOptions = {}, onProgress?: OnProgress): Promise<Conversion> {
    const place = await this.#placeOf(path)
    if (this.opened?.anchors.at(place)) throw fail('EEXIST', `${text(path)} is already a local folder`)
    const folder = inodeAt(this.#host, place)
    if (!folder?.isDir) throw error(folder ? 'ENOTDIR' : 'ENOENT', path)
    this.#host.posix.systemFolder.refuseFrozen(folder)
    if (this.#host.settings.knowsGit && isInGitDirectory(this.#host.tree, place.dir))
      throw fail('EINVAL', `${text(path)} is part of a git directory, which would break on the other devices`)
    if (await this.tracked.isTracked(place))
      throw fail(
        'EINVAL',
        `git tracks files in ${text(path)}, and would see them as deleted on the other devices; run git rm -r --cached on it first`,
      )
    return this.#run(path, signal, async (job) =>
      dryRun
        ? counted(await FolderCopy.survey(this.#host, place, job))
        : makeLocal(await this.open(), place, place, { ...job, onProgress }),
    )
  }

  /** As `make`, for a folder that a program is renaming. */
  makeAt(from: Place, to: Place): Promise<Conversion> {
    this.#host.posix.systemFolder.refuseFrozen(inodeAt(this.#host, from)!)
    return this.#run(from.name, undefined, async (job) => makeLocal(await this.open(), from, to, job))
  }

  async share(path: Path, { dryRun, signal }: ConvertOptions = {}, onProgress?: OnProgress): Promise<Conversion> {
    const place = await this.#placeOf(path)
    const { opened } = this
    if (!opened?.anchors.at(place))
      throw fail('ENOENT', `${text(path)} is not a local folder; list them with dfs local`)
    if (inodeAt(this.#host, place))
      throw fail(
        'EEXIST',
        `the drive already has a shared ${text(path)}; remove or rename "${place.name.toString()} (shared)" first`,
      )
    const anchor = { dir: opened.anchors.holderOf(place.dir), name: place.name }
    return this.#run(path, signal, async (job) =>
      dryRun
        ? counted(await FolderCopy.survey(opened.local, anchor, job))
        : shareLocal(opened, place, { ...job, onProgress }),
    )
  }

  async move(id: number, path: Path): Promise<void> {
    const place = await this.#placeOf(path)
    const { opened, orphan } = this.#orphan(id)
    if (opened.anchors.at(place) ?? inodeAt(this.#host, place)) throw error('EEXIST', path)
    await this.#track(opened.anchors.attach(orphan.place, place))
    await opened.local.posix.syncNames()
  }

  async delete(id: number): Promise<void> {
    const { opened, orphan } = this.#orphan(id)
    // If its parent came back meanwhile, programs could start to use the half-deleted folder. On a full disk, though,
    // only deleting works.
    const place = await opened.anchors.detach(orphan.place).catch((cause: unknown) => {
      if (!isDfsError(cause, 'ENOSPC')) throw cause
      return orphan.place
    })
    await this.#track(removeFolder(opened.local, place, this.#closing.signal))
    await opened.anchors.prune(place.dir)
    await opened.local.posix.syncNames()
  }

  // --- inside ---------------------------------------------------------------

  async #open(): Promise<OpenLocal<D>> {
    const shared = this.#host
    const { dir, device, warnings } = shared
    const isNew = !hasLocalStore(dir)
    if (isNew) shared.space.takeMeta()
    let local: D | undefined
    try {
      local = await openLocalStore(this.#opener, dir, device)
      const anchors = new Anchors(shared, local)
      await this.#afterResync(anchors)
      this.#follow(anchors)
      local.journal.failed.on((cause) => this.failed.emit(cause))
      warnings.clear(UNAVAILABLE)
      return (this.opened = { shared, local, anchors })
    } catch (cause) {
      await local?.close().catch(() => {})
      const failure = openingFailure(join(dir, LOCAL_STORE), isNew, cause as Error)
      if (!isNew) warnings.set(UNAVAILABLE, failure.message)
      throw failure
    }
  }

  /** Until a resync has reapplied this device's changes, any log may turn out to be forked. */
  async #afterResync(anchors: Anchors): Promise<void> {
    const { db, journal } = this.#host
    const [isReapplying, forked] = [db.getMeta('anew') === 1, db.getMeta('forked_logs') ?? Buffer.alloc(0)]
    if (!isReapplying && forked.length === 0) return
    await anchors.releaseFrom((log) => isReapplying || forked.includes(log))
    db.setMeta('forked_logs', Buffer.alloc(0))
    journal.touched('derived')
  }

  /** Keeps the anchors up to date with the shared tree. */
  #follow(anchors: Anchors): void {
    const { tree, inbox } = this.#host
    const appeared = (): void => {
      if (!this.#reattaching.isSet) this.#reattaching.after(this.#reattachMs, () => this.#reattach(anchors))
    }
    const renamed = (ino = 0): void => {
      const inode = tree.get(ino)
      if (!inode?.isDir || inode.nlink === 0) return
      appeared()
      if (!this.#saving.isSet) this.#saving.after(SAVE_PATHS_MS, () => this.#inBackground(anchors.savePaths()))
    }
    tree.accepted.on((op) => {
      if (op.type === 'rename') renamed(op.ino)
      else if (op.type === 'create' && (op.mode & S_IFMT) === S_IFDIR) appeared()
    })
    inbox.applied.on((_arrived, changes) => {
      anchors.received(changes)
      for (const names of changes.dentries.values()) for (const former of names.values()) renamed(former?.ino)
      for (const [ino, before] of changes.inodes) if (!before && tree.get(ino)?.isDir) return appeared()
    })
  }

  #reattach(anchors: Anchors): void {
    if (this.#closing.signal.aborted) return
    const { timers } = this.#host
    const startMs = timers.nowMs()
    const rest = (): void => {
      this.#reattachMs = Math.min(SAVE_PATHS_MS, REATTACH_MS + (timers.nowMs() - startMs) * REATTACH_REST_TIMES)
    }
    const run = this.#reattached.then(() => anchors.reattach()).finally(rest)
    this.#reattached = run.catch(() => {})
    this.#inBackground(run)
  }

  /** The place of `path` in the shared tree, for a change. */
  async #placeOf(path: Path): Promise<Place> {
    if (!this.#host.keys.canWrite) throw fail('EROFS', 'this store has a read-only key')
    if (hasLocalStore(this.#host.dir)) await this.open()
    const names = split(path)
    const last = names.pop()
    if (!last || last.equals(DOTDOT)) throw fail('EINVAL', `${text(path)}: give the path of a folder below the root`)
    let [dir, above] = [ROOT_INO, Buffer.alloc(0)]
    for (const name of names) {
      above = Buffer.concat([above, Buffer.from('/'), name])
      if (this.opened?.anchors.at({ dir, name }))
        throw fail('EINVAL', `${text(path)} is inside the local folder ${text(above)}; use mv in a mount instead`)
      const { type, ino } = await this.#host.paths.stat(above)
      if (type !== 'directory') throw error('ENOTDIR', above)
      dir = ino
    }
    if (last.length > MAX_NAME_BYTES) throw error('ENAMETOOLONG', path)
    if (dir === ROOT_INO && last.equals(DOT_DFS)) throw fail('EINVAL', '/.dfs cannot be a local folder')
    return { dir, name: last }
  }

  #orphan(id: number): { opened: OpenLocal<D>; orphan: Anchor } {
    const { opened } = this
    const orphan = opened?.anchors.get(id)
    if (!opened || !orphan) throw fail('ENOENT', 'there is no such local folder; list them with dfs local')
    if (orphan.dir !== undefined)
      throw fail('EINVAL', `${text(orphan.path)} is not orphaned; use mv or rm in a mount instead`)
    return { opened, orphan }
  }

  /** Runs a conversion, which ends early if the caller cancels it or the drive closes. */
  #run(path: Path, given: AbortSignal | undefined, work: (job: Job) => Promise<Conversion>): Promise<Conversion> {
    const closing = this.#closing.signal
    return this.#track(work({ path: text(path), isCanceled: () => closing.aborted || given?.aborted === true }))
  }

  #track<T>(work: Promise<T>): Promise<T> {
    const job = work.finally(() => this.#jobs.delete(job))
    this.#jobs.add(job)
    return job
  }

  #inBackground(work: Promise<void>): void {
    this.#track(work).catch((cause: Error) => {
      if (!this.#closing.signal.aborted) process.emitWarning(`cannot update the local folders: ${cause.message}`)
    })
  }
}

function openingFailure(dir: string, isNew: boolean, cause: Error): Error {
  const known = understood(cause) ?? cause
  if (isNew)
    return fail(isDfsError(known, 'ENOSPC') ? 'ENOSPC' : 'EIO', `cannot create ${dir}: ${known.message}`, cause)
  const [why] = isDfsError(known, 'PASSPHRASE_WRONG') ? ['they belong to another store'] : known.message.split('; ')
  const advice = `restore ${dir}, or move it away to start without them`
  return fail('EIO', `the local folders cannot be opened (${why}); ${advice}`, cause)
}

function counted({ files, bytes }: FolderCopy): Conversion {
  return { files, bytes, isOriginalRemoved: false }
}

function sum<Key extends string, T extends Record<Key, number>>(report: T, more: Record<Key, number>): T {
  const keys = Object.keys(more) as Key[]
  return { ...report, ...Object.fromEntries(keys.map((key) => [key, report[key] + more[key]])) }
}

function shownProblems(anchors: Anchors, problems: FsckProblem[]): FsckProblem[] {
  return problems.map(({ path, detail, ...problem }) => ({
    ...problem,
    ...(path !== undefined && { path: anchors.shownPath(path) }),
    detail: `${detail} (in a local folder, which no other device has)`,
  }))
}
