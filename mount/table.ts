/**
 * The kernel's table of mounts, which alone decides where a file system is: anybody may take a mount away, or mount something
 * over it, without asking its daemon. Source: proc(5), /proc/PID/mountinfo. Reading it touches no mount.
 */
import { promises as fs } from 'node:fs'
import { mountOf, unescape } from '../lib/util/mount-table.js'

export interface Mounted {
  id: number
  /** The id of the mount below; of one that the process cannot see for what is mounted on its root. */
  parent: number
  /** major:minor: one file system, however many mounts it has. */
  device: string
  /** The folder of the file system that is seen here: '/' unless it is a bind mount of a part. */
  root: string
  path: string
  /** Of this mount, as "rw,nosuid". */
  options: string[]
  /** As "fuse.dfs". */
  type: string
  isReadOnly: boolean
}

/** All mounts that a process sees. Rejects where it has ended, or is another user's. */
export async function mounts(pid: number | 'self' = 'self'): Promise<Mounted[]> {
  return parseMountinfo(await fs.readFile(`/proc/${pid}/mountinfo`, 'utf8'))
}

export function parseMountinfo(text: string): Mounted[] {
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const fields = line.split(' ')
      // Any number of optional fields stands before the hyphen.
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

/** The uppermost mount on exactly `path`, if it can be reached. */
export async function mountAt(path: string): Promise<Mounted | undefined> {
  const found = mountOf(await mounts(), path)
  return found?.path === path ? found : undefined
}
