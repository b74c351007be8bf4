/** Repairs a file whose repacked chunk does not match the old ones, as bad memory on the author's machine could cause. */
import type { Clock } from '../../clock.js'
import { INO_HIGH, type ContentOp } from '../../log/ops.js'
import type { Replica } from '../../replica/replica.js'
import { writing } from '../../tree/clone-content.js'
import type { Repack } from '../../tree/repack-table.js'
import { unpacked } from '../../tree/repack.js'
import type { Outcome } from '../../tree/tree.js'
import type { Watchers } from '../../vfs/watchers.js'
import { pathsOfInodes } from '../affected-paths.js'

export interface RestoreSourcesHost {
  readonly replica: Replica
  readonly clock: Clock
  readonly keys: { readonly canWrite: boolean }
  readonly posix: { readonly watchers: Watchers; content(op: ContentOp): Outcome | Promise<Outcome> }
}

/**
 * Writes the old bytes back wherever the file refers to the new chunk. Returns a warning for the user, or undefined if
 * the file is busy and the call should be repeated.
 */
export async function restoreSources(host: RestoreSourcesHost, repack: Repack): Promise<string | undefined> {
  const { replica, clock, keys, posix } = host
  const { rows } = replica.tree
  const file = rows.get(repack.ino)
  if (file?.nlink && keys.canWrite) {
    if (file.pending || replica.localLog.isHeld) return undefined
    const wrong = rows.allExtents(file.ino).filter(({ chunk }) => chunk === repack.chunk)
    const ops = writing({
      ino: file.ino,
      size: file.size,
      base: () => file.version,
      extents: unpacked(wrong, repack.chunk, rows.repacks.sourcesOf(repack)),
      chunk: (num) => ({ ...rows.chunks.identity(num)!, num }),
      mtime: { sec: file.mtime, nsec: file.mtimeNs },
      ctime: clock.now(),
    })
    for (const op of ops) if ((await posix.content(op)) !== '') return undefined
    posix.watchers.tell(null, (watcher) => watcher.inodeChanged(file.ino, 0, 0))
  }
  const path = (await pathsOfInodes(replica, new Set([repack.ino])))[0]?.[1] ?? 'a deleted file'
  const author = rows.author(Math.floor(repack.op / INO_HIGH)) || replica.deviceName
  return (
    `${author} made a faulty copy of a part of ${path} while freeing space. dfs has kept the original data and puts ` +
    `it back, but previous versions and recent copies of that file may be wrong. Test the memory of ${author}`
  )
}
