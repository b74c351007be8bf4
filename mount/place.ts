/** Where the kernel has a file system that a driver has mounted, and who else has it mounted. */
import { promises as fs } from 'node:fs'

import { fail } from '../lib/errors.js'
import type { Place } from '../lib/service/mounts.js'
import type { Copy } from '../lib/client/mounting.js'
import { mountOf } from '../lib/util/mount-table.js'
import { mounts, type Mounted } from './table.js'

/** `dir` as it was mounted, absolute and without symlinks. */
export async function placeOf(dir: string, device: string): Promise<Place> {
  const table = await mounts()
  const seen = mountOf(table, dir)
  if (seen?.path === dir && seen.device === device) return { state: 'here', isReadOnly: seen.isReadOnly }
  const isThere = table.some((mount) => mount.path === dir && mount.device === device && mount.root === '/')
  return isThere ? { state: 'covered', by: seen ? `${seen.type} on ${seen.path}` : 'another mount' } : { state: 'gone' }
}

/**
 * Whether umount(2) of `dir` takes this file system away. False: it is not mounted there. Throws MOUNTPOINT_BUSY where it would take
 * another, which lies above.
 */
export async function canUnmount(dir: string, device: string): Promise<boolean> {
  const place = await placeOf(dir, device)
  if (place.state === 'covered')
    throw fail('MOUNTPOINT_BUSY', `the drive on ${dir} is hidden by another mount (${place.by}); unmount that first`)
  return place.state === 'here'
}

/** Whether who opens `dir` here comes into a drive, that of `device` if it is given: a daemon may run in other mounts than we do. */
export async function isSeen(dir: string, device?: string): Promise<boolean> {
  const seen = mountOf(await mounts(), dir)
  return seen?.path === dir && seen.type === 'fuse.dfs' && (device === undefined || seen.device === device)
}

/**
 * Where else the file system is mounted: bind mounts, and the copies that other mount namespaces (containers, services) have.
 * One for each path and namespace. Those of other users are left out where /proc hides them.
 */
export async function copiesOf(device: string): Promise<Copy[]> {
  const own = await namespaceOf('self')
  const seen = new Set([own])
  const has = (table: readonly Mounted[]) => table.filter((mount) => mount.device === device)
  const copies: Copy[] = has(await mounts()).map(({ path }) => ({ path }))
  const pids = (await fs.readdir('/proc'))
    .filter((name) => /^\d+$/.test(name))
    .map(Number)
    .sort((a, b) => a - b)
  for (const pid of pids) {
    const namespace = await namespaceOf(pid)
    if (namespace === undefined || seen.has(namespace)) continue
    const table = await mounts(pid).catch(() => undefined)
    // A process that is ending has none; another of its namespace may.
    if (table === undefined) continue
    seen.add(namespace)
    const command = (await fs.readFile(`/proc/${pid}/comm`, 'utf8').catch(() => '?')).trim()
    copies.push(...has(table).map(({ path }) => ({ path, pid, command })))
  }
  return copies
}

function namespaceOf(pid: number | 'self'): Promise<string | undefined> {
  return fs.readlink(`/proc/${pid}/ns/mnt`).catch(() => undefined)
}
