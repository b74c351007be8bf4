/**
 * Resolves the conflict of a whole folder with ordinary renames and removals. Each folder is renamed before it is
 * deleted, so an interruption never leaves a part of one that passes for a version.
 */
import type { Keep } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import type { Files } from '../file/files.js'
import { listOf } from '../status/wording.js'
import { conflictName, markedName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { REFTABLES } from '../tree/whole-folder-kinds.js'
import { MIXED_MARK, REPLACED_MARK, versionNoteOp } from '../tree/whole-folders.js'
import { beside, text, type PathApi } from '../vfs/path-api.js'
import type { FolderConflict, FolderConflictsHost, Version } from './folder-conflicts.js'
import { hasLaterWork } from './later-work.js'

export interface ResolveFolderHost extends FolderConflictsHost {
  readonly paths: PathApi
  readonly files: Pick<Files, 'openForWriting'>
}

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
  if (keep === 'current') return keepCurrent(host, conflict)
  const { paths, tree } = host
  const { path, folder, versions, kind } = conflict
  const chosen = keep === 'both' ? firstOfAll(conflict) : choose(conflict, named, keep)
  for (const { side } of keep === 'both' ? versions : [chosen])
    if (!side.isComplete)
      throw fail(
        'EBUSY',
        `the contents of ${text(side.path)} have not arrived completely; connect to a device that has them, and try again`,
      )
  refuseInUse(host, conflict)
  // Git deletes the commits that no branch leads to, so the other branches stay in the list until the user has fetched them.
  const staysListed = kind === REFTABLES && keep !== 'both'
  if (staysListed && chosen.inode.ino === folder?.ino)
    throw fail('EBUSY', `${text(path)} is that version already. ${FETCH_BRANCHES}`)
  const aside = new Aside(host, conflict)
  const [left, unwanted] = [[path], [] as Buffer[]]
  if (conflict.isMixed) {
    // Once it is out of the way, no program can add to it by its path.
    const mixture = await aside.put(path, MIXED_MARK)
    const isChanged = await hasLaterWork(
      tree,
      folder!,
      versions.map(({ inode }) => inode),
    )
    if (isChanged && staysListed) left.push(await aside.list(mixture, folder!))
    else (isChanged || (keep === 'both' && conflict.hasUnsaved) ? left : unwanted).push(mixture)
  }
  for (const { inode, side } of versions.filter((version) => version !== chosen)) {
    if (staysListed) left.push(side.path.equals(path) ? await aside.list(path, inode) : side.path)
    else (keep === 'both' ? left : unwanted).push(await aside.put(side.path, side.deviceName || REPLACED_MARK))
  }
  if (!chosen.side.path.equals(path)) await paths.rename(chosen.side.path, path)
  return [...left, ...(await discard(host, unwanted))]
}

/** Leaves the folder as it is, so its program may keep running, and discards the saved versions. */
async function keepCurrent(host: ResolveFolderHost, conflict: FolderConflict): Promise<Buffer[]> {
  const { path, folder, kind } = conflict
  if (!folder) throw fail('ENOENT', `${text(path)} no longer exists; keep one of its saved versions instead`)
  const versions = conflict.versions.filter(({ inode }) => inode.ino !== folder.ino)
  if (kind === REFTABLES) {
    if (!conflict.isMixed) throw fail('EBUSY', `${text(path)} is that version already. ${FETCH_BRANCHES}`)
    // The folder no longer counts as mixed, and the versions stay listed until their branches have been fetched.
    for (const { inode } of versions) await host.replica.engine.submit(versionNoteOp(inode.ino, host.replica.clock))
    return [path, ...versions.map(({ side }) => side.path)]
  }
  refuseInUse(host, { ...conflict, folder: undefined, versions })
  const aside = new Aside(host, conflict)
  const unwanted: Buffer[] = []
  for (const { side } of versions) unwanted.push(await aside.put(side.path, side.deviceName || REPLACED_MARK))
  return [path, ...(await discard(host, unwanted))]
}

/** Moves folders to the trash, if there is one. Returns those that stay. */
async function discard({ paths, replica }: ResolveFolderHost, unwanted: Buffer[]): Promise<Buffer[]> {
  const left: Buffer[] = []
  for (const one of unwanted) if (replica.settings.retentionMs === 0 || !(await remove(paths, one))) left.push(one)
  return left
}

const FETCH_BRANCHES =
  'Fetch the branches of the other one as the manual describes under "Reftables", and then delete its folder'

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
function firstOfAll({ path, versions, missing }: FolderConflict): Version {
  refuseMissing(path, missing)
  return (
    versions.find(({ side }) => side.path.equals(path)) ?? versions.find(({ side }) => side.isThisDevice) ?? versions[0]
  )
}

function refuseMissing(path: Buffer, missing: readonly string[]): void {
  if (missing.length === 0) return
  throw fail(
    'EBUSY',
    `the version of ${text(path)} from ${listOf(missing)} has not arrived; let that device sync, or keep a version that is here`,
  )
}

function refuseInUse({ tree, files }: ResolveFolderHost, { path, folder, versions }: FolderConflict): void {
  const tops = [folder ?? [], versions.map(({ inode }) => inode)].flat()
  for (const { inode } of files.openForWriting()) {
    const parent = inode.nlink > 0 && tree.get(inode.parent)
    if (parent && tops.some((top) => tree.isWithin(parent, tree.get(top.ino) ?? top)))
      throw fail('EBUSY', `a program is using ${text(path)}; close it, and try again`)
  }
}

/** Gives folders free names beside the one in conflict. */
class Aside {
  readonly #name: Buffer

  constructor(
    private readonly host: ResolveFolderHost,
    private readonly conflict: FolderConflict,
  ) {
    this.#name = conflict.path.subarray(conflict.path.lastIndexOf('/') + 1)
  }

  put(from: Buffer, mark: string): Promise<Buffer> {
    return this.#move(
      from,
      markedName(this.#name, Buffer.from(mark.replace(/[/\0()]/g, '-')).toString('latin1'), this.#isTaken),
    )
  }

  /** Turns the folder itself into a saved version. */
  async list(from: Buffer, { ino }: Inode): Promise<Buffer> {
    const { clock, engine } = this.host.replica
    const to = await this.#move(from, conflictName(this.#name, REPLACED_MARK, clock.now().sec, this.#isTaken))
    await engine.submit(versionNoteOp(ino, clock))
    return to
  }

  readonly #isTaken = (name: Buffer): boolean => {
    const parent = this.host.tree.get((this.conflict.folder ?? this.conflict.versions[0].inode).parent)
    return parent !== undefined && this.host.tree.lookup(parent, name) !== 0
  }

  async #move(from: Buffer, name: Buffer): Promise<Buffer> {
    const to = beside(this.conflict.path, name)
    await this.host.paths.rename(from, to, { noReplace: true })
    return to
  }
}

/** Returns false if the folder stays, because something is being added to it. */
async function remove(paths: PathApi, path: Buffer): Promise<boolean> {
  try {
    await paths.rm(path, { recursive: true, force: true })
    return true
  } catch (error) {
    if (isDfsError(error, 'ENOTEMPTY') || isDfsError(error, 'EBUSY')) return false
    throw error
  }
}
