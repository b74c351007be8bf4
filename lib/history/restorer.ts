/**
 * Brings files and folders from the history back into the tree. Files that were added to a folder are kept, unless
 * it is a unit. An interruption takes effect between two files, but not between a database and its journal.
 *
 * A file is written in place only if it is the very inode that is restored, has no name outside the restore, and
 * admits no new reader. Any other file is replaced, so that its hard links and its permissions have no effect on the result.
 *
 * It holds inode numbers rather than inodes, because an inode may be evicted while other work runs.
 */
import type { OnProgress, RestoreReport } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import { HEADER_BYTES, splitSuffix, withSuffix, type Suffix } from '../tree/companions.js'
import { markedName } from '../tree/conflict-name.js'
import { permissionsOf } from '../tree/inode-permissions.js'
import { ROOT_INO, S_IFMT, type Inode } from '../tree/inode.js'
import type { ContentThen } from '../tree/past.js'
import type { Permissions } from '../tree/permissions.js'
import { folderUnit } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { readUnit, unitOf, type Listing } from '../tree/units.js'
import { split, text, type PathApi } from '../vfs/path-api.js'
import type { PosixWriterHost } from '../vfs/posix-writer.js'
import { NewerFiles } from './newer-files.js'
import type { PermissionsThen } from './permissions-then.js'
import { RestoreWriter, sibling, type Goal } from './restore-writer.js'
import { haveSameBytes } from './same-bytes.js'

export interface RestorerHost extends PosixWriterHost {
  files: Files
  reader: Pick<ReadEngine, 'readThen'>
}

export interface Named {
  name: Buffer
  ino: number
}

/** The restored files of a folder that are named like journals, by name in Latin-1. */
type Journals = ReadonlyMap<string, number>

/** The state that is restored. */
export interface Source {
  /** Throws ENOENT if the inode has expired from the history. */
  inode(ino: number): Inode
  list(dir: number): Iterable<Named> | Promise<Iterable<Named>>
  /** It lists only the deleted entries of a folder. */
  readonly isPartial?: boolean
  readonly permissions: PermissionsThen
  /** Exact until other work runs. */
  content(inode: Inode, path: Buffer): ContentThen
  /** Lets other work run now and then. */
  pause(): Promise<void> | undefined
}

/** Moves existing entries to their former places. See rewind.ts. */
export interface Arranger {
  occupant(ino: number, there: Inode | undefined, goal: Goal): Inode | undefined
  arrange(dir: number, path: Buffer, children: readonly Named[]): Promise<void>
}

export interface RestorerOptions {
  /** Replace a file of another type. */
  force: boolean
  /** If present, nothing that exists is changed. This is told about each path at which something else is in the way. */
  onSkipped?: (path: Buffer) => void
  /** Changes nothing, and lists the paths in the report. */
  dryRun?: boolean
  /** Existing folders get the attributes of those in the source. */
  resetsFolders?: boolean
  /** A journal beside a missing database is taken to be its own. */
  keepsLoneJournals?: boolean
  /**
   * For a file of the source that still exists and may be linked again: how many of the restored names it has already.
   * Undefined for a file that is to be copied.
   */
  namesInPlace: (file: Inode) => number | undefined
  /** Present if the folders are to have exactly their former entries. */
  rewind?: Arranger | undefined
  onProgress?: OnProgress
  signal?: AbortSignal
}

const MAX_LISTED_PATHS = 1000
const SLASH = Buffer.from('/')
const DOT = Buffer.from('.')
const EMPTY = Buffer.alloc(0)

