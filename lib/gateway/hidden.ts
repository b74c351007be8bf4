/** The entries that dfs and file managers keep for themselves. The web page leaves them out (page/listing.ts). */
import { TEMPORARY } from '../tree/system-folder.js'
import { nameOf } from './address.js'
import { FOLDER as UPLOADS } from './upload-folder.js'

/** Whether the last name of an absolute path is an unfinished upload or copy, or the trash of a file manager. */
export function isHiddenEntry(path: Buffer): boolean {
  const name = nameOf(path).toString('latin1')
  const isCan = /^\.Trash-\d+$/.test(name) || /^\/\.Trash\/\d+$/.test(path.toString('latin1'))
  return isCan || name.startsWith(TEMPORARY) || `/${name}` === UPLOADS
}
