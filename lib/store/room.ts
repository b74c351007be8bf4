/**
 * Decides who may use the free space of the store's disk. space.ts refuses content at a margin. Above that margin lies
 * a floor, which background work leaves to the user, so that downloads cannot make a save fail.
 *
 * A use that was refused is held until its content fits. Meanwhile nothing is requested for it, and the only work is
 * a look at the disk once a second.
 */
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import { FULL_MS } from '../limits.js'
import { Alarm } from '../util/alarm.js'
import { Port } from '../util/port.js'
import { Signal } from '../util/signal.js'
import type { Space } from './space.js'

/**
 * - 'user': the user's writes, and files that a program reads.
 * - 'small': small files, and repairs of damaged chunks.
 * - 'background': all other content.
 */
export type RoomUse = 'user' | 'small' | 'background'

/** The share of the floor that each use has to leave free. */
const LEFT_SHARE: Record<RoomUse, number> = { user: 0, small: 0.5, background: 1 }
const AUTO_FLOOR = { share: 0.05, maxBytes: 4 * 2 ** 30 }
/** For the log entries that tell a storage device what it may delete. */
const STORAGE_FLOOR = { share: 0.01, maxBytes: 64 << 20 }
/** Caches begin to shrink this share of the floor above it, and free as much again. */
const HEADROOM_SHARE = 0.25
const POLL_MS = 1000
/** Interval between measurements of the disk for estimates. */
const MEASURE_MS = 100
/** This close to the floor, the disk is measured for each chunk. An older figure may miss a few MiB of them. */
const NEAR_BYTES = 64 << 20

export interface RoomPolicy {
  floorBytes(diskBytes: number): number
  /** Writes that were accepted, and are not on the disk yet. */
  dirtyBytes(): number
}

export interface RoomHost {
  readonly space: Pick<Space, 'lackingBytes' | 'freeBytes' | 'totalBytes'>
  readonly timers: Timers
}

/** The floor of a device that programs write to, unless `keep-free` sets another. */
export function autoFloorBytes(diskBytes: number): number {
  return Math.min(AUTO_FLOOR.maxBytes, Math.floor(diskBytes * AUTO_FLOOR.share))
}

/** A storage device has no user. It needs room for entries, and for the snapshot that replaces its current one. */
export function storageFloorBytes(diskBytes: number, snapshotBytes: number): number {
  return Math.min(STORAGE_FLOOR.maxBytes, Math.floor(diskBytes * STORAGE_FLOOR.share)) + snapshotBytes
}

export class Room {
  readonly policy = new Port<RoomPolicy>({ floorBytes: () => 0, dirtyBytes: () => 0 })
  /** A use has been held or released. */
  readonly changed = new Signal()
  readonly #host: RoomHost
  readonly #poll: Alarm
  /** For each held use, the bytes that have to fit before it is released, and the earliest time for that. */
  readonly #held = new Map<RoomUse, { bytes: number; untilMs: number }>()
  #measured = { atMs: -Infinity, diskBytes: 0, freeBytes: 0 }

  constructor(host: RoomHost) {
    this.#host = host
    this.#poll = new Alarm(host.timers)
  }

  get floorBytes(): number {
    return this.policy.to.floorBytes(this.#disk.diskBytes)
  }

  /** Roughly how much background work may still store. Negative below the floor. */
  get spareBytes(): number {
    return this.#disk.freeBytes - this.floorBytes
  }

  /** How much content that is also elsewhere should go now, so that the disk does not reach the floor. */
  get excessBytes(): number {
    const headroomBytes = Math.floor(this.floorBytes * HEADROOM_SHARE)
    const lackingBytes = headroomBytes > 0 ? this.lackingBytes('background', headroomBytes) : 0
    return lackingBytes > 0 ? lackingBytes + headroomBytes : 0
  }

  /** How much has to be freed before `bytes` may be stored for this use. */
  lackingBytes(use: RoomUse, bytes: number): number {
    return this.#host.space.lackingBytes(bytes + this.floorBytes * LEFT_SHARE[use], this.policy.to.dirtyBytes())
  }

  fits(use: RoomUse, bytes: number): boolean {
    return this.lackingBytes(use, bytes) === 0
  }

  /** Throws ENOSPC unless `bytes` may be stored for this use. */
  require(use: RoomUse, bytes: number): void {
    if (this.fits(use, bytes)) return
    const reason = this.fits('user', bytes) ? 'has only the room left that the setting keep-free reserves' : 'is full'
    throw fail('ENOSPC', `the disk that holds the store ${reason}`)
  }

  /** Whether a chunk of `bytes` may be stored after the `queuedBytes` that wait for the disk. If not, the use is held. */
  admits(use: RoomUse, bytes: number, queuedBytes: number): boolean {
    if (this.spareBytes < NEAR_BYTES) this.#host.space.freeBytes(0)
    if (this.fits(use, queuedBytes + bytes)) return true
    this.#hold(use, bytes, 0)
    return false
  }

  /** The disk has refused admitted chunks: `batchBytes` in all, of which the first has `bytes`. */
  refused(bytes: number, batchBytes: number): void {
    // The free space does not show a quota, so only another attempt can tell when it has room again.
    this.#hold('small', bytes, this.fits('user', batchBytes) ? this.#host.timers.nowMs() + FULL_MS : 0)
  }

  /** Whether content for this use should not be requested, because it could not be stored. */
  isHeld(use: RoomUse): boolean {
    return this.#held.has(use) || (use === 'background' && this.#held.has('small'))
  }

  /** The bytes that have to fit before held downloads resume, or 0 if none are held. */
  get heldBytes(): number {
    return Math.max(0, ...[...this.#held.values()].map(({ bytes }) => bytes))
  }

  /** May be called twice. */
  close(): void {
    this.#poll.close()
  }

  #hold(use: RoomUse, bytes: number, untilMs: number): void {
    // A program gets its data in any case.
    if (use === 'user') return
    const held = this.#held.get(use)
    this.#held.set(use, { bytes: Math.max(bytes, held?.bytes ?? 0), untilMs: Math.max(untilMs, held?.untilMs ?? 0) })
    if (held) return
    if (!this.#poll.isSet) this.#poll.every(POLL_MS, () => this.#release())
    this.changed.emit()
  }

  #release(): void {
    const nowMs = this.#host.timers.nowMs()
    const due = [...this.#held].filter(([use, { bytes, untilMs }]) => nowMs >= untilMs && this.fits(use, bytes))
    for (const [use] of due) this.#held.delete(use)
    if (this.#held.size === 0) this.#poll.cancel()
    if (due.length > 0) this.changed.emit()
  }

  get #disk(): { diskBytes: number; freeBytes: number } {
    const { space, timers } = this.#host
    const atMs = timers.nowMs()
    if (atMs - this.#measured.atMs >= MEASURE_MS)
      this.#measured = { atMs, diskBytes: space.totalBytes(), freeBytes: space.freeBytes(this.policy.to.dirtyBytes()) }
    return this.#measured
  }
}
