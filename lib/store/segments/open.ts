/**
 * Opens the segments of a store: finds them, their ends, and those that can be appended to. Writes that a crash has
 * torn are truncated.
 */
import { closeSync, ftruncateSync, readdirSync, statSync } from 'node:fs'
import { readMark } from './mark.js'
import { checkHeader, trueEnd } from './scan.js'
import { segmentOf, type Segment } from './segment.js'
import { openSync, unlinkSync } from '../../util/store-fs.js'

/** A torn write that was cut off the end of a segment. */
export interface CutTail {
  segment: number
  size: number
  cutBytes: number
}

export interface OpenedSegments {
  /** Sorted by number, but those that are not on this disk come last. */
  segments: Segment[]
  /** The last segments, if they have room. */
  appendable: Segment[]
  nextNumber: number
  /** No index row refers to these bytes, unless the disk has lost synced data. */
  cut: CutTail[]
  /** Segments with a damaged header. They are read, but not appended to. */
  damaged: number[]
  /** A segment that was there at the last clean close has gone or shrunk. After a crash, compaction may have removed it. */
  mayHaveLostSome: boolean
}

export interface SegmentsOnDisk {
  dir: string
  driveId: Buffer
  pathOf(segment: number): string
  /** The size at which a segment is full. */
  limitBytes: number
  /** Sizes of the segments that a back end has, by number. */
  stored: ReadonlyMap<number, number>
}

/** Throws STORE_NEWER for a segment in a newer format, and STORE_DAMAGED for one of another drive. */
export function openSegmentFiles({ dir, driveId, pathOf, limitBytes, stored }: SegmentsOnDisk): OpenedSegments {
  const numbers = readdirSync(dir)
    .map((f) => /^(\d{8})\.seg$/.exec(f)?.[1])
    .filter((n) => n !== undefined)
    .map(Number)
    .sort((a, b) => a - b)
  const mark = readMark(dir)
  // Appends go to at most the last two segments that are not full (two heads). Earlier segments were synced, or nothing
  // refers to their tails.
  const recent = new Set(numbers.slice(-4))
  const segments: Segment[] = []
  const cut: CutTail[] = []
  const damaged: number[] = []
  for (const number of numbers) {
    const path = pathOf(number)
    if (stored.has(number) && statSync(path).size !== stored.get(number)) {
      // The back end has the complete segment.
      unlinkSync(path)
      continue
    }
    const { size, state, endsInZeros } = checkHeader(path, number, driveId)
    if (state === 'empty') {
      // Created just before a crash: its header never reached the disk, so nothing in it was ever synced.
      cut.push({ segment: number, size: 0, cutBytes: size })
      unlinkSync(path)
      continue
    }
    if (state === 'damaged') damaged.push(number)
    const end =
      !stored.has(number) && ((recent.has(number) && mark?.get(number) !== size) || endsInZeros)
        ? trueEnd(path, number, size)
        : size
    if (end < size) {
      cutTail(path, end)
      cut.push({ segment: number, size: end, cutBytes: size - end })
    }
    segments.push(segmentOf(number, end))
  }
  const appendable = segments
    .slice(-2)
    .filter((s) => s.size < limitBytes / 2 && !damaged.includes(s.number) && !stored.has(s.number))
  const here = new Set(segments.map((s) => s.number))
  // A segment that has gone missing since the store was closed may come back, so its number is not reused.
  let last = Math.max(numbers.at(-1) ?? 0, ...(mark?.keys() ?? []))
  for (const [number, size] of stored) {
    if (!here.has(number)) segments.push(segmentOf(number, size, { isHere: false }))
    last = Math.max(last, number)
  }
  const sizes = new Map(segments.map(({ number, size }) => [number, size]))
  const mayHaveLostSome = [...(mark ?? [])].some(([number, size]) => (sizes.get(number) ?? 0) < size)
  return { segments, appendable, nextNumber: last + 1, cut, damaged, mayHaveLostSome }
}

function cutTail(path: string, end: number): void {
  const fd = openSync(path, 'r+')
  try {
    ftruncateSync(fd, end)
  } finally {
    closeSync(fd)
  }
}
