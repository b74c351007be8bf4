/** What node:fs tells of a file, made from what a drive tells. */
import type { BigIntStats, Dirent as NodeDirent, Stats as NodeStats } from 'node:fs'
import type { FileType, Stats } from '../api.js'

/** Of what a drive's files count as blocks; st_blocks is in units of 512. */
const BLOCK_BYTES = 4096
const UNIT_BYTES = 512

class Typed {
  // Not enumerable: it is no field of node's.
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

/** A drive keeps no time of birth: as node does then, the last change stands for it. */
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
  return Object.assign(new Typed(stats.type), numbers(stats), times(stats), dates(stats))
}

export function bigFields(fields: Record<string, number>): Record<string, bigint> {
  return Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, BigInt(Math.trunc(value))]))
}

export function bigStats(stats: Stats): BigIntStats {
  const all = bigFields({ ...numbers(stats), ...times(stats) })
  const ns = Object.entries(times(stats)).map(([name, ms]) => [
    name.replace(/Ms$/, 'Ns'),
    BigInt(Math.trunc(ms)) * 1_000_000n + BigInt(Math.round((ms % 1) * 1e6)),
  ])
  return Object.assign(
    new Typed(stats.type),
    { ...all, ...Object.fromEntries(ns) } as Omit<BigIntStats, keyof Typed | 'atime' | 'mtime' | 'ctime' | 'birthtime'>,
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
