/** `dfs put --move`, and `--update` for `put` and `get`. `dfs adopt` uses the same move. */
import type { DriveApi, DriveStatus, Path } from '../lib/api.js'
import { Client } from '../lib/client/client.js'
import { fail, isDfsError } from '../lib/errors.js'
import { matchesAny } from '../lib/local/patterns.js'
import { plural } from '../lib/status/wording.js'
import { Comparer } from '../lib/transfer/comparer.js'
import { nameOf, type CopyOptions } from '../lib/transfer/copy.js'
import { HostFiles } from '../lib/transfer/host.js'
import { checkLocalPath, checkRemovable, realPath, syncToolOf } from '../lib/transfer/local-checks.js'
import { measure, progressOf } from '../lib/transfer/measure.js'
import { driveDataIn, NeededFiles } from '../lib/transfer/needed-files.js'
import type { Pair, Skip } from '../lib/transfer/pairs.js'
import { roomCheck } from '../lib/transfer/room.js'
import { SourceRemover } from '../lib/transfer/source-remover.js'
import { syncFileSystem } from '../lib/transfer/sync-file-system.js'
import { Updater, type Effect, type UpdateOptions, type UpdateReport } from '../lib/transfer/updater.js'
import { usage, type Context } from './context.js'
import { privacyOptions } from './copy-permissions.js'
import { comparable } from './local-text.js'
import { neededPaths } from './needed-paths.js'
import { formatBytes, pathFields, progressLine, visible, writeJson, writeLine } from './output.js'
import { hostXattrs } from './xattrs.js'
import { diskSize } from '../lib/util/disk-size.js'

/** Downloads continue this long after the command has been killed. */
const HOLD_MS = 60_000
const AGAIN = 'run the same command again to continue'

export interface UpdateWishes {
  update?: boolean
  move?: boolean
  dryRun?: boolean
  force?: boolean
  json?: boolean
}
export type Copying = Omit<CopyOptions, 'onProgress' | 'onSkip'>
type Named = { path: Path; name: Path }
interface Job {
  sources: Named[]
  target: Path
  copy: Copying
}
/** Hears of the files that are not copied, and of those that a dry run would copy. */
export interface Observer {
  onSkip(path: Path, skip: Skip): void
  onPlanned?(path: Path, effect: Effect): Promise<void>
}
export type Outcome = UpdateReport & { removed: number | undefined }

export async function updateDrive(
  context: Context,
  sources: Path[],
  target: string,
  wishes: UpdateWishes,
  copy: Copying,
): Promise<void> {
  for (const source of sources) await checkSource(context, source, wishes)
  await joinedDrive(context)
  await holdingDownloads(context, wishes, async (isHeld) => {
    const job = { sources: sources.map((path) => ({ path, name: path })), target: await context.target(target), copy }
    await reporting(context, wishes, (observer) => intoDrive(context, { ...job, isHeld }, wishes, observer))
  })
}

/** Throws USAGE if updating the drive from this path, or moving it there, would do harm. */
export async function checkSource(context: Context, source: Path, { move, force }: UpdateWishes): Promise<void> {
  const root = realPath(source)
  await checkLocalPath(root, { store: context.config.store, isSource: true })
  if (move) await checkRemovable(root, force ?? false)
}

/** Throws USAGE if a move needs a checked key, and the drive has none. */
export function requireCheckedKey({ isKeyChecked }: DriveStatus, { force, dryRun }: UpdateWishes): void {
  if (!force && !dryRun && !isKeyChecked)
    throw usage(
      'after the move, you may need the key to get your files back; save a copy of it and run dfs key --check, or add --force',
    )
}

/** Updates the drive from sources that have passed `checkSource`, or moves them there. */
export async function intoDrive(
  context: Context,
  { isHeld, ...job }: Job & { isHeld: boolean },
  wishes: UpdateWishes,
  observer: Observer,
): Promise<Outcome> {
  const { store, node } = context.config
  const { move = false } = wishes
  const drive = await context.drive()
  // A token for one folder cannot read the status.
  const status = node && !move ? await drive.status().catch(() => undefined) : await drive.status()
  if (move) requireCheckedKey(status!, wishes)
  const copy = { ...job.copy, ...(await privacyOptions(context, drive)), checkRoom: roomCheck(drive, context.signal) }
  const host = new HostFiles(hostXattrs())
  const sync = (): Promise<void> => drive.sync()
  const comparer = new Comparer({
    host,
    drive,
    signal: context.signal,
    acceptsOffers: isHeld,
    mayLackContent: status?.chunks.owed !== 0,
    mayBeDamaged: status?.damaged !== 0,
  })
  const { patterns, folders } = await localFolders(context, drive)
  const excludes = (folder: Pair, names: readonly Buffer[]): Skip | undefined => {
    const path = comparable(folder.to)
    if (folders.has(path) || (!folder.there && !path.includes('.git/') && matchesAny(patterns, nameOf(folder.to))))
      return { reason: 'local', text: 'it would be a local folder; copy it through the mount' }
    const data = move && driveDataIn(names)
    if (data) return { reason: 'needed', text: data }
    const text = move ? syncToolOf(folder.source, names) : undefined
    return text === undefined ? undefined : { reason: 'synced', text }
  }
  const freeBytes = (): number => diskSize(store).freeBytes
  const daemonPid = drive instanceof Client && !node ? drive.pid : undefined
  const needed = move ? new NeededFiles(neededPaths(context.config, status!, daemonPid)) : undefined
  const remover = needed ? new SourceRemover({ host, drive, comparer, needed, sync }) : undefined
  const parts = {
    movesInto: move ? drive : undefined,
    from: host,
    to: drive,
    sync,
    comparer,
    remover,
    excludes,
    freeBytes: node ? undefined : freeBytes,
  }
  return perform(context, { ...job, copy }, wishes, parts, observer)
}

