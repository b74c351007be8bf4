/** The parts that the shared drive and the local store have in common, and helpers that work on either. */
import { fail, type DfsErrorCode } from '../errors.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import { removeTree } from '../history/snapshots/remove-tree.js'
import type { Inode } from '../tree/inode.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { error } from '../vfs/paths.js'
import type { Posix, Result, Soon } from '../vfs/posix.js'

export const RENAME_NOREPLACE = 1

export interface Side {
  readonly tree: Tree
  readonly posix: Posix
  readonly files: Files
  readonly reader: ReadEngine
}

/** A name in the directory with the inode number `dir`. */
export interface Place {
  readonly dir: number
  readonly name: Buffer
}

export function inodeAt({ tree }: Pick<Side, 'tree'>, { dir, name }: Place): Inode | undefined {
  const parent = tree.get(dir)
  return parent?.isDir ? tree.get(tree.lookup(parent, name)) : undefined
}

/** Throws the error code of a failed call on the entry `name`. */
export async function must<T extends Inode | ''>(result: Soon<T | DfsErrorCode>, name: Buffer): Promise<T> {
  const outcome: Result<Inode> | Outcome = await result
  if (typeof outcome === 'string' && outcome !== '') throw error(outcome, name)
  return outcome as T
}

/** Renames an entry. Throws EEXIST instead of replacing another. */
export async function move({ posix }: Side, from: Place, to: Place): Promise<void> {
  await must(posix.rename(from.dir, from.name, to.dir, to.name, RENAME_NOREPLACE), to.name)
}

/** Deletes a folder with everything in it. Throws EINTR once `signal` is aborted. */
export async function removeFolder(side: Side, place: Place, signal?: AbortSignal): Promise<void> {
  await removeTree(side, place.dir, place.name, () => signal?.aborted === true)
  if (signal?.aborted) throw fail('EINTR', 'interrupted')
  announce(side, place)
}

/** Makes the mounts look the name up again. */
export function announce({ posix }: Side, { dir, name }: Place): void {
  posix.watchers.tell(null, (watcher) => watcher.entryChanged(dir, name))
}
