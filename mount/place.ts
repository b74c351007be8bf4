/** Finds out where a driver's file system is currently mounted, including in other mount namespaces. */
import { promises as fs } from 'node:fs'

import { fail } from '../lib/errors.js'
import type { Place } from '../lib/service/mounts.js'
import type { Copy } from '../lib/client/mounting.js'
import { mountOf } from '../lib/util/mount-table.js'
import { mounts, type Mounted } from './table.js'

/** `dir` is the original mount point, absolute and without symlinks. */
export async function placeOf(dir: string, device: string): Promise<Place> {
  const table = await mounts()
  const seen = mountOf(table, dir)
  if (seen?.path === dir && seen.device === device) return { state: 'here', isReadOnly: seen.isReadOnly }
  const isThere = table.some((mount) => mount.path === dir && mount.device === device && mount.root === '/')
  return isThere ? { state: 'covered', by: seen ? `${seen.type} on ${seen.path}` : 'another mount' } : { state: 'gone' }
}

/**
 * Whether umount(2) of `dir` would unmount this file system. Returns false if it is not mounted there. Throws
 * MOUNTPOINT_BUSY if another mount covers it, and would be unmounted instead.
 */
export async function canUnmount(dir: string, device: string): Promise<boolean> {
  const place = await placeOf(dir, device)
  if (place.state === 'covered')
    throw fail('MOUNTPOINT_BUSY', `the drive on ${dir} is hidden by another mount (${place.by}); unmount that first`)
  return place.state === 'here'
}

/**
 * Whether `dir` is the mount point of a drive for this process, and of `device` if that is given. The daemon may run in
 * another mount namespace.
 */
export async function isSeen(dir: string, device?: string): Promise<boolean> {
  const seen = mountOf(await mounts(), dir)
  return seen?.path === dir && seen.type === 'fuse.dfs' && (device === undefined || seen.device === device)
}

/**
 * Lists the mounts of the file system, including bind mounts and the copies in other mount namespaces (containers,
 * services). There is one for each path and namespace. Those of other users are omitted if /proc hides them.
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
    // An exiting process has no mount table, but another process in its namespace may have one.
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
