/**
 * Writes files and folders from the history back into the tree. It uses ordinary ops that refer to the old chunks, so
 * nothing is copied, and chunks that are on other devices stay there. Files that were added to a folder are kept.
 * An interruption takes effect between two files.
 *
 * It holds inode numbers rather than inodes, because an inode may be evicted while other work runs.
 */
import type { OnProgress, RestoreReport } from '../api.js'
import type { Clock } from '../clock.js'
import { fail } from '../errors.js'
import type { Files } from '../file/files.js'
import type { LocalChunk } from '../log/ops.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { wholeContent } from '../tree/clone-content.js'
import { HAS_XATTRS, ROOT_INO, S_IFDIR, S_IFMT, type Inode } from '../tree/inode.js'
import type { ContentThen } from '../tree/past.js'
import { isReservedXattr } from '../tree/settings.js'
import type { Tree } from '../tree/tree.js'
import { text, type PathApi } from '../vfs/path-api.js'
import type { Posix } from '../vfs/posix.js'

export interface RestorerHost {
  tree: Tree
  posix: Posix
  files: Files
  chunks: ChunkTable
  clock: Clock
}

export interface Named {
  name: Buffer
  ino: number
}

/** The state that is restored. */
export interface Source {
  /** Throws ENOENT if the inode has expired from the history. */
  inode(ino: number): Inode
  list(dir: number): Iterable<Named> | Promise<Iterable<Named>>
  /** Exact until other work runs. */
  content(inode: Inode, path: Buffer): ContentThen
  /** Lets other work run now and then. */
  pause(): Promise<void> | undefined
}

export interface RestorerOptions {
  /** Replace a file of another type. */
  force: boolean
  /** If present, nothing that exists is changed. This is told about each path at which something else is in the way. */
  onSkipped?: (path: Buffer) => void
  /** A file that still has another name is linked again, rather than copied. */
  relinks?: boolean
  onProgress?: OnProgress
  signal?: AbortSignal
}

