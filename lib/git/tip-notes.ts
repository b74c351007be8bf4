/** The notes in the index about displaced tips that have left no trace in the tree (ref-keeper.ts). */
import type { Database } from '../store/index/database.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { GitFolders, inodeBelow, type GitFolder } from './directories.js'
import { MAX_REF_DEPTH } from './limits.js'
import { formerPlace } from './pruned-objects.js'
import { PACKED_REFS } from './repository.js'

/** The tip that `file` has for the name in the folder `dir`. `key` and `name` are the sealed entry, in hex. */
export interface Note {
  file: number
  isPacked: boolean
  dir: number
  key: string
  name: string
}

/** A version that git has replaced, and the name that it had. */
export interface ReplacedVersion {
  readonly file: Inode
  readonly parent: number
  readonly name: Buffer
}

/** The numbers are inodes that need tidying and are not conflict copies. */
export function loadNotes(db: Database): (number | Note)[] {
  return JSON.parse(db.getMeta('git_tips') ?? '[]') as (number | Note)[]
}

export function nameIn(tree: Tree, note: Note): Buffer {
  return tree.openName(Buffer.from(note.key, 'hex'), Buffer.from(note.name, 'hex'))
}

/** The folder of the noted ref. Git removes it when it packs its last ref. */
export function folderOf(tree: Tree, folders: GitFolders, note: Note): GitFolder | undefined {
  const former = formerPlace(tree, folders, note.dir, MAX_REF_DEPTH)
  return folders.of(note.dir) ?? (former && { gitDir: former.gitDir, path: `${former.path}/` })
}

/** The versions to which only a note leads. A resync discards the notes, so it turns these into conflict copies. */
export function replacedVersions(db: Database, tree: Tree): ReplacedVersion[] {
  const folders = new GitFolders(tree)
  return loadNotes(db).flatMap((note) => {
    const file = typeof note === 'number' ? undefined : tree.get(note.file)
    if (typeof note === 'number' || !file?.isFile || file.nlink > 0) return []
    const gitDir = folderOf(tree, folders, note)?.gitDir
    if (!gitDir) return []
    if (note.isPacked) return { file, parent: gitDir.ino, name: Buffer.from(PACKED_REFS) }
    // A ref whose folder is gone becomes a branch at the top.
    const parent = folders.of(note.dir) ? note.dir : inodeBelow(tree, gitDir, 'refs/heads')?.ino
    return parent === undefined ? [] : { file, parent, name: nameIn(tree, note) }
  })
}
