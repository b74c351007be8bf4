/** Releases c1b247c and 2c43fe2 pinned inodes, in the table `pin`. Pins now belong to paths. */
import type { Sqlite } from '../util/sqlite.js'

/**
 * Calls `pinPathOf` for each pinned inode, and empties the table. Returns whether it had any rows. Finding a path needs
 * the drive's keys, so this runs when the drive is opened, and a resync carries the table until then.
 */
export function convertInodePins(sql: Sqlite, pinPathOf: (ino: number) => void): boolean {
  const inos = sql.prepare('SELECT ino FROM pin').pluck().all() as number[]
  if (inos.length === 0) return false
  for (const ino of inos) pinPathOf(ino)
  sql.exec('DELETE FROM pin')
  return true
}
