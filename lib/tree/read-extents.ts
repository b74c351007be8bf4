/** Looks up the extents of files for reads, and caches recent results. */
import { knob } from '../knobs.js'
import { ELSEWHERE } from '../store/chunk-table.js'
import type { Database, Statement } from '../store/index/database.js'
import { unlessDamaged } from '../store/index/page-checks.js'
import { RecentMap } from '../util/recent-map.js'
import { firstEndingAfter } from '../util/search.js'

export interface Extent {
  off: number
  len: number
  chunk: number
  coff: number
}
/** An extent, with the fields of its chunk that a read needs. */
export interface ReadExtent extends Extent {
  clen: number
  seg: number
  soff: number
  h: Buffer
}

/** Ranges up to this size are tried as one extent first. */
const SINGLE_BYTES = 64 << 10
/** Number of extents that are prefetched for a sequential reader. */
const WINDOW_EXTENTS = knob('read-extents.WINDOW_EXTENTS', 256)
/** A longer result is not cached. */
const MAX_WINDOW_EXTENTS = knob('read-extents.MAX_WINDOW_EXTENTS', 4096)
/** Number of files whose windows are cached. */
const WINDOWS = knob('read-extents.WINDOWS', 64)
const SINGLES = knob('read-extents.SINGLES', 16_384)
/**
 * Files that were created together have neighbouring inode numbers, and are usually read together. Once GROUP_MISSES
 * files of a group have been read from their start, the first extents of the whole group are fetched, which takes about
 * as long as those misses did.
 */
const GROUP_INODES = 32
const GROUP_MISSES = 3
const HASH_BYTES = 32

/**
 * SQL condition for the extents `e` of an inode that may overlap a range. Parameters: ino, ino, from, from, to. The
 * first extent may end before the range.
 */
export const OVERLAPPING =
  'e.ino=? AND e.off>=ifnull((SELECT max(off) FROM extent WHERE ino=? AND off<=?),?) AND e.off<?'
const COLUMNS = 'e.off,e.len,e.chunk,e.coff,c.len,c.seg,c.off,c.h FROM extent e LEFT JOIN chunk c ON c.num=e.chunk'

export class ReadExtents {
  /** Recently read extents by inode, complete within [from, to). */
  readonly #windows = new Map<number, { from: number; to: number; list: ReadExtent[] }>()
  /** For recently read files, the extent that covered a whole small read. */
  readonly #singles = new Map<number, ReadExtent>()
  /** By group. */
  readonly #misses = new RecentMap<number, number>(Math.ceil(SINGLES.value / GROUP_INODES))
  readonly #isReaped: (ino: number) => boolean
  readonly #firsts: Statement
  readonly #range: Statement
  readonly #one: Statement
  readonly #nth: Statement
  readonly #absent: Statement