/** Where something goes: a name in a folder. `parent` is 0 if the folder has to be created. */
export interface Goal {
  parent: number
  name: Buffer
  path: Buffer
}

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
  /** The new inode of each restored file, for its other names. */
  readonly #made = new Map<number, number>()

  constructor(api: PathApi, host: RestorerHost, source: Source, options: RestorerOptions) {
    this.#api = api
    this.#host = host
    this.#source = source
    this.#options = options
  }

  /** Throws EINTR if the caller has cancelled. */
  checkSignal(): void {
    if (!this.#options.signal?.aborted) return
    const { files, directories } = this.report
    if (files + directories === 0) throw fail('EINTR', 'interrupted; nothing was changed')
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

  /** The file or folder that is at the goal now. */
  there({ parent, name }: Goal): Inode | undefined {
    const { tree } = this.#host
    const dir = tree.get(parent)
    if (!dir || dir.nlink === 0) return undefined
    if (name.equals(DOT)) return dir
    const ino = tree.lookup(dir, name)
    return ino === 0 ? undefined : tree.get(ino)
  }

  /**
   * Restores `ino` at the path `names`. Missing parent folders are created like the inodes in `models`, which start
   * with the root, or else like their own parent.
   */
  async restore(ino: number, names: Buffer[], models: number[]): Promise<void> {
    const goal = this.goal(names)
    let parent = ROOT_INO
    let path: Buffer = EMPTY
    for (const [i, name] of names.slice(0, -1).entries()) {
      path = below(path, name)
      const there = this.there({ parent, name, path })
      if (there && !there.isDir) throw fail('ENOTDIR', `${text(path)} is not a folder`)
      parent = there?.ino ?? (await this.#make({ parent, name, path }, models.at(i + 1) ?? parent))
    }
    await this.#bring(ino, { ...goal, parent })
  }

  async #bring(ino: number, goal: Goal): Promise<void> {
    const { force, onSkipped, onProgress } = this.#options
    const { report } = this
    await this.#source.pause()
    this.checkSignal()
    const inode = this.#source.inode(ino)
    const done = report.files + report.directories + report.unchanged
    onProgress?.({ phase: 'restoring', done, total: this.total, unit: 'files' })
    let there = this.there(goal)
    const isOther = there && (there.mode & S_IFMT) !== (inode.mode & S_IFMT)
    const isStale = there && !isOther && !inode.isDir && !inode.isFile && !this.#isAlike(inode, there)
    if (there && (isOther || isStale)) {
      if (onSkipped) return onSkipped(goal.path)
      if (isOther && !force) {
        throw fail('EEXIST', `${text(goal.path)} is now a different type of file; use --force to replace it`)
      }
      await this.#api.rm(goal.path, { recursive: true })
      there = undefined
    }
    if (inode.isDir) return this.#directory(ino, goal, there?.ino)
    if (inode.isFile) return this.#file(ino, goal, there?.ino)
    if (!there) await this.#make(goal, ino)
    report[there ? 'unchanged' : 'files']++
  }

  #isAlike(a: Inode, b: Inode): boolean {
    const { tree } = this.#host
    return a.isLink ? tree.readlink(a).equals(tree.readlink(b)) : a.rdev === b.rdev
  }

  async #directory(ino: number, goal: Goal, there: number | undefined): Promise<void> {
    const children = await this.#source.list(ino)
    const parent = there ?? (await this.#make(goal, ino))
    if (there !== undefined) this.report.unchanged++
    for (const { name, ino: child } of children) {
      await this.#bring(child, { parent, name, path: below(goal.path, name) })
    }
  }

  async #file(ino: number, goal: Goal, there: number | undefined): Promise<void> {
    const { posix } = this.#host
    const linked = this.#options.relinks && this.#source.inode(ino).nlink > 0 ? ino : this.#made.get(ino)
    if (there === undefined && linked !== undefined) {
      created(await posix.link(linked, goal.parent, goal.name), goal.path)
      posix.watchers.tell(null, (w) => w.inodeChanged(linked, -1, 0))
      this.#announce(goal, { ino: linked, isDir: false })
      this.report.files++
      return
    }
    const file = there ?? (await this.#make(goal, ino))
    if (there === undefined) this.#made.set(ino, file)
    await this.#write(ino, file, goal.path, there === undefined)
  }

  /** Gives the file `to` the content of `ino`. */
  async #write(ino: number, to: number, path: Buffer, isNew: boolean): Promise<void> {
    const { tree, files, posix, chunks, clock } = this.#host
    const { onSkipped } = this.#options
    const source = this.#source
    const open = files.find(to)
    if (open?.isDirty) await files.flush(open)
    // Nothing else runs from here to the first op.
    const content = source.content(source.inode(ino), path)
    const sizeBefore = source.inode(to).size
    if (!isNew && hasContent(tree, source.inode(to), content)) {
      this.report.unchanged++
      return
    }
    if (!isNew && onSkipped) return onSkipped(path)
    const chunk = (num: number): LocalChunk => ({ ...chunks.identity(num)!, num, seg: 0, off: 0 })
    const base = (): number => source.inode(to).version
    for (const op of wholeContent({ ...content, ino: to, base, chunk, ctime: clock.now() })) {
      const soon = posix.content(op)
      const outcome = typeof soon === 'string' ? soon : await soon
      if (outcome !== '') throw fail(outcome, `cannot write ${text(path)}`)
    }
    posix.watchers.tell(null, (w) => w.inodeChanged(to, 0, 0, content.size < sizeBefore))
    posix.watchers.events.written(to)
    this.report.files++
    this.report.bytes += content.size
  }

  /** Creates an inode with the attributes of `model`, without content. */
  async #make(goal: Goal, model: number): Promise<number> {
    const { tree, posix } = this.#host
    const { parent, name, path } = goal
    const inode = this.#source.inode(model)
    const attributes = (inode.flags & HAS_XATTRS ? tree.xattrNames(inode) : [])
      .filter((attribute) => !isReservedXattr(attribute))
      .map((attribute) => [attribute, tree.getXattr(inode, attribute)!] as const)
    const { mode, uid, gid, rdev } = inode
    const details = { rdev, ...(inode.isLink && { target: tree.readlink(inode) }) }
    const made = created(await posix.make(parent, name, mode, 0, { uid, gid }, details), path)
    for (const [attribute, value] of attributes) {
      const outcome = await posix.setXattr(made.ino, attribute, value, 0, false)
      if (outcome !== '') throw fail(outcome, `cannot set the attributes of ${text(path)}`)
    }
    // The new inode may have inherited a group or permissions from its folder.
    if (!made.isLink && (made.mode !== mode || made.gid !== gid)) {
      created(await posix.setattr(made.ino, { mode: mode & 0o7777, uid, gid }), path)
    }
    this.#announce(goal, made)
    if ((mode & S_IFMT) === S_IFDIR) this.report.directories++
    return made.ino
  }

  #announce({ parent, name }: Goal, made: { ino: number; isDir: boolean }): void {
    const { watchers } = this.#host.posix
    watchers.tell(null, (w) => w.entryChanged(parent, name, 0))
    watchers.tell(null, (w) => w.inodeChanged(parent, -1, 0))
    watchers.events.created(parent, name, made)
  }
}

function created(result: Inode | string, path: Buffer): Inode {
  if (typeof result === 'string') throw fail(result as 'EIO', `cannot create ${text(path)}`)
  return result
}

/** The content that the tree has for a file. For a deleted file, that is its last content. */
export function currentContent(tree: Tree, inode: Inode): ContentThen {
  const { size, mtime, mtimeNs } = inode.pending ?? inode
  return { size, mtime: { sec: mtime, nsec: mtimeNs }, extents: tree.rows.allExtents(inode.ino) }
}

/** Whether a file consists of the same ranges of the same chunks as `content`. */
export function hasContent(tree: Tree, inode: Inode, { size, extents }: ContentThen): boolean {
  if (inode.size !== size) return false
  const now = tree.rows.allExtents(inode.ino)
  return (
    extents.length === now.length &&
    extents.every(
      (e, i) => e.off === now[i].off && e.len === now[i].len && e.chunk === now[i].chunk && e.coff === now[i].coff,
    )
  )
}

export function below(path: Buffer, name: Buffer): Buffer {
  return Buffer.concat(path.equals(SLASH) ? [SLASH, name] : [path, SLASH, name])
}