export class Restorer {
  readonly report: RestoreReport = { files: 0, directories: 0, bytes: 0, unchanged: 0 }
  /** The number of files and folders to restore, for the progress display. */
  total = 0
  readonly #api: PathApi
  readonly #host: RestorerHost
  readonly #source: Source
  readonly #options: RestorerOptions
  readonly #writer: RestoreWriter
  /** The present inode of each restored file, for its other names. A dry run has 0 for a new one. */
  readonly #restored = new Map<number, number>()
  /** Files with several names that turned out to equal a file of the source. Each can stand for only one. */
  readonly #adopted = new Set<number>()
  /** The folders that were above the current file in the source. */
  #formerFolders: Permissions[] = []
  /** The permissions that the folders above the current file had before this restore reset them. */
  readonly #resetFolders: Permissions[] = []
  /** The current folder in the source. `newer` takes away what was added to it, if it is in a unit that has another version. */
  #folder: { listing?: Listing; newer?: NewerFiles | undefined } = {}

  constructor(api: PathApi, host: RestorerHost, source: Source, options: RestorerOptions) {
    this.#api = api
    this.#host = host
    this.#source = source
    this.#options = options
    this.#writer = new RestoreWriter(api, host)
    if (options.dryRun) this.report.paths = []
  }

  /** Throws EINTR if the caller has cancelled. */
  checkSignal(): void {
    if (!this.#options.signal?.aborted) return
    const { files, directories } = this.report
    if (files + directories === 0 || this.#options.dryRun) throw fail('EINTR', 'interrupted; nothing was changed')
    throw fail(
      'EINTR',
      `interrupted; run the same command again to finish (files restored so far: ${files}, folders: ${directories})`,
    )
  }

  /** Looks up a path as far as it exists. Throws ENOTDIR if a file is in the place of one of its folders. */
  goal(names: Buffer[]): Goal {
    const { tree } = this.#host
    if (names.length === 0) return { parent: ROOT_INO, name: DOT, path: SLASH }
    let parent = tree.get(ROOT_INO)
    let path: Buffer = EMPTY
    for (const name of names.slice(0, -1)) {
      path = below(path, name)
      const ino: number = parent ? tree.lookup(parent, name) : 0
      parent = ino === 0 ? undefined : tree.get(ino)
      if (parent && !parent.isDir) {
        throw fail('ENOTDIR', `${text(path)} is not a folder; use --to to restore to a different path`)
      }
    }
    const name = names.at(-1)!
    return { parent: parent?.ino ?? 0, name, path: below(path, name) }
  }

  /** Throws unless a file or folder may be restored to the path `to`, which the user has chosen. */
  checkDestination(to: Buffer, isDir: boolean): void {
    const names = split(to)
    const there = this.there(this.goal(names))
    const advice = 'add the name that the restored file should get'
    if (!isDir && (names.length === 0 || to.at(-1) === SLASH[0]))
      throw fail('EISDIR', `${text(to)} is a folder; ${advice}`)
    if (!there || this.#options.force) return
    throw fail(
      'EEXIST',
      `${text(to)} already exists${there.isDir && !isDir ? ` as a folder; ${advice}` : '; use --force to replace it'}`,
    )
  }

  /** The file or folder that is at the goal now. */
  there({ parent, name }: Goal): Inode | undefined {
    const { tree } = this.#host
    const dir = tree.get(parent)
    if (!dir || dir.nlink === 0) return undefined
    if (name.equals(DOT)) return dir
    const ino = tree.lookup(dir, name)
    return ino === 0 ? undefined : tree.get(ino)
  }

  /** What will be at the goal when it is the turn of `ino`. Call it only before anything has changed. */
  plannedAt(ino: number, goal: Goal): Inode | undefined {
    const { rewind } = this.#options
    return rewind ? rewind.occupant(ino, this.there(goal), goal) : this.there(goal)
  }

  /**
   * Restores `ino` at the path `names`. `way` has the inodes of its former path, from the root on. Missing parent
   * folders are created like these if the path is the same, or else like their own parent. `journals` are restored into the
   * same folder.
   */
  async restore(
    ino: number,
    names: Buffer[],
    way: { inos: number[]; isSame: boolean },
    journals: Named[] = [],
  ): Promise<void> {
    const goal = this.goal(names)
    const models = way.isSame ? way.inos : []
    const { permissions } = this.#source
    const above = way.inos.slice(0, -1).map((dir) => permissions.of(this.#source.inode(dir)))
    above.push(...permissions.above(this.#source.inode(ino), way.inos.at(-2) ?? ROOT_INO))
    let parent = ROOT_INO
    let path: Buffer = EMPTY
    for (const [i, name] of names.slice(0, -1).entries()) {
      path = below(path, name)
      const there = this.there({ parent, name, path })
      if (there && !there.isDir) throw fail('ENOTDIR', `${text(path)} is not a folder`)
      const [at, model] = [{ parent, name, path }, models.at(i + 1)]
      if (there) parent = there.ino
      else if (model) parent = await this.#make(at, model)
      else parent = (await this.#change(at, 'directories', () => this.#writer.makeLikeParent(at))) ?? 0
    }
    const along = journalsAmong(journals)
    this.#formerFolders = above
    await this.#bring(ino, { ...goal, parent }, along)
    for (const journal of journals) await this.#bring(journal.ino, sibling({ ...goal, parent }, journal.name), along)
  }

  async #bring(ino: number, goal: Goal, journals: Journals): Promise<void> {
    const { force, dryRun, onSkipped, onProgress } = this.#options
    const { report } = this
    await this.#source.pause()
    if (!journals.has(goal.name.toString('latin1'))) this.checkSignal()
    const inode = this.#source.inode(ino)
    const done = report.files + report.directories + report.unchanged
    onProgress?.({ phase: 'restoring', done, total: this.total, unit: 'files' })
    let there = dryRun ? this.plannedAt(ino, goal) : this.there(goal)
    const isOther = there && (there.mode & S_IFMT) !== (inode.mode & S_IFMT)
    const isStale = there && !isOther && !inode.isDir && !inode.isFile && !this.#isAlike(inode, there)
    if (there && (isOther || isStale)) {
      if (onSkipped) return onSkipped(goal.path)
      if (isOther && !force) {
        throw fail('EEXIST', `${text(goal.path)} is now a different type of file; use --force to replace it`)
      }
      if (!dryRun) await this.#api.rm(goal.path, { recursive: true })
      there = undefined
    }
    if (inode.isDir) return this.#directory(ino, goal, there)
    if (inode.isFile) return this.#file(inode.ino, goal, there?.ino, journals)
    if (there) report.unchanged++
    else await this.#make(goal, ino)
  }

  #isAlike(a: Inode, b: Inode): boolean {
    const { tree } = this.#host
    return a.isLink ? tree.readlink(a).equals(tree.readlink(b)) : a.rdev === b.rdev
  }

  async #directory(ino: number, goal: Goal, there: Inode | undefined): Promise<void> {
    const model = this.#source.inode(ino)
    const { tree } = this.#host
    const resets = this.#resetFolders.length
    const own = this.#source.permissions.of(model)
    // A folder that was never replaced keeps its attributes, and the files that are restored into it are closed instead.
    const isReplaced = there && this.#options.resetsFolders && there.ino !== model.ino
    const reset = isReplaced && this.#writer.resetOf(there, model, own, this.#formerFolders)
    if (reset) {
      this.#resetFolders.push(permissionsOf(tree, there))
      await this.#change(goal, 'directories', () => reset(goal.path))
    } else if (there) this.report.unchanged++
    const mtime = { sec: model.mtime, nsec: model.mtimeNs }
    const children = [...(await this.#source.list(ino))]
    const byName = new Map(children.map((child) => [child.name.toString('latin1'), child.ino]))
    const outer = this.#folder
    const listing: Listing = {
      get: (name) => (byName.has(name) ? this.#source.inode(byName.get(name)!) : undefined),
      name: goal.name.equals(DOT) ? undefined : () => goal.name.toString('latin1'),
      parent: outer.listing,
    }
    const { kind, top } = unitOf(listing)
    // Newer objects override nothing, and other devices or clones may have commits that need them.
    const isObjects = kind === 'git' && top === outer.listing && listing.name!() === 'objects'
    let newer = top && !isObjects ? outer.newer : undefined
    if (there && top === listing) {
      const { onSkipped, dryRun } = this.#options
      const isOther = !this.#source.isPartial || (folderUnit(tree, there).top && this.#hasOtherFiles(there, children))
      if (isOther && onSkipped) return onSkipped(goal.path)
      if (isOther) newer ??= new NewerFiles(tree, this.#writer, goal, this.report, dryRun)
    }
    this.#folder = { listing, newer }
    if (there) await this.#closeAdded(there.ino, children, goal.path)
    if (there) await newer?.moveOut(there, goal.path, children)
    const parent = there?.ino ?? (await this.#make(goal, ino))
    if (!this.#options.dryRun) await this.#options.rewind?.arrange(parent, goal.path, children)
    this.#formerFolders.push(own)
    const journals = journalsAmong(children)
    for (const { name, ino: child } of journals.size > 0 ? byDatabase(children) : children) {
      const at = { parent, name, path: below(goal.path, name) }
      const { onSkipped } = this.#options
      if (onSkipped && (await this.#isOutdatedJournal(child, at, byName))) onSkipped(at.path)
      else await this.#bring(child, at, journals)
    }
    if (!there && parent !== 0) await this.#writer.setTime(parent, mtime, goal.path)
    this.#formerFolders.pop()
    this.#resetFolders.length = resets
    this.#folder = outer
  }

  /** Whether a folder has more than an interrupted restore of `children` would have left. */
  #hasOtherFiles(folder: Inode, children: Named[]): boolean {
    const { tree } = this.#host
    return children.some(({ name, ino }) => {
      const [now, former] = [tree.get(tree.lookup(folder, name)), this.#source.inode(ino)]
      return now?.isFile && (now.mtime !== former.mtime || now.mtimeNs !== former.mtimeNs)
    })
  }

  /** The files that were added to a private folder must stay private when it gets a more open mode back. */
  async #closeAdded(dir: number, restored: Named[], path: Buffer): Promise<void> {
    const { tree } = this.#host
    if (this.#resetFolders.length === 0 || this.#options.dryRun) return
    const [known, added] = [new Set(restored.map(({ name }) => name.toString('latin1'))), new Array<number>()]
    tree.list(tree.get(dir)!, 0, (name, ino) => known.has(name.toString('latin1')) || added.push(ino) > 0)
    for (const ino of added) {
      const inode = tree.get(ino)
      if (inode) await this.#writer.keepPrivate(inode, this.#resetFolders, dir, path)
    }
  }

  #create(goal: Goal, model: Inode): Promise<number> {
    return this.#writer.make(goal, model, this.#source.permissions.of(model), this.#formerFolders)
  }

  /** Whether `ino` is a journal whose database does not come back, because a newer one has its name. */
  async #isOutdatedJournal(ino: number, goal: Goal, siblings: Map<string, number>): Promise<boolean> {
    const { stem, suffix } = splitSuffix(goal.name)
    const database = suffix === '' ? undefined : siblings.get(stem.toString('latin1'))
    const newer = database !== undefined && this.there(sibling(goal, stem))
    if (!newer || !newer.isFile) return false
    const contentOf = (file: number): ContentThen => this.#source.content(this.#source.inode(file), goal.path)
    if (await this.#hasBytes(newer, contentOf(database))) return false
    const files = new Map([['', database] as const, [suffix, ino] as const])
    return (await liveJournals(this.#host, async (one) => files.has(one) && contentOf(files.get(one)!))).length > 0
  }

  async #file(ino: number, goal: Goal, there: number | undefined, journals: Journals): Promise<void> {
    const { tree, files } = this.#host
    const { onSkipped, keepsLoneJournals } = this.#options
    const content = (): ContentThen => this.#source.content(this.#source.inode(ino), goal.path)
    for (const open of [files.find(ino), files.find(there ?? 0)]) if (open?.isDirty) await files.flush(open)
    const occupant = tree.get(there ?? 0)
    if (occupant && onSkipped) {
      if (!(await this.#hasBytes(occupant, content()))) return onSkipped(goal.path)
      this.report.unchanged++
      return
    }
    const seen = occupant && { ino: occupant.ino, version: occupant.version }
    const { file, isCurrent } = await this.#choose(ino, occupant, goal.parent, content)
    const isInPlace = file !== undefined && file === there
    if (occupant && !isInPlace && this.#losesWrites(occupant))
      throw fail('EBUSY', `a program is writing to ${goal.path.toString()}; close it, and repeat the restore`)
    if (!keepsLoneJournals || (occupant && !isInPlace)) await this.#renameJournals(ino, goal, journals)
    if (isInPlace && isCurrent) {
      this.#restored.set(ino, file)
      this.report.unchanged++
      return
    }
    const create = async (at: Goal): Promise<number> => {
      const made = file ?? (await this.#create(at, this.#source.inode(ino)))
      if (journals.size > 0 && !onSkipped) await this.#emptyJournals(ino, goal, journals)
      if (!isCurrent) await this.#writer.write(made, content(), goal.path)
      return file === undefined || isInPlace ? made : this.#writer.link(file, at)
    }
    if (!isCurrent) this.report.bytes += content().size
    const made = await this.#change(goal, 'files', () =>
      seen && !isInPlace ? this.#writer.replace(goal, seen, create) : create(goal),
    )
    this.#restored.set(ino, made ?? file ?? 0)
  }

  /** The existing file that becomes the restored `ino`, if any, and whether it has the right content already. */
  async #choose(
    ino: number,
    occupant: Inode | undefined,
    dir: number,
    contentOf: () => ContentThen,
  ): Promise<{ file?: number; isCurrent: boolean }> {
    const { namesInPlace } = this.#options
    if (this.#restored.has(ino)) return { file: this.#restored.get(ino), isCurrent: true }
    const [model, content] = [this.#source.inode(ino), contentOf()]
    const isCurrent = async (file: Inode): Promise<boolean> => {
      const { mtime, mtimeNs } = file.pending ?? file
      return mtime === content.mtime.sec && mtimeNs === content.mtime.nsec && this.#hasBytes(file, content)
    }
    const names = model.nlink > 0 ? namesInPlace(model) : undefined
    if (names !== undefined && (await isCurrent(model))) return { file: ino, isCurrent: true }
    // A reader may have the file open, so lowering its mode would not be enough.
    const keepsPrivate = (file: Inode): boolean =>
      !this.#source.permissions.exposes(file, dir, model, this.#formerFolders)
    if (names === model.nlink && keepsPrivate(model)) return { file: ino, isCurrent: false }
    const isFree = occupant && !namesInPlace(occupant) && !this.#adopted.has(occupant.ino)
    if (!isFree || !this.#writer.hasAttributes(model, occupant)) return { isCurrent: false }
    if (!(await isCurrent(occupant)))
      return { isCurrent: false, ...(this.#losesWrites(occupant) && keepsPrivate(occupant) && { file: occupant.ino }) }
    if (occupant.nlink > 1) this.#adopted.add(occupant.ino)
    return { file: occupant.ino, isCurrent: true }
  }

  /** Whether a program would go on writing to a deleted file if this one were replaced. */
  #losesWrites({ ino, nlink }: Inode): boolean {
    return nlink === 1 && (this.#host.files.find(ino)?.writers ?? 0) > 0
  }

  #hasBytes(file: Inode, content: ContentThen): Promise<boolean> {
    return haveSameBytes(this.#host.reader, currentContent(this.#host.tree, file), content)
  }

  /** The present journals that a program would apply to the file `ino` once it is restored at `database`. */
  async #journalsFor(ino: number, database: Goal): Promise<Goal[]> {
    const at = (suffix: Suffix): Goal => sibling(database, withSuffix(database.name, suffix))
    const suffixes = await liveJournals(this.#host, async (suffix) => {
      if (suffix === '') return this.#source.content(this.#source.inode(ino), database.path)
      const journal = this.there(at(suffix))
      return journal?.isFile && currentContent(this.#host.tree, journal)
    })
    return suffixes.map(at)
  }

  /** A newer journal would corrupt the restored database. */
  async #renameJournals(ino: number, database: Goal, restored: Journals): Promise<void> {
    for (const journal of await this.#journalsFor(ino, database)) {
      if (restored.has(journal.name.toString('latin1'))) continue
      const isTaken = (name: Buffer): boolean => this.there(sibling(journal, name)) !== undefined
      const aside = sibling(journal, markedName(journal.name, 'before restore', isTaken))
      if (!this.#options.dryRun) await this.#writer.rename(this.there(journal)?.ino ?? 0, journal, aside)
      const renamed = (this.report.renamedJournals ??= [])
      if (renamed.length < MAX_LISTED_PATHS) renamed.push({ from: journal.path.toString(), to: aside.path.toString() })
    }
  }

  /** Empties the journals that are about to be overwritten, in case a full disk or a crash comes first. */
  async #emptyJournals(ino: number, database: Goal, restored: Journals): Promise<void> {
    for (const journal of await this.#journalsFor(ino, database)) {
      const [inode, former] = [this.there(journal), restored.get(journal.name.toString('latin1'))]
      if (!inode?.isFile || inode.nlink > 1 || former === undefined || !this.#source.inode(former).isFile) continue
      const content = currentContent(this.#host.tree, inode)
      if (await this.#hasBytes(inode, this.#source.content(this.#source.inode(former), journal.path))) continue
      await this.#writer.write(inode.ino, { ...content, size: 0, extents: [] }, journal.path)
    }
  }

  /** Creates a folder or a special file. Returns 0 in a dry run. */
  async #make(goal: Goal, ino: number): Promise<number> {
    const model = this.#source.inode(ino)
    return (await this.#change(goal, model.isDir ? 'directories' : 'files', () => this.#create(goal, model))) ?? 0
  }

  /** Counts a change, and makes it unless this is a dry run. */
  async #change<T>({ path }: Goal, kind: 'files' | 'directories', change: () => Promise<T>): Promise<T | undefined> {
    const result = this.#options.dryRun ? undefined : await change()
    const { paths } = this.report
    if (paths && paths.length < MAX_LISTED_PATHS) paths.push(path.toString())
    this.report[kind]++
    return result
  }
}

function journalsAmong(files: Named[]): Journals {
  const journals = files.filter(({ name }) => splitSuffix(name).suffix !== '')
  return new Map(journals.map(({ name, ino }) => [name.toString('latin1'), ino]))
}

/** Sorts the files so that journals directly follow their database. */
function byDatabase(files: Named[]): Named[] {
  return files
    .map((file) => ({ file, stem: splitSuffix(file.name).stem }))
    .sort((a, b) => a.stem.compare(b.stem) || a.file.name.compare(b.file.name))
    .map(({ file }) => file)
}

/** The suffixes of the journals that a program would apply to a file. `contentOf` gives the file and those beside it. */
export async function liveJournals(
  { reader }: Pick<RestorerHost, 'reader'>,
  contentOf: (suffix: Suffix) => Promise<ContentThen | false | undefined>,
): Promise<Suffix[]> {
  const { journals } = await readUnit('main', async (name) => {
    const content = await contentOf(splitSuffix(Buffer.from(name)).suffix)
    if (!content) return undefined
    try {
      return { size: content.size, header: Buffer.concat(await reader.readThen(content, 0, HEADER_BYTES)) }
    } catch (error) {
      if (isDfsError(error, 'EIO')) return { size: content.size, header: undefined }
      throw error
    }
  })
  return journals.flatMap(({ suffix, isLive }) => (isLive ? suffix : []))
}

/** The content that the tree has for a file. For a deleted file, that is its last content. */
export function currentContent(tree: Tree, inode: Inode): ContentThen {
  const { size, mtime, mtimeNs } = inode.pending ?? inode
  return { size, mtime: { sec: mtime, nsec: mtimeNs }, extents: tree.rows.allExtents(inode.ino) }
}

export function below(path: Buffer, name: Buffer): Buffer {
  return Buffer.concat(path.equals(SLASH) ? [SLASH, name] : [path, SLASH, name])
}