  /** `isReaped`: whether a file is gone, even if it still has rows. */
  constructor(db: Database, isReaped: (ino: number) => boolean) {
    this.#isReaped = isReaped
    const q = (text: string): Statement => db.sql.prepare(text).raw(true)
    // With a bare parameter as the limit, SQLite recompiles the statement on each run.
    this.#range = q(`SELECT ${COLUMNS} WHERE ${OVERLAPPING} ORDER BY e.off LIMIT ?+0`)
    this.#one = q(`SELECT ${COLUMNS} WHERE e.ino=? AND e.off<=? ORDER BY e.off DESC LIMIT 1`)
    this.#nth = q('SELECT 1 FROM extent WHERE ino=? AND off<? LIMIT 1 OFFSET ?+0')
    this.#absent = q(`SELECT e.off FROM extent e CROSS JOIN chunk c ON c.num=e.chunk
      WHERE ${OVERLAPPING} AND e.off+e.len>? AND (c.seg=${ELSEWHERE} OR c.num IN (SELECT value FROM json_each(?)))
      ORDER BY e.off LIMIT 1`)
    // One large number in a row would make V8 keep all of its numbers as floats.
    this.#firsts =
      q(`SELECT json_group_array(json_array(e.ino%${GROUP_INODES},e.len,e.chunk,e.coff,c.len,c.seg,c.off)), unhex(group_concat(hex(c.h),''))
      FROM inode i CROSS JOIN extent e ON e.ino=i.ino AND e.off=0 CROSS JOIN chunk c ON c.num=e.chunk
      WHERE i.ino>=? AND i.ino<? AND length(c.h)=${HASH_BYTES}`)
  }

  /** Drops the cached extents of this file, or of all files if `ino` is 0. */
  changed(ino: number): void {
    if (ino === 0) {
      this.#windows.clear()
      this.#singles.clear()
    } else {
      if (this.#windows.size > 0) this.#windows.delete(ino)
      if (this.#singles.size > 0) this.#singles.delete(ino)
    }
  }

  /** Extents that overlap [from, to), with their chunks: all, or the first `limit`. */
  within(ino: number, from: number, to: number, limit = Infinity): ReadExtent[] {
    if (this.#isReaped(ino)) return []
    const window = this.#windows.get(ino)
    if (window && window.from <= from && to <= window.to) return slice(window.list, from, to, limit)
    // Most small reads lie within one extent.
    if (to - from <= SINGLE_BYTES) {
      const single = this.#singles.get(ino)
      if (single && single.off <= from && to <= single.off + single.len) return [single]
      const r = this.#one.get(ino, from) as ExtentRow | undefined
      if (r && r[0] + r[1] >= to) {
        const found = readExtent(r)
        if (this.#singles.size >= SINGLES.value) this.#singles.clear()
        if (from === 0) this.#missed(Math.floor(ino / GROUP_INODES))
        this.#singles.set(ino, found)
        return [found]
      }
    }
    // A reader that continues past the end of the window gets the next window.
    if (window && from >= window.from && from <= window.to && to > window.to && limit > 1) {
      const next = this.#query(ino, from, Infinity, WINDOW_EXTENTS.value)
      const end = next.length < WINDOW_EXTENTS.value ? Infinity : next[next.length - 1].off + next[next.length - 1].len
      this.#windows.set(ino, { from, to: end, list: next })
      if (to <= end) return slice(next, from, to, limit)
    }
    const list = this.#query(ino, from, to, limit)
    if (list.length < Math.min(limit, MAX_WINDOW_EXTENTS.value)) {
      if (this.#windows.size >= WINDOWS.value) this.#windows.clear()
      this.#windows.set(ino, { from, to, list })
    }
    return list.slice()
  }

  /** Whether more than `count` extents begin before `to`. It reads no more than that many. */
  hasMoreThan(ino: number, count: number, to: number): boolean {
    return to > count && this.#nth.get(ino, to, count) !== undefined
  }

  /** The offset of the first extent in [from, to) whose chunk is not on this device, or is one of the `damaged`. */
  firstMissing(ino: number, from: number, to: number, damaged: Iterable<number>): number | undefined {
    if (from >= to || this.#isReaped(ino)) return undefined
    const row = this.#absent.get(ino, ino, from, from, bound(to), from, JSON.stringify([...damaged]))
    return (row as [number] | undefined)?.[0]
  }

  #missed(group: number): void {
    const misses = (this.#misses.get(group) ?? 0) + 1
    this.#misses.set(group, misses % GROUP_MISSES)
    if (misses < GROUP_MISSES) return
    const firsts = unlessDamaged(() => this.#firsts.get(group * GROUP_INODES, (group + 1) * GROUP_INODES))
    if (!firsts) return
    const [rows, hashes] = firsts as [string, Buffer]
    ;(JSON.parse(rows) as number[][]).forEach((r, i) => {
      const ino = group * GROUP_INODES + r[0]
      if (this.#isReaped(ino)) return
      const h = hashes.subarray(i * HASH_BYTES, (i + 1) * HASH_BYTES)
      this.#singles.set(ino, { off: 0, len: r[1], chunk: r[2], coff: r[3], clen: r[4], seg: r[5], soff: r[6], h })
    })
  }

  /** A result with fewer than `limit` extents is complete. */
  #query(ino: number, from: number, to: number, limit: number): ReadExtent[] {
    const out: ReadExtent[] = []
    // The first row may end before `from`, and is then skipped.
    for (const r of this.#range.all(ino, ino, from, from, bound(to), bound(limit + 1)) as ExtentRow[]) {
      if (r[0] + r[1] > from && out.length < limit) out.push(readExtent(r))
    }
    return out
  }
}

type ExtentRow = [
  off: number,
  len: number,
  chunk: number,
  coff: number,
  clen: number | null,
  seg: number,
  soff: number,
  h: Buffer,
]

function readExtent(r: ExtentRow): ReadExtent {
  return { off: r[0], len: r[1], chunk: r[2], coff: r[3], clen: r[4] ?? -1, seg: r[5], soff: r[6], h: r[7] }
}

/** Members of a sorted list that overlap [from, to). */
function slice(list: ReadExtent[], from: number, to: number, limit: number): ReadExtent[] {
  const lo = firstEndingAfter(list, from)
  let end = lo
  while (end < list.length && end - lo < limit && list[end].off < to) end++
  return list.slice(lo, end)
}

/** SQLite has no infinity among integers. */
export function bound(to: number): number {
  return to === Infinity ? Number.MAX_SAFE_INTEGER : to
}
