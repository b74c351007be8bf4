/** Combines the three kinds of conflicts: copies of files, versions of whole folders, and git's conflict branches. */
import type { Conflict, Keep } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import type { CopyExcluder } from '../git/copy-excluder.js'
import { foldersUpFrom, inodeBelow } from '../git/directories.js'
import type { NotableRepositories } from '../git/notable-repositories.js'
import type { RefKeeper } from '../git/ref-keeper.js'
import { Places } from '../offline-work/places.js'
import { isNamedForCan } from '../offline-work/trash-infos.js'
import type { ConflictCounts } from '../status/conflict-findings.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { folderName, isSharedMemory } from '../tree/tree-units.js'
import { isPutAside, kindOf, versionNoteOf, versionNoteOp } from '../tree/whole-folders.js'
import { countConflicts, listConflicts, normal, resolveConflict, sideOf } from '../vfs/conflicts.js'
import { text } from '../vfs/path-api.js'
import { error as pathError } from '../vfs/paths.js'
import { maySidesBeSwapped } from '../vfs/swapped-sides.js'
import type { PartedJournals } from '../vfs/views/parted-journals.js'
import { checkContents, described, folderConflicts, type FolderConflict } from '../whole-folders/folder-conflicts.js'
import type { MinorCopies } from '../whole-folders/minor-copies.js'
import { resolveFolder, type ResolveFolderHost } from '../whole-folders/resolve-folder.js'

export type AllConflictsHost = ResolveFolderHost & {
  readonly repositories: NotableRepositories
  readonly minorCopies: MinorCopies
  readonly partedJournals: Pick<PartedJournals, 'reunite'>
  readonly gitExcludes: Pick<CopyExcluder, 'keepIgnored'>
  readonly gitRefs: Pick<RefKeeper, 'flush'>
}

export class AllConflicts {
  readonly #host: AllConflictsHost

  constructor(host: AllConflictsHost) {
    this.#host = host
  }

