/** Opening the segments of a store: which there are, where each ends, and which may be appended to. What a crash has torn is cut off. */
import { closeSync, ftruncateSync, openSync, readdirSync, statSync, unlinkSync } from 'node:fs'
import { readMark } from './mark.js'
import { checkHeader, trueEnd } from './scan.js'
import { segmentOf, type Segment } from './segment.js'

/** What was cut off the end of a segment: a torn write. */
export interface CutTail {
  segment: number
  size: number
  cutBytes: number
}

export interface OpenedSegments {
  /** By their numbers; those that are not on this disk come last. */
  segments: Segment[]
  /** Of those the last, if they have room. */
  appendable: Segment[]
  nextNumber: number
  /** Bytes that no index row names, unless the disk lost what it had promised. */
  cut: CutTail[]
  /** Their header is damaged while records in them are intact: they are read, and not appended to. */
  damaged: number[]
}

export interface SegmentsOnDisk {
  dir: string
  driveId: Buffer
  pathOf(segment: number): string
  /** Bytes after which a segment is full. */
  limitBytes: number
  /** Bytes of the segments that a back end has, by number. */
  stored: ReadonlyMap<number, number>
}

/** STORE_NEWER for segments of a later format, STORE_DAMAGED for a foreign one. */
export function openSegmentFiles({ dir, driveId, pathOf, limitBytes, stored }: SegmentsOnDisk): OpenedSegments {
  const numbers = readdirSync(dir)
    .map((f) => /^(\d{8})\.seg$/.exec(f)?.[1])
    .filter((n) => n !== undefined)
    .map(Number)
    .sort((a, b) => a - b)
  const mark = readMark(dir)
  // Appends end in the last two segments at most that are not full (two heads); those before were synced, or nothing refers to their tail.
  const recent = new Set(numbers.slice(-4))
  const old = new Set<number>()
  const segments: Segment[] = []
  const cut: CutTail[] = []
  const damaged: number[] = []
  for (const number of numbers) {
    const path = pathOf(number)
    if (stored.has(number) && statSync(path).size !== stored.get(number)) {
      // The back end has all of it.
      unlinkSync(path)
      continue
    }
    const { size, state, endsInZeros } = checkHeader(path, number, driveId)
    if (state === 'empty') {
      // Made just before a crash: its header never reached the disk, so nothing in it was ever synced.
      cut.push({ segment: number, size: 0, cutBytes: size })
      unlinkSync(path)
      continue
    }
    if (state === 'damaged') damaged.push(number)
    if (state === 'old') old.add(number)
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
    .filter(
      (s) => s.size < limitBytes / 2 && !damaged.includes(s.number) && !old.has(s.number) && !stored.has(s.number),
    )
  const here = new Set(segments.map((s) => s.number))
  let last = numbers.at(-1) ?? 0
  for (const [number, size] of stored) {
    if (!here.has(number)) segments.push(segmentOf(number, size, { isHere: false }))
    last = Math.max(last, number)
  }
  return { segments, appendable, nextNumber: last + 1, cut, damaged }
}

function cutTail(path: string, end: number): void {
  const fd = openSync(path, 'r+')
  try {
    ftruncateSync(fd, end)
  } finally {
    closeSync(fd)
  }
}
