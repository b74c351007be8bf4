/**
 * Reapplies appends after a resync (lib/join/resync.ts). The device repeats the appends that only its former index had,
 * so that the lines of all devices end up in one file.
 */
import type { LocalChunk } from '../log/ops.js'
import { INO_HIGH, type ContentOp } from '../log/ops.js'
import { originOf } from '../log/origin.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'

/** An op of the former index, with its id there. */
export interface Append {
  id: number
  op: ContentOp
}

export interface ReapplyParts {
  /** The former tree, and the current one. */
  old: Tree
  now: Tree
  /** Id of an incarnation by its index in the former log. */
  incarnationId(index: number): Buffer
  /**
   * Other devices may have some of the appends already. They know incarnations that the former log does not, and one of
   * those may be a copy of this device. Or it is uncertain where the two histories of a log part.
   */
  mayHaveCopies: boolean
  /** Whether the op was recovered after a crash. If this store is a copy, the original has recovered the op too. */
  isRecovered(id: number): boolean
  /** Takes the appends that the file may have in other chunks, and returns those that it has not taken. */
  withoutDoubtful(appends: Append[]): Append[]
  /** Whether the other devices have an append with this origin, as far as the former logs tell. */
  isShared(origin: number): boolean
  /** A chunk of the former index, in the form that an op takes. */
  chunk(num: number): LocalChunk
  /** `isDone` returns whether an earlier run reapplied the append. `note` records that this run does. */
  isDone(id: number): boolean
  note(id: number, ino: number): void
  submit(op: ContentOp): void
}

/** Appends to `now` the data that was appended to `was`. The former index must still have its chunks. */
export function reapplyAppends(p: ReapplyParts, unshared: readonly Append[], was: Inode, now: Inode): void {
  const appends = withoutRepeats(p, unshared)
  const isDoubted = (id: number) => p.mayHaveCopies || p.isRecovered(id)
  const present = appends.some(({ id }) => isDoubted(id))
    ? countPresent(p, appends, was, now)
    : new Map<string, number>()
  const lacking = appends.filter(({ id, op }) => {
    if (p.isDone(id)) return false
    const key = keyOf(op)
    const count = present.get(key) ?? 0
    const isPresent = count > 0 && isDoubted(id)
    if (isPresent) present.set(key, count - 1)
    return !isPresent
  })
  for (const { id, op } of p.withoutDoubtful(lacking)) {
    // The note comes first: the op may be the last of its commit.
    p.note(id, now.ino)
    const again = originIn(p, { id, op })
    p.submit({
      ...op,
      ...(again && { again }),
      ino: now.ino,
      base: p.now.get(now.ino)!.version,
      chunks: op.chunks.map(({ h }) => p.chunk(p.old.rows.chunks.findByHash(h))),
    })
  }
}

/**
 * After an earlier resync, the former logs may have both an append and its repetition, of which a merge applied one.
 * Keeps one append of each origin, and none if the other devices have it.
 */
function withoutRepeats(p: ReapplyParts, appends: readonly Append[]): Append[] {
  const origins = new Set<number>()
  return appends.filter((append) => {
    const origin = originIn(p, append)
    if (origin === undefined) return true
    const isRepeat = origins.has(origin) || p.isShared(origin)
    origins.add(origin)
    return !isRepeat
  })
}

function originIn(p: ReapplyParts, { id, op }: Append): number | undefined {
  return originOf(op, id, p.incarnationId(Math.floor(id / INO_HIGH)))
}

/**
 * Counts, by first chunk, the appends that the current file already has. A copy of this device may have reapplied them,
 * or this device did before it was restored again. Programs can also append identical lines, so an append counts as
 * missing only if the former file had it more often.
 */
function countPresent(p: ReapplyParts, appends: readonly Append[], was: Inode, now: Inode): Map<string, number> {
  const keys = appends.map(({ op }) => keyOf(op))
  const count = (tree: Tree, ino: number) => {
    const found = new Map(keys.map((key) => [key, 0]))
    for (const e of tree.rows.allExtents(ino)) {
      const key = e.coff === 0 ? tree.rows.chunks.identity(e.chunk)!.h.toString('latin1') : ''
      if (found.has(key)) found.set(key, found.get(key)! + 1)
    }
    return found
  }
  const [before, present] = [count(p.old, was.ino), count(p.now, now.ino)]
  // Merging may have put an append into a copy beside the file, so `before` need not have it.
  const ours = new Map<string, number>()
  for (const { id, op } of appends) if (!p.isDone(id)) ours.set(keyOf(op), (ours.get(keyOf(op)) ?? 0) + 1)
  for (const [key, n] of present) present.set(key, n - Math.max(0, before.get(key)! - (ours.get(key) ?? 0)))
  return present
}

function keyOf(op: ContentOp): string {
  return op.chunks[0]?.h.toString('latin1') ?? ''
}
