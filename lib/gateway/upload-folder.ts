/** The folder that holds unfinished resumable and multipart uploads. The last upload to end removes it. */
import type { DriveApi } from '../api.js'
import { isDfsError } from '../errors.js'
import { despiteRemovals } from './new-file.js'

export const FOLDER = '/.dfs-uploads'

/** Runs `create`, which makes an entry in FOLDER. Another upload may end and remove the folder at any moment. */
export async function inUploadFolder(drive: DriveApi, create: () => Promise<void>): Promise<void> {
  const makeFolder = (): Promise<void> => drive.mkdir(FOLDER, { recursive: true, mode: 0o700 })
  await makeFolder()
  await despiteRemovals(makeFolder, create)
}

export async function pruneUploadFolder(drive: DriveApi): Promise<void> {
  try {
    await drive.rm(FOLDER, { isEmptyDirectory: true })
  } catch (error) {
    if (!isDfsError(error, 'ENOTEMPTY') && !isDfsError(error, 'ENOENT')) throw error
  }
}
