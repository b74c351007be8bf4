/**
 * The kernel's table of mounts, and which of them a path lies on.
 *
 * Paths are bytes, held as Latin-1 text: so they compare and split as text does, and names that are not UTF-8 stay whole.
 * Source: proc(5), /proc/PID/mountinfo.
 */
import { promises as fs } from 'node:fs'

export interface Mount {
  id: number
  /** The mount that this one lies on. */
  parent: number
  /** As stat(2) gives it for the files there. */
  device: number
  /** What of the file system is shown: '/', or the folder that a bind mount is of. */
  root: string
  /** The mount point. */
  path: string
  /** As "fuse.dfs". */
  type: string
}

/** Undefined where the system has no such table (macOS). */
export async function readMountTable(): Promise<Mount[] | undefined> {
  try {
    return parseMountTable(await fs.readFile('/proc/self/mountinfo', 'latin1'))
  } catch {
    return undefined
  }
}

export function parseMountTable(text: string): Mount[] {
  return text
    .split('\n')
    .filter(Boolean)
    .map((line) => {
      const fields = line.split(' ')
      const [major, minor] = fields[2].split(':').map(Number) as [number, number]
      return {
        id: Number(fields[0]),
        parent: Number(fields[1]),
        device: deviceNumber(major, minor),
        root: unescape(fields[3]),
        path: unescape(fields[4]),
        type: fields[fields.indexOf('-', 6) + 1],
      }
    })
}

/** Which mount the kernel reaches at `path`, which is absolute and without symlinks. Undefined in a table without '/'. */
export function mountOf<M extends Pick<Mount, 'id' | 'parent' | 'path'>>(
  table: readonly M[],
  path: string,
): M | undefined {
  // What lies on no mount of the table is what a process sees first.
  const known = new Set(table.map((mount) => mount.id))
  let at: M | undefined
  // A table that changed while it was read may repeat an id, which would otherwise lead in a circle.
  const passed = new Set<M>()
  let candidates = table.filter((mount) => mount.parent === mount.id || !known.has(mount.parent))
  for (;;) {
    // On its way the kernel meets the shortest mount point first: what lies below another mount is hidden.
    let next: M | undefined
    for (const mount of candidates)
      if (isWithin(path, mount.path) && (!next || mount.path.length < next.path.length)) next = mount
    if (!next) return at
    at = next
    passed.add(at)
    candidates = table.filter((mount) => mount.parent === at!.id && mount.id !== at!.id && !passed.has(mount))
  }
}

/** Whether `path` is `directory`, or below it. */
export function isWithin(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory === '/' ? '/' : `${directory}/`)
}

/** As makedev(3) puts it together. */
export function deviceNumber(major: number, minor: number): number {
  return (minor & 0xff) + (major & 0xfff) * 0x100 + (minor - (minor & 0xff)) * 0x1000
}

/** Blanks and the like are written as octal. */
export function unescape(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)))
}
