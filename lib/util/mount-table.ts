/**
 * Reads the kernel's mount table, and finds the mount that contains a path.
 *
 * Paths are bytes, held as Latin-1 strings. They can be compared and split like text, and names that are not UTF-8 stay
 * intact. Source: proc(5), /proc/PID/mountinfo.
 */
import { promises as fs } from 'node:fs'
import { posix } from 'node:path'

export interface Mount {
  id: number
  /** The id of the parent mount. */
  parent: number
  /** The device number that stat(2) reports for files on this mount. */
  device: number
  /** The folder of the file system that is mounted: '/', or the source of a bind mount. */
  root: string
  /** The mount point. */
  path: string
  /** For example, "fuse.dfs". */
  type: string
  /** For example, "/dev/sda1". */
  source?: string
  /** The options of the file system, such as "user_id=0". */
  options?: string[]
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
        source: unescape(fields[fields.indexOf('-', 6) + 2] ?? ''),
        options: fields[fields.indexOf('-', 6) + 3]?.split(','),
      }
    })
}

/**
 * Returns the mount that the kernel reaches at `path`, which must be absolute and without symlinks. Undefined if the
 * table has no mount at '/'.
 */
export function mountOf<M extends Pick<Mount, 'id' | 'parent' | 'path'>>(
  table: readonly M[],
  path: string,
): M | undefined {
  // The walk starts at the mounts that have no parent in the table.
  const known = new Set(table.map((mount) => mount.id))
  let at: M | undefined
  // A table that changed while it was read may repeat an id, which would otherwise cause an endless loop.
  const passed = new Set<M>()
  let candidates = table.filter((mount) => mount.parent === mount.id || !known.has(mount.parent))
  for (;;) {
    // A path walk reaches the shortest mount point first, and that mount hides the ones beneath it.
    let next: M | undefined
    for (const mount of candidates)
      if (isWithin(path, mount.path) && (!next || mount.path.length < next.path.length)) next = mount
    if (!next) return at
    at = next
    passed.add(at)
    candidates = table.filter((mount) => mount.parent === at!.id && mount.id !== at!.id && !passed.has(mount))
  }
}

/** `path`, and the other paths at which bind mounts show the same file. */
export function aliasesOf(table: readonly Mount[], path: string): string[] {
  const own = mountOf(table, path)
  if (!own) return [path]
  const inside = posix.resolve(own.root, posix.relative(own.path, path))
  const others = table.flatMap((mount) => {
    if (mount === own || mount.device !== own.device || !isWithin(inside, mount.root)) return []
    const alias = posix.resolve(mount.path, posix.relative(mount.root, inside))
    return mountOf(table, alias) === mount ? alias : []
  })
  return [path, ...others]
}

/** Whether `path` is `directory`, or below it. */
export function isWithin(path: string, directory: string): boolean {
  return path === directory || path.startsWith(directory === '/' ? '/' : `${directory}/`)
}

/** Combines the numbers as makedev(3) does. */
export function deviceNumber(major: number, minor: number): number {
  return (minor & 0xff) + (major & 0xfff) * 0x100 + (minor - (minor & 0xff)) * 0x1000
}

export function minorOf(device: number): number {
  return (device % 0x100) + Math.floor(device / 0x100000) * 0x100
}

/** Decodes the octal escapes that the table uses for spaces and similar characters. */
export function unescape(text: string): string {
  return text.replace(/\\([0-7]{3})/g, (_, octal: string) => String.fromCharCode(parseInt(octal, 8)))
}
