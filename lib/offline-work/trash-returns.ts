/**
 * File managers and other programs delete an item by moving it into a trash, and a concurrent write would follow it
 * there. A write wins against a deletion, so the item comes back. Its path is that of the rename op: anybody can write a `.trashinfo`.
 */
import { foldersUpFrom, inodeBelow } from '../git/directories.js'
import { foldersFrom, permissionsOf } from '../tree/inode-permissions.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { PRIVATE_FOLDER, type Permissions } from '../tree/permissions.js'
import { listingOf } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { unitOf, type Unit } from '../tree/units.js'
import { isMove, type Move, type Name, type NameChange } from './recent-ops.js'
import type { Scene } from './scene.js'
import { isStray } from './stray-files.js'

/** A folder outside the trash, and the permissions of the folders for which it stands. */
interface Home {
  dir: number
  left: Permissions[]
}

export class TrashReturns {
  readonly #scene: Scene
  /** By item, its moves into a trash. */
  readonly #trashings = new Map<number, Move[]>()
  /** By folder and name, the item that was trashed from there. */
  readonly #byOrigin = new Map<string, number>()
  /** By item, a write that its trashing had not seen. */
  readonly #due = new Map<number, number>()
  /** The items that were written to inside a trash, and have to stay as private as that. */
  #writtenInCans: Set<number> | undefined

  constructor(scene: Scene) {
    this.#scene = scene
  }

  get isEmpty(): boolean {
    return this.#trashings.size === 0
  }

