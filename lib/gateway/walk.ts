/** Listing folders during a long walk, while others change the drive. */
import type { Dirent, DriveApi } from '../api.js'
import { isDfsError } from '../errors.js'

/** The entries of a folder; none if it was deleted or replaced by a file after the walk found it. */
export async function* entriesOf(drive: DriveApi, folder: Buffer): AsyncGenerator<Dirent> {
  try {
    yield* drive.opendir(folder)
  } catch (error) {
    if (!isDfsError(error, 'ENOENT') && !isDfsError(error, 'ENOTDIR')) throw error
  }
}
