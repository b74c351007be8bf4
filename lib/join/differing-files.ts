/**
 * Keeps this device's versions when a repair replaces its tree (docs/reference/recovery.md#comparing-devices). They are copied into the
 * same folder as doubtful files. The versions of the other device stay at their paths.
 */
import {
  differingBuckets,
  digestTree,
  itemsOf,
  keysOnlyIn,
  parentOf,
  type DigestKeys,
} from '../maintenance/comparison/tree-digest.js'
import { folderFor, type DoubtfulFilesHost } from './doubtful-files.js'

/** A name in the former index. */
export interface FormerName {
  parent: number
  key: Buffer
}

/** Call it before anything is reapplied, because reapplied files get other inode numbers. */
export function differingNames(
  { old, replica }: Pick<DoubtfulFilesHost, 'old' | 'replica'>,
  keys: DigestKeys,
): FormerName[] {
  replica.tree.rows.flush()
  const [ours, theirs] = [digestTree(old.db.sql, keys), digestTree(replica.db.sql, keys)]
  return differingBuckets(ours.buckets, theirs.buckets)
    .flatMap((bucket) => keysOnlyIn(itemsOf(ours.items, bucket), itemsOf(theirs.items, bucket)))
    .map((key) => ({ parent: parentOf(ours, key)!, key }))
}

export function keepDifferingFiles(host: DoubtfulFilesHost, names: readonly FormerName[]): void {
  const { tree } = host.old
  const hasTarget = host.old.db.sql.prepare('SELECT 1 FROM symlink WHERE ino = ?')
  const dirs = new Map<number, number>()
  for (const { parent, key } of names) {
    const entry = tree.rows.named(parent, key)
    const was = entry && tree.get(entry.ino)
    // A symlink that has lost its target has nothing to save.
    if (!was || host.isCopied(was) || (was.isLink && hasTarget.get(was.ino) === undefined)) continue
    if (was.isDir) folderFor(host, was.ino, dirs)
    else host.copy(was, folderFor(host, parent, dirs), tree.openName(key, entry.name), entry.op)
  }
}
