/** Names the paths that changes concern, for a recovery that has to skip them. */
import type { Op } from '../log/ops.js'
import { NEVER_LINKED } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { NameFinder } from './name-finder.js'

export class ChangedPaths {
  readonly #tree: Tree
  /** The paths of files and folders whose creation was skipped. */
  readonly #uncreated = new Map<number, string>()

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Call it for each op that is skipped, in their order. */
  ofSkipped(op: Op): string[] {
    if (op.type === 'create') this.#uncreated.set(op.ino, this.at(op.parent, op.name))
    if (op.type === 'rename') return [this.at(op.newParent, op.newName), this.at(op.parent, op.name)]
    if ('parent' in op) return [this.at(op.parent, op.name)]
    return op.type === 'content' || op.type === 'setattr' || op.type === 'xattr' ? this.of(op.ino) : []
  }

  at(dir: number, name: Buffer): string {
    return `${(this.of(dir)[0] ?? '?').replace(/\/$/, '')}/${name.toString()}`
  }

  /** One path, or none for a file that was deleted. */
  of(ino: number): string[] {
    const path = this.#pathOf(ino)
    return path === undefined ? [] : [path]
  }

  #pathOf(ino: number): string | undefined {
    const inode = this.#tree.get(ino)
    if (!inode) return this.#uncreated.get(ino)
    if (inode.isDir) return this.#tree.dirPath(inode)
    const entry = new NameFinder(this.#tree).entryOf(inode)
    return entry ? this.at(entry.dir, entry.name) : inode.flags & NEVER_LINKED ? 'an open file' : undefined
  }
}
