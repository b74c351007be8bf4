/** Looks at local folders without a mount. */
import type { DriveApi } from '../../lib/api.js'
import type { Drive } from '../../lib/drive.js'

export async function localPaths(drive: Pick<DriveApi, 'localFolders'>): Promise<string[]> {
  const { folders } = await drive.localFolders()
  return folders.map(({ path, isOrphaned }) => `${path.toString()}${isOrphaned ? ' orphaned' : ''}`)
}

/** The text of the file `name` in the local folder at `path`. */
export async function readLocal(drive: Drive, path: string, name: string): Promise<string> {
  const { local, anchors } = drive.local.opened!
  const anchor = (await anchors.list()).find((one) => one.path.toString() === path)!
  return local.fs.readFile(`${local.tree.dirPath(local.tree.get(anchor.ino)!)}/${name}`, 'utf8')
}
