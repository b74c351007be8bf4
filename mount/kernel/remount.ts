/** Changes the flags of an existing mount (read-only, nosuid, nodev, noexec) by mount(2) with MS_REMOUNT. */
import { fail } from '../../lib/errors.js'
import { canonicalDir } from '../../lib/service/mountpoint.js'
import { EBUSY, EPERM, errnoText } from '../errno.js'
import { native } from '../native/index.js'
import { mountAt } from '../table.js'

const MS_REMOUNT = 32,
  MS_NOATIME = 1024,
  MS_RELATIME = 1 << 21
/** The options that can be changed, with the flag that each sets or clears. */
const CHANGES: Readonly<Record<string, { flag: number; isOn: boolean }>> = {
  ro: { flag: 1, isOn: true },
  rw: { flag: 1, isOn: false },
  nosuid: { flag: 2, isOn: true },
  suid: { flag: 2, isOn: false },
  nodev: { flag: 4, isOn: true },
  dev: { flag: 4, isOn: false },
  noexec: { flag: 8, isOn: true },
  exec: { flag: 8, isOn: false },
}

export function canRemount(option: string): boolean {
  return Object.hasOwn(CHANGES, option)
}

/**
 * Applies `options` to the mount on `dir` and leaves its other options unchanged. The kernel enforces them, so the
 * daemon is not involved. Throws USAGE for an option that is fixed at mount time, and NOT_MOUNTED, MOUNTPOINT_BUSY,
 * MOUNT_DENIED or MOUNT_FAILED.
 */
export async function remount(dir: string, options: readonly string[]): Promise<void> {
  const path = await canonicalDir(dir)
  const settled = options.find((option) => !canRemount(option))
  if (settled !== undefined)
    throw fail(
      'USAGE',
      `mount option ${settled} cannot be changed while the drive is mounted; unmount it first: dfs unmount ${path}`,
    )
  const mount = await mountAt(path)
  if (mount?.type !== 'fuse.dfs') throw fail('NOT_MOUNTED', `no drive is mounted on ${path}`)
  let flags =
    (mount.options.includes('noatime') ? MS_NOATIME : 0) | (mount.options.includes('relatime') ? MS_RELATIME : 0)
  for (const option of [...mount.options, mount.isReadOnly ? 'ro' : 'rw', ...options]) {
    const change = CHANGES[option]
    if (change) flags = change.isOn ? flags | change.flag : flags & ~change.flag
  }
  const result = await native().mount('dfs', path, 'fuse.dfs', MS_REMOUNT | flags, '')
  if (result === -EBUSY)
    throw fail('MOUNTPOINT_BUSY', `programs have files open for writing in ${path}; close them first`)
  if (result === -EPERM)
    throw fail(
      'MOUNT_DENIED',
      `only root can change the options of the mount on ${path}; unmount it and mount it again instead: dfs unmount ${path}`,
    )
  if (result < 0) throw fail('MOUNT_FAILED', `cannot change the mount on ${path}: ${errnoText(-result)}`)
}
