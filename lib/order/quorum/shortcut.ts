/**
 * A shortcut past node:http2 for the puts that programs wait for: a stream of that module costs a third of all that dfs
 * does for a change. It knows one exchange of HTTP/2 (RFC 9113): one small request at a time, answered by one DATA frame.
 * It reads no headers. In every other case it gives no answer, and the caller repeats the request with node:http2.
 *
 * Owns: a connection, from the second of two requests in a row until it has been idle for IDLE_MS.
 */
import type { Socket } from 'node:net'

const PREFACE = Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n')
const DATA = 0, HEADERS = 1, RST_STREAM = 3, SETTINGS = 4, PING = 6, GOAWAY = 7, WINDOW_UPDATE = 8
const END_STREAM = 1, ACK = 1, END_HEADERS = 4, PADDED = 8
const INITIAL_WINDOW_SIZE = 4
const FRAME_HEADER_BYTES = 9
const SETTING_BYTES = 6
/** The protocol's defaults. */
const MAX_FRAME_BYTES = 16_384
const WINDOW_BYTES = 65_535
/** The window for answers is opened once, and lasts for all streams of a connection. */
const ANSWERS_BYTES = 2 ** 30
const MAX_STREAM = 2 * (ANSWERS_BYTES / MAX_FRAME_BYTES)
/** This also ends a connection that has gone silent. */
const IDLE_MS = 2000

interface Connection {
  readonly socket: Socket
  /** The start of a frame. */
  unread: Buffer
  /** Of the last request: odd, and -1 before the first. */
  stream: number
  /** The server has sent its settings, and they allow a whole frame on a new stream. */
  isReady: boolean
  /** Bytes of requests that may be sent. */
  windowBytes: number
  /** Set while the last request has no answer. */
  answer: ((body: Buffer | undefined) => void) | null
}

export class Shortcut {
  readonly #connect: () => Socket
  #connection: Connection | null = null
  #askedMs = -Infinity

  constructor(connect: () => Socket) {
    this.#connect = connect
  }

  /**
   * `headers`: as `headerBlock` gives them. Undefined: nothing was sent. Resolves with the first DATA frame of the answer,
   * or with undefined if there is none: then the server may have done the request, or not.
   */
  ask(headers: Buffer, body: Buffer): Promise<Buffer | undefined> | undefined {
    const c = this.#connection
    if (!c) return void this.#connectIfBusy()
    const fits = body.length <= c.windowBytes && Math.max(headers.length, body.length) <= MAX_FRAME_BYTES
    if (!c.isReady || c.answer || !fits) return undefined
    if (c.stream >= MAX_STREAM) return void this.close()
    c.stream += 2
    c.windowBytes -= body.length
    c.socket.write(Buffer.concat([frame(HEADERS, END_HEADERS, c.stream, headers), frame(DATA, END_STREAM, c.stream, body)]))
    return new Promise((resolve) => { c.answer = resolve })
  }

  /** A request that waits gets no answer. May be called twice, and `ask` after it. */
  close(): void {
    const c = this.#connection
    this.#connection = null
    c?.socket.destroy()
    c?.answer?.(undefined)
  }

  #connectIfBusy(): void {
    const isBusy = performance.now() - this.#askedMs < IDLE_MS
    this.#askedMs = performance.now()
    if (!isBusy) return
    const socket = this.#connect()
    const c = this.#connection = {
      socket, unread: Buffer.alloc(0), stream: -1, isReady: false, windowBytes: WINDOW_BYTES, answer: null,
    }
    const end = () => { if (this.#connection === c) this.close() }
    socket.setNoDelay().setTimeout(IDLE_MS, end).on('error', end).on('close', end)
    socket.on('data', (part: Buffer) => { if (!read(c, part)) end() })
    const window = Buffer.alloc(4)
    window.writeUInt32BE(ANSWERS_BYTES)
    socket.write(Buffer.concat([PREFACE, frame(SETTINGS, 0, 0), frame(WINDOW_UPDATE, 0, 0, window)]))
  }
}

/** False: the connection is of no use any more. */
function read(c: Connection, part: Buffer): boolean {
  const bytes = c.unread.length === 0 ? part : Buffer.concat([c.unread, part])
  let at = 0
  while (bytes.length - at >= FRAME_HEADER_BYTES) {
    const length = bytes.readUIntBE(at, 3)
    const end = at + FRAME_HEADER_BYTES + length
    if (length > MAX_FRAME_BYTES) return false
    if (end > bytes.length) break
    const stream = bytes.readUInt32BE(at + 5) & 0x7fff_ffff
    const payload = bytes.subarray(at + FRAME_HEADER_BYTES, end)
    if (stream === c.stream) onAnswerFrame(c, bytes[at + 3], bytes[at + 4], payload)
    else if (stream === 0 && !onConnectionFrame(c, bytes[at + 3], bytes[at + 4], payload)) return false
    at = end
  }
  c.unread = bytes.subarray(at)
  return true
}

function onAnswerFrame(c: Connection, type: number, flags: number, payload: Buffer): void {
  const isOver = type === DATA || type === RST_STREAM || (type === HEADERS && (flags & END_STREAM) !== 0)
  if (!isOver) return
  c.answer?.(type === DATA && (flags & PADDED) === 0 ? payload : undefined)
  c.answer = null
}

function onConnectionFrame(c: Connection, type: number, flags: number, payload: Buffer): boolean {
  if (type === WINDOW_UPDATE) {
    if (payload.length !== 4) return false
    c.windowBytes += payload.readUInt32BE(0) & 0x7fff_ffff
  } else if (type === PING && (flags & ACK) === 0) {
    c.socket.write(frame(PING, ACK, 0, payload))
  } else if (type === SETTINGS && (flags & ACK) === 0) {
    if (payload.length % SETTING_BYTES !== 0) return false
    for (let at = 0; at < payload.length; at += SETTING_BYTES) {
      if (payload.readUInt16BE(at) === INITIAL_WINDOW_SIZE && payload.readUInt32BE(at + 2) < MAX_FRAME_BYTES) return false
    }
    c.isReady = true
    c.socket.write(frame(SETTINGS, ACK, 0))
  }
  return type !== GOAWAY
}

function frame(type: number, flags: number, stream: number, payload: Buffer = Buffer.alloc(0)): Buffer {
  const bytes = Buffer.allocUnsafe(FRAME_HEADER_BYTES + payload.length)
  bytes.writeUIntBE(payload.length, 0, 3)
  bytes[3] = type
  bytes[4] = flags
  bytes.writeUInt32BE(stream, 5)
  bytes.set(payload, FRAME_HEADER_BYTES)
  return bytes
}

/** Each header as a literal that is not indexed (RFC 7541, 6.2.2), so the block is the same for every request. */
export function headerBlock(headers: Record<string, string>): Buffer {
  return Buffer.concat(Object.entries(headers).flatMap(([name, value]) => [Buffer.of(0), literal(name), literal(value)]))
}

/** RFC 7541, 5.1 and 5.2. */
function literal(text: string): Buffer {
  const length = [Math.min(text.length, 127)]
  if (text.length >= 127) {
    let rest = text.length - 127
    for (; rest >= 128; rest >>= 7) length.push((rest & 127) | 128)
    length.push(rest)
  }
  return Buffer.concat([Buffer.from(length), Buffer.from(text, 'latin1')])
}
