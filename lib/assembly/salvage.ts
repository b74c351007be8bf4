/**
 * Keeps what is safe of the records behind a damaged one, in the redo file or the intent ring: the files and folders
 * that these records create.
 *
 * Any other file may lack a change from the damaged record, and later changes would give it a state that it never had.
 * It stays as it was before, and is reported. The new files are closed to other users, because the damaged record may
 * have made their folder private.
 */
import type { LostWrites } from '../log/journaled-writes.js'
import type { Op, PlacedChunk } from '../log/ops.js'
import type { RedoDamage } from '../log/redo-tail.js'
import type { RedoRecord } from '../log/redo.js'
import { sealedLength } from '../seal/chunk.js'
import { ROOT_INO } from '../tree/inode.js'
import type { Outcome } from '../tree/tree.js'
import { TreeWriter } from '../tree/writer/tree-writer.js'
import { ChangedPaths } from '../vfs/changed-paths.js'
import { noteDamage, noteSkipped } from '../vfs/skipped-changes.js'
import type { Disk } from './disk.js'
import type { Metadata } from './metadata.js'

/** A wider gap is no damage: the index is much older than the redo file. */
const MAX_LOST_OPS = 10_000
const GROUP_AND_OTHERS = 0o077

/** Applies the ops that are safe, and adds the writes that are safe to `writes`. Returns the inodes that it has kept whole. */
export function salvage(
  parts: Disk & Metadata,
  { behind, incomplete }: Pick<RedoDamage, 'behind' | 'incomplete'>,
  writes: LostWrites,
): Set<number> {
  const { journal, replica, tree } = parts
  const paths = new ChangedPaths(tree)
  /** The inodes that have all their changes so far. */
  const whole = new Set<number>()
  const submit = (op: Op): Outcome => journal.redo(op, (...given) => replica.redo(...given)) as Outcome
  const redo = (op: Op): boolean => submit(op) === ''
  const report = (skipped: string[]): void => skipped.forEach((path) => noteSkipped(parts, path))

  const holds = (parent: number, name: Buffer, ino: number): boolean => {
    const dir = tree.get(parent)
    return dir !== undefined && dir.nlink > 0 && tree.lookup(dir, name) === ino
  }
  const isSafe = (op: Op): boolean => {
    if (op.type === 'create') return holds(op.parent, op.name, 0)
    if (!('ino' in op) || !whole.has(op.ino)) return false
    if (op.type === 'link') return holds(op.parent, op.name, 0)
    if ('parent' in op && !holds(op.parent, op.name, op.ino)) return false
    return op.type !== 'rename' || ((op.over === 0 || whole.has(op.over)) && holds(op.newParent, op.newName, op.over))
  }

  noteDamage(parts)
  for (const ino of incomplete) report(paths.of(ino))
  for (const record of behind) {
    if (record.firstOp - journal.nextOpCounter > MAX_LOST_OPS) break
    for (const [i, op] of record.ops.entries()) {
      // These ops change nothing. They keep the numbers of the later ones, by which they refer to each other.
      for (let n = record.firstOp + i - journal.nextOpCounter; n > 0; n--) redo({ type: 'close', ino: ROOT_INO })
      if (!isSafe(op) || !hasChunks(parts, op) || !redo(op)) {
        if (!isFlushOfIntactWrites(op, record, writes)) report(paths.ofSkipped(op))
        if (op.type === 'content') whole.delete(op.ino)
      } else if (op.type === 'create') whole.add(op.ino)
    }
    for (const covered of record.covered) if (whole.has(covered.ino)) writes.cover(covered)
    for (const write of record.writes) {
      if (whole.has(write.ino)) writes.add(write, record.number)
      else report(paths.of(write.ino))
    }
  }
  const writer = new TreeWriter(
    { tree, now: () => parts.clock.now(), newIno: () => journal.newIno(), submit },
    'recovery',
  )
  for (const inode of [...whole].map((ino) => tree.get(ino))) if (inode?.nlink) writer.close(inode, GROUP_AND_OTHERS)
  return whole
}

/** Skipping such an op loses nothing, because the writes are recovered from their own records. */
function isFlushOfIntactWrites(op: Op, { covered }: RedoRecord, writes: LostWrites): boolean {
  return op.type === 'content' && covered.some((one) => one.ino === op.ino && writes.endsWith(one, op.ctime))
}

/** A copy of a store in use may lack the end of a segment. */
export function hasChunks({ store }: Disk, op: Op): boolean {
  const chunks = op.type === 'content' ? (op.chunks as PlacedChunk[]) : []
  return chunks.every(({ seg, off, len }) => seg === 0 || store.holds(seg, off, sealedLength(len)))
}
