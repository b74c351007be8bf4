/**
 * Applies the device's bandwidth limits to one connection. Every packet is charged to the buckets, but only the bulk
 * lane waits for them, so that pings, names and what a program is reading are never held up. Chunks are also admitted
 * at the rate of the limits (../chunks/chunk-traffic.ts), which keeps the lane short and limits downloads.
 */
import { systemTimers } from '../../clock.js'
import { Bucket } from '../../traffic/bucket.js'
import { Alarm } from '../../util/alarm.js'
import { isOnLan } from './address.js'
import { LENGTH_BYTES, SEAL_BYTES } from './frame-pool.js'

/** A bulk packet carries what the limit allows in this time, but at least a network packet's worth. */
const PACKET_MS = 20
const MIN_PACKET_BYTES = 1400
/** A waiting lane checks this often whether the limit has changed. */
const RECHECK_MS = 200
/**
 * A message that has been held back this long is finished at full speed, and later ones make up for it. The peer would
 * otherwise give it up, and at a low limit a large chunk would never arrive.
 */
const OVERDUE_MS = 10_000
/** Messages up to this size follow an overdue one at once. */
const SMALL_MESSAGE_BYTES = 16 * 1024

/** The memory of the buckets of TrafficRules. */
export interface SharedLimits {
  up: SharedArrayBuffer
  down: SharedArrayBuffer
}

export class LinkLimit {
  readonly #up: Bucket
  readonly #down: Bucket
  readonly #isNear: () => boolean
  readonly #wake: () => void
  readonly #alarm = new Alarm(systemTimers)
  /** When the last bulk packet is paid for, and the limit at which that was computed. */
  #paidAtMs = 0
  #paidAtRate = 0
  #heldSinceMs = Infinity

  /** `host` gives the peer's present address. `wake` is called when it is worth asking for `room` again. */
  constructor(limits: SharedLimits | undefined, host: () => string, wake: () => void) {
    this.#up = new Bucket({ memory: limits?.up })
    this.#down = new Bucket({ memory: limits?.down })
    this.#isNear = () => isOnLan(host())
    this.#wake = wake
  }

  get isUploadLimited(): boolean {
    return this.#up.covers(this.#isNear)
  }

  sent(packetBytes: number): void {
    if (this.isUploadLimited) this.#up.take(packetBytes + LENGTH_BYTES + SEAL_BYTES)
  }

  received(packetBytes: number): void {
    if (this.#down.covers(this.#isNear)) this.#down.take(packetBytes + LENGTH_BYTES + SEAL_BYTES)
  }

  /** How many bytes of a bulk message may go into the next packet. 0 means none until `wake` is called. */
  room(): number {
    if (!this.isUploadLimited || this.#isOverdue) return Infinity
    const nowMs = performance.now()
    if (nowMs >= this.#paidAtMs || this.#up.bytesPerS !== this.#paidAtRate)
      return Math.max(MIN_PACKET_BYTES, this.#up.bytesIn(PACKET_MS))
    this.#heldSinceMs = Math.min(this.#heldSinceMs, nowMs)
    if (!this.#alarm.isSet) this.#alarm.after(Math.min(RECHECK_MS, Math.ceil(this.#paidAtMs - nowMs)), this.#wake)
    return 0
  }

  /** Call it after each bulk packet. `finishedBytes`: the length of the message if this was its last packet, or 0. */
  sentBulk(finishedBytes: number, hasMore: boolean): void {
    this.#paidAtRate = this.#up.bytesPerS
    if (this.#paidAtRate > 0) this.#paidAtMs = performance.now() + this.#up.debtMs
    if (finishedBytes > 0 && (finishedBytes > SMALL_MESSAGE_BYTES || !hasMore || !this.#isOverdue))
      this.#heldSinceMs = Infinity
  }

  close(): void {
    this.#alarm.close()
  }

  get #isOverdue(): boolean {
    return performance.now() - this.#heldSinceMs > OVERDUE_MS
  }
}
