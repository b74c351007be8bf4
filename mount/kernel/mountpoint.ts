/** The directory to mount on: what is there already, whether it lives, and who holds it. */
import { promises as fs } from 'node:fs'

import { fail } from '../../lib/errors.js'
import { canonicalDir } from '../../lib/service/mountpoint.js'
import { isFromDeadMount } from '../../lib/util/system-errors.js'
import { native } from '../native/index.js'
import { mounts } from '../table.js'
import { within } from '../../lib/util/wait.js'
import { mountOf } from '../../lib/util/mount-table.js'
import { abortDead, connectionOf } from './connection.js'
import { unmountAsUser } from './fusermount.js'
import { errnoText } from '../errno.js'

const MNT_FORCE = 1, MNT_DETACH = 2
/** A mount that does not answer stat(2) within this is taken as alive but stuck. */
const ANSWER_MS = 2000
/** File systems that others serve. A disk answers, however busy the machine is. */
const MAY_HANG = /^(fuse|nfs|cifs|smb|9p|ceph)/
/** As the table has it. */
const DFS_TYPE = 'fuse.dfs'

export interface Mountpoint {
  /** Resolved. */
  path: string
  /**
   * Takes away a dfs mount that covers the folder, and whose daemon died. Call it right before mounting: as soon as it is gone, programs
   * write into the bare folder, and what they write is in no drive.
   */
  uncover(): Promise<void>
  /** Present if there is such a mount: whether it lies on a folder, or on an autofs mount point. */
  deadOn?: 'folder' | 'autofs'
}

/** As mountpointOf, uncovered. */
export async function prepareMountpoint(dir: string): Promise<string> {
  const { path, uncover } = await mountpointOf(dir)
  await uncover()
  return path
}

/** Throws MOUNTPOINT_MISSING, or MOUNTPOINT_BUSY when `dir` is no directory or a dfs mount that lives. */
export async function mountpointOf(dir: string): Promise<Mountpoint> {
  for (let round = 0; round < 8; round++) { // dead mounts can lie on each other
    const path = await canonicalDir(dir)
    const table = await mounts()
    const around = mountOf(table, path)
    const mount = around?.path === path ? around : undefined
    const state = await look(path, MAY_HANG.test(around?.type ?? ''))
    if (state === 'dead') {
      if (around && !mount) throw fail('MOUNTPOINT_BUSY', `${path} is inside a stale mount on ${around.path}, whose daemon is no longer running; unmount that first`)
      if (mount && mount.type !== DFS_TYPE) {
        throw fail('MOUNTPOINT_BUSY', `${path} has a stale mount left by another program (${mount.type}); remove it with "umount ${path}"`)
      }
      const under = table.find((m) => m.id === mount?.parent && m.path === path)?.type
      if (under !== DFS_TYPE) return { path, uncover: () => clear(path), deadOn: under === 'autofs' ? 'autofs' : 'folder' }
      await clear(path)
      continue
    }
    if (state === 'stuck' && mount?.type === DFS_TYPE && (await abortDead(connectionOf(mount.device)))) continue
    if (mount?.type === DFS_TYPE) {
      throw fail('MOUNTPOINT_BUSY', `${path} is already a dfs mount point; unmount it with "dfs unmount ${path}"`)
    }
    if (state === 'missing') throw fail('MOUNTPOINT_MISSING', `${path} does not exist; create it with "mkdir -p ${path}"`)
    if (state === 'stuck') throw fail('MOUNTPOINT_BUSY', `${path} is a mount that is not responding; stop its daemon, or choose another folder`)
    if (state === 'other') throw fail('MOUNTPOINT_BUSY', `${path} is not a folder; choose a folder as the mount point`)
    return { path, uncover: () => Promise.resolve() }
  }
  throw fail('MOUNT_FAILED', `cannot remove the stale mounts on ${dir}; remove them with "umount -l ${dir}", or choose another folder`)
}

async function look(path: string, mayHang: boolean): Promise<'directory' | 'other' | 'missing' | 'dead' | 'stuck'> {
  // in the thread pool: it may be a mount of this very process. statfs first: the kernel answers stat from its cache, for years after the daemon died
  const stat = fs.statfs(path).then(() => fs.stat(path)).then(found => (found.isDirectory() ? 'directory' : 'other') as 'directory' | 'other', (error: NodeJS.ErrnoException) => {
    if (isFromDeadMount(error)) return 'dead' as const
    if (error.code === 'ENOENT' || error.code === 'ENOTDIR') return 'missing' as const
    if (error.code === 'EACCES') throw fail('MOUNT_DENIED', `no permission to access ${path}; choose a folder that you own`, error)
    throw fail('MOUNT_FAILED', `cannot access ${path}: ${error.code}`, error)
  })
  if (!mayHang) return stat
  return (await within(ANSWER_MS, stat)) ?? 'stuck'
}

async function clear(path: string): Promise<void> {
  if (process.geteuid!() !== 0) return unmountAsUser(path, true)
  const result = await native().unmount(path, MNT_FORCE | MNT_DETACH)
  if (result < 0) throw fail('MOUNT_FAILED', `cannot remove the stale mount at ${path}: ${errnoText(-result)}`)
}
