/**
 * Which versions of a checkout's files each device had while the devices were apart. It comes from the ops that are not
 * final, and needs no contents: git replaces each of these files by renaming its lock file over it.
 */
import { INO_HIGH, type Op } from '../log/ops.js'
import { hasSeen, logOf, type Order } from '../replica/concurrency.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { commonDirOf, GitFolders, nameOf } from './directories.js'
import type { Pause } from './formats.js'
import { MAX_REF_DEPTH } from './limits.js'
import { formerPlace } from './pruned-objects.js'

const STATE_FILE = /^(index|HEAD|packed-refs|reftable\/tables\.list|refs\/heads\/.+)$/
const LOCK = '.lock'

/** The op `id` has put `file` at a path in place of `former`. Either is 0 for none. */
export interface Placing {
  readonly id: number
  readonly file: number
  readonly former: number
  /** Otherwise dfs has tidied up, or a program has copied the repository. */
  readonly isByGit: boolean
}

/** By path, as `GitFiles` takes it. Each list is in the order of its ops. */
export type Placings = Map<string, Placing[]>

/** Finds the changes that ops make to the state of checkouts. Use it only while the tree does not change much. */
export class StateChanges {
  readonly #tree: Tree
  readonly #folders: GitFolders

  constructor(tree: Tree) {
    this.#tree = tree
    this.#folders = new GitFolders(tree)
  }

  /** `repository` is the git directory that has the branches. */
  of(op: Op, id: number): { repository: Inode; path: string; placing: Placing } | undefined {
    if (op.type !== 'rename' && op.type !== 'unlink' && op.type !== 'create') return undefined
    const tree = this.#tree
    const dir = tree.rows.resolve(op.type === 'rename' ? op.newParent : op.parent)
    const present = this.#folders.of(dir)
    const folder = present ?? (tree.get(dir)?.nlink ? undefined : formerPlace(tree, this.#folders, dir, MAX_REF_DEPTH))
    if (!folder) return undefined
    const name = (op.type === 'rename' ? op.newName : op.name).toString('latin1')
    const path = `${folder.path}${present ? '' : '/'}${name}`
    const repository = STATE_FILE.test(path) && !name.endsWith(LOCK) && commonDirOf(tree, folder.gitDir)
    if (!repository) return undefined
    const own = repository.ino === folder.gitDir.ino ? '' : `worktrees/${nameOf(tree, folder.gitDir)}/`
    const placing =
      op.type === 'rename'
        ? { id, file: op.ino, former: op.over, isByGit: op.name.toString('latin1') === name + LOCK }
        : op.type === 'create'
          ? { id, file: op.ino, former: 0, isByGit: false }
          : { id, file: 0, former: op.ino, isByGit: !name.includes(' ') }
    return { repository, path: own + path, placing }
  }
}

/** Reads the entries from the sort key `sinceKey` on. The result is by the inode number of the repository. */
export async function placingsSince(
  tree: Tree,
  { timeline, unsettled }: Order,
  sinceKey: number,
  pause: Pause,
): Promise<Map<number, Placings>> {
  const [changes, all] = [new StateChanges(tree), new Map<number, Placings>()]
  for (const { inc, first, count } of timeline.tail.filter(({ key }) => key >= sinceKey)) {
    for (let id = inc * INO_HIGH + first, end = id + count; id < end; id++) {
      const op = unsettled.opOf(id)
      const change = op && changes.of(op, id)
      if (!change) continue
      const placings = all.get(change.repository.ino) ?? new Map<string, Placing[]>()
      all.set(change.repository.ino, placings)
      if (!placings.get(change.path)?.push(change.placing)) placings.set(change.path, [change.placing])
    }
    await pause()
  }
  return all
}

/** The last time that devices have worked in one checkout without knowing of each other. */
export class Fork {
  /** For each of those devices, the last op with which git changed the checkout there. In their order. */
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
      for (const { id } of list.filter(({ isByGit }) => isByGit))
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

  /** The file that was at a path for all of these sides, or 0. Undefined if nobody has changed the path. */
  fileAt(path: string, ...sides: number[]): number | undefined {
    const all = this.placingsAt(path)
    return all.findLast(({ id }) => sides.every((side) => this.hasSeen(side, id)))?.file ?? all.at(0)?.former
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
