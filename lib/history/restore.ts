/**
 * `dfs restore --at` and `--snapshot`. It examines everything first, so that an obstacle or a gap in the history is
 * reported before anything has changed.
 */
import type { OnProgress, RestoreOptions, RestoreReport } from '../api.js'
import { fail } from '../errors.js'
import { withSuffix, type Suffix } from '../tree/companions.js'
import { ROOT_INO, S_IFMT } from '../tree/inode.js'
import { delay } from '../util/wait.js'
import { split, text, type PathApi } from '../vfs/path-api.js'
import { ContentCheck } from './content-check.js'
import type { FormerAvailability } from './former-availability.js'
import type { Former } from './former-file.js'
import { PastState, snapshotState, type PastHost, type Place, type StateSource, type When } from './restore-sources.js'
import { sibling, type Goal } from './restore-writer.js'
import { Rewind } from './rewind.js'
import { below, liveJournals, Restorer, type Named, type RestorerHost } from './restorer.js'

export interface RestoreParts extends RestorerHost, PastHost {
  content: Pick<FormerAvailability, 'unavailable'>
  canWrite: boolean
}

/** `localPaths` are the local folders of this device, which an exact restore must not cut off. */
export type FullRestoreOptions = RestoreOptions & { localPaths?: readonly Buffer[] }

/** See DriveApi.restore. */
export async function restore(
  api: PathApi,
  host: RestoreParts,
  path: Buffer,
  options: FullRestoreOptions,
  onProgress?: OnProgress,
): Promise<RestoreReport> {
  const { atMs, snapshot, version } = options
  if ([atMs, snapshot, version].filter((one) => one !== undefined).length !== 1)
    throw fail('EINVAL', 'a restore requires either a time (atMs), a snapshot or a version')
  if (options.exact && (atMs === undefined || options.to !== undefined))
    throw fail('EINVAL', 'an exact restore requires a time, and no other destination')
  if (!host.canWrite)
    throw fail('EROFS', 'the drive is read-only on this device, so you can view its history but cannot restore files')
  // The history must include everything that programs have written so far.
  await host.posix.sync()
  const source =
    snapshot === undefined ? await PastState.of(host, atMs ?? { version: version! }) : snapshotState(host, snapshot)
  return new Restore(api, host, source, { ...options, onProgress }).run(path)
}

/** The content of a file at a past time, its inode as it is now, and the permissions that the version may have. */
export async function contentAt(host: RestoreParts, path: Buffer, when: When): Promise<Former> {
  if (host.canWrite) await host.posix.sync()
  const source = await PastState.of(host, when)
  const inode = source.inode((await source.resolve(path, { followsMoves: false })).at(-1)!)
  if (!inode.isFile)
    throw fail(inode.isDir ? 'EISDIR' : 'EOPNOTSUPP', `${text(path)} was not a regular file at that time`)
  return { inode, content: source.content(inode, path), permissions: source.permissions.of(inode) }
}

type Options = FullRestoreOptions & { onProgress: OnProgress | undefined }

class Restore {
  readonly #host: RestoreParts
  readonly #source: StateSource
  readonly #options: Options
  readonly #restorer: Restorer
  readonly #rewind: Rewind | undefined
  readonly #contents: ContentCheck | undefined
  /** See RestorerOptions.namesInPlace. */
  readonly #namesInPlace = new Map<number, number>()

