/**
 * Which versions of a checkout's files each device had while the devices were apart. It comes from the ops that are not
 * final, and needs no contents. Git renames a lock file over each of these files, libgit2 may link it, and other libraries
 * write in place, so any op counts that changes what such a path leads to.
 */
import { INO_HIGH, type ContentOp, type Op } from '../log/ops.js'
import { hasSeen, logOf, type Order } from '../replica/concurrency.js'
import { isConflictName, plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { folderName } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { commonDirOf, GitFolders, nameOf, type GitFolder } from './directories.js'
import type { Pause } from './formats.js'
import { MAX_REF_DEPTH } from './limits.js'
import { formerPlace } from './pruned-objects.js'

const STATE_FILE = /^(index|HEAD|packed-refs|reftable\/tables\.list|refs\/heads\/.+)$/
const STATE_FOLDER = /^($|reftable\/$|refs\/heads\/)/
const LOCK = '.lock'

/** The op `id` has put `file` at a path in place of `former`. Either is 0 for none. After a write, both are the same. */
export interface Placing {
  readonly id: number
  readonly file: number
  readonly former: number
  /** A program has made the change. Otherwise dfs has, or the user has chosen or removed a conflict copy. */
  readonly isByProgram: boolean
  /** For a write in place: the version that it has changed, and the size that it has left. */
  readonly write?: { readonly base: number; readonly size: number }
}

/** By path, as `GitFiles` takes it. Each list is in the order of its ops. */
export type Placings = Map<string, Placing[]>

/** A file, or none if `ino` is 0, at one of its versions. Without `version`, no later write has changed it. */
export interface FileState {
  readonly ino: number
  readonly version?: number | undefined
}

/** `repository` is the git directory that has the branches. */
interface StatePath {
  readonly repository: Inode
  readonly path: string
}

/** Finds the changes that ops make to the state of checkouts. Use it only while the tree does not change much. */
export class StateChanges {
  readonly #tree: Tree
  readonly #folders: GitFolders

  constructor(tree: Tree) {
    this.#tree = tree
    this.#folders = new GitFolders(tree)
  }

  /** Whether a program may have changed the state of a checkout with this op. */
  mayBeWork(op: Op): boolean {
    if (op.type !== 'content') return this.ofName(op, 0)?.placing.isByProgram === true
    const folder = op.facts?.reason === undefined ? this.#stateFolderOf(op) : undefined
    return folder !== undefined && (folder.path !== '' || this.presentPathOf(op.ino) !== undefined)
  }

  /** The change that an op on a name makes. */
  ofName(op: Op, id: number): (StatePath & { placing: Placing }) | undefined {
    if (op.type !== 'rename' && op.type !== 'unlink' && op.type !== 'create' && op.type !== 'link') return undefined
    const at = op.type === 'rename' ? this.#pathAt(op.newParent, op.newName) : this.#pathAt(op.parent, op.name)
    if (!at) return undefined
    const isByProgram = op.facts?.reason === undefined && !isConflictName(op.name)
    const [file, former] = op.type === 'unlink' ? [0, op.ino] : [op.ino, op.type === 'rename' ? op.over : 0]
    return { ...at, placing: { id, file, former, isByProgram } }
  }

  /** Whether a write is to a file in one of the folders that hold the state of a checkout. */
  isNearState(op: ContentOp): boolean {
    return this.#stateFolderOf(op) !== undefined
  }

  /** The path of the state file that `ino` is now, or that it is a conflict copy of. */
  presentPathOf(ino: number): StatePath | undefined {
    const file = this.#tree.get(ino)
    return file?.nlink ? this.#pathAt(file.parent, plainName(folderName(this.#tree, file))) : undefined
  }

  #stateFolderOf({ ino }: ContentOp): GitFolder | undefined {
    const file = this.#tree.get(ino)
    const folder = file && this.#folderAt(file.parent)
    return folder && STATE_FOLDER.test(folder.path) ? folder : undefined
  }

  /** Git removes a folder of refs when it is empty. */
  #folderAt(ino: number): GitFolder | undefined {
    const tree = this.#tree
    const dir = tree.rows.resolve(ino)
    if (tree.get(dir)?.nlink) return this.#folders.of(dir)
    const former = formerPlace(tree, this.#folders, dir, MAX_REF_DEPTH)
    return former && { gitDir: former.gitDir, path: `${former.path}/` }
  }

  #pathAt(dir: number, name: Buffer): StatePath | undefined {
    const tree = this.#tree
    const folder = this.#folderAt(dir)
    if (!folder) return undefined
    const path = folder.path + name.toString('latin1')
    const repository = STATE_FILE.test(path) && !path.endsWith(LOCK) && commonDirOf(tree, folder.gitDir)
    if (!repository) return undefined
    const own = repository.ino === folder.gitDir.ino ? '' : `worktrees/${nameOf(tree, folder.gitDir)}/`
    return { repository, path: own + path }
  }
}

