/** Long walks through folders of any depth, while others change the drive. */
import type { Dirent, DriveApi } from '../api.js'
import { isDfsError } from '../errors.js'
import { PathApi } from '../vfs/path-api.js'
import { isScoped } from './scoped-drive.js'

/** Resolving each of the longer paths would take time with the square of the depth. */
const LONG_PATH_BYTES = 1024

/**
 * The entries of a folder; none if it was deleted or replaced by a file after the walk found it. `ino` is the number
 * that it had then.
 */
export async function* entriesOf(drive: DriveApi, folder: Buffer, ino?: number): AsyncGenerator<Dirent> {
  // A confined drive has to check the path.
  if (ino !== undefined && folder.length > LONG_PATH_BYTES && drive instanceof PathApi && !isScoped(drive)) {
    const dir = drive.tree.get(ino)
    if (dir?.isDir) yield* drive.entriesIn(folder, dir)
    return
  }
  try {
    yield* drive.opendir(folder)
  } catch (error) {
    if (!isDfsError(error, 'ENOENT') && !isDfsError(error, 'ENOTDIR')) throw error
  }
}

/** One level of a walk. It yields the level below it instead of delegating to it, which would overflow the stack. */
export type Level<T> = AsyncGenerator<{ item: T } | { below: Level<T> }, void>

/** The items of a level and of those below it, depth first. */
export async function* depthFirst<T>(top: Level<T>): AsyncGenerator<T> {
  const open = [top]
  try {
    while (open.length > 0) {
      const { done, value } = await open.at(-1)!.next()
      if (done) open.pop()
      else if ('item' in value) yield value.item
      else open.push(value.below)
    }
  } finally {
    for (const level of open.reverse()) await level.return()
  }
}
