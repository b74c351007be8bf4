/** Tells which whole folders this device has changed, and which ones an arriving op would change. */
import { isTidying } from '../log/facts.js'
import { S_IFDIR, S_IFMT } from '../log/fields.js'
import { INO_HIGH, isFactual, type Op } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import { isConflictName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { folderName } from '../tree/tree-units.js'
import { isPutAside, kindOf, type WholeFolders } from '../tree/whole-folders.js'
import { REFTABLES } from '../tree/whole-folder-kinds.js'
import { MinorFiles } from '../tree/minor-files.js'

/** The inodes in or at which an op changes what programs read. dfs tidies up conflict copies by itself. */
function placesOf(tree: Tree, op: Op): number[] {
  // Any git that only reads also deletes the reftables that are no longer listed.
  const parent = op.type === 'unlink' && op.name.includes('.ref', -4) && tree.get(op.parent)
  if (parent && kindOf(tree, parent) === REFTABLES) return []
  if (op.type === 'content') return op.unnamed ? [] : [op.ino]
  if (op.type === 'rename') return [op.parent, op.newParent]
  return 'parent' in op && !isConflictName(op.name) ? [op.parent] : []
}

/** Whether an op only tidies up, or concerns only minor files. `here` gives the folder of this tree that a parent stands for. */
function isMinor(tree: Tree, minor: MinorFiles, op: Op, here = (ino: number): number => ino): boolean {
  if (isFactual(op) && isTidying(op)) return true
  if (op.type === 'content') return minor.roleOf(tree.get(op.ino)) !== undefined
  if (op.type === 'rename' && !minor.roleAt(here(op.newParent), op.newName)) return false
  return 'parent' in op && minor.roleAt(here(op.parent), op.name) !== undefined
}

/** Use it only while the tree does not change. */
export class ArrivingChanges {
  /** The folders here with which a merge will unite those that the arriving ops create. */
  readonly #namesakes = new Map<number, number>()
  readonly #minor: MinorFiles

  constructor(
    private readonly tree: Tree,
    private readonly folders: WholeFolders,
  ) {
    this.#minor = new MinorFiles(tree)
  }

  /** Call it for the ops in their order. */
  foldersOf(op: Op): Inode[] {
    const { tree } = this
    const here = (ino: number): number => this.#namesakes.get(ino) ?? ino
    const places = placesOf(tree, op).map(here)
    if (op.type === 'create' && (op.mode & S_IFMT) === S_IFDIR) {
      const parent = tree.get(places[0] ?? 0)
      const namesake = parent?.isDir && tree.lookup(parent, op.name)
      if (namesake) this.#namesakes.set(op.ino, namesake)
      if (namesake) places.push(namesake)
    } else if (op.type === 'rename' && (isConflictName(op.name) || isPutAside(op.newName))) {
      // A resolution puts the folder aside, and may go on to delete it.
      const moved = tree.get(op.ino)
      if (moved?.isDir && !folderName(tree, moved).equals(op.newName)) places.push(op.ino)
    }
    const folders = places.flatMap(
      (ino) => this.folders.around(ino) ?? this.folders.around(this.#successorOf(ino)) ?? [],
    )
    return folders.length > 0 && isMinor(tree, this.#minor, op, here) ? [] : folders
  }

  /** For an inode in a removed folder, the folder that has taken its place. A merge would unite the two. */
  #successorOf(ino: number): number {
    const { tree } = this
    const seen = new Set<number>()
    let grave: ReturnType<Tree['rows']['orphan']>
    for (let at = tree.get(ino); at?.nlink === 0 && !seen.has(at.ino); at = grave && tree.get(grave.parent)) {
      seen.add(at.ino)
      grave = tree.rows.orphan(at.ino)
    }
    return (grave && tree.rows.named(grave.parent, grave.key)?.ino) ?? 0
  }
}

/** The changes in one log of this device. Its ops are read only when they turn out to be concurrent with others. */
export class OwnChanges {
  /** The counter of the last op that has changed each folder, among those from `#from` to before `#to`. */
  readonly #last = new Map<number, number>()
  #from = 0
  #to = 0

  constructor(
    private readonly replica: Pick<Replica, 'applier' | 'tree'>,
    readonly inc: number,
  ) {}

  /** Whether an op from the counter `from` on has changed the folder. dfs's own tidying is no change. */
  hasChanged(folder: Inode, from: number, folders: WholeFolders): boolean {
    if (from < this.#from || from > this.#to) {
      this.#last.clear()
      this.#from = this.#to = from
    }
    const { tree, applier } = this.replica
    const [order, minor] = [applier.order.to, new MinorFiles(tree)]
    for (; ; this.#to++) {
      const id = this.inc * INO_HIGH + this.#to
      const op = order.unsettled.opOf(id) ?? order.openOp(id)
      if (!op) break
      // Choosing a version counts as a change, so that the opposite choice on another device cannot delete it.
      const places = op.type === 'rename' && isConflictName(op.name) ? [op.ino] : placesOf(tree, op)
      const changed = places.flatMap((ino) => folders.around(ino) ?? [])
      if (changed.length === 0 || isMinor(tree, minor, op)) continue
      for (const { ino } of changed) this.#last.set(ino, this.#to)
    }
    return (this.#last.get(folder.ino) ?? -1) >= from
  }
}
