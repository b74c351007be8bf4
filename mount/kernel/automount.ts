/**
 * Mounting on an autofs mount point, as for x-systemd.automount. Until the mount is complete, autofs blocks every access
 * to that path, except from the process group of its manager (Documentation/filesystems/autofs.rst). The mount helper
 * is in that group and the daemon is not, so the daemon mounts on a descriptor of the helper.
 */
import { constants, openSync, closeSync } from 'node:fs'
import { mountAt } from '../table.js'

/** Returns a path that reaches `dir` past autofs while this process lives, or undefined if `dir` does not need one. */
export async function pathPastAutofs(dir: string): Promise<string | undefined> {
  const isAutofs = async (): Promise<boolean> => (await mountAt(dir))?.type === 'autofs'
  if (process.platform !== 'linux' || process.geteuid!() !== 0 || !(await isAutofs())) return undefined
  const fd = openSync(dir, constants.O_RDONLY | constants.O_DIRECTORY)
  if (await isAutofs()) return `/proc/${process.pid}/fd/${fd}`
  // This process is not the helper, so opening the folder has triggered the mount.
  closeSync(fd)
  return undefined
}
