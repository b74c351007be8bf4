/** The in-memory state of a segment. */
export interface Segment {
  readonly number: number
  size: number
  /** Everything up to this offset is durable. */
  synced: number
  /** The descriptor for writing, or -1. */
  fd: number
  /** `fd` uses direct I/O: buffers, lengths and offsets must be page-aligned. */
  isDirect: boolean
  /** Size of the reserved blocks that the segment was created from, or 0. */
  kept: number
  /** Its file is on this disk. */
  isHere: boolean
  /** Value of the use counter at the last read. */
  used: number
  /** The number of users that access its file by path. */
  lent: number
}

/** Creates a segment whose `size` bytes are durable, unless `more` overrides that. */
export function segmentOf(number: number, size: number, more: Partial<Segment> = {}): Segment {
  return { number, size, synced: size, fd: -1, isDirect: false, kept: 0, isHere: true, used: 0, lent: 0, ...more }
}
