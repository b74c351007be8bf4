/**
 * Copies a folder that programs are changing, with ordinary ops that refer to the same chunks. It works in slices, and
 * catches up with the ops that were made in between, so that the copy equals the folder at the end of the last slice.
 */
import { fail } from '../errors.js'
import type { Op } from '../log/ops.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { entriesOf } from '../tree/walk.js'
import { contentOf, originalOf } from '../tree/writer/original.js'
import type { Made, Place, TreeWriter } from '../tree/writer/tree-writer.js'

/** Gives the inode to copy for an entry, or undefined to leave the entry out. */
export type EntryFilter = (dir: number, name: Buffer, inode: Inode) => Inode | undefined

type Steps = Generator<undefined, undefined>

/** All methods throw if an op is refused, as with ENOSPC. */
export class FolderCopy {
  /** The copy of the folder itself. */
  readonly ino: number
  readonly #tree: Tree
  readonly #writer: TreeWriter
  readonly #filter: EntryFilter
  /** The number of each copy by that of its original. */
  readonly #copies = new Map<number, number>()
  readonly #changedNames = new Map<string, Place>()
  readonly #changedInodes = new Set<number>()
  /** The folders whose copies are still empty. */
  readonly #unfilled = new Set<number>()
  #round: Steps | undefined

  constructor(tree: Tree, writer: TreeWriter, filter: EntryFilter, folder: Inode, to: Place) {
    this.#tree = tree
    this.#writer = writer
    this.#filter = filter
    this.ino = this.#create(folder, to)
  }

  /** Each original with its copy. */
  *pairs(): Generator<[original: Inode, copy: Inode]> {
    for (const [from, to] of this.#copies) {
      const [original, copy] = [this.#tree.get(from), this.#tree.get(to)]
      if (original && copy?.nlink) yield [original, copy]
    }
  }

  /** Call it for each op that others than this copy have made. */
  note(op: Op): void {
    const named = (parent: number, name: Buffer): void => {
      const dir = this.#tree.rows.resolve(parent)
      if (this.#copies.has(dir)) this.#changedNames.set(`${dir}/${name.toString('latin1')}`, { parent: dir, name })
    }
    if ('parent' in op) named(op.parent, op.name)
    if (op.type === 'rename') named(op.newParent, op.newName)
    if (op.type === 'content' || op.type === 'setattr' || op.type === 'xattr') {
      const ino = this.#tree.rows.resolve(op.ino)
      if (this.#copies.has(ino)) this.#changedInodes.add(ino)
    }
  }

  /** Works until `isOver` returns true. Returns whether it has finished a round, which covers the ops noted before that began. */
  advance(isOver: () => boolean): boolean {
    this.#round ??= this.#steps()
    while (!this.#round.next().done) if (isOver()) return false
    this.#round = undefined
    return true
  }

  *#steps(): Steps {
    const tree = this.#tree
    const [names, inodes] = [[...this.#changedNames.values()], new Set(this.#changedInodes)]
    this.#changedNames.clear()
    this.#changedInodes.clear()
    for (const place of names) {
      yield void this.#copyEntry(place)
      inodes.add(place.parent)
    }
    for (const parent of this.#unfilled) {
      this.#unfilled.delete(parent)
      for (const { name } of entriesOf(tree, parent)) yield void this.#copyEntry({ parent, name })
      inodes.add(parent)
    }
    // Adding an entry changes the time of its folder, so these come last.
    for (const ino of inodes) yield void this.#refresh(ino)
  }

  /** Makes an entry of the copy what it is in the original now. */
  #copyEntry({ parent, name }: Place): void {
    const tree = this.#tree
    const [from, into] = [tree.get(parent), this.#copyOf(parent)]
    if (!from || !into) return
    const found = tree.get(tree.lookup(from, name))
    const wanted = found && this.#filter(parent, name, found)
    const [present, to] = [tree.get(tree.lookup(into, name)), { parent: into.ino, name }]
    if (present?.ino === (wanted && (this.#copies.get(wanted.ino) ?? 0))) return
    if (present) removeAll(tree, this.#writer, present, to)
    if (!wanted) return
    const linked = wanted.isDir ? undefined : this.#copyOf(wanted.ino)
    if (linked) must(this.#writer.link(linked.ino, to, []))
    else this.#create(wanted, to)
  }

  #create(inode: Inode, to: Place): number {
    const tree = this.#tree
    const original = { ...originalOf(tree, inode, []), linkKey: undefined }
    const ino = must(this.#writer.copy(original, to, inode.isFile ? contentOf(tree, inode) : undefined))
    this.#copies.set(inode.ino, ino)
    if (inode.isDir) this.#unfilled.add(inode.ino)
    return ino
  }

  #refresh(ino: number): void {
    const tree = this.#tree
    const [inode, copy] = [tree.get(ino), this.#copyOf(ino)]
    if (!inode || !copy) return
    const original = originalOf(tree, inode, [])
    must(this.#writer.setAttributes(copy.ino, original))
    must(
      inode.isFile ? this.#writer.write(copy, contentOf(tree, inode)) : this.#writer.setTime(copy.ino, original.mtime),
    )
  }

  #copyOf(ino: number): Inode | undefined {
    const copy = this.#tree.get(this.#copies.get(ino) ?? 0)
    return copy?.nlink ? copy : undefined
  }
}

/** Removes a name, with everything below it. */
function removeAll(tree: Tree, writer: TreeWriter, inode: Inode, place: Place): void {
  const all = [{ ino: inode.ino, place }]
  for (const { ino: parent } of all)
    for (const { name, ino } of tree.get(parent)!.isDir ? entriesOf(tree, parent) : [])
      all.push({ ino, place: { parent, name } })
  for (const one of all.reverse()) must(writer.remove(tree.get(one.ino)!, one.place))
}

/** Throws the outcome of a refused op. Returns the number of the new inode, if there is one. */
export function must(result: Made | ''): number {
  if (typeof result === 'number' || result === '') return result || 0
  throw fail(result, `cannot copy a version of a folder (${result})`)
}
