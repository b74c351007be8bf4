/**
 * Resolves the conflict of a whole folder with ordinary renames and removals. Each folder is renamed before it is
 * deleted, so an interruption never leaves a part of one that passes for a version.
 */
import type { Keep } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import { listOf } from '../status/wording.js'
import { conflictName, isConflictName, markedName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { folderName } from '../tree/tree-units.js'
import { REFTABLES } from '../tree/whole-folder-kinds.js'
import { isUndecided, liesIn, MIXED_MARK, REPLACED_MARK, versionNoteOf, versionNoteOp } from '../tree/whole-folders.js'
import type { Eventual, Place, TreeWriter } from '../tree/writer/tree-writer.js'
import { pathOf } from '../vfs/conflicts.js'
import { error } from '../vfs/paths.js'
import { posixWriter } from '../vfs/posix-writer.js'
import { beside, text, type PathApi } from '../vfs/path-api.js'
import { checkoutVersions, type CheckoutVersion } from './checkout-versions.js'
import { folderConflicts, type FolderConflict, type Version } from './folder-conflicts.js'
import { hasLaterWork } from './later-work.js'
import { chooseCheckout, type ResolveCheckoutHost } from './resolve-checkout.js'
import { placeForCopies, placeOf } from './version-edits.js'

const REMOVE_TRIES = 1000

export type ResolveFolderHost = ResolveCheckoutHost & { readonly paths: PathApi }

/**
 * `named` is the path of the folder or of one version. Returns the paths that are left. Nothing has changed if it throws
 * EBUSY (the folder is in use, or a needed version is not here), ENOENT (there is no such version) or EEXIST (there are
 * several).
 */
export async function resolveFolder(
  host: ResolveFolderHost,
  conflict: FolderConflict,
  named: Buffer,
  keep: Keep,
): Promise<Buffer[]> {
  const { path, folder, versions, kind, isMixed } = conflict
  if (keep === 'current' && !folder)
    throw fail('ENOENT', `${text(path)} no longer exists; keep one of its saved versions instead`)
  const chosen = choice(conflict, named, keep)
  for (const { side } of keep === 'both' ? versions : chosen && keep !== 'current' ? [chosen] : [])
    if (!side.isComplete)
      throw fail(
        'EBUSY',
        `the contents of ${text(side.path)} have not arrived completely; connect to a device that has them, and try again`,
      )
  const stays = chosen === undefined || chosen.inode.ino === folder?.ino
  const others = versions.filter((version) => version !== chosen)
  refuseInUse(host, path, [
    ...(stays ? others : versions).map(({ inode }) => inode),
    ...(stays || !folder ? [] : [folder]),
  ])
  if (!stays) refuseBeforeCheckout(host, conflict)
  if (conflict.checkout) {
    const former = await chooseCheckout(host, conflict.checkout, path, stays ? undefined : chosen.inode)
    if (!stays) await chooseReftables(host, conflict.checkout.gitDir, chosen)
    const aside = new Aside(host, conflict, keep)
    const [kept, discarded] = [[path], [] as Buffer[]]
    if (former) await aside.keepIgnored(former)
    if (former) (keep === 'both' ? kept : discarded).push(former)
    for (const version of versions.filter(({ inode }) => inode !== folder)) {
      const to = await aside.put(version.inode, version.side.deviceName || REPLACED_MARK)
      ;(keep === 'both' && version !== chosen ? kept : discarded).push(to)
    }
    return [...kept, ...(await discard(host, discarded))]
  }
  // Their commits are kept only while the other branches are listed, so those stay in the list until the user has fetched them.
  const staysListed = kind === REFTABLES && keep !== 'both'
  const aside = new Aside(host, conflict, keep)
  const [left, unwanted] = [[path], [] as Buffer[]]
  const mixtures = [...conflict.mixtures]
  if (isMixed) host.closedMixtures.open(folder!)
  if (isMixed && chosen) {
    // Once it is out of the way, no program can add to it by its path.
    await aside.put(folder!, MIXED_MARK)
    mixtures.push(folder!)
  }
  for (const mixture of mixtures) {
    const saved = versions.map(({ inode }) => inode)
    const isChanged = await hasLaterWork(host.tree, mixture, saved)
    const place = pathOf(host.tree, mixture)
    if (!place || mixture.nlink === 0) continue
    if (isChanged && staysListed) left.push(await aside.list(mixture))
    else (isChanged || (keep === 'both' && conflict.hasUnsaved) ? left : unwanted).push(place)
  }
  for (const { inode, side } of others) {
    if (!staysListed) (keep === 'both' ? left : unwanted).push(await aside.put(inode, side.deviceName || REPLACED_MARK))
    else left.push(await aside.list(inode, side.deviceName))
  }
  if (chosen) await aside.choose(chosen.inode)
  return [...left, ...(await discard(host, unwanted))]
}

/** Reftables have the `HEAD` of their checkout, so they follow its choice. */
async function chooseReftables(host: ResolveFolderHost, gitDir: Inode, { side }: Version): Promise<void> {
  const conflict = folderConflicts(host).find(({ kind, folder }) => kind === REFTABLES && folder?.parent === gitDir.ino)
  const version = conflict?.versions.find((one) => side.device !== null && one.side.device === side.device)
  if (version) await resolveFolder(host, conflict!, version.side.path, side.isThisDevice ? 'mine' : 'theirs')
}

function refuseBeforeCheckout(host: ResolveFolderHost, { kind, folder, path }: FolderConflict): void {
  const isOpen = ({ gitDir, note }: CheckoutVersion): boolean => gitDir.ino === folder?.parent && !note.isChosen
  const conflict =
    kind === REFTABLES &&
    checkoutVersions(host).some(isOpen) &&
    folderConflicts(host).find(({ checkout }) => checkout && checkout.gitDir.ino === folder?.parent)
  if (conflict)
    throw fail('EBUSY', `${text(path)} has the current branch of ${text(conflict.path)}; resolve that first`)
}

/** The version to put at the path. Undefined if a mixture is to stay there. */
function choice(conflict: FolderConflict, named: Buffer, keep: Keep): Version | undefined {
  if (keep === 'current') return conflict.versions.find(({ side }) => side.path.equals(conflict.path))
  if (conflict.versions.length === 0) refuseMissing(conflict.path, conflict.missing)
  return keep === 'both' ? firstOfAll(conflict) : choose(conflict, named, keep)
}

/** Moves folders to the trash, if there is one. Returns those that stay. */
async function discard({ paths, replica }: ResolveFolderHost, unwanted: Buffer[]): Promise<Buffer[]> {
  const left: Buffer[] = []
  for (const one of unwanted) if (replica.settings.retentionMs === 0 || !(await remove(paths, one))) left.push(one)
  return left
}

function choose({ path, versions, missing }: FolderConflict, named: Buffer, keep: 'mine' | 'theirs'): Version {
  const fitting = versions.filter(({ side }) => side.isThisDevice === (keep === 'mine'))
  const meant = fitting.find(({ side }) => side.path.equals(named))
  if (meant) return meant
  if (keep === 'theirs') refuseMissing(path, missing)
  if (fitting.length === 1) return fitting[0]
  const paths = (fitting.length > 0 ? fitting : versions).map(({ side }) => text(side.path)).join(', ')
  if (fitting.length > 1)
    throw fail('EEXIST', `${text(path)} has several such versions; specify the one to keep: ${paths}`)
  const [whose, other] = keep === 'mine' ? ['this device', 'theirs'] : ['another device', 'mine']
  throw fail('ENOENT', `${text(path)} has no version from ${whose}; use --keep ${other} with one of these: ${paths}`)
}

/** The version that gets the plain name if all are kept. */
function firstOfAll({ path, versions, missing, checkout, isMixed }: FolderConflict): Version {
  if (!checkout || isMixed) refuseMissing(path, missing)
  const atPath = versions.find(({ side }) => side.path.equals(path))
  // The version of a device that returned by a resync has never had the path.
  return (
    (atPath?.side.device === null ? atPath : versions.find(({ side }) => side.isThisDevice)) ?? atPath ?? versions[0]
  )
}

function refuseMissing(path: Buffer, missing: readonly string[]): void {
  if (missing.length === 0) return
  throw fail(
    'EBUSY',
    `the version of ${text(path)} from ${listOf(missing)} has not arrived; let that device sync, or keep a version that is here`,
  )
}

/** A version that is only shown at the path counts as used even if its program only reads. */
function refuseInUse({ tree, files, folderViews }: ResolveFolderHost, path: Buffer, tops: readonly Inode[]): void {
  folderViews.update()
  const isInside = ({ inode }: { inode: Inode }): boolean =>
    tops.some((top) => liesIn(tree, inode, tree.get(top.ino) ?? top))
  if (tops.some(({ ino }) => folderViews.listedFor(ino)) || [...files.openForWriting()].some(isInside))
    throw fail('EBUSY', `a program is using ${text(path)}; close it, and try again`)
}

/** Moves folders to the path that is in conflict, or to free names beside it. */
class Aside {
  readonly #place: Place
  readonly #writer: TreeWriter<Eventual>

  constructor(
    private readonly host: ResolveFolderHost,
    private readonly conflict: FolderConflict,
    private readonly keep: Keep,
  ) {
    const { path, folder, versions } = conflict
    this.#place = folder
      ? placeForCopies(host.tree, folder)
      : { parent: versions[0].inode.parent, name: path.subarray(path.lastIndexOf('/') + 1) }
    this.#writer = posixWriter({ ...host, clock: host.replica.clock }, 'folder-version')
  }

  async put(folder: Inode, mark: string): Promise<Buffer> {
    const { tree, replica } = this.host
    const safe = Buffer.from(mark.replace(/[/\0()]/g, '-')).toString('latin1')
    const name = markedName(this.#place.name, safe, this.#isTaken)
    await this.keepIgnored(beside(this.conflict.path, name))
    const to = await this.#move(folder, name)
    if (isUndecided(tree, folder) || versionNoteOf(tree, folder)?.checkout)
      await replica.engine.submit(versionNoteOp(folder.ino, replica.clock))
    return to
  }

  /** Call it for a version that gets an ordinary name. It stays there if all are kept, or if there is no trash. */
  async keepIgnored(to: Buffer): Promise<void> {
    const { host, conflict, keep } = this
    if (keep === 'both' || host.replica.settings.retentionMs === 0) await host.beforeKeeping?.(conflict.path, to)
  }

  /** Makes the folder a saved version that does not wait for any other. */
  async list(folder: Inode, device = ''): Promise<Buffer> {
    const { tree, replica } = this.host
    const [name, sec] = [folderName(tree, folder), replica.clock.now().sec]
    const free = isConflictName(name)
      ? name
      : conflictName(this.#place.name, device || REPLACED_MARK, sec, this.#isTaken)
    const to = await this.#move(folder, free)
    await replica.engine.submit(versionNoteOp(folder.ino, replica.clock))
    return to
  }

  async choose(version: Inode): Promise<void> {
    const { tree, replica } = this.host
    await this.#move(version, this.#place.name)
    const note = { ...versionNoteOf(tree, version), isChosen: true }
    await replica.engine.submit(versionNoteOp(version.ino, replica.clock, note))
  }

  readonly #isTaken = (name: Buffer): boolean => {
    const parent = this.host.tree.get(this.#place.parent)
    return parent !== undefined && this.host.tree.lookup(parent, name) !== 0
  }

  async #move(folder: Inode, name: Buffer): Promise<Buffer> {
    const { tree } = this.host
    const [from, to] = [placeOf(tree, tree.get(folder.ino) ?? folder), { parent: this.#place.parent, name }]
    const path = beside(this.conflict.path, name)
    const outcome =
      from.parent === to.parent && from.name.equals(name) ? '' : await this.#writer.move(folder.ino, from, to, [])
    if (outcome !== '') throw error(outcome, path)
    return path
  }
}

/** Returns false if the folder stays, because something is being added to it. */
async function remove(paths: PathApi, path: Buffer): Promise<boolean> {
  for (let tries = 0; tries < REMOVE_TRIES; tries++) {
    try {
      await paths.rm(path, { recursive: true, force: true })
      return true
    } catch (cause) {
      if (isDfsError(cause, 'ENOTEMPTY') || isDfsError(cause, 'EBUSY')) return false
      // MixtureRemover, or another device, may be removing it too.
      if (!isDfsError(cause, 'ENOENT')) throw cause
    }
  }
  return false
}
