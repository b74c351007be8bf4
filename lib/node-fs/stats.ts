/** Converts a drive's file metadata to the objects of node:fs. */
import type { BigIntStats, Dirent as NodeDirent, Stats as NodeStats } from 'node:fs'
import type { FileType, Stats } from '../api.js'

/** The block size reported for a drive's files. st_blocks is in units of 512 bytes. */
const BLOCK_BYTES = 4096
const UNIT_BYTES = 512

class Typed {
  // Private, so that it is not enumerable: Node's objects have no such field.
  readonly #type: FileType
  constructor(type: FileType) {
    this.#type = type
  }

  isFile(): boolean {
    return this.#type === 'file'
  }
  isDirectory(): boolean {
    return this.#type === 'directory'
  }
  isSymbolicLink(): boolean {
    return this.#type === 'symlink'
  }
  isFIFO(): boolean {
    return this.#type === 'fifo'
  }
  isSocket(): boolean {
    return this.#type === 'socket'
  }
  isCharacterDevice(): boolean {
    return this.#type === 'chardev'
  }
  isBlockDevice(): boolean {
    return this.#type === 'blockdev'
  }
}

/** As in Node, these are computed on demand, and are not enumerable. */
class Timed extends Typed {
  readonly #stats: Stats
  constructor(stats: Stats) {
    super(stats.type)
    this.#stats = stats
  }

  get atimeInstant(): Temporal.Instant {
    return instantOf(this.#stats.atimeMs)
  }
  get mtimeInstant(): Temporal.Instant {
    return instantOf(this.#stats.mtimeMs)
  }
  get ctimeInstant(): Temporal.Instant {
    return instantOf(this.#stats.ctimeMs)
  }
  get birthtimeInstant(): Temporal.Instant {
    return this.ctimeInstant
  }
}

function nanosecondsOf(ms: number): bigint {
  return BigInt(Math.trunc(ms)) * 1_000_000n + BigInt(Math.round((ms % 1) * 1e6))
}

function instantOf(ms: number): Temporal.Instant {
  return Temporal.Instant.fromEpochNanoseconds(nanosecondsOf(ms))
}

/** A drive stores no birth time. Like Node in that case, report the ctime instead. */
function times({ atimeMs, mtimeMs, ctimeMs }: Stats) {
  return { atimeMs, mtimeMs, ctimeMs, birthtimeMs: ctimeMs }
}

function dates(stats: Stats) {
  return {
    atime: new Date(stats.atimeMs),
    mtime: new Date(stats.mtimeMs),
    ctime: new Date(stats.ctimeMs),
    birthtime: new Date(stats.ctimeMs),
  }
}

function numbers({ ino, mode, nlink, uid, gid, rdev, size }: Stats) {
  return { dev: 0, ino, mode, nlink, uid, gid, rdev, size, blksize: BLOCK_BYTES, blocks: Math.ceil(size / UNIT_BYTES) }
}

export function nodeStats(stats: Stats): NodeStats {
  return Object.assign(new Timed(stats), numbers(stats), times(stats), dates(stats))
}

export function bigFields(fields: Record<string, number>): Record<string, bigint> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, BigInt(Math.trunc(value))]))
}

export function bigStats(stats: Stats): BigIntStats {
  const all = bigFields({ ...numbers(stats), ...times(stats) })
  const ns = Object.entries(times(stats)).map(([name, ms]) => [name.replace(/Ms$/, 'Ns'), nanosecondsOf(ms)])
  return Object.assign(
    new Timed(stats),
    { ...all, ...Object.fromEntries(ns) } as Omit<BigIntStats, keyof Timed | 'atime' | 'mtime' | 'ctime' | 'birthtime'>,
    dates(stats),
  )
}

export function nodeDirent<N extends string | Buffer>(
  name: N,
  parentPath: string,
  type: FileType,
): NodeDirent & { name: N } {
  return Object.assign(new Typed(type), { name, parentPath, path: parentPath }) as unknown as NodeDirent & { name: N }
}
