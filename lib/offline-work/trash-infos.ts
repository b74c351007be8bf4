/**
 * A file manager pairs `files/NAME` in a can with `info/NAME.trashinfo`. If two devices trash items under one name, the
 * merge gives conflict names to an item and to an info file, which do not match and may not even be the same device's.
 * Each info file is therefore renamed after its item. The items stay where they are, so a write can still bring them back.
 */
import { inodeBelow } from '../git/directories.js'
import { INFO_SUFFIX } from '../history/desktop-trash.js'
import { MAX_NAME_BYTES } from '../limits.js'
import { logOf } from '../replica/concurrency.js'
import { plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import type { Tree } from '../tree/tree.js'
import { bytesOf, isMove, type Move, type Name } from './recent-ops.js'
import type { Places } from './places.js'
import type { Scene } from './scene.js'

/** An info file, and the op that created it. */
interface Info {
  ino: number
  op: number
}

/** The steps of this rule. They must come before items return from the trash, which removes info files by name. */
export function* pairTrashInfos(scene: Scene): Generator<() => void, undefined> {
  const infos = new TrashInfos(scene)
  for (const ino of scene.ops.renamed) yield () => infos.noteItem(ino)
  const collisions = infos.collisions
  for (const ino of collisions.length > 0 ? scene.ops.written : []) yield () => infos.noteInfo(ino)
  for (const trashings of collisions) yield () => infos.pair(trashings)
}

/** Whether a listed conflict copy just has a conflict name in a can: a namesake, or a file that this rule has named. */
export function isNamedForCan(tree: Tree, places: Places, copy: Inode): boolean {
  return (
    places.isNamesakeInCan(copy) || (tree.rows.conflicts.get(copy.ino)?.of === 0 && places.isPartOfCan(copy.parent))
  )
}

class TrashInfos {
  readonly #scene: Scene
  /** The moves into a can, by the place that they named. */
  readonly #trashings = new Map<string, Move[]>()
  /** By folder, device, and name without the mark of a conflict. */
  readonly #infos = new Map<string, Info[]>()

  constructor(scene: Scene) {
    this.#scene = scene
  }

  noteItem(ino: number): void {
    const { tree, ops, places } = this.#scene
    for (const move of ops.changesOf(ino).filter(isMove)) {
      if (!places.isPartOfCan(move.gained.dir) || places.isPartOfCan(move.lost.dir)) continue
      const key = `${tree.rows.resolve(move.gained.dir)}/${move.gained.name}`
      if (!this.#trashings.get(key)?.push(move)) this.#trashings.set(key, [move])
    }
  }

  /** The moves to each place that several devices have used without knowing of each other, in their order. */
  get collisions(): Move[][] {
    const { ops } = this.#scene
    return [...this.#trashings.values()]
      .map((moves) => moves.sort((a, b) => ops.compare(a.id, b.id)))
      .filter((moves) => moves.some(({ id }, i) => i > 0 && ops.areConcurrent(id, moves[i - 1].id)))
  }

  noteInfo(ino: number): void {
    const { tree, ops, places } = this.#scene
    const file = tree.get(ino)
    if (!file?.isFile || file.nlink !== 1 || !places.isPartOfCan(file.parent)) return
    const op = ops.writesTo(ino).find((write) => logOf(write) === logOf(ino))
    if (op === undefined) return
    const key = keyOf(places.of(file), op)
    if (!this.#infos.get(key)?.push({ ino, op })) this.#infos.set(key, [{ ino, op }])
  }

  pair(trashings: Move[]): void {
    const { tree, places } = this.#scene
    const files = tree.get(trashings[0].gained.dir)
    const can = files && tree.get(files.parent)
    const dir = can && inodeBelow(tree, can, 'files') === files ? inodeBelow(tree, can, 'info')?.ino : undefined
    if (dir === undefined) return
    // An info file belongs to the first move that follows it.
    const owners = new Map<Inode, Move>()
    for (const trashing of trashings) {
      const info = this.#infoOf(trashing, dir)
      if (info && !owners.has(info)) owners.set(info, trashing)
    }
    const byItem = new Map<Inode, Inode[]>()
    for (const [info, trashing] of owners) {
      const item = this.#itemOf(trashing)
      if (item?.nlink && item.parent === files!.ino) byItem.set(item, [...(byItem.get(item) ?? []), info])
    }
    for (const [item, infos] of byItem) this.#name(infos, { dir, name: places.of(item).name + INFO_SUFFIX }, owners)
  }

  /** A file manager creates the info file just before it moves the item. */
  #infoOf({ id, gained }: Move, dir: number): Inode | undefined {
    const known = this.#infos.get(keyOf({ dir, name: gained.name + INFO_SUFFIX }, id)) ?? []
    const last = known.reduce((a, b) => (b.op < id && b.op > a.op ? b : a), { ino: 0, op: 0 })
    const info = this.#scene.tree.get(last.ino)
    return info?.nlink === 1 && info.parent === dir ? info : undefined
  }

  /** The file or folder that has what a device trashed. A file that the merge dropped for an equal one gets a name again. */
  #itemOf({ id, ino, gained }: Move): Inode | undefined {
    const { tree, ops, edits } = this.#scene
    const item = tree.get(ino)
    if (!item?.isFile) return item
    if (tree.isPutAway(item)) {
      const isUntouched = !ops.removals.has(ino) && ops.writesTo(ino).every((write) => ops.hasSeen(id, write))
      const place = { dir: tree.rows.resolve(gained.dir), name: gained.name }
      if (isUntouched && ops.changesOf(ino).at(-1)?.id === id) edits.link(item, edits.conflictNameAt(place, item), [])
      return item
    }
    // If the devices had edited one file, a conflict copy has the version of one of them.
    const copies = [...(tree.rows.conflictsOf(ino) ?? [])].filter(isCopyNumber).flatMap((one) => tree.get(one) ?? [])
    return [item, ...copies].find(({ nlink, version }) => nlink > 0 && ops.hasSeen(id, version)) ?? item
  }

  /** Gives the name `to` to one of an item's info files. Only one of the `movable` files makes room for it. */
  #name(infos: Inode[], to: Name, movable: ReadonlyMap<Inode, unknown>): void {
    const { places, edits } = this.#scene
    const there = places.at(to)?.inode
    if (to.name.length > MAX_NAME_BYTES || (there && (infos.includes(there) || !movable.has(there)))) return
    if (there && !edits.move(there, to, edits.conflictNameAt(to, there), [])) return
    edits.move(infos[0], places.of(infos[0]), to, [])
  }
}

function keyOf({ dir, name }: Name, op: number): string {
  return `${dir}/${logOf(op)}/${plainName(bytesOf(name)).toString('latin1')}`
}
