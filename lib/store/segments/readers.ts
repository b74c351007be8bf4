/**
 * Reading segment files. Owns up to OPEN_SEGMENTS descriptors, least recently
 * used first to go.
 */
import { closeSync, read, readSync } from 'node:fs'
import { promisify } from 'node:util'
import { isDfsError } from '../../errors.js'
import { OPEN_SEGMENTS } from '../../limits.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { addon } from '../../util/addon.js'
import { RecentMap } from '../../util/recent-map.js'
import { damageError, readFailure } from '../../util/damage.js'
import { openSync } from '../../util/store-fs.js'

const readAsync = promisify(read)

/** A region of a segment is read ahead at the second of every so many small files that are read in it. */
const REGION_BYTES = 256 << 10
const REGION_READS = 32
const REGIONS = 512

export class SegmentReaders {
  readonly #pathOf: (segment: number) => string
  readonly #open = new BoundedMap<number, number>(OPEN_SEGMENTS, (fd) => closeSync(fd))
  /** The last in `#open`. */
  #newest = 0
  readonly #regionReads = new RecentMap<number, number>(REGIONS)

  constructor(pathOf: (segment: number) => string) {
    this.#pathOf = pathOf
  }

  /** Fills out[0..length). EIO if the segment is gone, ends before, or cannot be read. */
  readSync(segment: number, offset: number, length: number, out: Buffer): void {
    const fd = this.#descriptor(segment)
    for (let done = 0; done < length;) {
      let n: number
      try {
        n = readSync(fd, out, done, length - done, offset + done)
      } catch (e) {
        throw unreadable(segment, e)
      }
      if (n === 0) throw damageError(`segment ${segment} ends before byte ${offset + length}`)
      done += n
    }
  }

  /**
   * A small file is about to be read at `offset`. Its neighbours were written with it and tend to follow, but not in an order
   * that the kernel would read ahead. Needs the addon. EIO as readSync.
   */
  readAround(segment: number, offset: number): void {
    const region = Math.floor(offset / REGION_BYTES)
    // Two regions that share a key cost one needless read.
    const key = segment << 12 ^ region
    const reads = (this.#regionReads.get(key) ?? 0) + 1
    this.#regionReads.set(key, reads)
    if (reads % REGION_READS !== 2) return
    const system = addon() as { willNeed(fd: number, offset: number, length: number): number }
    system.willNeed(this.#descriptor(segment), region * REGION_BYTES, REGION_BYTES)
  }

  /** As readSync, off the loop; gives `out`. */
  async read(segment: number, offset: number, length: number, out: Buffer): Promise<Buffer> {
    // A descriptor of its own: one of the shared set could be closed, and its number reused, while the read waits.
    const fd = this.#openFile(segment)
    try {
      for (let done = 0; done < length;) {
        const { bytesRead } = await readAsync(fd, out, done, length - done, offset + done)
        if (bytesRead === 0) throw damageError(`segment ${segment} ends before byte ${offset + length}`)
        done += bytesRead
      }
      return out
    } catch (e) {
      throw isDfsError(e) ? e : unreadable(segment, e)
    } finally {
      closeSync(fd)
    }
  }

  /** Before the file is deleted: an open descriptor would hold its space. */
  forget(segment: number): void {
    const fd = this.#open.get(segment)
    if (fd === undefined) return
    this.#open.delete(segment)
    closeSync(fd)
  }

  close(): void {
    for (const segment of [...this.#open.keys()]) this.forget(segment)
  }

  #descriptor(segment: number): number {
    let fd = segment === this.#newest ? this.#open.get(segment) : this.#open.touch(segment)
    if (fd === undefined) this.#open.set(segment, fd = this.#openFile(segment))
    this.#newest = segment
    return fd
  }

  #openFile(segment: number): number {
    try {
      return openSync(this.#pathOf(segment), 'r')
    } catch (e) {
      throw unreadable(segment, e)
    }
  }
}

function unreadable(segment: number, e: unknown) {
  return readFailure(`cannot read segment ${segment}`, e)
}
