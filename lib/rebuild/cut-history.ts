/** A version is computed from all later steps of the history, so the steps before a lost one would give wrong contents. */
import type { DamagedIndex } from './damaged-index.js'

export const HISTORY_TABLES = ['history', 'history_extent', 'history_fact', 'history_permission']

/** Gives up the steps that are no longer reliable, or with `isAll` every one. Returns whether there may have been any. */
export function cutHistory(index: DamagedIndex, isAll: boolean): boolean {
  const gaps = ['history', 'history_extent'].flatMap((table) => index.gaps.get(table) ?? [])
  // Without its former permissions, a version could admit new readers.
  const last = isAll || index.hasLost('history_permission') ? Infinity : Math.max(...gaps.map(({ to }) => to))
  if (last === -Infinity) return false
  const first = index.value('SELECT min(n) FROM history WHERE n > ?', last)
  const fromMs = first === undefined ? Date.now() : index.value('SELECT max(t) FROM history WHERE n <= ?', first)!
  const next =
    first ?? Math.max(index.value('SELECT max(n) + 1 FROM history') ?? 1, index.getMeta('history_first') ?? 1)
  index.run('DELETE FROM history WHERE n < ?', next)
  index.run('DELETE FROM history_extent WHERE n NOT IN (SELECT n FROM history)')
  if (index.getMeta('history_on') !== 1) return false
  index.setMeta('history_first', next)
  index.setMeta('history_from', Math.max(fromMs, index.getMeta('history_from') ?? 0))
  return true
}

/** Removes the steps of inodes that have no row, which could not be restored. */
export function dropLostSteps(index: DamagedIndex): void {
  index.run(
    'DELETE FROM history WHERE ino NOT IN (SELECT ino FROM inode UNION ALL SELECT ino FROM alias) OR (was != 0 AND was NOT IN (SELECT ino FROM inode UNION ALL SELECT ino FROM alias))',
  )
  index.run('DELETE FROM history_extent WHERE n NOT IN (SELECT n FROM history)')
}
