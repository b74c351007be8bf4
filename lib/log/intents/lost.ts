/**
 * Reads from the intent ring what the index has lost.
 *
 * After the death of a process, the ring has everything. After a power cut, any of its pages may be older or newer than
 * the index. It is then used only as far as it continues the index without a gap, and only if that reaches at least as
 * far as the redo file. Otherwise an old write could replace a newer one that an fsync has confirmed.
 */
import { acknowledgedEnd } from './end-mark.js'
import type { Note } from './note.js'
import { decodeIntent, type FileChange, type Intent, type RecordedOp } from './records.js'
import type { RingFile } from './ring-file.js'
import { RingScan, type FoundRecord } from './ring-scan.js'
import type { Place, Run } from './ring.js'

export interface LostOp extends RecordedOp {
  counter: number
  /** The number of its record. */
  number: number
}

export interface LostChange {
  place: Place
  change: FileChange
}

export interface LostFile {
  /** Its number in the records. */
  file: number
  ino: number
  changes: LostChange[]
}

export interface LostIntents {
  /** All ops since the commit. The redo file may have some of them too. */
  ops: LostOp[]
  /** The changes that the commit lacks. An op in `ops` may cover some of them. */
  files: LostFile[]
  /** Where the next record goes. */
  next: Place
  /** The number of the last record in the redo file whose changes it has. */
  redo: number
}

/** An acknowledged record is damaged or missing. It has no records if those behind the damage can be replayed as usual. */
export interface RingDamage {
  /** The records before it, even if they must not be used. */
  before: LostIntents
  /** The intact records after it. Its `next` is the acknowledged end. */
  behind: LostIntents
  /** The inodes that may lack a change from before the last commit. */
  incomplete: number[]
  /** Otherwise the gap may be a page that a power cut has kept from the disk, while it took later ones. */
  isSameBoot: boolean
}

/** `redo` is the number of the last record in the redo file. `lost` is undefined if the ring must not be used. */
export function lostIntents(
  file: RingFile,
  note: Note,
  runs: readonly Run[],
  redo: number,
): { lost: LostIntents | undefined; damage: RingDamage | undefined } {
  const { next: end, isSameBoot = false } = acknowledgedEnd(file, note, runs) ?? {}
  const scan = new RingScan(file, runs, end)
  const before = collect(scan.from(note.tail), note)
  const ifUsable = (found: LostIntents): LostIntents | undefined =>
    found.next.number > note.last && found.redo >= redo ? found : undefined
  if (!end || before.next.number >= end.number) return { lost: ifUsable(before), damage: undefined }

  const records = scan.behind(before.next)
  const behind = { ...collect(records, note), next: end }
  const first = (records[0]?.place ?? end).number
  if (first > note.last + 1 || !ifUsable(behind))
    return {
      lost: ifUsable(before),
      damage: { before, behind, incomplete: note.still.map(([, , ino]) => ino), isSameBoot },
    }
  // The index has the ops of the damaged records, so only files whose unflushed changes began by then are affected.
  const incomplete = new Set(note.still.flatMap(([, from, ino]) => (from < first ? [ino] : [])))
  const nothing = { ...behind, ops: [], files: [] }
  return {
    lost: { ...behind, files: behind.files.filter(({ ino }) => !incomplete.has(ino)) },
    damage: { before: nothing, behind: nothing, incomplete: [...incomplete], isSameBoot },
  }
}

function collect(records: Iterable<FoundRecord>, note: Note): LostIntents {
  const still = new Map(note.still.map(([id, from, ino]) => [id, { from, ino }]))
  const files = new Map<number, LostFile>()
  const ops: LostOp[] = []
  let [next, redoReached] = [note.tail, note.redo]
  for (const record of records) {
    const { place } = record
    const intent = decoded(record.plain)
    const isLater = place.number > note.last
    // The record may build on a later commit, which a power cut has taken.
    if (!intent || (isLater && intent.commit !== note.commit)) break
    next = record.next
    if (intent.type === 'change' && (isLater || place.number >= (still.get(intent.file)?.from ?? Infinity))) {
      const id = intent.file
      if (!files.has(id)) files.set(id, { file: id, ino: still.get(id)?.ino ?? id, changes: [] })
      files.get(id)!.changes.push({ place, change: intent.change })
    } else if (intent.type === 'ops' && isLater) {
      intent.ops.forEach((op, i) => ops.push({ ...op, counter: intent.firstOp + i, number: place.number }))
      redoReached = Math.max(redoReached, intent.redo)
    }
  }
  return { ops, files: [...files.values()], next, redo: redoReached }
}

function decoded(plain: Buffer): Intent | undefined {
  try {
    return decodeIntent(plain)
  } catch {
    return undefined
  }
}