export async function updateLocal(
  context: Context,
  sources: Named[],
  target: Path,
  wishes: UpdateWishes,
  copy: Copying,
): Promise<void> {
  await checkLocalPath(realPath(target), { store: context.config.store, isSource: false })
  const drive = await context.drive()
  for (const folder of (await localFolders(context, drive)).folders) {
    if (sources.some(({ path }) => folder.startsWith(comparable(path).replace(/\/?$/, '/'))))
      context.notice(`${Buffer.from(folder, 'latin1').toString()} is a local folder, and is not copied`)
  }
  const sync = wishes.dryRun ? undefined : async (): Promise<void> => syncFileSystem(realPath(target))
  const parts = { from: drive, to: new HostFiles(hostXattrs()), sync }
  await reporting(context, wishes, (observer) => perform(context, { sources, target, copy }, wishes, parts, observer))
}

/** A device that has just joined gets the metadata here, and so has downloaded no content when the copy begins. */
async function joinedDrive(context: Context): Promise<DriveApi> {
  try {
    return await context.drive()
  } catch (error) {
    if (!isDfsError(error, 'STORE_JOINING')) throw error
    await (await import('./launch.js')).finishJoin(context)
    return context.drive()
  }
}

/** Keeps the drive from downloading contents that `work` may take from local files. `isHeld` says whether it could. */
export async function holdingDownloads<T>(
  context: Context,
  { dryRun }: UpdateWishes,
  work: (isHeld: boolean) => Promise<T>,
): Promise<T> {
  const release = context.config.node || dryRun ? undefined : await holdDownloads(await context.drive())
  try {
    return await work(release !== undefined)
  } finally {
    await release?.()
  }
}

/** Returns the function that ends the hold. */
async function holdDownloads(drive: DriveApi): Promise<() => Promise<void>> {
  await drive.holdDownloads(HOLD_MS)
  const renewal = setInterval(() => void drive.holdDownloads(HOLD_MS).catch(() => {}), HOLD_MS / 4)
  return () => {
    clearInterval(renewal)
    return drive.holdDownloads(0).catch(() => {})
  }
}

async function localFolders(
  { config }: Context,
  drive: DriveApi,
): Promise<{ patterns: string[]; folders: Set<string> }> {
  const { patterns, folders } = await drive.localFolders().catch((error: unknown) => {
    if (config.node) return { patterns: [], folders: [] }
    throw error
  })
  return { patterns, folders: new Set(folders.filter((one) => !one.isOrphaned).map(({ path }) => comparable(path))) }
}

async function perform(
  context: Context,
  { sources, target, copy }: Job,
  { update = false, dryRun }: UpdateWishes,
  parts: Omit<UpdateOptions, 'copy' | 'replaces' | 'onSkip'>,
  observer: Observer,
): Promise<Outcome> {
  const progress = progressLine(context.quiet || dryRun === true, undefined, { hasBar: true })
  const total = progress.isShown
    ? await measure(
        parts.from,
        sources.map(({ path }) => path),
        context.signal,
      )
    : undefined
  const updater: Updater = new Updater({
    ...parts,
    replaces: update,
    dryRun: dryRun ? async (path, effect) => observer.onPlanned?.(path, effect) : undefined,
    copy: { ...copy, onProgress: ({ phase }) => progress.update(progressOf(phase, updater.copier.report, total)) },
    onSetAside(path, aside) {
      progress.clear()
      context.notice(
        `renamed ${path.toString()} to ${aside.toString()}: it belongs to the version that is being replaced`,
      )
    },
    onSkip(path, skip) {
      progress.clear()
      observer.onSkip(path, skip)
    },
  })
  try {
    await updater.run(sources, target)
    await parts.sync?.()
  } catch (error) {
    if (isDfsError(error, 'EINTR')) throw fail('EINTR', `interrupted; ${AGAIN}`)
    if (!isDfsError(error, 'ENOSPC')) throw error
    throw fail('ENOSPC', `the disk is full; make room for the largest remaining file, then ${AGAIN}`, error)
  } finally {
    progress.end()
  }
  return { ...updater.report, removed: parts.remover?.removed }
}

/** Lists the skipped and the planned files of `work`, and prints its summary. */
async function reporting(
  context: Context,
  { move, dryRun, json }: UpdateWishes,
  work: (observer: Observer) => Promise<Outcome>,
): Promise<void> {
  const [skips, planned]: object[][] = [[], []]
  const outcome = await work({
    onPlanned: async (path) => (json ? void planned.push(pathFields(path)) : writeLine(visible(path))),
    onSkip(path, { reason, text }) {
      if (json) skips.push({ ...pathFields(path), reason })
      const line = `${move ? 'kept' : 'skipped'} ${path.toString()}: ${text}`
      if (!move && (reason === 'newer' || reason === 'local')) context.notice(line)
      else context.warn(line)
    },
  })
  const { files, symlinks, bytes, unchanged, skipped, removed } = outcome
  if (json) return writeJson({ ...outcome, skips, ...(dryRun && { planned }) })
  const counts = [
    `${dryRun ? 'Would copy' : 'Copied'} ${plural(files + symlinks, 'file')} (${formatBytes(bytes)})`,
    `${unchanged} ${dryRun && move ? 'to compare' : 'already there'}`,
    ...(move && !dryRun ? [`${removed} removed from the source`] : []),
    `${skipped} ${move ? 'kept' : 'skipped'}`,
  ]
  context.say(`${counts.join(', ')}.`)
}
