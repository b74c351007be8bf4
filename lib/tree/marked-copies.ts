/**
 * Conflict copies that a returning device makes (join/rebase.ts). To the merge they are ordinary new files, so a
 * reserved attribute, which programs do not see, marks them for `dfs conflicts` on every device.
 */
import { VALUE_OVERHEAD_BYTES } from '../seal/value.js'
import type { Database } from '../store/index/database.js'
import type { Inode } from './inode.js'
import type { Tree } from './tree.js'

/** Its value is empty. */
export const COPY_MARK = Buffer.from('dfs.conflict')

/** The files that have the mark. A rename ends the conflict and keeps the mark, so the caller checks the name. */
export function markedCopies(db: Pick<Database, 'sql'>, tree: Tree): Inode[] {
  const candidates = db.sql.prepare('SELECT DISTINCT ino FROM xattr WHERE length(name) = ? AND length(value) = ?')
  const inos = candidates.pluck().all(COPY_MARK.length + VALUE_OVERHEAD_BYTES, VALUE_OVERHEAD_BYTES) as number[]
  return inos.flatMap((ino) => {
    const inode = tree.get(ino)
    return inode && inode.nlink > 0 && tree.getXattr(inode, COPY_MARK) ? [inode] : []
  })
}
