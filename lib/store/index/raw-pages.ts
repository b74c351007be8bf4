/**
 * Reads the rows of a damaged index without SQLite, which gives up at the first bad page. It follows SQLite's file format
 * (fileformat2.html), and returns only rows whose pages have passed their checksums. An index from before the checksums
 * has only its structure checked.
 */
import { closeSync, fstatSync, readSync } from 'node:fs'
import { addon } from '../../util/addon.js'
import { openSync } from '../../util/store-fs.js'
import { PAGE_BYTES } from './connect.js'

export type Value = null | number | bigint | string | Buffer

export interface RawRow {
  /** Absent in a table without rowids. */
  rowid?: number
  values: Value[]
}

/** Rows may be missing whose rowid or first column lies in this range, including its ends. */
export interface Gap {
  from: number
  to: number
}

export const SCHEMA_PAGE = 1
const FILE_HEADER_BYTES = 100
const TRAILER_BYTES = 40
const TRAILER_MAGIC = 'DFSP'
/** The pages that are examined to tell whether the file has checksums. */
const SAMPLED_PAGES = 64
const [INDEX_INTERIOR, TABLE_INTERIOR, INDEX_LEAF, TABLE_LEAF] = [2, 5, 10, 13]
/** An entry of the pointer map has the kind of a page, and its parent. */
const [MAP_ENTRY_BYTES, MAP_CHILD] = [5, 5]
/** SQLite leaves the page at this offset unused. */
const LOCK_PAGE = 2 ** 30 / PAGE_BYTES + 1
const INTEGER_BYTES = [0, 1, 2, 3, 4, 6, 8, 8, 0, 0]

interface Cell {
  /** The page with the rows before this cell. */
  child?: number
  /** The rowid, or the first column if that is a number. */
  key: number | undefined
  /** Absent if the cell only divides pages. Null if a page with the rest of the row is damaged. */
  row?: RawRow | null
}

interface Node {
  cells: Cell[]
  /** Absent in a leaf. */
  last?: number
}

export class RawPages {
  /** The pages that were needed and could not be read. */
  readonly damaged = new Set<number>()
  readonly #fd: number
  readonly #pages: number
  readonly #usableBytes: number
  /** A damaged index without checksums may have cycles. */
  readonly #visited = new Set<number>()
  #children: { of: Map<number, number[]>; isComplete: boolean } | undefined

