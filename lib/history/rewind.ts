/**
 * `dfs restore --exact`: moves files back to their former names while `Restorer` fills the folders, and then deletes the
 * newer ones. It touches nothing outside the folder, and leaves the inside of git directories and whole folders to `Restorer`.
 */
import type { RewindPlan } from '../api/trash.js'
import { fail, isDfsError } from '../errors.js'
import { foldersOf } from '../git/formats.js'
import { markedName } from '../tree/conflict-name.js'
import { ROOT_INO, S_IFMT, type Inode } from '../tree/inode.js'
import { SystemFolder } from '../tree/system-folder.js'
import { folderUnit } from '../tree/tree-units.js'
import { entriesOf } from '../tree/walk.js'
import { text, type PathApi } from '../vfs/path-api.js'
import { RestoreWriter, sibling, type Goal } from './restore-writer.js'
import { below, type Arranger, type Named, type RestorerHost, type Source } from './restorer.js'
import { isOwnTemporary } from './temporary-files.js'

const MAX_LISTED = 1000

/** A name in the folder as it is now. */
interface Entry extends Goal {
  ino: number
  /** The entry of its folder, unless that is the top. */
  above: Entry | undefined
  /** 'shelters': it is newer, but has a local folder below it. */
  fate: 'newer' | 'stays' | 'moves' | 'shelters'
}

export class Rewind implements Arranger {
  readonly plan: RewindPlan = { moved: 0, removed: 0, movedPaths: [], removedPaths: [] }
  readonly #writer: RestoreWriter
  readonly #entries: Entry[] = []
  /** By folder and name. */
  readonly #byPlace = new Map<string, Entry>()
  /** Files that have or had several names are restored by name, and are not in here. */
  readonly #byIno = new Map<number, Entry>()
  readonly #former = new Set<number>()

  constructor(
    api: PathApi,
    private readonly host: RestorerHost,
    private readonly source: Source,
    private readonly check: () => void,
  ) {
    this.#writer = new RestoreWriter(api, host)
  }

