/** The contents of a metadata part: groups of whole rows, each as (table u8 || rows as bytes). */
import { knob } from '../knobs.js'
import { TABLES } from '../replica/snapshot/tables.js'
import { Reader, Writer } from '../util/codec.js'
import { Cutter } from './cutter.js'

/** A new file changes about eight parts. Smaller ones would save uploads, but each object costs a request. */
const PART_BYTES = knob('part-rows.PART_BYTES', 96 << 10, 1024)
/** The key of nearly every table is within its first columns. A longer or shorter key only moves some boundaries. */
const KEY_COLUMNS = 2
const [NULL, INT] = [0, 1]

export interface RowGroup {
  table: number
  rows: Buffer
}

/** Yields the contents of the parts. The last one has the rows after the last boundary, and may be empty. */
export function* cutIntoParts(groups: Iterable<RowGroup>): Generator<{ contents: Buffer; isLast: boolean }> {
  const cutter = new Cutter(PART_BYTES.value)
  let part: RowGroup[] = []
  for (const { table, rows } of groups) {
    const otherColumns = TABLES[table].columns.length - KEY_COLUMNS
    let from = 0
    for (let start = 0, end: number; start < rows.length; start = end) {
      const keyEnd = skipColumns(rows, start, KEY_COLUMNS)
      end = skipColumns(rows, keyEnd, otherColumns)
      if (!cutter.add(end - start, rows, start, keyEnd)) continue
      yield { contents: encode([...part, { table, rows: rows.subarray(from, end) }]), isLast: false }
      part = []
      from = end
    }
    if (from < rows.length) part.push({ table, rows: rows.subarray(from) })
  }
  yield { contents: encode(part), isLast: true }
}

/** Throws EIO if `contents` is malformed. */
export function* groupsIn(contents: Buffer): Generator<RowGroup> {
  const r = new Reader(contents)
  while (r.left > 0) yield { table: r.byte(), rows: r.bytes(r.left) }
}

/** Joins the groups of each table, because their boundaries move whenever an earlier row changes. */
function encode(groups: readonly RowGroup[]): Buffer {
  const w = new Writer(PART_BYTES.value)
  for (const [table, ofTable] of Map.groupBy(groups, (group) => group.table)) {
    w.byte(table)
    w.bytes(Buffer.concat(ofTable.map(({ rows }) => rows)))
  }
  return w.take()
}

/** Returns the offset after `count` columns. Each is a kind, then a number unless it is null, then any bytes. */
function skipColumns(rows: Buffer, start: number, count: number): number {
  let at = start
  for (let column = 0; column < count; column++) {
    const kind = rows[at++]
    if (kind === NULL) continue
    let value = 0
    for (let scale = 1, byte = 0x80; byte >= 0x80; scale *= 0x80) {
      byte = rows[at++]
      value += (byte & 0x7f) * scale
    }
    if (kind !== INT) at += value
  }
  return at
}
