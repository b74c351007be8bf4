/**
 * Whether a file system changes a block where it is. One that copies on write (btrfs, ZFS, bcachefs, f2fs; XFS after
 * `cp --reflink`) needs free space to overwrite a file, so that blocks which are kept back for a full disk
 * (docs/storage.md) are worth nothing there. btrfs can be told not to.
 */
import { execFileSync } from 'node:child_process'
import { existsSync, statfsSync } from 'node:fs'
import { join } from 'node:path'

// Magic numbers of statfs(2).
const EXT = 0xef53
const TMPFS = 0x01021994
const BTRFS = 0x9123683e

export function overwritesInPlace(dir: string): boolean {
  const { type } = statfsSync(dir)
  return type === EXT || type === TMPFS
}

/**
 * On btrfs: files that are made in the store `dir` from here on are overwritten in place, by the attribute C (chattr(1)).
 * btrfs has no checksums of them then; dfs has its own of all content, and SQLite of its log. Whoever has no chattr
 * goes on without.
 */
export function overwriteInPlace(dir: string): void {
  if (statfsSync(dir).type !== BTRFS) return
  const dirs = [dir, join(dir, 'segments')].filter((d) => existsSync(d))
  try {
    execFileSync('chattr', ['+C', ...dirs], { stdio: 'ignore' })
  } catch {
    /* not installed, or not allowed */
  }
}