/** Reads the entries from the sort key `sinceKey` on. The result is by the inode number of the repository. */
export async function placingsSince(
  tree: Tree,
  order: Order,
  sinceKey: number,
  pause: Pause,
): Promise<Map<number, Placings>> {
  const changes = new StateChanges(tree)
  const found: (Partial<StatePath> & { placing: Placing })[] = []
  // A merge may have renamed or removed a file since it was written, so the first op on its name tells where it was.
  const firstNames = new Map<number, StatePath & { placedBy?: number }>()
  for (const { inc, first, count } of order.timeline.tail.filter(({ key }) => key >= sinceKey)) {
    for (let id = inc * INO_HIGH + first, end = id + count; id < end; id++) {
      const op = order.unsettled.opOf(id)
      if (op?.type === 'content' && changes.isNearState(op)) found.push({ placing: placingOfWrite(op, id) })
      const change = op && changes.ofName(op, id)
      if (!change) continue
      found.push(change)
      const { file, former } = change.placing
      if (!firstNames.has(former)) firstNames.set(former, change)
      if (!firstNames.has(file)) firstNames.set(file, { ...change, placedBy: id })
    }
    await pause()
  }

  const pathOfWrite = ({ id, file }: Placing): StatePath | undefined => {
    const named = firstNames.get(file)
    if (!named) return changes.presentPathOf(file)
    // An earlier write went to the lock file.
    return named.placedBy === undefined || hasSeen(order, id, named.placedBy) ? named : undefined
  }
  const all = new Map<number, Placings>()
  for (const change of found) {
    await pause()
    const { placing } = change
    const { repository, path } = (placing.write ? pathOfWrite(placing) : change) ?? {}
    if (!repository || path === undefined) continue
    const placings = all.get(repository.ino) ?? new Map<string, Placing[]>()
    all.set(repository.ino, placings)
    if (!placings.get(path)?.push(placing)) placings.set(path, [placing])
  }
  return all
}

function placingOfWrite({ ino, base, size, facts }: ContentOp, id: number): Placing {
  return { id, file: ino, former: ino, isByProgram: facts?.reason === undefined, write: { base, size } }
}

/** The last time that devices have worked in one checkout without knowing of each other. */
export class Fork {
  /** For each of those devices, the last op with which a program changed the checkout there. In their order. */
  readonly sides: readonly number[]
  readonly #order: Order
  readonly #placings: Placings

  /** `own` is as in `GitFiles`. */
  constructor(order: Order, placings: Placings, own: string) {
    this.#order = order
    this.#placings = placings
    const byLog = new Map<number, number[]>()
    for (const [path, list] of placings) {
      if (!path.startsWith(own) ? /^(index|HEAD|worktrees\/)/.test(path) : !own && path.startsWith('worktrees/'))
        continue
      for (const { id } of list.filter(({ isByProgram }) => isByProgram))
        if (!byLog.get(logOf(id))?.push(id)) byLog.set(logOf(id), [id])
    }
    const logs = [...byLog.values()].map((ids) => ids.sort((a, b) => a - b))
    const last = logs.flatMap((ids) => ids.findLast((id) => logs.some((other) => this.#hasRival(id, other))) ?? [])
    this.sides = last
      .filter((id) => !last.some((other) => other !== id && hasSeen(order, other, id)))
      .sort((a, b) => order.timeline.compareOps(a, b))
  }

  placingsAt(path: string): readonly Placing[] {
    return this.#placings.get(path) ?? []
  }

  /** What was at a path for all of these sides. Undefined if nobody has changed the path. */
  stateAt(path: string, ...sides: number[]): FileState | undefined {
    const all = this.placingsAt(path)
    const last = all.findLast(({ id }) => sides.every((side) => this.hasSeen(side, id)))
    return last ? this.stateAfter(path, last) : all.length > 0 ? this.stateBefore(path, all[0]) : undefined
  }

  stateAfter(path: string, placing: Placing): FileState {
    const { id, file } = placing
    return {
      ino: file,
      version: placing.write ? id : this.#writesTo(path, file).find((one) => this.hasSeen(one.id, id))?.write?.base,
    }
  }

  stateBefore(path: string, { id, former, write }: Placing): FileState {
    const writes = write ? [] : this.#writesTo(path, former)
    const seen = writes.findLast((one) => this.hasSeen(id, one.id))
    return { ino: former, version: write?.base ?? seen?.id ?? writes.at(0)?.write?.base }
  }

  #writesTo(path: string, ino: number): Placing[] {
    return this.placingsAt(path).filter(({ file, write }) => write && file === ino)
  }

  /** The changes to a path that were made after the devices had met. */
  laterAt(path: string): Placing[] {
    return this.placingsAt(path).filter(({ id }) => this.sides.every((side) => this.hasSeen(id, side)))
  }

  hasSeen(id: number, other: number): boolean {
    return hasSeen(this.#order, id, other)
  }

  areConcurrent(a: number, b: number): boolean {
    return !this.hasSeen(a, b) && !this.hasSeen(b, a)
  }

  /** Whether one of the `ops` of a log is concurrent with `id`. If any is, the first one that `id` has not seen is. */
  #hasRival(id: number, ops: readonly number[]): boolean {
    let [from, to] = [0, ops.length]
    while (from < to) {
      const middle = (from + to) >>> 1
      if (this.hasSeen(id, ops[middle])) from = middle + 1
      else to = middle
    }
    return from < ops.length && !this.hasSeen(ops[from], id)
  }
}
