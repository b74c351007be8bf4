/** What a mount hides: the folder's own files, which are in no drive and on no other device. */
import { promises as fs, type Dir } from 'node:fs'

import { fail } from '../lib/errors.js'
import { answered, canonicalDir } from '../lib/service/mountpoint.js'
import type { Hidden } from '../lib/client/mounting.js'
import { isWithin } from '../lib/util/mount-table.js'

const MAX_NAMES = 5
/** A folder with more is not read to its end. */
const MAX_COUNT = 10_000

/** Left behind in folders by desktops and file managers; nobody misses them. */
const OF_DESKTOPS =
  /^(\.DS_Store|\.localized|\._.*|\.directory|\.hidden|\.Trash(-\d+)?|\.fseventsd|\.Spotlight-V100|\.TemporaryItems|desktop\.ini|Thumbs\.db|lost\+found)$/i

/** What lies in a folder that was opened before it was mounted on, but for what desktops put there. Closes it. Nothing where it cannot be read. */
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
    // It is only a warning that is lost.
  }
  return { names, count }
}

/**
 * Throws USAGE if a mount on `dir` (absolute, without symlinks) would hide the store in `path`, or lie in it: the daemon would then wait for itself. Both are
 * compared by inode, so that symbolic links and bind mounts lead nobody astray. Either need not exist yet.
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
      `${dir} ${isAbove || isWithin(store, dir) ? 'holds' : 'lies in'} the drive's own store ${store}; mount on another folder`,
    )
  }
}

/** The identity of `path` and of each folder above it, the nearest first; undefined for what is not there. */
function wayTo(path: string): Promise<(string | undefined)[]> {
  const way = [path]
  for (let at = path; at !== '/';) way.push((at = at.slice(0, at.lastIndexOf('/')) || '/'))
  return Promise.all(way.map((at) => answered(fs.stat(at, { bigint: true }).then(({ dev, ino }) => `${dev}:${ino}`))))
}