  /** Changes when a conflict may have come or gone. It is cheap to get. */
  get sign(): string {
    return [
      this.#host.tree.rows.conflicts.size,
      folderConflicts(this.#host).length,
      this.#host.repositories.changes,
      this.#host.minorCopies.pending,
    ].join()
  }

  async list(): Promise<Conflict[]> {
    const host = this.#host
    const folders = await this.#folders()
    const branches = await this.#branches(folders)
    for (const folder of folders) await checkContents(host, folder)
    const files = listConflicts(host, { except: this.#isInside(folders) })
    const all = [...folders.map((folder) => described(host, folder)), ...branches, ...files]
    return all.sort((a, b) => Buffer.compare(a.aside.path, b.aside.path))
  }

  async counts(): Promise<ConflictCounts> {
    const folders = await this.#folders()
    const branches = await this.#branches(folders)
    return {
      files: await countConflicts(this.#host, this.#isInside(folders)),
      branches: branches.length,
      folders: folders.map(({ path, isMixed }) => ({ path: path.toString(), isMixed })),
    }
  }

  /** See DriveApi.resolveConflict. */
  async resolve(given: Buffer, keep: Keep): Promise<Buffer[]> {
    const host = {
      ...this.#host,
      beforeKeeping: (plain: Buffer, to: Buffer) => this.#host.gitExcludes.keepIgnored(plain, to),
    }
    const [path, folders] = [normal(given), await this.#folders()]
    const isNamed = (one: FolderConflict): boolean =>
      one.path.equals(path) || described(host, one).folder!.versions.some((side) => side.path.equals(path))
    const named = folders.find(isNamed)
    if (named) {
      await checkContents(host, named)
      // Git may just have removed objects that a version needs.
      await host.gitRefs.flush()
      return resolveFolder(host, named, path, keep)
    }
    if (keep === 'current')
      throw fail('EINVAL', `${text(path)} is not a folder that is in conflict as a whole; keep mine, theirs or both`)
    await host.partedJournals.reunite(path)
    // A saved version stays exactly as its device had it.
    const saved = folders.flatMap(({ versions, mixtures, folder }) => [
      ...versions.flatMap(({ inode }) => (inode === folder ? [] : inode)),
      ...mixtures,
    ])
    const [isSaved, places] = [this.#isBelow(saved), new Places(host.tree)]
    const isHarmless = this.#harmless()
    const isNoConflict = (copy: Inode): boolean => isNamedForCan(host.tree, places, copy)
    try {
      return await resolveConflict(
        host.paths,
        { ...host, isNoConflict, isAmbiguous: (conflict) => maySidesBeSwapped(host, conflict) },
        given,
        keep,
        (copy) => isSaved(copy) || isNoConflict(copy) || isHarmless(copy),
      )
    } catch (error) {
      throw (isDfsError(error, 'ENOENT') && (await this.#adviceFor(path))) || error
    }
  }

  /** See FillingApi.listFolderCopy. */
  async listFolderCopy(path: Buffer): Promise<void> {
    const { tree, replica } = this.#host
    const copy = inodeBelow(tree, tree.get(ROOT_INO)!, normal(path).toString('latin1'))
    const name = copy?.isDir && !versionNoteOf(tree, copy) && folderName(tree, copy)
    const folder = name && isConflictName(name) && tree.get(tree.lookup(tree.get(copy.parent)!, plainName(name)))
    if (!folder || !folder.isDir) return
    const outcome = await replica.engine.submit(versionNoteOp(copy.ino, replica.clock))
    if (outcome !== '') throw pathError(outcome, path)
  }

  /** Explains why nothing was resolved, if only other kinds of conflicts are at or below the path. */
  async #adviceFor(path: Buffer): Promise<Error | undefined> {
    const prefix = path.toString('latin1').replace(/\/?$/, '/')
    const below = (await this.list()).filter(({ aside }) => `${aside.path.toString('latin1')}/`.startsWith(prefix))
    if (below.length === 0 || below.some(({ folder, branch }) => !folder && !branch)) return undefined
    const [{ aside, plain, branch }] = below
    return branch
      ? fail('ENOENT', `${branch.name} is a conflict branch; merge or delete it with git`)
      : fail('ENOENT', `${text((plain ?? aside).path)} is in conflict as a whole; to resolve it, specify that folder`)
  }

  async #folders(): Promise<FolderConflict[]> {
    await this.#host.versions.complete()
    this.#host.versions.remove()
    return folderConflicts(this.#host)
  }

  async #branches(folders: readonly FolderConflict[]): Promise<Conflict[]> {
    const [branches, isInside] = [await this.#host.repositories.conflictBranches(), this.#isInside(folders)]
    return branches.flatMap(({ gitDir, ref, file }) => {
      if (isInside(gitDir)) return []
      const plain = sideOf(this.#host, gitDir)
      const aside = plain && sideOf(this.#host, file, Buffer.concat([plain.path, Buffer.from(`/${ref}`, 'latin1')]))
      const name = Buffer.from(ref.replace(/^refs\/(heads\/)?/, ''), 'latin1').toString()
      return aside ? { aside, plain, branch: { name } } : []
    })
  }

  #isInside(conflicts: readonly FolderConflict[]): (copy: Inode) => boolean {
    const { tree } = this.#host
    // A checkout holds the repository, whose conflicts are not resolved with it.
    const isBelow = this.#isBelow(
      conflicts.flatMap(({ folder, checkout, mixtures, versions }) =>
        [folder ?? [], mixtures, versions.map(({ inode }) => inode)].flat().filter((one) => one !== checkout?.top),
      ),
    )
    // Without a history, a mixed folder stays beside the chosen version, with its conflict copies.
    const isLeftOver = (folder: Inode): boolean =>
      isPutAside(folderName(tree, folder)) && kindOf(tree, folder) !== undefined
    const [places, isHarmless] = [new Places(tree), this.#harmless()]
    return (copy) =>
      isHarmless(copy) ||
      isNamedForCan(tree, places, copy) ||
      isBelow(copy) ||
      [...foldersUpFrom(tree, copy.parent)].some(isLeftOver)
  }

  /** Returns a test for the copies that hold nobody's work, or that the user has trashed with their folder. */
  #harmless(): (copy: Inode) => boolean {
    const { tree, minorCopies } = this.#host
    const [isMinor, places] = [minorCopies.harmless(), new Places(tree)]
    const isTrashed = ({ parent }: Inode): boolean =>
      places.canAround(parent) !== undefined && !places.isPartOfCan(parent)
    return (copy) => isMinor(copy) || isSharedMemory(tree, copy) || isTrashed(copy)
  }

  #isBelow(folders: readonly Inode[]): (copy: Inode) => boolean {
    const tops = new Set(folders.map(({ ino }) => ino))
    return (copy) => tops.size > 0 && [...foldersUpFrom(this.#host.tree, copy.ino)].some(({ ino }) => tops.has(ino))
  }
}
