/** The segments of a store as they are read: which there are, and where each lies, on this disk or elsewhere. */
import { join } from 'node:path'
import { fail } from '../../errors.js'
import { SegmentReaders } from './readers.js'
import { scanSegment, type ScannedRecord } from './scan.js'
import type { Segment } from './segment.js'
import { Signal } from '../../util/signal.js'

/** A file with a whole segment, which stays until `release` is called. */
export interface Lent {
  path: string
  release(): void
}

/** Reads segments whose files are not here (backends/tiering.ts). */
export interface SegmentsElsewhere {
  /** Exactly these bytes. Rejects with EIO; `isUnreachable` says of the error whether they may be had another time. */
  read(segment: number, offset: number, length: number): Promise<Buffer>
  /** Rejects as `read`. */
  borrow(segment: number): Promise<Lent>
  /** No index row needs the segment any more. */
  removed(segment: number): void
}

export class StoredSegments {
  readonly dir: string
  /** Where segments are read whose files are not here. */
  elsewhere: SegmentsElsewhere | null = null
  /** Told when the file of a segment has gone from this disk (`path` undefined), or is here again. */
  readonly placeChanged = new Signal<[segment: number, path: string | undefined]>()
  protected readonly segments = new Map<number, Segment>()
  protected readonly readers = new SegmentReaders((segment) => this.pathOf(segment))
  #uses = 0

  protected constructor(dir: string) {
    this.dir = dir
  }

  pathOf(segment: number): string {
    return join(this.dir, `${String(segment).padStart(8, '0')}.seg`)
  }

  // --- which there are ---

  /** Bytes of each segment, headers included, wherever it lies. */
  usage(): Map<number, number> {
    const sizes = new Map<number, number>()
    for (const s of this.segments.values()) sizes.set(s.number, s.size)
    return sizes
  }

  /** As `usage`, of one; undefined: there is none. */
  bytesOf(segment: number): number | undefined {
    return this.segments.get(segment)?.size
  }

  /** Whether `length` bytes at `offset` lie within a segment that is there. */
  holds(segment: number, offset: number, length: number): boolean {
    return offset + length <= (this.bytesOf(segment) ?? -1)
  }

  // --- where they lie ---

  isHere(segment: number): boolean {
    return this.segments.get(segment)?.isHere ?? false
  }

  /** Bytes of the segment files on this disk. */
  get hereBytes(): number {
    let bytes = 0
    for (const s of this.segments.values()) if (s.isHere) bytes += s.size
    return bytes
  }

  /** Segments with a file here, the one first that was not read for longest. */
  leastUsed(): number[] {
    return [...this.segments.values()]
      .filter((s) => s.isHere)
      .sort((a, b) => a.used - b.used || a.number - b.number)
      .map((s) => s.number)
  }

  /** The file of a segment that is on this disk, now; undefined: it is read through `read` alone. */
  localPath(segment: number): string | undefined {
    const s = this.segments.get(segment)
    if (!s?.isHere) return undefined
    s.used = ++this.#uses
    return this.pathOf(segment)
  }

  /** Its file is here again, durable and whole. */
  tookBack(segment: number): void {
    const s = this.segments.get(segment)
    if (!s) return
    s.isHere = true
    this.placeChanged.emit(segment, this.pathOf(segment))
  }

  // --- reading ---

  /** Fills `out[0..length)` from a segment. EIO if the segment is gone or ends before. */
  readSync(segment: number, offset: number, length: number, out: Buffer): void {
    const s = this.segments.get(segment)
    if (s) s.used = ++this.#uses
    this.readers.readSync(segment, offset, length, out)
  }

  /** As SegmentReaders.readAround. */
  readAround(segment: number, offset: number): void {
    this.readers.readAround(segment, offset)
  }

  /** As readSync, off the loop; gives `out`. */
  async read(segment: number, offset: number, length: number, out?: Buffer): Promise<Buffer> {
    const s = this.segments.get(segment)
    if (!s || s.isHere) return this.readers.read(segment, offset, length, out ?? Buffer.allocUnsafeSlow(length))
    const bytes = await this.#away(segment).read(segment, offset, length)
    return out ? (bytes.copy(out), out) : bytes
  }

  /** The segment as a file, wherever it lies. EIO if it cannot be had. */
  async borrow(segment: number): Promise<Lent> {
    const s = this.segments.get(segment)
    if (s && !s.isHere) return this.#away(segment).borrow(segment)
    if (s) s.lent++
    return {
      path: this.pathOf(segment),
      release: () => {
        if (s) s.lent--
      },
    }
  }

  #away(segment: number): SegmentsElsewhere {
    if (!this.elsewhere) throw fail('EIO', `segment ${segment} is not on this disk`)
    return this.elsewhere
  }

  /**
   * The records of a segment in order. `verify`: also compare each id with BLAKE3 of its bytes. A record that
   * cannot be trusted comes with ok = false. Reads as it goes: the caller may pause between records.
   */
  scan(segment: number, options: { verify?: boolean } = {}): Generator<ScannedRecord> {
    return scanSegment(this.pathOf(segment), segment, options.verify ?? false, this.bytesOf(segment))
  }
}