  /** `ino` is the folder in the source, and `top` the one at its path. Changes nothing. Throws EBUSY. */
  async examine(ino: number, top: Inode | undefined, path: Buffer, localPaths: readonly Buffer[]): Promise<void> {
    if (!top?.isDir || this.#isUnit(top)) return
    await this.#readPresent(top.ino, path, undefined)
    await this.#readFormer(ino)
    await this.#match(ino, top.ino, path)
    const aboveLocal = new Set(localPaths.flatMap((local) => foldersOf(local.toString('latin1'))))
    for (const entry of this.#entries)
      if (entry.fate === 'newer' && aboveLocal.has(entry.path.toString('latin1'))) entry.fate = 'shelters'
    for (const entry of this.#entries.filter(({ fate }) => fate === 'newer')) {
      if (this.host.files.find(entry.ino)?.writers)
        throw fail('EBUSY', `a program is writing to ${text(entry.path)}; close it, and repeat the restore`)
      this.plan.removed++
      if (entry.above?.fate !== 'newer' && this.plan.removedPaths.length < MAX_LISTED)
        this.plan.removedPaths.push(entry.path.toString())
    }
  }

  /** What will be at the place of the former file `ino` once the names are arranged, if `there` is now. */
  occupant(ino: number, there: Inode | undefined, { parent, name }: Goal): Inode | undefined {
    if (this.#byIno.get(ino)?.fate === 'moves') return this.host.tree.get(ino)
    const entry = this.#byPlace.get(keyOf(parent, name))
    return !entry || entry.fate === 'stays' ? there : undefined
  }

  /** Gives the folder `dir` at `path` those of its former entries that are elsewhere, and frees the names of the others. */
  async arrange(dir: number, path: Buffer, children: readonly Named[]): Promise<void> {
    for (const { name, ino } of children) {
      const [own, other] = [this.#byIno.get(ino), this.#byPlace.get(keyOf(dir, name))]
      const goal = { parent: dir, name, path: below(path, name) }
      if (other && other !== own && other.fate !== 'stays') await this.#makeWay(other, goal)
      if (own?.fate === 'moves' && own !== other) await this.#move(own, goal)
    }
  }

  /** Deletes what was newer when the plan was made. A folder stays if it has got files since. */
  async finish(): Promise<void> {
    for (const entry of this.#entries.toReversed()) {
      await this.#pause()
      if (entry.fate === 'newer') await this.#remove(entry)
    }
  }

  async #readPresent(dir: number, path: Buffer, above: Entry | undefined): Promise<void> {
    const { tree } = this.host
    const system = dir === ROOT_INO ? new SystemFolder(tree).ino : 0
    for (const { name, ino } of entriesOf(tree, dir)) {
      await this.#pause()
      const inode = tree.get(ino)
      if (!inode || ino === system || isOwnTemporary(name.toString('latin1'))) continue
      const entry: Entry = { parent: dir, name, path: below(path, name), ino, above, fate: 'newer' }
      this.#entries.push(entry)
      this.#byPlace.set(keyOf(dir, name), entry)
      if (inode.isDir || inode.nlink === 1) this.#byIno.set(ino, entry)
      if (inode.isDir) await this.#readPresent(ino, entry.path, entry)
    }
  }

  async #readFormer(dir: number): Promise<void> {
    for (const { ino } of await this.source.list(dir)) {
      await this.#pause()
      if (this.#former.has(ino)) this.#byIno.delete(ino)
      this.#former.add(ino)
      if (this.source.inode(ino).isDir) await this.#readFormer(ino)
    }
  }

  /** `dir` stands for the folder `former`, and is 0 if that has to be created. */
  async #match(former: number, dir: number, path: Buffer): Promise<void> {
    for (const { name, ino } of await this.source.list(former)) {
      await this.#pause()
      const [model, to] = [this.source.inode(ino), below(path, name)]
      const [own, there] = [this.#byIno.get(ino), this.#byPlace.get(keyOf(dir, name))]
      const entry = own ?? (there && this.#mayStandFor(there, model) ? there : undefined)
      if (entry) entry.fate = entry === there ? 'stays' : 'moves'
      if (entry?.fate === 'moves' && ++this.plan.moved <= MAX_LISTED)
        this.plan.movedPaths.push({ from: entry.path.toString(), to: to.toString() })
      if (!model.isDir) continue
      const folder = entry && this.host.tree.get(entry.ino)
      if (folder && this.#isUnit(folder)) await this.#keepAll(folder.ino)
      else await this.#match(ino, entry?.ino ?? 0, to)
    }
  }

  /** As after a save, which replaces a file by a new one. */
  #mayStandFor({ ino, fate }: Entry, model: Inode): boolean {
    const belongsElsewhere = ino !== model.ino && this.#former.has(ino) && this.#byIno.has(ino)
    return fate === 'newer' && !belongsElsewhere && (this.host.tree.get(ino)!.mode & S_IFMT) === (model.mode & S_IFMT)
  }

  async #keepAll(dir: number): Promise<void> {
    for (const { name, ino } of entriesOf(this.host.tree, dir)) {
      await this.#pause()
      const entry = this.#byPlace.get(keyOf(dir, name))
      if (entry?.fate === 'newer') entry.fate = 'stays'
      if (this.host.tree.get(ino)?.isDir) await this.#keepAll(ino)
    }
  }

  #isUnit(folder: Inode): boolean {
    return folderUnit(this.host.tree, folder).top !== undefined
  }

  /** A folder may still hold files that are to move. Its new name is visible, in case the restore is interrupted. */
  async #makeWay(entry: Entry, goal: Goal): Promise<void> {
    const { tree } = this.host
    if (entry.fate === 'newer' && !tree.get(entry.ino)?.isDir) return this.#remove(entry)
    const isTaken = (name: Buffer): boolean => tree.lookup(tree.get(goal.parent)!, name) !== 0
    await this.#move(entry, sibling(goal, markedName(goal.name, 'before restore', isTaken)))
  }

  async #move(entry: Entry, to: Goal): Promise<void> {
    await this.#writer.rename(entry.ino, entry, to)
    this.#byPlace.delete(keyOf(entry.parent, entry.name))
    Object.assign(entry, to)
    this.#byPlace.set(keyOf(to.parent, to.name), entry)
  }

  async #remove(entry: Entry): Promise<void> {
    const { tree, files } = this.host
    const [dir, inode] = [tree.get(entry.parent), tree.get(entry.ino)]
    this.#byPlace.delete(keyOf(entry.parent, entry.name))
    if (!dir || !inode || tree.lookup(dir, entry.name) !== inode.ino || files.find(inode.ino)?.writers) return
    await this.#writer.remove(inode, entry).catch((error: unknown) => {
      if (!isDfsError(error, 'ENOTEMPTY') && !isDfsError(error, 'EBUSY')) throw error
    })
  }

  #pause(): Promise<void> | undefined {
    this.check()
    return this.source.pause()
  }
}

function keyOf(dir: number, name: Buffer): string {
  return `${dir}/${name.toString('latin1')}`
}