  /** Call it for each file and folder whose names have changed, before `check`. */
  note(ino: number): void {
    const moves = this.#scene.ops.changesOf(ino).filter(isMove)
    const trashings = moves.filter((move) => this.#scene.trash.isTrashing(move))
    if (trashings.length > 0) this.#trashings.set(ino, trashings)
    for (const { lost } of trashings) this.#byOrigin.set(`${lost.dir}/${lost.name}`, ino)
  }

  /** Call it for each file and folder that was written. It may be in an item that was trashed without knowledge of that. */
  check(ino: number): void {
    const { ops } = this.#scene
    const items = this.#itemsAround(ino)
    const item = items.at(-1)
    if (!item || this.#due.has(item.ino)) return
    if (!this.#trashings.has(ino) && isStray(this.#scene, this.#scene.tree.get(ino)!)) return
    const trashings = items.flatMap((one) => this.#trashings.get(one.ino)!)
    const { id } = this.#trashings.get(item.ino)!.at(-1)!
    const write = this.#writesTo(ino).find(
      (one) => !ops.hasSeen(one, id) && !trashings.some((trashing) => ops.hasSeen(trashing.id, one)),
    )
    const due = write === undefined ? undefined : this.#mainOf(item)
    if (due !== undefined && !this.#due.has(due)) this.#due.set(due, write!)
  }

  /** A journal comes back only with its database, because it would corrupt another one. Any other item stands for itself. */
  #mainOf(item: Inode): number | undefined {
    const { dir, name } = this.#trashings.get(item.ino)!.at(-1)!.lost
    const { main } = this.#unitOf(item)
    return main === name ? item.ino : this.#trashedFrom({ dir, name: main })?.ino
  }

  /** The unit that an item was part of before it was trashed. */
  #unitOf(item: Inode): Unit {
    const { dir, name } = this.#trashings.get(item.ino)!.at(-1)!.lost
    const trashed = (one: string): Inode | undefined => (one === name ? item : this.#trashedFrom({ dir, name: one }))
    return unitOf(listingOf(this.#scene.tree, dir, trashed), name)
  }

  #trashedFrom({ dir, name }: Name): Inode | undefined {
    const inode = this.#scene.tree.get(this.#byOrigin.get(`${dir}/${name}`) ?? 0)
    return inode?.isFile && inode.nlink > 0 ? inode : undefined
  }

  /** The items to bring back. Folders come first, from the last to be trashed, because other items may belong in them. */
  get due(): number[] {
    const { tree, ops } = this.#scene
    const rankOf = (ino: number): number => (tree.get(ino)?.isDir ? 0 : 1)
    const trashingOf = (ino: number): number => this.#trashings.get(ino)!.at(-1)!.id
    return [...this.#due.keys()].sort((a, b) => rankOf(a) - rankOf(b) || ops.compare(trashingOf(b), trashingOf(a)))
  }

  /** Brings back one of the `due` items, unless another device has done so. */
  bringBack(ino: number): void {
    const { tree, ops, places } = this.#scene
    const [item, write, { id }] = [tree.get(ino), this.#due.get(ino)!, this.#trashings.get(ino)!.at(-1)!]
    // It may have been trashed again meanwhile.
    if (
      !isPresent(tree, item) ||
      ops.changesOf(ino).some((one) => this.#scene.trash.leadsInto(one) && ops.hasSeen(one.id, write))
    )
      return
    if (places.isTrashed(item)) this.#moveHome(item, write)
    const naming = places.isTrashed(item) ? 0 : (places.at(places.of(item))?.op ?? 0)
    if (ops.hasSeen(naming, write) && ops.hasSeen(naming, id)) this.#scene.notice({ kind: 'returned', ino, op: id })
  }

  /** The trashed items that are or contain a file or folder, from the innermost. */
  #itemsAround(ino: number): Inode[] {
    const { tree } = this.#scene
    const inode = tree.get(ino)
    if (!isPresent(tree, inode)) return []
    return [inode, ...foldersUpFrom(tree, this.#scene.places.parentOf(inode))].filter((one) =>
      this.#trashings.has(one.ino),
    )
  }

  /** Of the changes to the names of a trashed item itself, only a plain move counts. A copy that dfs has made is nobody's work. */
  #writesTo(ino: number): number[] {
    const { ops } = this.#scene
    const others = this.#trashings.has(ino) ? ops.changesOf(ino).filter((one) => !this.#isPlainMove(ino, one)) : []
    const isWork = (write: number): boolean => !ops.isTidying(write) || ops.isNaming(ino, write)
    return ops.writesTo(ino).filter((write) => isWork(write) && !others.some(({ id }) => id === write))
  }

  /** A save moves the old version out of the way, and a file manager moves items within the can that it is emptying. */
  #isPlainMove(ino: number, change: NameChange): change is Move {
    const { ops } = this.#scene
    if (!isMove(change) || this.#scene.trash.leadsInto(change) || ops.isFilledAfter(change.lost, change.id))
      return false
    // dfs moves a save over its document on behalf of the person who has moved that.
    if (ops.isTidying(change.id) && !ops.factsOf(change.id)?.succession) return false
    return !ops.changesOf(ino).some(({ id, discarded }) => discarded && ops.hasSeen(id, change.id))
  }

  #moveHome(item: Inode, write: number): void {
    const { tree, ops, places, edits } = this.#scene
    const trashing = this.#trashings.get(item.ino)!.at(-1)!
    const can = places.canAround(item.parent)
    // A move wins against a deletion too.
    const moves = ops.changesOf(item.ino).filter((one) => this.#isPlainMove(item.ino, one))
    // A move into one of the item's own folders has had no effect.
    const isPossible = ({ dir }: Name): boolean => !tree.get(dir)?.nlink || !tree.isWithin(tree.get(dir)!, item)
    const move = moves.findLast(({ id, gained }) => ops.areConcurrent(id, trashing.id) && isPossible(gained))
    const origin = move?.gained ?? trashing.lost
    const { dir, left } = this.#homeOf(origin.dir, new Set([item.ino]))
    if (this.#isWrittenInCan(item)) left.push(...foldersFrom(tree, item.parent))
    const place = { dir, name: origin.name }
    // A merge puts the conflict copies of a file beside it.
    const copies = [...(tree.rows.conflictsOf(item.ino) ?? [])].flatMap((ino) => tree.get(ino) ?? [])
    const to = places.at(place) ? edits.conflictNameAt(place, item, write) : place
    if (!(item.nlink > 0 ? edits.move(item, places.of(item), to, left) : edits.link(item, to, left))) return
    for (const copy of copies.filter((one) => this.#isVersionInCan(one)))
      edits.move(copy, places.of(copy), edits.conflictNameAt(place, copy), left)
    this.#removeInfo(can, trashing)
    for (const { suffix } of this.#unitOf(item).journals) {
      const journal = this.#trashedFrom({ dir: trashing.lost.dir, name: trashing.lost.name + suffix })
      const beside = { dir, name: to.name + suffix }
      if (!journal || !places.isTrashed(journal) || places.at(beside)) continue
      if (edits.move(journal, places.of(journal), beside, left))
        this.#removeInfo(can, this.#trashings.get(journal.ino)!.at(-1)!)
    }
  }

  #removeInfo(can: Inode | undefined, { gained }: Move): void {
    const { tree, places, edits } = this.#scene
    const name = `${gained.name}.trashinfo`
    const info = can && inodeBelow(tree, can, `info/${name}`)
    if (info?.isFile && !places.at(gained)) edits.remove(info, { dir: info.parent, name })
  }

  /** Another item that was trashed under the same name is no version of this one. */
  #isVersionInCan(copy: Inode): boolean {
    return copy.nlink === 1 && !copy.isDir && !this.#trashings.has(copy.ino) && this.#scene.places.isTrashed(copy)
  }

  #isWrittenInCan(item: Inode): boolean {
    const { ops } = this.#scene
    const isAfterTrashing = (ino: number, around: Inode): boolean =>
      this.#writesTo(ino).some((write) => ops.hasSeen(write, this.#trashings.get(around.ino)!.at(-1)!.id))
    this.#writtenInCans ??= new Set(
      ops.written.flatMap((ino) => this.#itemsAround(ino).flatMap((one) => (isAfterTrashing(ino, one) ? one.ino : []))),
    )
    return this.#writtenInCans.has(item.ino)
  }

  /** Creates the folder `ino` again if it has been removed or trashed. `below` has the folders on the way to it. */
  #homeOf(ino: number, below: Set<number>): Home {
    const { tree, places, edits } = this.#scene
    const folder = tree.get(ino)
    if (folder?.nlink && !places.isTrashed(folder)) return { dir: folder.ino, left: foldersFrom(tree, folder.ino) }
    const place = folder && !below.has(folder.ino) ? this.#formerPlaceOf(folder) : undefined
    if (!folder || !place) return { dir: ROOT_INO, left: [PRIVATE_FOLDER] }
    const above = this.#homeOf(place.dir, below.add(folder.ino))
    const wanted = { dir: above.dir, name: place.name }
    const there = places.at(wanted)?.inode
    const home = there?.isDir ? there : edits.createLike(folder, there ? edits.conflictNameAt(wanted, folder) : wanted)
    return { dir: home?.ino ?? above.dir, left: [permissionsOf(tree, folder), ...above.left] }
  }

  #formerPlaceOf(folder: Inode): Name | undefined {
    const { places } = this.#scene
    const trashing = this.#trashings.get(folder.ino)?.at(-1)
    if (!trashing && (places.isTrash(folder) || places.isPartOfCan(folder.ino))) return undefined
    return trashing?.lost ?? (folder.nlink > 0 ? places.of(folder) : places.lastOf(folder))
  }
}

/** A merge removes a file if an equal one is trashed under the same name. */
function isPresent(tree: Tree, inode: Inode | undefined): inode is Inode {
  return inode !== undefined && (inode.nlink > 0 || tree.isPutAway(inode))
}
