/** Describes local folders for `dfs local`, `dfs status` and `dfs discard`. */
import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { DriveApi, LocalFolder, LocalStatus, Path } from '../lib/api.js'
import { LOCAL_STORE } from '../lib/local/store-names.js'
import { plural } from '../lib/status/wording.js'
import type { Config } from '../lib/config.js'
import { formatBytes } from './output.js'

/** `dfs local` lists all of them. */
const MAX_NAMED_FOLDERS = 20

export function sizeText({ files, bytes }: { files: number; bytes: number }): string {
  return `${plural(files, 'file')}, ${formatBytes(bytes)}`
}

/** Names the largest of the folders. */
export function foldersText(folders: readonly LocalFolder[]): string {
  const largest = folders.toSorted((a, b) => b.bytes - a.bytes).slice(0, MAX_NAMED_FOLDERS)
  const names = largest.map((folder) => `${folder.path.toString()} (${sizeText(folder)})`).join(', ')
  const rest = folders.length - largest.length
  return `the local ${folders.length > 1 ? 'folders' : 'folder'} ${names}${rest > 0 ? ` and ${rest} more` : ''}`
}

export function localText(local: LocalStatus): string {
  const orphans = local.orphans > 0 ? `; ${local.orphans} orphaned, see \`dfs local\`` : ''
  return `${plural(local.folders, 'folder')} (${sizeText(local)}) with no second copy, history or backup${orphans}`
}

/** A path from the drive's root in normal form, as latin1 so that any bytes can be compared. */
export function comparable(path: Path): string {
  return posix.resolve('/', Buffer.from(path).toString('latin1'))
}

/** Explains that `path` is in a local folder, which the shared drive knows nothing about. Undefined if it is not. */
export async function whyUnseen(
  { config }: { config: Config },
  drive: DriveApi,
  path: Path,
): Promise<string | undefined> {
  if (config.node || !existsSync(join(config.store, LOCAL_STORE))) return undefined
  // The store of the local folders may be damaged, which must not keep a command from the shared drive.
  const folder = await drive.localFolderAt(path).catch(() => undefined)
  return folder && `${folder} is a local folder, which only this device's mounts show; see dfs local`
}
