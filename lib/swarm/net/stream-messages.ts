/** The messages, and their encoding, of the byte streams between quorum members that share a link of two devices. */
import { STREAM_ENDS, type StreamEnd } from '../../order/quorum/member/link.js'
import { Writer } from '../../util/codec.js'
import { Strict, wrong } from './strict-reader.js'

/** Maximum bytes per stream that are sent but not yet read. */
export const STREAM_WINDOW_BYTES = 256 * 1024
export const MAX_STREAM_DATA_BYTES = 64 * 1024
/** Streams that one peer may have open here: 16 MiB of windows. A member has about ten to each other member. */
export const MAX_PEER_STREAMS = 64

/** Opens a stream, under a number that the sender chooses. All its later messages use the lane 'now'. */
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
/** The sender of this message has read `bytes`, so the other side may send that much more. */
export interface StreamCredit {
  type: 'streamCredit'
  stream: number
  isOpener: boolean
  bytes: number
}
/** The sender will write no more to the stream. With `isBroken` it reads no more either. */
export interface StreamFinish {
  type: 'streamFinish'
  stream: number
  isOpener: boolean
  isBroken: boolean
}
export type StreamMessage = StreamOpen | StreamData | StreamCredit | StreamFinish

/** The type bytes, which share one number space with all other messages (lib/swarm/wire.ts). */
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

/**
 * Returns undefined for other message types. The message refers to `bytes` without copying them. Throws EIO if it is
 * malformed.
 */
export function streamMessageIn(bytes: Buffer): StreamMessage | undefined {
  const type = NAMES.get(bytes[0])
  if (type === undefined) return undefined
  const r = new Strict(bytes)
  r.byte()
  const m = readStreamMessage(type, r)
  if (r.left !== 0) throw wrong('unexpected bytes at the end')
  return m
}

/** Reads the message after its type byte. */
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