  /** No connection to `path` may be open in this process, and its WAL must have been checkpointed. */
  constructor(path: string) {
    this.#fd = openSync(path, 'r')
    this.#pages = Math.floor(fstatSync(this.#fd).size / PAGE_BYTES)
    const samples = Array.from({ length: SAMPLED_PAGES }, (_, n) => this.#bytesOf(n + 1))
    const hasTrailers = samples.some(
      (page) => page?.indexOf(TRAILER_MAGIC, -TRAILER_BYTES) === PAGE_BYTES - TRAILER_BYTES,
    )
    this.#usableBytes = PAGE_BYTES - (hasTrailers ? TRAILER_BYTES : 0)
  }

  close(): void {
    closeSync(this.#fd)
  }

  /** The rows of the table or SQL index at `root`, and the gaps between them. Each tree can be read once. */
  *rows(
    root: number,
    hasRowid: boolean,
    bounds: Gap = { from: -Infinity, to: Infinity },
  ): Generator<RawRow | Gap, void> {
    const node = this.#node(root, hasRowid)
    if (!node) return yield* this.#orphans(root, hasRowid, bounds)
    let { from } = bounds
    for (const [at, { child, key, row }] of node.cells.entries()) {
      const to = key ?? node.cells.slice(at).find((cell) => cell.key !== undefined)?.key ?? bounds.to
      if (child) yield* this.rows(child, hasRowid, { from, to })
      if (row !== undefined) yield row ?? { from: key ?? from, to }
      from = key ?? from
    }
    if (node.last) yield* this.rows(node.last, hasRowid, { from, to: bounds.to })
  }

  /** The pointer map knows the children of a damaged page. In a table with rowids, they have all its rows. */
  *#orphans(page: number, hasRowid: boolean, bounds: Gap): Generator<RawRow | Gap, void> {
    const isFirst = !this.damaged.has(page)
    this.damaged.add(page)
    const { of, isComplete } = (this.#children ??= this.#readPointerMap())
    const children = (isFirst && of.get(page)) || []
    if (!hasRowid || !isComplete || children.length === 0) yield bounds
    for (const child of children) yield* this.rows(child, hasRowid, bounds)
  }

  #readPointerMap(): { of: Map<number, number[]>; isComplete: boolean } {
    const of = new Map<number, number[]>()
    // Only an index with checksums is sure to have one.
    let isComplete = this.#usableBytes < PAGE_BYTES
    const entries = Math.floor(this.#usableBytes / MAP_ENTRY_BYTES)
    for (let first = 2; this.#usableBytes < PAGE_BYTES && first <= this.#pages; first += entries + 1) {
      const number = first === LOCK_PAGE ? first + 1 : first
      const map = this.#page(number)
      isComplete &&= map !== undefined
      for (let page = number + 1; map && page <= Math.min(first + entries, this.#pages); page++) {
        const at = (page - number - 1) * MAP_ENTRY_BYTES
        if (map[at] === MAP_CHILD) of.getOrInsert(map.readUInt32BE(at + 1), []).push(page)
      }
    }
    return { of, isComplete }
  }

  #node(number: number, hasRowid: boolean): Node | undefined {
    const page = this.#visited.has(number) ? undefined : this.#page(number)
    if (!page) return undefined
    this.#visited.add(number)
    const start = number === SCHEMA_PAGE ? FILE_HEADER_BYTES : 0
    const isLeaf = page[start] === (hasRowid ? TABLE_LEAF : INDEX_LEAF)
    if (!isLeaf && page[start] !== (hasRowid ? TABLE_INTERIOR : INDEX_INTERIOR)) return undefined
    const offsets = start + (isLeaf ? 8 : 12)
    try {
      const cells = Array.from({ length: page.readUInt16BE(start + 3) }, (_, n) =>
        this.#cell(new Cursor(page, page.readUInt16BE(offsets + 2 * n)), hasRowid, isLeaf),
      )
      return isLeaf ? { cells } : { cells, last: page.readUInt32BE(start + 8) }
    } catch (error) {
      if (error instanceof RangeError) return undefined
      throw error
    }
  }

  #cell(cursor: Cursor, hasRowid: boolean, isLeaf: boolean): Cell {
    const child = isLeaf ? 0 : cursor.take(4).readUInt32BE()
    if (hasRowid && !isLeaf) return { child, key: cursor.varint() }
    const bytes = cursor.varint()
    const rowid = hasRowid ? cursor.varint() : undefined
    const payload = this.#payload(cursor, bytes, hasRowid)
    const row = payload ? { rowid, values: decodeRecord(payload) } : null
    const first = row?.values[0]
    return { child, key: rowid ?? (typeof first === 'number' ? first : undefined), row }
  }

  /** A long row continues in a chain of overflow pages (section 1.6). */
  #payload(cursor: Cursor, bytes: number, hasRowid: boolean): Buffer | undefined {
    const usable = this.#usableBytes
    const share = (of255: number): number => Math.floor(((usable - 12) * of255) / 255) - 23
    const [least, most] = [share(32), hasRowid ? usable - 35 : share(64)]
    if (bytes <= most) return cursor.take(bytes)
    if (bytes > this.#pages * usable) throw new RangeError('a row is longer than the file')
    const fitting = least + ((bytes - least) % (usable - 4))
    const parts = [cursor.take(fitting <= most ? fitting : least)]
    let next = cursor.take(4).readUInt32BE()
    for (let left = bytes - parts[0].length; left > 0; left -= usable - 4) {
      const page = this.#page(next)
      if (!page) return void this.damaged.add(next)
      parts.push(page.subarray(4, 4 + Math.min(left, usable - 4)))
      next = page.readUInt32BE()
    }
    return Buffer.concat(parts)
  }

  #page(number: number): Buffer | undefined {
    const page = this.#bytesOf(number)
    if (!page || this.#usableBytes === PAGE_BYTES) return page
    return (addon() as { verifyPage(page: Buffer, number: number): boolean }).verifyPage(page, number)
      ? page
      : undefined
  }

  #bytesOf(number: number): Buffer | undefined {
    if (number < 1 || number > this.#pages) return undefined
    const page = Buffer.alloc(PAGE_BYTES)
    try {
      readSync(this.#fd, page, 0, PAGE_BYTES, (number - 1) * PAGE_BYTES)
      return page
    } catch (error) {
      // A bad sector, or a block that fails the file system's own checksum.
      if ((error as NodeJS.ErrnoException).code === 'EIO') return undefined
      throw error
    }
  }
}

/** Throws a RangeError at the end of its bytes. */
class Cursor {
  readonly #bytes: Buffer
  at: number

  constructor(bytes: Buffer, at: number) {
    this.#bytes = bytes
    this.at = at
  }

  take(length: number): Buffer {
    if (length < 0 || this.at + length > this.#bytes.length) throw new RangeError('a cell exceeds its page')
    return this.#bytes.subarray(this.at, (this.at += length))
  }

  /** dfs stores no rowid beyond 2^53, and only negative ones need the ninth byte. */
  varint(): number {
    const start = this.at
    for (let value = 0; this.at < start + 8;) {
      const byte = this.#bytes.readUInt8(this.at++)
      value = value * 128 + (byte & 127)
      if (byte < 128) return value
    }
    const high = this.#bytes.subarray(start, this.at).reduce((sum, byte) => (sum << 7n) | BigInt(byte & 127), 0n)
    return Number(BigInt.asIntN(64, (high << 8n) | BigInt(this.#bytes.readUInt8(this.at++))))
  }
}

/** Section 2.1. */
function decodeRecord(record: Buffer): Value[] {
  const header = new Cursor(record, 0)
  const headerBytes = header.varint()
  const body = new Cursor(record, headerBytes)
  const values: Value[] = []
  while (header.at < headerBytes) {
    const type = header.varint()
    values.push(decodeValue(type, body.take(type >= 12 ? Math.floor((type - 12) / 2) : (INTEGER_BYTES[type] ?? -1))))
  }
  return values
}

function decodeValue(type: number, bytes: Buffer): Value {
  if (type >= 12) return type % 2 === 0 ? bytes : bytes.toString()
  if (type === 0) return null
  if (type === 6) return bytes.readBigInt64BE()
  if (type === 7) return bytes.readDoubleBE()
  return type >= 8 ? type - 8 : bytes.readIntBE(0, bytes.length)
}
