/**
 * One end of a byte stream that shares a link with other streams. Flow control bounds the data that is sent but not yet
 * read: the reader reports how much it has consumed.
 */
import { Duplex } from 'node:stream'
import {
  MAX_STREAM_DATA_BYTES,
  STREAM_WINDOW_BYTES,
  type StreamCredit,
  type StreamData,
  type StreamFinish,
} from './stream-messages.js'

/** Credit is returned in steps of this size: rarely enough to be cheap, and early enough not to stall the sender. */
const TELL_BYTES = STREAM_WINDOW_BYTES / 4

export type StreamPart = StreamData | StreamCredit | StreamFinish

export class LinkStream extends Duplex {
  readonly #send: (part: StreamPart) => void
  readonly #name: { stream: number; isOpener: boolean }
  /** Bytes that may still be sent. */
  #creditBytes = STREAM_WINDOW_BYTES
  #waiting: { bytes: Buffer; done: (e?: Error) => void } | null = null
  /** Received, but not read yet. */
  #unread: Buffer[] = []
  #unreadBytes = 0
  /** Read, but not yet reported to the other side. */
  #untoldBytes = 0
  #isWanted = false
  #hasEnded = false
  #isGone = false

  /** `isOpener`: this side opened the stream and chose its number. */
  constructor(stream: number, isOpener: boolean, send: (part: StreamPart) => void) {
    super({ highWaterMark: MAX_STREAM_DATA_BYTES })
    this.#name = { stream, isOpener }
    this.#send = send
  }

  /** Returns false if the other side has violated the protocol. */
  arrived(part: StreamPart): boolean {
    if (part.type === 'streamCredit') {
      this.#creditBytes += part.bytes
      if (this.#creditBytes > STREAM_WINDOW_BYTES) return false
      this.#flush()
      return true
    }
    if (part.type === 'streamFinish' && part.isBroken) {
      this.lost()
      return true
    }
    if (this.#hasEnded) return false
    if (part.type === 'streamData') {
      this.#unread.push(part.bytes)
      this.#unreadBytes += part.bytes.length
      if (this.#unreadBytes + this.#untoldBytes > STREAM_WINDOW_BYTES) return false
    } else {
      this.#hasEnded = true
    }
    if (this.#isWanted) this._read()
    return true
  }

  /** Call when the link is gone, or the other side has aborted the stream. */
  lost(): void {
    this.#isGone = true
    this.destroy()
  }

  override _read(): void {
    this.#isWanted = true
    while (this.#isWanted && this.#unread.length > 0) {
      const bytes = this.#unread.shift()!
      this.#unreadBytes -= bytes.length
      this.#untoldBytes += bytes.length
      this.#isWanted = this.push(bytes)
    }
    if (this.#untoldBytes >= TELL_BYTES && !this.#isGone) {
      this.#send({ type: 'streamCredit', ...this.#name, bytes: this.#untoldBytes })
      this.#untoldBytes = 0
    }
    if (this.#hasEnded && this.#unread.length === 0) this.push(null)
  }

  override _write(bytes: Buffer, _encoding: string, done: (e?: Error) => void): void {
    this.#waiting = { bytes, done }
    this.#flush()
  }

  override _final(done: () => void): void {
    this.#send({ type: 'streamFinish', ...this.#name, isBroken: false })
    done()
  }

  override _destroy(e: Error | null, done: (e: Error | null) => void): void {
    const isOver = this.#hasEnded && this.writableFinished
    if (!this.#isGone && !isOver) this.#send({ type: 'streamFinish', ...this.#name, isBroken: true })
    this.#isGone = true
    this.#unread = []
    this.#waiting?.done(new Error('the stream was aborted'))
    this.#waiting = null
    done(e)
  }

  #flush(): void {
    const waiting = this.#waiting
    if (!waiting || this.#isGone) return
    while (waiting.bytes.length > 0 && this.#creditBytes > 0) {
      const bytes = waiting.bytes.subarray(0, Math.min(MAX_STREAM_DATA_BYTES, this.#creditBytes))
      waiting.bytes = waiting.bytes.subarray(bytes.length)
      this.#creditBytes -= bytes.length
      this.#send({ type: 'streamData', ...this.#name, bytes })
    }
    if (waiting.bytes.length > 0) return
    this.#waiting = null
    waiting.done()
  }
}
