/**
 * Reorders independent entries without reapplying them. The tree stays the same, except for the times of directories,
 * which are set by the last change of a name. footprints.ts explains why.
 */
import type { Op } from '../../log/ops.js'
import type { Rows } from '../../tree/rows.js'
import type { Stamp, UndoRecord } from '../../tree/undo-record.js'
import { inodesOf, isPlain, visit, visitReads, type Names, type Reads } from './footprints.js'
import type { PlacedEntry } from './unstable-entries.js'

export interface CommuteParts {
  rows: Rows
  names: Names
  opsOf(e: PlacedEntry): readonly Op[]
  /** Undefined if the entry was applied before a restart. */
  readsOf(e: PlacedEntry): Reads | undefined
  recordsOf(e: PlacedEntry): UndoRecord[]
}

/**
 * Moves entries from the order `was` to the order `now`. The entries `after` follow in both orders. Returns the undo
 * records that changed. If some entries depend on each other, returns undefined and changes nothing.
 */
export function commute(
  was: readonly PlacedEntry[],
  now: readonly PlacedEntry[],
  after: readonly PlacedEntry[],
  parts: CommuteParts,
): Map<PlacedEntry, UndoRecord[]> | undefined {
  const records = new Map(was.map((e) => [e, parts.recordsOf(e)]))
  if (!areApart(was, now, records, parts)) return undefined
  return restamp(was, now, after, records, parts)
}

function areApart(
  was: readonly PlacedEntry[],
  now: readonly PlacedEntry[],
  records: ReadonlyMap<PlacedEntry, UndoRecord[]>,
  { rows, names, opsOf, readsOf }: CommuteParts,
): boolean {
  const at = new Map(was.map((e, i) => [e, i]))
  // For each inode or name: the highest old position among the entries that have touched it so far in the new order.
  const [whole, within, named] = [new Map<number, number>(), new Map<number, number>(), new Map<number, number>()]
  let apart = true
  for (const e of now) {
    const i = at.get(e)!
    const meets = (map: Map<number, number>, thing: number) => {
      if ((map.get(thing) ?? -1) > i) apart = false
    }
    const note = (map: Map<number, number>, thing: number) => {
      if ((map.get(thing) ?? -1) < i) map.set(thing, i)
    }
    const visitor = {
      inode: (ino: number) => {
        meets(whole, ino)
        meets(within, ino)
        note(whole, ino)
      },
      within: (dir: number) => {
        meets(whole, dir)
        note(within, dir)
      },
      name: (key: Buffer) => {
        const k = key.readUIntLE(0, 6)
        meets(named, k)
        note(named, k)
      },
    }
    const ops = opsOf(e)
    const reads = readsOf(e)
    if (!reads) return false
    visitReads(reads, visitor)
    for (let n = 0; n < ops.length; n++) {
      const op = ops[n]
      const record = records.get(e)![n]
      if (names.movesDirectory(op) || !isPlain(op, record, names)) return false
      if (rows.conflicts.size > 0) {
        for (const ino of inodesOf(op)) {
          if (rows.conflicts.has(rows.resolve(ino)) || rows.conflictsOf(rows.resolve(ino))) return false
        }
      }
      visit(op, record, names, visitor)
      if (!apart) return false
    }
  }
  return true
}

interface Step {
  of: PlacedEntry
  image: { old: Stamp }
}

/**
 * Corrects the directory times for the new order. The undo record of a name change holds the directory's previous
 * times. If anything else depends on these times, returns undefined and changes nothing.
 */
function restamp(
  was: readonly PlacedEntry[],
  now: readonly PlacedEntry[],
  after: readonly PlacedEntry[],
  records: Map<PlacedEntry, UndoRecord[]>,
  { rows, names, opsOf, recordsOf }: CommuteParts,
): Map<PlacedEntry, UndoRecord[]> | undefined {
  const steps = new Map<number, Step[]>()
  for (const e of was) {
    for (const { ino, image } of stampsIn(records.get(e)!)) {
      steps.set(ino, [...(steps.get(ino) ?? []), { of: e, image }])
    }
  }
  const next = new Map<number, Step>()
  const changed = new Map<PlacedEntry, UndoRecord[]>()
  for (const e of after) {
    if (next.size === steps.size) break
    const theirs = recordsOf(e)
    for (let n = 0; n < theirs.length; n++) {
      for (const image of theirs[n]) {
        if ((image.t !== 'names' && image.t !== 'inode') || !steps.has(image.ino) || next.has(image.ino)) continue
        // Such a change may have left the times as it found them, instead of setting them.
        if (image.t === 'inode' || !isPlain(opsOf(e)[n], theirs[n], names)) return undefined
        next.set(image.ino, { of: e, image })
        changed.set(e, theirs)
      }
    }
  }
  const place = new Map(now.map((e, i) => [e, i]))
  for (const [ino, list] of steps) {
    const dir = rows.get(ino)
    const last =
      next.get(ino)?.image.old ??
      (dir && { mtime: dir.mtime, mtimeNs: dir.mtimeNs, ctime: dir.ctime, ctimeNs: dir.ctimeNs })
    if (!last) continue
    const made = list.map((step, i) => ({ ...step, sets: list[i + 1]?.image.old ?? last }))
    let before = list[0].image.old
    for (const step of made.sort((a, b) => place.get(a.of)! - place.get(b.of)!)) {
      step.image.old = before
      before = step.sets
      changed.set(step.of, records.get(step.of)!)
    }
    const behind = next.get(ino)
    if (behind) behind.image.old = before
    else rows.setStamp(dir!, before)
  }
  return changed
}

export interface StampParts {
  rows: Rows
  /** The later entries that may have changed names in the directory, in order. */
  nextIn(dir: number): Iterable<PlacedEntry>
  recordsOf(e: PlacedEntry): UndoRecord[]
  /** Replaces the undo records of `e`. */
  mend(e: PlacedEntry, records: UndoRecord[]): void
}

/**
 * Corrects directory times after an entry was applied out of order, on top of later entries that changed names in the
 * same directories. Each directory gets back the times that the later entries set, and each undo record gets the times
 * that it would have found in the correct order.
 */
export function stampInOrder(records: readonly UndoRecord[], { rows, nextIn, recordsOf, mend }: StampParts): void {
  const done = new Set<number>()
  for (const { ino, image } of stampsIn(records)) {
    if (done.has(ino)) continue
    done.add(ino)
    const next = firstStamp(ino, nextIn(ino), recordsOf)
    if (!next) continue
    const dir = rows.get(ino)!
    const { mtime, mtimeNs, ctime, ctimeNs } = dir
    rows.setStamp(dir, image.old)
    image.old = next.image.old
    next.image.old = { mtime, mtimeNs, ctime, ctimeNs }
    mend(next.of, next.records)
  }
}

/** Finds the saved previous times of `dir` in the first of `entries` that changed a name in it. */
function firstStamp(
  dir: number,
  entries: Iterable<PlacedEntry>,
  recordsOf: (e: PlacedEntry) => UndoRecord[],
): (Step & { records: UndoRecord[] }) | undefined {
  for (const of of entries) {
    const records = recordsOf(of)
    for (const { ino, image } of stampsIn(records)) if (ino === dir) return { of, image, records }
  }
  return undefined
}

function* stampsIn(records: readonly UndoRecord[]): Generator<{ ino: number; image: { old: Stamp } }> {
  for (const record of records) for (const im of record) if (im.t === 'names') yield { ino: im.ino, image: im }
}
