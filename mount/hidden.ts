/** Finds the files that a mount hides: the folder's own files, which are not in any drive or on any other device. */
import { promises as fs, type Dir } from 'node:fs'

import { fail } from '../lib/errors.js'
import { answered, canonicalDir } from '../lib/service/mountpoint.js'
import type { Hidden } from '../lib/client/mounting.js'
import { isWithin } from '../lib/util/mount-table.js'

const MAX_NAMES = 5
/** Counting stops at this number of files. */
const MAX_COUNT = 10_000
/** Every status searches for changed files, so it looks at no more entries than this. */
const MAX_SEARCHED = 2000

/** Files that desktops and file managers leave in folders, and that are not worth a warning. */
const OF_DESKTOPS =
  /^(\.DS_Store|\.localized|\._.*|\.directory|\.hidden|\.Trash(-\d+)?|\.fseventsd|\.Spotlight-V100|\.TemporaryItems|desktop\.ini|Thumbs\.db|lost\+found)$/i

/**
 * Lists a folder that was opened before it was mounted on, ignoring desktop files, and closes it. Read errors are
 * ignored.
 */
export async function filesIn(folder: Dir | undefined): Promise<Hidden> {
  const names: string[] = []
  let count = 0
  try {
    for await (const { name } of folder ?? []) {
      if (OF_DESKTOPS.test(name)) continue
      count++
      if (names.length < MAX_NAMES || name < names[MAX_NAMES - 1])
        names.splice(0, Infinity, ...[...names, name].sort().slice(0, MAX_NAMES))
      if (count === MAX_COUNT) break
    }
  } catch {
    // A failure only loses a warning.
  }
  return { names, count }
}

/** Counts the files below `root` that have changed since `sinceMs`, from the top down. Read errors are ignored. */
export async function countChangedFiles(root: string, sinceMs: number): Promise<number> {
  const folders = [Buffer.from(root)]
  let [searched, count] = [0, 0]
  for (const folder of folders) {
    for (const name of await fs.readdir(folder, 'buffer').catch(() => [])) {
      if (OF_DESKTOPS.test(name.toString())) continue
      if (++searched > MAX_SEARCHED) return count
      const path = Buffer.concat([folder, Buffer.from('/'), name])
      const stats = await fs.lstat(path).catch(() => undefined)
      if (stats?.isDirectory()) folders.push(path)
      else if (stats && (stats.isFile() || stats.isSymbolicLink()) && stats.ctimeMs >= sinceMs) count++
    }
  }
  return count
}

/**
 * Throws USAGE if a mount on `dir` (absolute, without symlinks) would hide the store at `path` or be inside it, because
 * the daemon would then deadlock. The paths are compared by inode, to see through symbolic links and bind mounts.
 * Neither has to exist yet.
 */
export async function refuseStore(dir: string, path: string): Promise<void> {
  const store = await canonicalDir(path)
  const [ofDir, ofStore] = await Promise.all([wayTo(dir), wayTo(store)])
  const [mountpoint, kept] = [ofDir[0], ofStore[0]]
  const isAbove = mountpoint !== undefined && ofStore.includes(mountpoint)
  const isInside = kept !== undefined && ofDir.includes(kept)
  if (isAbove || isInside || isWithin(store, dir) || isWithin(dir, store)) {
    throw fail(
      'USAGE',
      `${dir} ${isAbove || isWithin(store, dir) ? 'contains' : 'is inside'} the drive's store ${store}; mount on another folder`,
    )
  }
}

/** Returns the device and inode of `path` and each of its ancestors, nearest first. Missing ones are undefined. */
function wayTo(path: string): Promise<(string | undefined)[]> {
  const way = [path]
  for (let at = path; at !== '/';) way.push((at = at.slice(0, at.lastIndexOf('/')) || '/'))
  return Promise.all(way.map((at) => answered(fs.stat(at, { bigint: true }).then(({ dev, ino }) => `${dev}:${ino}`))))
}
