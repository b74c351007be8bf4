/**
 * Distinguishes lines of text from other appended data. Only lines can be interleaved with the appends of other
 * devices: anything else, such as the rest of a download, would produce a file that nobody wrote.
 */
import { ELSEWHERE } from '../store/chunk-table.js'
import type { Inode } from '../tree/inode.js'
import type { Rows } from '../tree/rows.js'
import type { DirtyRange } from './dirty.js'
import type { FileFlush, OpenFile } from './file.js'
import type { ReadEngine } from './read.js'

const NEWLINE = 0x0a

export interface LinesHost {
  readonly tree: { readonly rows: Rows }
  readonly reader: Pick<ReadEngine, 'readThen'>
}

/** The number of bytes in the ranges; undefined unless they end a line and have no NUL byte. */
function lengthOfLines(ranges: readonly DirtyRange<FileFlush>[]): number | undefined {
  let [last, length] = [NEWLINE, 0]
  for (const { slab, pos, len } of ranges) {
    const bytes = slab?.bytes.subarray(pos, pos + len)
    if (!bytes || bytes.includes(0)) return undefined
    last = bytes[len - 1]
    length += len
  }
  return last === NEWLINE ? length : undefined
}

/** Whether the data ends a line and has no NUL byte. */
export function areLines(data: Uint8Array): boolean {
  return data.at(-1) === NEWLINE && !data.includes(0)
}

/** Whether all unflushed data of the file consists of appended lines. */
export function hasOnlyLines(file: OpenFile): boolean {
  return file.isOnlyAppended && lengthOfLines(file.dirty.ranges) !== undefined
}

export class Lines {
  readonly #host: LinesHost
  /** For each open file, the size after its last append, if that ended a line. It saves reading the last byte. */
  readonly #lineEnds = new WeakMap<OpenFile, number>()

  constructor(host: LinesHost) {
    this.#host = host
  }

  /** Whether a flush that appends to a file of `end` bytes begins a line, ends one, and has no NUL byte. */
  areIn({ file, ranges }: FileFlush, end: number): boolean {
    const isAtLineStart = this.#lineEnds.get(file) === end
    this.#lineEnds.delete(file)
    const length = lengthOfLines(ranges)
    if (length === undefined) return false
    this.#lineEnds.set(file, end + length)
    return isAtLineStart || this.endsLine(file.inode, end)
  }

  /** Also true if the last byte is not available locally, because an append never waits for another device. */
  endsLine(inode: Inode, end: number): boolean {
    if (end === 0) return true
    const extents = this.#host.tree.rows.extents(inode.ino, end - 1, end)
    if (extents.some((e) => e.seg === ELSEWHERE)) return true
    try {
      const parts = this.#host.reader.readThen({ size: end, extents }, end - 1, 1)
      if (Array.isArray(parts)) return parts[0][0] === NEWLINE
      parts.catch(() => {
        /* A program that reads this content gets the error. */
      })
    } catch {
      /* The same holds here. */
    }
    return true
  }
}
