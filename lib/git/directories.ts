/** Recognizes git directories in the tree (gitrepository-layout(5)). Names and paths are in Latin-1. */
import { plainName } from '../tree/conflict-name.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import { folderName, listingOf } from '../tree/tree-units.js'
import type { Tree } from '../tree/tree.js'
import { isRepository } from '../tree/units.js'

/** Objects, logs, caches, and the state of unfinished operations. */
const OWN_FOLDER = /^(objects\/(?!info\/$)|(logs|lfs|rr-cache|rebase-merge|rebase-apply|sequencer|fsmonitor--daemon)\/)/
const OWN_FILE = new RegExp(
  [
    // The state of a checkout, and messages that git has used
    /index|sharedindex\..+|shallow|commondir|([A-Z_]+_)?HEAD|[A-Z]+_(EDIT)?MSG|MERGE_(MODE|RR)|AUTO_MERGE|BISECT_[A-Z_]+/,
    // Caches
    /info\/refs|objects\/info\/(packs|commit-graph)|gc\.(log|pid)|gitk\.cache/,
    // Files that are being written
    /(?!hooks\/).+\.(lock|new)/,
  ]
    .map(({ source }) => `^(?:${source})$`)
    .join('|'),
)
const SETTING = /^(config(\.worktree)?|description|hooks\/.+|info\/(exclude|attributes|sparse-checkout))$/

/** A folder in a git directory. `path` is empty for the git directory itself, and otherwise ends with a slash. */
export interface GitFolder {
  readonly gitDir: Inode
  readonly path: string
}

/** The inode at a relative path. Symlinks are not followed. */
export function inodeBelow(tree: Tree, dir: Inode, path: string): Inode | undefined {
  let at: Inode | undefined = dir
  for (const name of path.split('/')) {
    if (!at?.isDir) return undefined
    if (name === '..') at = tree.get(at.parent)
    else if (name !== '' && name !== '.') at = tree.get(tree.lookup(at, Buffer.from(name, 'latin1')))
  }
  return at
}

export function nameOf(tree: Tree, inode: Inode): string {
  return folderName(tree, inode).toString('latin1')
}

/** A folder and the folders above it, without the root. Nothing for a folder that has been removed. */
export function* foldersUpFrom(tree: Tree, ino: number): Generator<Inode> {
  for (let at = tree.get(ino); at?.nlink && at.ino !== ROOT_INO; at = tree.get(at.parent)) yield at
}

/** Whether the folder is a repository, bare or not, or holds the state of a linked work tree. */
export function isGitDirectory(tree: Tree, dir: Inode): boolean {
  return commonDirOf(tree, dir) !== undefined
}

/**
 * The git directory that has the objects and branches of `dir`: `dir` itself, or for a linked work tree, the repository
 * that has it in its folder `worktrees`. The path in `commondir` is never followed. Undefined for any other folder.
 */
export function commonDirOf(tree: Tree, dir: Inode): Inode | undefined {
  if (!inodeBelow(tree, dir, 'HEAD')) return undefined
  if (isRepository(listingOf(tree, dir.ino))) return dir
  const above = inodeBelow(tree, dir, 'commondir') && inodeBelow(tree, dir, '../..')
  return above && inodeBelow(tree, above, 'worktrees')?.ino === dir.parent && isRepository(listingOf(tree, above.ino))
    ? above
    : undefined
}

/** A work tree holds the user's own files, even if it lies inside a bare repository. */
function isWorkTree(tree: Tree, dir: Inode): boolean {
  return inodeBelow(tree, dir, '.git') !== undefined
}

/** Finds the git directories of many folders. Use it only while the tree does not change. */
export class GitFolders {
  readonly #tree: Tree
  readonly #known = new Map<number, GitFolder | null>()

  constructor(tree: Tree) {
    this.#tree = tree
  }

  /** Undefined if the folder is in no git directory. */
  of(ino: number): GitFolder | undefined {
    const below: Inode[] = []
    let found: GitFolder | null | undefined
    for (const dir of foldersUpFrom(this.#tree, ino)) {
      found = this.#known.get(dir.ino)
      if (found === undefined && isGitDirectory(this.#tree, dir))
        this.#known.set(dir.ino, (found = { gitDir: dir, path: '' }))
      if (found === undefined && isWorkTree(this.#tree, dir)) this.#known.set(dir.ino, (found = null))
      if (found !== undefined) break
      below.push(dir)
    }
    for (const dir of below.reverse()) {
      found = found ? { gitDir: found.gitDir, path: `${found.path}${nameOf(this.#tree, dir)}/` } : null
      this.#known.set(dir.ino, found)
    }
    return found ?? undefined
  }

  /**
   * Whether a conflict copy is of a file that git keeps for itself, and git works without it. All others are listed. Copies
   * of refs matter until they have become branches, and a copy of `gitdir` means that two work trees share one state.
   */
  isHarmless(copy: Inode): boolean {
    const folder = copy.isDir ? undefined : this.of(copy.parent)
    if (!folder) return false
    // Finding a name scans its folder, and these are the large ones.
    if (OWN_FOLDER.test(folder.path)) return true
    return OWN_FILE.test(folder.path + plainName(folderName(this.#tree, copy)).toString('latin1'))
  }

  /** Whether a file has configuration, a hook or rules, which the user chooses. `name` is that of a conflict copy. */
  isSetting(dir: number, name: Buffer): boolean {
    const folder = this.of(dir)
    return folder !== undefined && SETTING.test(folder.path + plainName(name).toString('latin1'))
  }
}

/** Whether the folder is in a git directory, including one that `git init` has only begun to create. */
export function isInGitDirectory(tree: Tree, ino: number): boolean {
  for (const dir of foldersUpFrom(tree, ino)) {
    const has = (name: string): boolean => inodeBelow(tree, dir, name) !== undefined
    const name = nameOf(tree, dir)
    if ((name.endsWith('.git') && !has('.git')) || (has('HEAD') && inodeBelow(tree, dir, 'refs')?.isFile === false))
      return true
    if (isWorkTree(tree, dir)) return false
    if (name === 'refs' && dir.ino === ino) return true
  }
  return false
}
