/** Byte streams between the members of a quorum, which share the link of two devices: their messages, and their bytes. */
import { STREAM_ENDS, type StreamEnd } from '../../order/quorum/member/link.js'
import { Writer } from '../../util/codec.js'
import { Strict, wrong } from './strict-reader.js'

/** Of a stream, sent and not read yet. */
export const STREAM_WINDOW_BYTES = 256 * 1024
export const MAX_STREAM_DATA_BYTES = 64 * 1024
/** That one device may have open here: 16 MiB of windows. A member has some ten to each other one. */
export const MAX_PEER_STREAMS = 64

/** The sender opens a stream under a number of its own. All that follows in it goes in the lane 'now'. */
export interface StreamOpen {
  type: 'streamOpen'
  stream: number
  end: StreamEnd
}
/** `isOpener`: the sender has opened the stream. */
export interface StreamData {
  type: 'streamData'
  stream: number
  isOpener: boolean
  bytes: Buffer
}
/** So much more may be sent: the sender of this has read it. */
export interface StreamCredit {
  type: 'streamCredit'
  stream: number
  isOpener: boolean
  bytes: number
}
/** The sender sends no more in it; with `isBroken` it takes no more either. */
export interface StreamFinish {
  type: 'streamFinish'
  stream: number
  isOpener: boolean
  isBroken: boolean
}
export type StreamMessage = StreamOpen | StreamData | StreamCredit | StreamFinish

/** The type bytes, among those of all messages (lib/swarm/wire.ts). */
export const STREAM_TYPES = { streamOpen: 32, streamData: 33, streamCredit: 34, streamFinish: 35 } as const
const NAMES = new Map(Object.entries(STREAM_TYPES).map(([name, n]) => [n as number, name as StreamMessage['type']]))

export function encodeStreamMessage(m: StreamMessage): Buffer {
  const w = new Writer(m.type === 'streamData' ? m.bytes.length + 16 : 16)
  w.byte(STREAM_TYPES[m.type])
  w.uint(m.stream)
  if (m.type === 'streamOpen') w.byte(STREAM_ENDS.indexOf(m.end))
  else {
    w.byte(m.isOpener ? 1 : 0)
    if (m.type === 'streamData') w.bytes(m.bytes)
    else if (m.type === 'streamCredit') w.uint(m.bytes)
    else w.byte(m.isBroken ? 1 : 0)
  }
  return w.take()
}

/** Undefined: it is another message. `bytes` become the message's. EIO for what no encoder writes. */
export function streamMessageIn(bytes: Buffer): StreamMessage | undefined {
  const type = NAMES.get(bytes[0])
  if (type === undefined) return undefined
  const r = new Strict(bytes)
  r.byte()
  const m = readStreamMessage(type, r)
  if (r.left !== 0) throw wrong('bytes after its end')
  return m
}

/** What follows the type byte. */
export function readStreamMessage(type: StreamMessage['type'], r: Strict): StreamMessage {
  const stream = r.atLeast(1)
  if (type === 'streamOpen') return { type, stream, end: r.oneOf(STREAM_ENDS) }
  const isOpener = r.flag()
  switch (type) {
    case 'streamData':
      return { type, stream, isOpener, bytes: r.string(1, MAX_STREAM_DATA_BYTES) }
    case 'streamCredit':
      return { type, stream, isOpener, bytes: r.within(1, STREAM_WINDOW_BYTES) }
    case 'streamFinish':
      return { type, stream, isOpener, isBroken: r.flag() }
  }
}
