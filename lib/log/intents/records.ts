/** The plaintext of the records in the intent ring (docs/internals/formats.md, "Intent ring"). */
import { isStorableTime, type Time } from '../../clock.js'
import { fail } from '../../errors.js'
import { MAX_FILE_BYTES } from '../../limits.js'
import { Reader, type Writer } from '../../util/codec.js'
import { decodeOp, type ContentOp, type InodeCodec, type Op, type PlacedChunk } from '../ops.js'
import { MAX_RECORD_BYTES } from './ring.js'

const OPS = 1
/** A kind is stored as its position here, plus FIRST_CHANGE. */
const CHANGES = ['write', 'append', 'truncate', 'punch', 'touch', 'date', 'close'] as const
const FIRST_CHANGE = 2
const IN_INDEX = 2
const IN_SEGMENT = 1
const KNOWN = 0

/** A change to a file that is in no op yet. */
export interface FileChange {
  /** 'date': a program has set the modification time. 'close': the last writer has finished. Neither changes content. */
  kind: (typeof CHANGES)[number]
  time: Time
  /** The offset of a write or hole, or the size after a truncation. */
  from: number
  /** The end of a hole. */
  to: number
  /** Whether the file's version is complete after this change. */
  isClosed: boolean
  data?: Uint8Array | undefined
}

/** A content op contains the changes of `file` in the records before number `before`. */
export interface Cover {
  file: number
  before: number
}

export interface RecordedOp {
  op: Op
  cover?: Cover | undefined
}

/** Consecutive ops of the open batch. */
export interface OpsRecord {
  firstOp: number
  opCount: number
  /** The number of the redo record that is written next. */
  redo: number
  /** As encodeOp wrote them, with indexes into `table`. */
  ops: Buffer
  table: readonly number[]
  /** The content ops among them. */
  contents: readonly (RecordedOp & { op: ContentOp })[]
}

/** `commit` is the number of the last commit before the record. */
export type Intent = { commit: number } & (
  | { type: 'ops'; firstOp: number; redo: number; ops: RecordedOp[] }
  | { type: 'change'; file: number; change: FileChange }
)

/** The change's data follows what this writes. */
export function encodeChange(w: Writer, commit: number, file: number, change: FileChange): void {
  w.byte(FIRST_CHANGE + CHANGES.indexOf(change.kind))
  w.uint(commit)
  w.uint(file)
  w.byte(change.isClosed ? 1 : 0)
  w.int(change.time.sec)
  w.uint(change.time.nsec)
  w.uint(change.from)
  w.uint(change.to)
}

export function encodeOps(w: Writer, commit: number, record: OpsRecord): void {
  w.byte(OPS)
  w.uint(commit)
  w.uint(record.firstOp)
  w.uint(record.opCount)
  w.uint(record.redo)
  w.uint(record.table.length)
  for (const index of record.table) w.uint(index)
  w.bytes(record.ops)
  for (const { op, cover } of record.contents) {
    w.uint(cover?.file ?? 0)
    w.uint(cover?.before ?? 0)
    w.uint(op.covers ?? 0)
    for (const { data, seg, off } of op.chunks as PlacedChunk[]) {
      w.byte(data ? IN_INDEX : seg > 0 ? IN_SEGMENT : KNOWN)
      if (data) w.bytes(data)
      else if (seg > 0) for (const n of [seg, off]) w.uint(n)
    }
  }
}

/** Throws EIO for anything that no encoder writes. The data of a change is a part of `plain`. */
export function decodeIntent(plain: Buffer): Intent {
  const r = new Reader(plain)
  const [code, commit] = [r.byte(), r.uint()]
  if (code === OPS) return { commit, type: 'ops', ...decodeOps(r) }
  const kind = CHANGES[code - FIRST_CHANGE] as FileChange['kind'] | undefined
  const [file, isClosed] = [r.uint(), r.byte() === 1]
  const [time, from, to] = [{ sec: r.int(), nsec: r.uint() }, r.uint(), r.uint()]
  const hasData = kind === 'write' || kind === 'append'
  if (!kind || !isStorableTime(time) || from + r.left > MAX_FILE_BYTES || hasData !== r.left > 0) throw malformed()
  const data = hasData ? plain.subarray(-r.left) : undefined
  return { commit, type: 'change', file, change: { kind, time, from, to, isClosed, data } }
}

function decodeOps(r: Reader): { firstOp: number; redo: number; ops: RecordedOp[] } {
  const [firstOp, opCount, redo] = [r.uint(), r.count(MAX_RECORD_BYTES), r.uint()]
  const table = Array.from({ length: r.count(MAX_RECORD_BYTES) }, () => r.uint())
  const incoming = (index: number): number => {
    if (index >= table.length) throw malformed()
    return table[index]
  }
  const codec: InodeCodec = { incoming, outgoing: (incarnation) => table.indexOf(incarnation) }
  const encoded = new Reader(r.bytes(MAX_RECORD_BYTES))
  const ops = Array.from({ length: opCount }, (): RecordedOp => {
    const op = decodeOp(encoded, codec)
    return op.type === 'content' ? decodeContent(r, op) : { op }
  })
  if (encoded.left + r.left > 0) throw malformed()
  return { firstOp, redo, ops }
}

function decodeContent(r: Reader, op: ContentOp): RecordedOp {
  const [file, before, covers] = [r.uint(), r.uint(), r.uint()]
  if (covers > 0) op.covers = covers
  for (const chunk of op.chunks as PlacedChunk[]) {
    const where = r.byte()
    if (where > IN_INDEX) throw malformed()
    chunk.seg = where === IN_SEGMENT ? r.uint() : 0
    chunk.off = where === IN_SEGMENT ? r.uint() : 0
    if (where === IN_INDEX) chunk.data = r.bytes(MAX_RECORD_BYTES)
  }
  return { op, cover: file === 0 ? undefined : { file, before } }
}

function malformed(): Error {
  return fail('EIO', 'a record of the intent ring is malformed')
}
