/**
 * Applies the entries of other devices in rounds while many of them are writing. Each round costs a commit and a sync,
 * and ends the entry that this device is making, however few entries it applies. The changes of one or two writers are
 * applied at once.
 *
 * Rounds that take long are spaced further apart. Otherwise they would use all the time of a slow device, its programs
 * would get one file into each entry, and such small entries would slow down the other devices in turn.
 */
import type { Timers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'
import { BoundedMap } from '../../util/bounded-map.js'

const MIN_WRITERS = 3
const MAX_COUNTED_WRITERS = 50
/** A device counts as writing for this long after one of its entries has arrived, plus two rounds. */
const WRITING_MS = 2000
/** There are no rounds for this long after a sign that a program is waiting. */
const HURRIED_MS = 2000
const ROUND_MS_PER_WRITER = 50
/** The time between rounds is at least this multiple of the time that they take. */
const DURATION_TIMES = 8
const MAX_ROUND_MS = 8000
/** So many bytes of one log are worth applying at once, for example while this device catches up. */
const WORTHWHILE_BYTES = 128 * 1024

export class Inflow {
  readonly #timers: Timers
  readonly #alarm: Alarm
  readonly #apply: () => void
  /** By device, the most recent last. */
  readonly #arrivedMs = new BoundedMap<string, number>(MAX_COUNTED_WRITERS)
  #hurriedMs = -Infinity
  /** When the last round began, and for how long it has been applying entries. Undefined between phases of rounds. */
  #last: { startMs: number; tookMs: number } | undefined
  /** How long the round before took. Each round counts it half, so that one short round does not end the spacing. */
  #earlierMs = 0

  /** `apply` applies the entries that have arrived. */
  constructor(timers: Timers, apply: () => void) {
    this.#timers = timers
    this.#alarm = new Alarm(timers)
    this.#apply = apply
  }

  /** The time between two rounds, or 0 if entries are applied at once. */
  get roundMs(): number {
    const nowMs = this.#timers.nowMs()
    const tookMs = Math.max(this.#last?.tookMs ?? 0, this.#earlierMs / 2)
    const roundMs = Math.min(
      MAX_ROUND_MS,
      Math.max(this.#arrivedMs.size * ROUND_MS_PER_WRITER, tookMs * DURATION_TIMES),
    )
    for (const [device, atMs] of this.#arrivedMs) {
      if (nowMs - atMs < WRITING_MS + 2 * roundMs) break
      this.#arrivedMs.delete(device)
    }
    if (this.#arrivedMs.size >= MIN_WRITERS && nowMs - this.#hurriedMs >= HURRIED_MS) return roundMs
    this.#last = undefined
    this.#earlierMs = 0
    return 0
  }

  arrived(author: Buffer): void {
    const device = author.toString('latin1')
    this.#arrivedMs.delete(device)
    this.#arrivedMs.set(device, this.#timers.nowMs())
  }

  /** Entries were applied. */
  applied(): void {
    if (this.#last) this.#last.tookMs = this.#timers.nowMs() - this.#last.startMs
  }

  /** A program is waiting for a lock, or for other devices to confirm its changes. */
  hurry(): void {
    this.#hurriedMs = this.#timers.nowMs()
    if (this.#alarm.isSet) this.#alarm.soon(() => this.#round())
  }

  /** Call it when so many bytes of a log are ready. Returns true if they are to wait for the next round. */
  defers(bytes: number): boolean {
    const { roundMs } = this
    if (bytes >= WORTHWHILE_BYTES) this.#last = undefined
    if (roundMs === 0 || bytes >= WORTHWHILE_BYTES) return false
    if (!this.#alarm.isSet) this.#alarm.after(this.#last ? this.#dueInMs() : roundMs, () => this.#round())
    return true
  }

  close(): void {
    this.#alarm.close()
  }

  #dueInMs(): number {
    const { roundMs } = this
    return this.#last ? Math.max(0, this.#last.startMs + roundMs - this.#timers.nowMs()) : 0
  }

  #round(): void {
    // The last round may have gone on since the alarm was set.
    const dueInMs = this.#dueInMs()
    if (dueInMs >= 1) return void this.#alarm.after(dueInMs, () => this.#round())
    this.#earlierMs = Math.max(this.#last?.tookMs ?? 0, this.#earlierMs / 2)
    this.#last = { startMs: this.#timers.nowMs(), tookMs: 0 }
    this.#apply()
  }
}
