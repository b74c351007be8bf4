/**
 * A move wins against a removal. But a folder is removed file by file, and those removals do not conflict with its move, so
 * the merge leaves the moved folder empty. It gets back what the moving device had in it.
 */
import { foldersFrom } from '../tree/inode-permissions.js'
import type { Inode } from '../tree/inode.js'
import { isMove, type Move, type Name } from './recent-ops.js'
import type { Scene } from './scene.js'

/** A file or folder that has lost a name. */
interface Removed {
  inode: Inode
  name: string
  /** The op that has taken the name. */
  id: number
}

/** A folder that `move` has saved from the op `removal`. */
interface Rescue {
  move: Move
  removal: number
}

type Step = () => void

export class EmptiedFolders {
  readonly #scene: Scene
  /** By former folder. Created for the first rescue, because most reviews have none. */
  #removed: Map<number, Removed[]> | undefined

  constructor(scene: Scene) {
    this.#scene = scene
  }

  /** Call it for each file and folder whose names have changed. */
  *refill(ino: number): Generator<Step, undefined> {
    const rescue = this.#rescueOf(ino)
    if (!rescue) return
    const folders = [{ former: ino, dir: ino }]
    for (const { former, dir } of folders) {
      for (const item of this.#removedFrom(former)) {
        yield () => {
          const place = { dir, name: item.name }
          if (this.#isDue(item, place, rescue)) this.#bringBack(item.inode, place, rescue)
          const there = item.inode.isDir ? this.#scene.places.at(place)?.inode : undefined
          if (there?.isDir) folders.push({ former: item.inode.ino, dir: there.ino })
        }
      }
    }
  }

  #rescueOf(ino: number): Rescue | undefined {
    const { tree, ops, places } = this.#scene
    const removal = ops.removals.get(ino)
    const folder = removal === undefined ? undefined : tree.get(ino)
    if (removal === undefined || !folder?.isDir || folder.nlink === 0) return undefined
    const move = ops.changesOf(ino).findLast((one): one is Move => isMove(one) && ops.areConcurrent(one.id, removal))
    return move && places.isOrdinary(folder, places.of(folder)) ? { move, removal } : undefined
  }

  /** Whether the moving device had the item, only the removing device has taken it away, and nothing has taken its place. */
  #isDue({ inode, id }: Removed, place: Name, { move, removal }: Rescue): boolean {
    const { tree, ops, places } = this.#scene
    const changes = ops.changesOf(inode.ino).map((change) => change.id)
    const creation = ops.creations.get(inode.ino)
    return (
      tree.get(inode.ino)?.nlink === 0 &&
      Boolean(tree.get(place.dir)?.nlink) &&
      !ops.hasSeen(move.id, id) &&
      [id, ...changes].every((one) => ops.hasSeen(removal, one)) &&
      (creation === undefined || ops.hasSeen(move.id, creation)) &&
      !places.at(place) &&
      !ops.isFilledAfter(place, move.id)
    )
  }

  #bringBack(inode: Inode, place: Name, { move }: Rescue): void {
    const { tree, ops, edits } = this.#scene
    if (!inode.isFile) return void edits.createLike(inode, place)
    // Contents that the moving device has not seen were written in the folder's former place.
    const isChanged = ops.writesTo(inode.ino).some((write) => !ops.hasSeen(move.id, write))
    edits.copy(inode, place, isChanged ? foldersFrom(tree, move.lost.dir) : [])
  }

  #removedFrom(dir: number): Removed[] {
    this.#removed ??= this.#index()
    return this.#removed.get(dir) ?? []
  }

  #index(): Map<number, Removed[]> {
    const { tree, ops } = this.#scene
    const index = new Map<number, Removed[]>()
    for (const { ino, lost, id } of ops.discards) {
      const [inode, dir] = [tree.get(ino), tree.rows.resolve(lost.dir)]
      if (!inode) continue
      if (!index.has(dir)) index.set(dir, [])
      index.get(dir)!.push({ inode, name: lost.name, id })
    }
    return index
  }
}
