/**
 * Entries that change places with others that they have nothing to do with: the tree stays as it is, but for the times
 * of directories, which the last change of a name sets. footprints.ts says why.
 */
import type { Op } from '../../log/ops.js'
import type { Rows } from '../../tree/rows.js'
import type { Stamp, UndoRecord } from '../../tree/undo-record.js'
import { inodesOf, isPlain, visit, type Names } from './footprints.js'
import type { PlacedEntry } from './unstable-entries.js'

export interface CommuteParts {
  rows: Rows
  names: Names
  opsOf(e: PlacedEntry): readonly Op[]
  recordsOf(e: PlacedEntry): UndoRecord[]
}

/**
 * Puts entries from the order `was` into the order `now`, which `after` follow in both. Gives the records that are
 * different now; undefined, and nothing has changed: some have to do with each other.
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
  { rows, names, opsOf }: CommuteParts,
): boolean {
  const at = new Map(was.map((e, i) => [e, i]))
  // Of each thing, the last place from before among the entries that have touched it so far in the new order.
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
 * Each record of a change of names has the directory's times from before. Undefined, and nothing has changed: more hangs
 * on them.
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
        // Such a change need not set the times: it may have left them as it found them.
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
  /** Entries that come later and may have changed names of a directory, in order. */
  nextIn(dir: number): Iterable<PlacedEntry>
  recordsOf(e: PlacedEntry): UndoRecord[]
  /** The records of `e` are others now. */
  mend(e: PlacedEntry, records: UndoRecord[]): void
}

/**
 * An entry was applied where the tree is, and has set the times of directories in which later entries have changed
 * names too. They get back the times that these set, and of the records each has what it would have found.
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

/** Where the first of `entries` that changed names of `dir` has kept the times from before. */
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
