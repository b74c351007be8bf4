/** Applies the device's bandwidth limits to the transfers of one back end. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Bucket } from '../../traffic/bucket.js'
import type { Backend, Pace } from './backend.js'

/** An upload is sent in slices that the limit allows in this time. */
const SLICE_MS = 50
const MIN_SLICE_BYTES = 1400
/** Servers close a connection that is idle for long, so a slice waits no longer than this. S3 allows 20 s. */
const SLICE_WAIT_MS = 5000
/** A download is requested in ranges that the limit allows in this time. */
const RANGE_MS = 250
const MIN_RANGE_BYTES = 128 * 1024
/** A program's read fails after 30 s, so it waits no longer than this. */
const READER_WAIT_MS = 15_000
/** A waiting transfer checks this often whether the limit has changed. */
const RECHECK_MS = 200

export interface Limits {
  readonly up: Bucket
  readonly down: Bucket
}

export class Throttle {
  readonly #limits: Limits | undefined
  readonly #isLocal: () => boolean

  /** `limits` is undefined where there is no device yet. A folder counts as part of the local network. */
  constructor(limits: Limits | undefined, address: string) {
    this.#limits = limits
    this.#isLocal = () => address.startsWith('file:')
  }

  /** Calls `put`, which stores `bytes` in `backend`. A back end that takes no `Pace` waits for all of them first. */
  async put(backend: Backend, bytes: number, signal: AbortSignal, put: (pace: Pace) => Promise<void>): Promise<void> {
    if (!backend.usesPace) await this.#payAll('up', bytes, signal)
    await put({
      isLimited: this.#bucket('up') !== undefined,
      send: (parts) => this.#slices(parts, signal),
      receive: (length) => this.#payAll('down', length, signal),
    })
  }

  /** Reads a range for background work, in as many requests as the limit needs. */
  async read(
    offset: number,
    length: number,
    signal: AbortSignal,
    request: (offset: number, length: number) => Promise<Buffer>,
  ): Promise<Buffer> {
    const parts: Buffer[] = []
    for (let done = 0; done < length;) {
      const down = this.#bucket('down')
      const bytes = Math.min(length - done, down ? Math.max(MIN_RANGE_BYTES, down.bytesIn(RANGE_MS)) : Infinity)
      if (down) await pay(down, bytes, signal)
      parts.push(await request(offset + done, bytes))
      done += bytes
    }
    return parts.length === 1 ? parts[0] : Buffer.concat(parts)
  }

  /** Charges a read that a program may be waiting for, and resolves when the transfers before it are paid for. */
  async admitReader(length: number, signal: AbortSignal): Promise<void> {
    const down = this.#bucket('down')
    if (down) await pay(down, length, signal, Math.min(down.debtMs, READER_WAIT_MS))
  }

  #bucket(direction: keyof Limits): Bucket | undefined {
    const bucket = this.#limits?.[direction]
    return bucket?.covers(this.#isLocal) ? bucket : undefined
  }

  async *#slices(parts: AsyncIterable<Buffer>, signal: AbortSignal): AsyncGenerator<Buffer> {
    for await (const part of parts) {
      for (let at = 0; at < part.length;) {
        const up = this.#bucket('up')
        const slice = part.subarray(at, up ? at + Math.max(MIN_SLICE_BYTES, up.bytesIn(SLICE_MS)) : undefined)
        if (up) await pay(up, slice.length, signal, SLICE_WAIT_MS)
        yield slice
        at += slice.length
      }
    }
  }

  /** Pays in steps, so that other transfers get their turns meanwhile. */
  async #payAll(direction: keyof Limits, bytes: number, signal: AbortSignal): Promise<void> {
    for (let left = bytes, bucket; left > 0 && (bucket = this.#bucket(direction));) {
      const step = Math.min(left, bucket.bytesIn(SLICE_MS))
      await pay(bucket, step, signal)
      left -= step
    }
  }
}

/** Takes `bytes` and waits until they are paid for, or the limit changes. Throws the reason of `signal`. */
async function pay(bucket: Bucket, bytes: number, signal: AbortSignal, maxWaitMs = Infinity): Promise<void> {
  const { bytesPerS } = bucket
  const untilMs = performance.now() + Math.min(maxWaitMs, bucket.take(bytes))
  for (;;) {
    signal.throwIfAborted()
    const leftMs = untilMs - performance.now()
    if (leftMs <= 0 || bucket.bytesPerS !== bytesPerS) return
    await sleep(Math.min(RECHECK_MS, Math.ceil(leftMs)))
  }
}
