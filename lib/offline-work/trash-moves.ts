/** Tells which moves were deletions, as their own devices saw them. */
import type { Tree } from '../tree/tree.js'
import { isTrashName, type Places } from './places.js'
import { isMove, type Move, type Name, type NameChange, type RecentOps } from './recent-ops.js'

export class TrashMoves {
  readonly #tree: Tree
  readonly #ops: RecentOps
  readonly #places: Places
  /** By folder, the recent moves that have put it into a trash, or undefined if it is in none. */
  readonly #entries = new Map<number, number[] | undefined>()

  constructor(tree: Tree, ops: RecentOps, places: Places) {
    this.#tree = tree
    this.#ops = ops
    this.#places = places
  }

  isTrashing(move: Move): boolean {
    return this.leadsInto(move) && !this.#isInTrash(move, move.lost)
  }

  leadsInto(change: NameChange): boolean {
    return change.gained !== undefined && this.#isInTrash(change, change.gained)
  }

  /** A move into a folder that is trashed later, or elsewhere, is no deletion. */
  #isInTrash({ id, ino }: NameChange, { dir, name }: Name): boolean {
    if (isTrashName(name) && this.#tree.get(ino)?.isDir) return true
    if (!this.#entries.has(dir)) {
      const folders = this.#places.foldersInTrash(dir)
      const moves = folders.flatMap((folder) => this.#ops.changesOf(folder.ino).findLast(isMove)?.id ?? [])
      this.#entries.set(dir, folders.length > 0 ? moves : undefined)
    }
    return this.#entries.get(dir)?.every((move) => this.#ops.hasSeen(id, move)) ?? false
  }
}
