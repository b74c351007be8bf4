/** Finds out whether a local path leads into a mounted drive, where other members can change what it refers to. */
import { readFileSync, readlinkSync, statfsSync, statSync } from 'node:fs'
import { posix } from 'node:path'
import { fail } from '../errors.js'
import { mountOf, parseMountTable, type Mount } from './mount-table.js'
import { orElse } from './processes.js'

export const DFS_TYPE = 'fuse.dfs'
/** As in the kernel. */
const MAX_SYMLINKS = 40
const FUSE_SUPER_MAGIC = 0x65735546
/** The current folder, even if it has no path. */
const CURRENT_FOLDER = '/proc/self/cwd'

/**
 * The mount that each step of `path` reaches. Symlinks are followed only outside of drives, so this never touches a drive,
 * which may not respond.
 */
export function mountsAlong(table: readonly Mount[], path: string | Buffer): (Mount | undefined)[] {
  const linkAt = (at: string): string | undefined =>
    orElse(undefined, () => readlinkSync(Buffer.from(at, 'latin1'), 'latin1'))
  const text = Buffer.from(path).toString('latin1')
  const names = text.split('/')
  const mounts: (Mount | undefined)[] = []
  let at = text.startsWith('/') ? '/' : (linkAt(CURRENT_FOLDER) ?? '/')
  for (let links = 0; names.length > 0 && links <= MAX_SYMLINKS;) {
    at = posix.join(at, names.shift()!)
    const mount = mountOf(table, at)
    mounts.push(mount)
    const target = mount?.type === DFS_TYPE ? undefined : linkAt(at)
    if (target === undefined) continue
    links++
    at = target.startsWith('/') ? '/' : posix.dirname(at)
    names.unshift(...target.split('/'))
  }
  return mounts
}

export function currentMounts(): Mount[] {
  return orElse([], () => parseMountTable(readFileSync('/proc/self/mountinfo', 'latin1')))
}

/** Whether any step of `path` would be in a drive that is mounted on `dir`, which is absolute and has no symlinks. */
export function leadsThrough(path: string, dir: string): boolean {
  const table = currentMounts()
  const at = Buffer.from(dir).toString('latin1')
  const parent = mountOf(table, at)?.id ?? 0
  const planned: Mount = { id: -1, parent, device: 0, root: '/', path: at, type: DFS_TYPE }
  return mountsAlong([planned, ...table], path).includes(planned)
}

/**
 * Whether any step of `path` is in a drive or in a bind mount of one, even if a symlink there leads out again. A drive is
 * about to be mounted on `mountDir`.
 */
export function leadsIntoDrive(path: string, mountDir?: string): boolean {
  if (mountDir !== undefined && leadsThrough(path, mountDir)) return true
  const table = currentMounts()
  const mounts = mountsAlong(table, path)
  if (mounts.some((mount) => mount?.type === DFS_TYPE)) return true
  // A mount that was detached is no longer in the table, but a current folder or a link in /proc still reaches it.
  const start = path.startsWith('/') ? path : CURRENT_FOLDER
  if (path.startsWith('/') && !mounts.some((mount) => mount?.type === 'proc')) return false
  for (let at = start; at !== '/'; at = posix.dirname(at)) if (isOnDrive(table, at)) return true
  return false
}

/**
 * Makes the path in the variable `name` absolute. Throws USAGE if it is relative and leads into a drive: the variable was
 * probably not set with this folder in mind.
 */
export function settingPath(name: string, path: string, cwd: string): string {
  const absolute = posix.resolve(cwd, path)
  if (!posix.isAbsolute(path) && leadsIntoDrive(absolute))
    throw fail('USAGE', `${name} is a relative path that leads into a drive; set it to an absolute path`)
  return absolute
}

/** A FUSE file system that is not in the table counts as a drive, because nothing tells what it is. */
function isOnDrive(table: readonly Mount[], path: string): boolean {
  return orElse(false, () => {
    const { dev } = statSync(path)
    const mount = table.find(({ device }) => device === dev)
    return mount ? mount.type === DFS_TYPE : statfsSync(path).type === FUSE_SUPER_MAGIC
  })
}
