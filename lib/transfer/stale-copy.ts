/**
 * Tells why a plain copy is newer than its file in the drive: either somebody has edited the copy, or the drive has gone
 * back to an older version. Only the exit code depends on the answer. The copy is kept in both cases.
 */
import { lstatSync } from 'node:fs'
import type { Path, Stats } from '../api.js'
import { orElse } from '../util/processes.js'
import type { Skip } from './pairs.js'

export const STALE: Skip = {
  reason: 'differs',
  text: 'the drive has an older version than the copy; to get that version, delete the copy and run the command again',
}

/** Whether the local file at `copy` seems not to have been edited since it was copied. */
export function isUnedited(copy: Path, original: Stats): boolean {
  const stats = orElse(undefined, () => lstatSync(copy))
  if (!stats) return false
  const { birthtimeMs, mtimeMs, ctimeMs } = stats
  // A copy has the time of its original, which precedes its own creation. Some file systems do not record that.
  return birthtimeMs > 0 && mtimeMs <= ctimeMs ? mtimeMs < birthtimeMs : original.ctimeMs > ctimeMs
}

/** Stricter than `isUnedited`: false if the file system cannot tell. */
export function isPlainCopy(path: Path): boolean {
  const stats = orElse(undefined, () => lstatSync(path))
  return stats !== undefined && stats.isFile() && stats.mtimeMs < stats.birthtimeMs
}
