/**
 * A call is a group of ops of one device that get their place together. It is sealed as a whole (call-keys.ts),
 * so the quorum sees only its name and length.
 *
 * A session is the number space in which a device creates inodes. A new one begins each time a store is opened and
 * makes a change. The calls of a session are numbered, and take effect only in sequence, so a duplicate or late call
 * changes nothing.
 *
 * See docs/internals/formats.md, "Call".
 */
import { fail } from '../../errors.js'
import { MAX_CALL_BYTES } from '../../limits.js'
import { decodeOp, encodeOp, type InodeCodec, type Op } from '../../log/ops.js'
import { Reader, Writer } from '../../util/codec.js'

/** The last part is random, and present after a key change. */
const NAME = /^([0-9a-f]{32})-([0-9a-f]{12})(?:-[0-9a-f]{16})?$/
/** Limit on the sessions that the ops of a call refer to. */
const MAX_SESSIONS = 1 << 16

/** The sealed bytes of a small chunk, sent with the call so that receivers need not fetch it. */
export interface CallChunk {
  id: Buffer
  data: Buffer
}

export interface CallName {
  /** 16 bytes. */
  session: Buffer
  /** 1, 2, 3, ... */
  number: number
}

export interface Call extends CallName {
  /** 32 bytes: the public key of the device. */
  device: Buffer
  /** By the device's clock. */
  clockMs: number
  ops: Op[]
  chunks: CallChunk[]
}

/** Maps between session ids and their local indexes. */
export interface SessionTable {
  incarnationId(inc: number): Buffer
  /** Assigns an index if the id is new. */
  index(id: Buffer): number
}

/** The name under which the quorum stores a call. */
export function nameOf(session: Buffer, number: number): string {
  return `${session.toString('hex')}-${number.toString(16).padStart(12, '0')}`
}

/** Returns undefined if `name` is not the name of a call. */
export function parseName(name: string): CallName | undefined {
  const [, session, number] = NAME.exec(name) ?? []
  return session && number ? { session: Buffer.from(session, 'hex'), number: parseInt(number, 16) } : undefined
}

/** The size of an op, as it counts against MAX_CALL_BYTES. */
export function opBytes(op: Op): number {
  const w = new Writer(256)
  encodeOp(w, op, { outgoing: () => 0, incoming: () => 0 })
  return w.length
}

export function encodeCall(call: Call, table: SessionTable): Buffer {
  const ids: number[] = []
  const ops = new Writer(1024)
  const codec: InodeCodec = {
    outgoing: (inc) => {
      const known = ids.indexOf(inc)
      return known >= 0 ? known : ids.push(inc) - 1
    },
    incoming: () => {
      throw new Error('writing')
    },
  }
  for (const op of call.ops) encodeOp(ops, op, codec)
  const w = new Writer(ops.length + 1024)
  w.fixed(call.device)
  w.uint(Math.floor(call.clockMs))
  w.uint(ids.length)
  for (const inc of ids) w.fixed(table.incarnationId(inc))
  w.uint(call.ops.length)
  w.fixed(ops.since(0))
  w.uint(call.chunks.length)
  for (const { id, data } of call.chunks) {
    w.fixed(id)
    w.bytes(data)
  }
  return w.take()
}

/** Throws EIO if the call is malformed. */
export function decodeCall(name: CallName, plain: Buffer, table: SessionTable): Call {
  const r = new Reader(plain)
  const device = r.fixed(32)
  const clockMs = r.uint()
  const ids: number[] = []
  for (let n = r.count(MAX_SESSIONS); n > 0; n--) ids.push(table.index(r.fixed(16)))
  const codec: InodeCodec = {
    outgoing: () => {
      throw new Error('reading')
    },
    incoming: (i) => {
      const inc = ids[i]
      if (inc === undefined) throw fail('EIO', 'invalid call: it refers to an incarnation that it does not list')
      return inc
    },
  }
  const ops: Op[] = []
  for (let n = r.count(MAX_CALL_BYTES); n > 0; n--) ops.push(decodeOp(r, codec))
  const chunks: CallChunk[] = []
  for (let n = r.count(MAX_CALL_BYTES); n > 0; n--) chunks.push({ id: r.fixed(32), data: r.bytes(MAX_CALL_BYTES) })
  return { session: name.session, number: name.number, device, clockMs, ops, chunks }
}
