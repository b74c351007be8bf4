/** Deletes the tree of a snapshot in batches, level by level. */
import { slicer } from '../../clock.js'
import type { Reason } from '../../log/facts.js'
import type { Tree } from '../../tree/tree.js'
import { entriesOf } from '../../tree/walk.js'
import type { Posix } from '../../vfs/posix.js'
import { allDone, batchesOf, checkOutcome } from './batches.js'
import type { Named } from './instant.js'

export interface RemoveHost {
  readonly tree: Tree
  readonly posix: Pick<Posix, 'lookup' | 'unlink'>
}

interface Entry extends Named {
  parent: number
}

/** Deletes the folder `name` in `parent`, if it exists. Stops early once `mustStop` returns true. */
export async function removeTree(
  { tree, posix }: RemoveHost,
  parent: number,
  name: Buffer,
  mustStop: () => boolean,
  reason: Reason = 'snapshot',
): Promise<void> {
  const pause = slicer()
  const unlink = async (entry: Entry, isDir: boolean): Promise<void> => {
    const outcome = await posix.unlink(entry.parent, entry.name, isDir, { reason })
    // Another device may be removing the same snapshot.
    if (outcome !== 'ENOENT') checkOutcome(outcome)
  }
  const inBatches = async (entries: Iterable<Entry>, handle: (entry: Entry) => Promise<unknown>): Promise<void> => {
    for (const batch of batchesOf(entries)) {
      if (mustStop()) return
      await allDone(batch.map(handle))
      await pause()
    }
  }
  const top = posix.lookup(parent, name)
  const levels: Entry[][] = typeof top === 'string' ? [] : [[{ parent, name, ino: top.ino }]]
  // The loop appends to `levels` while it iterates.
  for (const folders of levels) {
    const subfolders: Entry[] = []
    await inBatches(entriesIn(tree, folders), async (entry) =>
      tree.get(entry.ino)?.isDir ? subfolders.push(entry) : unlink(entry, false),
    )
    if (subfolders.length > 0) levels.push(subfolders)
  }
  for (const folders of levels.reverse()) await inBatches(folders, (folder) => unlink(folder, true))
}

function* entriesIn(tree: Tree, folders: readonly Entry[]): Generator<Entry> {
  for (const { ino } of folders) for (const entry of entriesOf(tree, ino)) yield { ...entry, parent: ino }
}
