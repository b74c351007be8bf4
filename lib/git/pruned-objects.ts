/**
 * Finds the objects that `git gc` on another device has removed without having seen this device's work, which may need
 * them (docs/internals/units.md, "Git"). dfs reads no objects, so it brings back all of them.
 */
import type { Replica } from '../replica/replica.js'
import { INO_HIGH, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { inodeBelow, type GitFolder, type GitFolders } from './directories.js'

/** Loose objects, packs, and the files without which git cannot use a pack or would misjudge it. */
const OBJECT = /^objects\/([0-9a-f]{2}\/[0-9a-f]{38,62}|pack\/pack-[0-9a-f]+\.(pack|idx|mtimes|promisor))$/

export const isObject = (path: string): boolean => OBJECT.test(path)

/** Where a removed file or folder was. Its folder may have been removed too. */
export function formerPlace(tree: Tree, folders: GitFolders, ino: number, depth = 1): GitFolder | undefined {
  const grave = tree.rows.orphan(ino)
  if (!grave || grave.name.length === 0) return undefined
  const folder = folders.of(grave.parent)
  const above = folder ?? (depth > 0 ? formerPlace(tree, folders, grave.parent, depth - 1) : undefined)
  const name = above && tree.openName(grave.key, grave.name).toString('latin1')
  return above && { gitDir: above.gitDir, path: `${above.path}${folder ? '' : '/'}${name}` }
}

/** Examines one batch of changes. Use it only while the tree does not change. */
export class PrunedObjects {
  readonly #replica: Pick<Replica, 'applier' | 'log' | 'journal' | 'tree'>
  readonly #folders: GitFolders
  /** For each git directory, the last op of each of this device's logs that wrote a file there, apart from objects. */
  readonly #ownWork = new Map<Inode, number[]>()

  constructor(replica: Pick<Replica, 'applier' | 'log' | 'journal' | 'tree'>, folders: GitFolders) {
    this.#replica = replica
    this.#folders = folders
  }

  /** `file` has just lost a name. */
  mayBeNeeded(file: Inode): boolean {
    const { tree, applier } = this.#replica
    const place = file.isFile && file.nlink === 0 ? formerPlace(tree, this.#folders, file.ino) : undefined
    if (!place || !isObject(place.path)) return false
    const remover = applier.order.to.unsettled.viewOf(tree.rows.orphan(file.ino)!.op)
    if (!this.#ownWork.has(place.gitDir)) this.#ownWork.set(place.gitDir, this.#ownWorkIn(place.gitDir))
    return this.#ownWork.get(place.gitDir)!.some((op) => remover?.sees(op) === false)
  }

  #ownWorkIn(gitDir: Inode): number[] {
    const { tree, log, journal } = this.#replica
    const self = log.deviceOf(journal.incarnation)
    const last = new Map<number, number>()
    const objects = inodeBelow(tree, gitDir, 'objects')
    // Submodules and git-lfs have objects of their own.
    const isRelevant = (dir: Inode): boolean => dir !== objects && !inodeBelow(tree, dir, 'objects')
    for (const dirs = [gitDir]; dirs.length > 0;) {
      for (const [, , ino] of tree.rows.listDentries(dirs.pop()!.ino, Buffer.alloc(0), Number.MAX_SAFE_INTEGER)) {
        const inode = tree.get(ino)
        const inc = Math.floor((inode?.version ?? 0) / INO_HIGH)
        if (inode?.isDir && isRelevant(inode)) dirs.push(inode)
        else if (inode?.isFile && log.deviceOf(inc).equals(self))
          last.set(inc, Math.max(inode.version, last.get(inc) ?? 0))
      }
    }
    return [...last.values()]
  }
}
