/** The entries that dfs and file managers keep for themselves. The web page leaves them out (page/listing.ts). */
import { TEMPORARY } from '../tree/system-folder.js'
import { nameOf } from './address.js'
import { FOLDER as UPLOADS } from './upload-folder.js'

/** Whether the last name of an absolute path is an unfinished upload or copy, or the trash of a file manager. */
export function isHiddenEntry(path: Buffer): boolean {
  const slash = path.indexOf('/', 1)
  return isHiddenName(nameOf(path), slash === path.lastIndexOf('/') ? path.subarray(1, slash) : undefined)
}

/** As `isHiddenEntry`. `topFolder` is the name of the entry's folder, if that is in the root. */
export function isHiddenName(entry: Buffer, topFolder: Buffer | undefined): boolean {
  const name = entry.toString('latin1')
  const isCan = /^\.Trash-\d+$/.test(name) || (topFolder?.toString('latin1') === '.Trash' && /^\d+$/.test(name))
  return isCan || name.startsWith(TEMPORARY) || `/${name}` === UPLOADS
}
