/**
 * The kernel's mount table, the only authority on where a file system is mounted: it can be unmounted or mounted over
 * without its daemon being asked. Reading the table accesses no mount. Source: proc(5), /proc/PID/mountinfo.
 */
import { promises as fs } from 'node:fs'
import { mountOf, unescape } from '../lib/util/mount-table.js'

export interface Mounted {
  id: number
  /** The id of the parent mount. For the mount at the process's root, this is a mount that the process cannot see. */
  parent: number
  /** major:minor, which is the same for all mounts of one file system. */
  device: string
  /** The folder of the file system that is mounted: '/', unless this is a bind mount of a subfolder. */
  root: string
  path: string
  /** The options of this mount, such as "rw" and "nosuid". */
  options: string[]
  /** For example, "fuse.dfs". */
  type: string
  isReadOnly: boolean
}

/** Returns all mounts that a process sees. Rejects if the process has exited or belongs to another user. */
export async function mounts(pid: number | 'self' = 'self'): Promise<Mounted[]> {
  return parseMountinfo(await fs.readFile(`/proc/${pid}/mountinfo`, 'utf8'))
}

export function parseMountinfo(text: string): Mounted[] {
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const fields = line.split(' ')
      // Any number of optional fields may precede the hyphen.
      const rest = fields.indexOf('-', 6)
      const options = fields[5].split(',')
      return {
        id: Number(fields[0]),
        parent: Number(fields[1]),
        device: fields[2],
        root: unescape(fields[3]),
        path: unescape(fields[4]),
        options,
        type: fields[rest + 1],
        isReadOnly: options.includes('ro') || (fields[rest + 3] ?? '').split(',').includes('ro'),
      }
    })
}

/** Returns the topmost mount at exactly `path`, if it is reachable. */
export async function mountAt(path: string): Promise<Mounted | undefined> {
  const found = mountOf(await mounts(), path)
  return found?.path === path ? found : undefined
}
