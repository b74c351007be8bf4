/**
 * Several devices may refill a folder at the same time (emptied-folders.ts). The merge keeps one of their equal copies,
 * unless these have hard links. Such copies are united here, so that dfs does not conflict with itself.
 */
import { isConflictName, plainName } from '../tree/conflict-name.js'
import type { Inode } from '../tree/inode.js'
import { hasSameContent } from '../tree/seen-file.js'
import type { Tree } from '../tree/tree.js'
import { xattrsOf } from '../tree/writer/original.js'
import { bytesOf, type Name } from './recent-ops.js'
import type { Scene } from './scene.js'

export class RefilledFiles {
  readonly #scene: Scene
  /** By removed file, its copies in the order of their ops. Created when first needed. */
  #copies: Map<number, number[]> | undefined

  constructor(scene: Scene) {
    this.#scene = scene
  }

  /** Whether a refill has created this file. */
  has(ino: number): boolean {
    return this.#sourceOf(ino) !== undefined
  }

  /** The copies of a removed file that have a name, and that nobody has changed. */
  copiesOf({ ino }: Pick<Inode, 'ino'>): Inode[] {
    const { tree, ops } = this.#scene
    this.#copies ??= this.#index()
    return (this.#copies.get(ino) ?? [])
      .flatMap((copy) => tree.get(copy) ?? [])
      .filter((copy) => copy.nlink > 0 && !copy.isDir && !this.#scene.isBeingWritten(copy.ino))
      .filter((copy) => ops.writesTo(copy.ino).every((id) => ops.factsOf(id)?.reason === 'refill'))
  }

  /** Gives the names of all copies of the same file as `ino` to the last one. */
  unite(ino: number): void {
    const { tree, places, edits } = this.#scene
    const all = this.copiesOf({ ino: this.#sourceOf(ino) ?? 0 })
    const last = all.at(-1)
    const twins = all.filter((one) => one === last || areEqual(tree, one, last!))
    if (!last || twins.length < 2) return
    const isDisplaced = (twin: Inode, { dir, name }: Name): boolean => {
      const rival = places.at({ dir, name: plainName(bytesOf(name)).toString('latin1') })?.inode
      return isConflictName(bytesOf(name)) && rival !== undefined && rival !== twin && twins.includes(rival)
    }
    const names = twins.flatMap((twin) => this.#namesOf(twin).map((name) => ({ twin, name })))
    const displaced = new Set(names.filter(({ twin, name }) => isDisplaced(twin, name)))
    for (const { twin, name } of names.filter((one) => one.twin !== last && !displaced.has(one))) {
      edits.remove(twin, name)
      edits.link(last, name, [])
    }
    for (const { twin, name } of displaced) edits.remove(twin, name)
  }

  #namesOf(file: Inode): Name[] {
    const { tree } = this.#scene
    return tree.rows
      .namesOf(file)
      .map(({ parent, key, name }) => ({ dir: parent, name: tree.openName(key, name).toString('latin1') }))
  }

  #sourceOf(ino: number): number | undefined {
    const { ops } = this.#scene
    const creation = ops.creations.get(ino)
    const facts = creation === undefined ? undefined : ops.factsOf(creation)
    return facts?.reason === 'refill' ? facts.source?.ino : undefined
  }

  #index(): Map<number, number[]> {
    const { ops } = this.#scene
    const index = new Map<number, number[]>()
    const copies = [...ops.creations].filter(([ino]) => this.has(ino)).sort(([, a], [, b]) => ops.compare(a, b))
    for (const [ino] of copies) index.set(this.#sourceOf(ino)!, [...(index.get(this.#sourceOf(ino)!) ?? []), ino])
    return index
  }
}

function areEqual(tree: Tree, a: Inode, b: Inode): boolean {
  const [xattrs, others] = [xattrsOf(tree, a), tree.xattrNames(b)]
  const hasSameXattrs =
    xattrs.length === others.length && xattrs.every(([name, value]) => tree.getXattr(b, name)?.equals(value))
  return a.mode === b.mode && a.uid === b.uid && a.gid === b.gid && hasSameXattrs && hasSameContent(tree, a, b)
}
