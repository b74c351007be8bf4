import { spawnSync } from 'node:child_process'
import { closeSync, constants, openSync } from 'node:fs'
import { fail } from '../errors.js'
import { orElse } from '../util/processes.js'

/**
 * Flushes the file system of the folder at an absolute path, or else of its parent. That is much faster than an fsync for
 * each file. Node lacks syncfs(2), so this runs sync(1), on Linux and if it is installed. Throws EIO.
 */
export function syncFileSystem(path: Buffer): void {
  if (process.platform !== 'linux') return
  const open = (folder: Buffer): number | undefined =>
    orElse(undefined, () => openSync(folder, constants.O_RDONLY | constants.O_DIRECTORY))
  const fd = open(path) ?? open(path.subarray(0, path.lastIndexOf('/') + 1))
  if (fd === undefined) return
  // An argument cannot carry a path that is not UTF-8.
  const { status, stderr } = spawnSync('sync', ['-f', '/dev/stdin'], { stdio: [fd, 'ignore', 'pipe'] })
  closeSync(fd)
  if (status) throw fail('EIO', `cannot write ${path.toString()} to its disk: ${stderr.toString().trim()}`)
}
