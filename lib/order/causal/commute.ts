/**
 * Reorders independent entries without reapplying them. The tree stays the same, except for the times of directories,
 * which are set by the last change of a name. footprints.ts explains why.
 */
import type { Rows } from '../../tree/rows.js'
import type { Stamp, UndoRecord } from '../../tree/undo-record.js'
import { kindOfUse, USE, type Use } from '../../tree/uses.js'
import { rivalsOf, type Footprint } from './footprints.js'
import type { PlacedEntry } from './unstable-entries.js'

export interface CommuteParts {
  rows: Rows
  footprintsOf(e: PlacedEntry): Footprint[] | undefined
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
  if (!areApart(was, now, parts)) return undefined
  const records = new Map(was.map((e) => [e, parts.recordsOf(e)]))
  return restamp(was, now, after, records, parts)
}

function areApart(was: readonly PlacedEntry[], now: readonly PlacedEntry[], { footprintsOf }: CommuteParts): boolean {
  const formerIndex = new Map(was.map((e, i) => [e, i]))
  // For each use: the highest former index among the entries that have it so far in the new order.
  const highest = new Map<Use, number>()
  for (const e of now) {
    const [index, uses] = [formerIndex.get(e)!, footprintsOf(e)?.flat()]
    if (!uses || keepsTimes(uses) || rivalsOf(uses).some((use) => (highest.get(use) ?? -1) > index)) return false
    for (const use of uses) highest.set(use, Math.max(index, highest.get(use) ?? -1))
  }
  return true
}

function keepsTimes(footprint: Footprint): boolean {
  return footprint.some((use) => kindOfUse(use) === USE.keptTimes)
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
  { rows, footprintsOf, recordsOf }: CommuteParts,
): Map<PlacedEntry, UndoRecord[]> | undefined {
  const steps = new Map<number, Step[]>()
  for (const e of was) {
    for (const { ino, image } of stampsIn(records.get(e)!)) {
      steps.set(ino, [...(steps.get(ino) ?? []), { of: e, image }])
    }
  }
  // The image of a whole directory has its times, too.
  const hasTimes = (record: UndoRecord): boolean => record.some((im) => im.t === 'inode' && im.row && steps.has(im.ino))
  if (was.some((e) => records.get(e)!.some(hasTimes))) return undefined
  const next = new Map<number, Step>()
  const changed = new Map<PlacedEntry, UndoRecord[]>()
  for (const e of after) {
    if (next.size === steps.size) break
    const [theirs, footprints] = [recordsOf(e), footprintsOf(e)]
    for (let n = 0; n < theirs.length; n++) {
      for (const image of theirs[n]) {
        if ((image.t !== 'names' && image.t !== 'inode') || !steps.has(image.ino) || next.has(image.ino)) continue
        // Such a change may have left the times as it found them, instead of setting them.
        if (image.t === 'inode' || !footprints || keepsTimes(footprints[n])) return undefined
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

function* stampsIn(records: readonly UndoRecord[]): Generator<{ ino: number; image: { old: Stamp } }> {
  for (const record of records) for (const im of record) if (im.t === 'names') yield { ino: im.ino, image: im }
}
