/** The read side of a store's segments: which ones exist, and whether each is on this disk or elsewhere. */
import { join } from 'node:path'
import { fail } from '../../errors.js'
import { SegmentReaders } from './readers.js'
import { scanSegment, type ScannedRecord } from './scan.js'
import type { Segment } from './segment.js'
import { Signal } from '../../util/signal.js'

/** A file that holds a whole segment. It exists until `release` is called. */
export interface Lent {
  path: string
  release(): void
}

/** Reads segments whose files are not here (backends/tiering.ts). */
export interface SegmentsElsewhere {
  /** Reads exactly these bytes. Rejects with EIO; `isUnreachable` tells whether a later attempt may succeed. */
  read(segment: number, offset: number, length: number): Promise<Buffer>
  /** Like `read`, but discards the cached data of the segment first. */
  reread(segment: number, offset: number, length: number): Promise<Buffer>
  /** Rejects like `read`. */
  borrow(segment: number): Promise<Lent>
  /** Whether another device may remove the segment's object. */
  isShared(segment: number): boolean
  /** No index row needs the segment any more. */
  removed(segment: number): void
}

export class StoredSegments {
  readonly dir: string
  /** Reads the segments whose files are not on this disk. */
  elsewhere: SegmentsElsewhere | null = null
  /** Emitted when a segment's file is removed from this disk (`path` is undefined), or is back. */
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

  // --- sizes ---

  /** The size of each segment, local or not, including headers. */
  usage(): Map<number, number> {
    const sizes = new Map<number, number>()
    for (const s of this.segments.values()) sizes.set(s.number, s.size)
    return sizes
  }

  /** The size of one segment, or undefined if it does not exist. */
  bytesOf(segment: number): number | undefined {
    return this.segments.get(segment)?.size
  }

  /** Whether the segment exists and contains `length` bytes at `offset`. */
  holds(segment: number, offset: number, length: number): boolean {
    return offset + length <= (this.bytesOf(segment) ?? -1)
  }

  // --- location ---

  isHere(segment: number): boolean {
    return this.segments.get(segment)?.isHere ?? false
  }

  /** Bytes of the segment files on this disk. */
  get hereBytes(): number {
    let bytes = 0
    for (const s of this.segments.values()) if (s.isHere) bytes += s.size
    return bytes
  }

  /** The segments on this disk, least recently read first. */
  leastUsed(): number[] {
    return [...this.segments.values()]
      .filter((s) => s.isHere)
      .sort((a, b) => a.used - b.used || a.number - b.number)
      .map((s) => s.number)
  }

  /** The path of a segment that is currently on this disk. Undefined if it is available only through `read`. */
  localPath(segment: number): string | undefined {
    const s = this.segments.get(segment)
    if (!s?.isHere) return undefined
    s.used = ++this.#uses
    return this.pathOf(segment)
  }

  /** Call when the segment's file is back on this disk, complete and durable. */
  tookBack(segment: number): void {
    const s = this.segments.get(segment)
    if (!s) return
    s.isHere = true
    this.placeChanged.emit(segment, this.pathOf(segment))
  }

  // --- reading ---

  /** Fills `out[0..length)` from a segment. Throws EIO if the segment is gone or too short. */
  readSync(segment: number, offset: number, length: number, out: Buffer): void {
    const s = this.segments.get(segment)
    if (s) s.used = ++this.#uses
    this.readers.readSync(segment, offset, length, out)
  }

  /** See SegmentReaders.readAround. */
  readAround(segment: number, offset: number): void {
    this.readers.readAround(segment, offset)
  }

  /** Like readSync, but without blocking the event loop. Returns `out`. */
  async read(segment: number, offset: number, length: number, out?: Buffer): Promise<Buffer> {
    const s = this.segments.get(segment)
    if (!s || s.isHere) return this.readers.read(segment, offset, length, out ?? Buffer.allocUnsafeSlow(length))
    const bytes = await this.#away(segment).read(segment, offset, length)
    return out ? (bytes.copy(out), out) : bytes
  }

  /** Repeats a `read` that has returned wrong bytes, bypassing the caches of a back end. */
  async reread(segment: number, offset: number, length: number): Promise<Buffer> {
    const s = this.segments.get(segment)
    return !s || s.isHere ? this.read(segment, offset, length) : this.#away(segment).reread(segment, offset, length)
  }

  /** Provides the segment as a file, downloading it if necessary. Throws EIO if it is unavailable. */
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
   * Yields the records of a segment in order. `verify` also compares each id with the BLAKE3 hash of its bytes. A
   * record that cannot be trusted has ok = false. Reading is lazy, so the caller may pause between records.
   */
  scan(segment: number, options: { verify?: boolean } = {}): Generator<ScannedRecord> {
    return scanSegment(this.pathOf(segment), segment, options.verify ?? false, this.bytesOf(segment))
  }
}
