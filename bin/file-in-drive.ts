/** Finds out whether standard input or output has been redirected to a file in the drive. */
import { fstatSync } from 'node:fs'
import { currentMounts, DFS_TYPE } from '../lib/util/in-drive.js'
import { orElse } from '../lib/util/processes.js'
import type { Context } from './context.js'

/** Goes by the device number, so symlinks and bind mounts make no difference. Other drives do not count. */
export async function isFileInDrive(context: Context, fd: number): Promise<boolean> {
  const stats = orElse(undefined, () => fstatSync(fd))
  if (!stats?.isFile()) return false
  const mounts = currentMounts().filter(({ type, device }) => type === DFS_TYPE && device === stats.dev)
  if (mounts.length === 0) return false
  const dirs = (await (await context.daemon())?.mountpoints()) ?? []
  return mounts.some(({ path }) => dirs.includes(Buffer.from(path, 'latin1').toString()))
}