  constructor(api: PathApi, host: RestoreParts, source: StateSource, options: Options) {
    const { to, force = false, dryRun, signal, onProgress } = options
    this.#host = host
    this.#source = source
    this.#options = options
    this.#contents = force ? undefined : new ContentCheck(host.content)
    this.#rewind = options.exact ? new Rewind(api, host, source, () => this.#restorer.checkSignal()) : undefined
    this.#restorer = new Restorer(api, host, source, {
      rewind: this.#rewind,
      force,
      dryRun,
      resetsFolders: to === undefined,
      namesInPlace: ({ ino }) => this.#namesInPlace.get(ino),
      onProgress,
      signal,
    })
  }

  async run(path: Buffer): Promise<RestoreReport> {
    const { to } = this.#options
    const restorer = this.#restorer
    const way = await this.#source.resolve(path)
    const [dir, ino] = [way.at(-2) ?? ROOT_INO, way.at(-1)!]
    const top = { name: split(path).at(-1) ?? path, ino }
    const { isDir, isFile } = this.#source.inode(ino)
    if (to !== undefined) restorer.checkDestination(Buffer.from(to), isDir)
    const names = split(to ?? path)
    const goal = restorer.goal(names)
    const [rewind, undoMs] = [this.#rewind, Math.floor(this.#host.clock.nowMs())]
    if (rewind && !isDir) throw fail('ENOTDIR', `${text(path)} was not a folder; restore a file without --exact`)
    await rewind?.examine(ino, restorer.there(goal), goal.path, this.#options.localPaths ?? [])
    await this.#check(dir, top, goal)
    const journals = isFile ? await this.#checkJournals(await this.#source.placeOf(dir, top), goal) : []
    await this.#contents?.finish()
    // The changes must be later than that time.
    if (rewind) await delay(this.#host.timers, 2)
    await restorer.restore(
      ino,
      names,
      { inos: way, isSame: to === undefined && this.#options.version === undefined },
      journals,
    )
    if (!this.#options.dryRun) await rewind?.finish()
    return { ...restorer.report, ...(rewind && { rewind: { ...rewind.plan, undoMs } }) }
  }

  /** A database is not complete without the journals that it had. Returns them with the names that they are to get. */
  async #checkJournals({ dir, name: stem }: Place, database: Goal): Promise<Named[]> {
    const source = this.#source
    const journals: Named[] = []
    const inoOf = (suffix: Suffix): Promise<number> => source.lookup(dir, withSuffix(stem, suffix))
    const live = await liveJournals(this.#host, async (suffix) => {
      const ino = await inoOf(suffix)
      return (
        ino !== 0 && source.inode(ino).isFile && source.content(source.inode(ino), withSuffix(database.path, suffix))
      )
    })
    for (const suffix of live) {
      const [name, ino] = [withSuffix(stem, suffix), await inoOf(suffix)]
      const goal = sibling(database, withSuffix(database.name, suffix))
      if (this.#options.to !== undefined) this.#restorer.checkDestination(goal.path, false)
      await this.#check(dir, { name, ino }, goal)
      journals.push({ name: goal.name, ino })
    }
    return journals
  }

  /** Throws if the source lacks some contents, or if something is in the way. */
  async #check(dir: number, entry: Named, goal: Goal): Promise<void> {
    const { to, force, onProgress } = this.#options
    const [source, restorer, { ino }] = [this.#source, this.#restorer, entry]
    await source.pause()
    restorer.checkSignal()
    const inode = source.inode(ino)
    const there = restorer.plannedAt(ino, goal)
    if (there && (there.mode & S_IFMT) !== (inode.mode & S_IFMT) && !force) {
      throw fail(
        'EEXIST',
        `${text(goal.path)} is now ${there.isDir ? 'a folder' : 'a different type of file'}; use --to to restore to a different path, or --force to replace it`,
      )
    }
    restorer.total++
    if (inode.isFile) {
      const content = source.content(inode, goal.path)
      await this.#contents?.add(goal.path, content)
      const count = this.#namesInPlace.get(inode.ino) ?? 0
      if (there?.ino === inode.ino) this.#namesInPlace.set(inode.ino, count + 1)
      else if (to === undefined && (await source.hasOtherName(dir, entry))) this.#namesInPlace.set(inode.ino, count)
    }
    if (!inode.isDir) return
    onProgress?.({ phase: 'scanning', done: restorer.total, total: 0, unit: 'files' })
    const parent = there?.isDir ? there.ino : 0
    for (const child of await source.list(ino))
      await this.#check(ino, child, { parent, name: child.name, path: below(goal.path, child.name) })
  }
}
