/**
 * Whether a file system overwrites blocks in place. A copy-on-write file system (btrfs, ZFS, bcachefs, f2fs; XFS after
 * `cp --reflink`) needs free space to overwrite a file, so blocks reserved for a full disk (docs/reference/storage.md) are
 * useless there. On btrfs, copy-on-write can be turned off. Except on ext4 and tmpfs, no other process can read the
 * index while the daemon runs.
 */
import { existsSync, statfsSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { runProgramNow } from '../../util/start-program.js'

// Magic numbers of statfs(2).
const EXT = 0xef53
const TMPFS = 0x01021994
const BTRFS = 0x9123683e

export function overwritesInPlace(dir: string): boolean {
  const { type } = statfsSync(dir)
  return type === EXT || type === TMPFS
}

/**
 * On btrfs, sets the attribute C (chattr(1)), so that files created in the store `dir` from now on are overwritten in
 * place. btrfs keeps no checksums of such files, but dfs has its own for all content and for the index. Does
 * nothing if chattr is not available.
 */
export function overwriteInPlace(dir: string): void {
  if (statfsSync(dir).type !== BTRFS) return
  const dirs = [dir, join(dir, 'segments')].filter((d) => existsSync(d))
  runProgramNow('chattr', ['+C', ...dirs.map((one) => resolve(one))], { stdio: 'ignore' })
}
