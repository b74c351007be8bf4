/** Finds out which folders have files that git tracks. Names and paths are in Latin-1. */
import { slicer } from '../clock.js'
import type { ReadEngine } from '../file/read.js'
import { knob } from '../knobs.js'
import { ROOT_INO, type Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { BoundedMap } from '../util/bounded-map.js'
import type { Posix } from '../vfs/posix.js'
import { commonDirOf, foldersUpFrom, inodeBelow, isGitDirectory, nameOf } from './directories.js'
import { foldersInIndex, idBytesIn, isInIndex } from './formats.js'
import { MAX_CONFIG_BYTES, MAX_INDEX_BYTES, MAX_LINE_FILE_BYTES } from './limits.js'
import { readText, readWhole } from './read-whole.js'

const MAX_CACHED_INDEXES = knob('work-trees.MAX_CACHED_INDEXES', 8)
/** The number of folders in the path of a mount point. */
const MAX_MOUNT_DEPTH = 32
export const INDEX = Buffer.from('index')

export interface WorkTreesHost {
  readonly tree: Tree
  readonly posix: Pick<Posix, 'lookup'>
  readonly reader: Pick<ReadEngine, 'start'>
}

export class WorkTrees {
  readonly #host: WorkTreesHost
  readonly #cached = new BoundedMap<string, ReadonlySet<string>>(MAX_CACHED_INDEXES.value)

  constructor(host: WorkTreesHost) {
    this.#host = host
  }

  /** The nearest work tree that contains a folder, and the folder's path in it, which is empty or ends with a slash. */
  around(dir: number): { top: Inode; path: string } | undefined {
    const { tree } = this.#host
    let path = ''
    for (const top of [...foldersUpFrom(tree, dir), tree.get(ROOT_INO)!]) {
      if (inodeBelow(tree, top, '.git')) return { top, path }
      path = `${nameOf(tree, top)}/${path}`
    }
    return undefined
  }

  /** The git directory of a work tree, if it is on the drive. Throws EIO. */
  async gitDirOf(top: Inode): Promise<Inode | undefined> {
    const { tree, reader } = this.#host
    const entry = inodeBelow(tree, top, '.git')
    if (!entry?.isFile || entry.size > MAX_LINE_FILE_BYTES) return entry?.isDir ? entry : undefined
    const path = /^gitdir: (.+)/.exec(await readText(reader, entry, MAX_LINE_FILE_BYTES))?.[1]
    return this.#follow(top, path, (found) => found.isDir && isGitDirectory(tree, found))
  }

  /** The reverse of `gitDirOf`. Throws EIO and EFBIG. */
  async topOf(gitDir: Inode): Promise<Inode | undefined> {
    const { tree, reader } = this.#host
    if (nameOf(tree, gitDir) === '.git') return tree.get(gitDir.parent)
    const text = (name: string, limitBytes: number): Promise<string> =>
      readText(reader, inodeBelow(tree, gitDir, name), limitBytes)
    // A linked work tree, or else a submodule.
    const path = (/^(.+)\/\.git$/m.exec(await text('gitdir', MAX_LINE_FILE_BYTES)) ??
      /^[ \t]*worktree = (.+)/m.exec(await text('config', MAX_CONFIG_BYTES)))?.[1]
    return this.#follow(gitDir, path, (found) => inodeBelow(tree, found, '.git') !== undefined)
  }

  /** Whether the repository has refs but the work tree has no index yet, as in a clone. A new repository has neither. */
  awaitsCheckout(gitDir: Inode): boolean {
    const { tree } = this.#host
    const repository = !inodeBelow(tree, gitDir, 'index') && commonDirOf(tree, gitDir)
    if (!repository) return false
    return ['packed-refs', 'refs/heads', 'refs/remotes', 'refs/tags'].some((path) => {
      const refs = inodeBelow(tree, repository, path)
      return refs?.isDir ? !tree.rows.isEmptyDir(refs.ino) : refs !== undefined
    })
  }

  /** The paths of the folders that contain a file of the index, parents first. Throws EIO and EFBIG. */
  async trackedFolders(gitDir: Inode): Promise<ReadonlySet<string>> {
    const index = this.#host.posix.lookup(gitDir.ino, INDEX)
    if (typeof index === 'string') return new Set()
    const key = `${index.ino} ${index.version} ${index.size} ${index.mtime} ${index.mtimeNs}`
    const known = this.#cached.get(key)
    if (known) return known
    const folders = await foldersInIndex(...(await this.#read(gitDir, index)), slicer())
    this.#cached.set(key, folders)
    return folders
  }

  /** Whether the index has a file at or below a path. Throws EIO and EFBIG. */
  async isTracked(gitDir: Inode, path: string): Promise<boolean> {
    const index = this.#host.posix.lookup(gitDir.ino, INDEX)
    return typeof index !== 'string' && isInIndex(...(await this.#read(gitDir, index)), path, slicer())
  }

  async #read(gitDir: Inode, index: Inode): Promise<[index: Buffer, idBytes: 20 | 32]> {
    const { tree, reader } = this.#host
    const config = inodeBelow(tree, commonDirOf(tree, gitDir) ?? gitDir, 'config')
    const idBytes = idBytesIn(await readText(reader, config, MAX_CONFIG_BYTES))
    return [await readWhole(reader, index, MAX_INDEX_BYTES), idBytes]
  }

  /** An absolute path begins with the mount point of some device, so its longest ending that fits is taken. */
  #follow(from: Inode, path: string | undefined, fits: (found: Inode) => boolean): Inode | undefined {
    const { tree } = this.#host
    if (path === undefined || path.length > MAX_LINE_FILE_BYTES) return undefined
    const names = path.split('/')
    const candidates = path.startsWith('/')
      ? [...names.keys(), names.length]
          .slice(0, MAX_MOUNT_DEPTH + 2)
          .map((n) => inodeBelow(tree, tree.get(ROOT_INO)!, names.slice(n).join('/')))
      : [inodeBelow(tree, from, path)]
    return candidates.find((found) => found && fits(found))
  }
}
