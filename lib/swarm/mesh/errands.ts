/** The links that this device needs for a while, and the callers that wait for them to come up. */
import type { Timers } from '../../clock.js'
import { Alarm } from '../../util/alarm.js'
import type { Peer } from '../messages.js'

/** A link stays for this long after it was last needed. */
const LINGER_MS = 30_000
/** Callers stop waiting when none of the dialed devices has answered for this long. */
const DIAL_MS = 4000

export class Errands {
  readonly #timers: Timers
  readonly #untilMs = new Map<Peer, number>()
  /** Devices that are being dialed, with the time at which that counts as failed. */
  readonly #dialing = new Map<Peer, number>()
  readonly #waits = new Set<{ devices: readonly Peer[]; end: () => void }>()
  readonly #alarm: Alarm

  constructor(timers: Timers) {
    this.#timers = timers
    this.#alarm = new Alarm(timers)
  }

  get devices(): Peer[] {
    return [...this.#untilMs.keys()]
  }

  has(device: Peer): boolean {
    return this.#untilMs.has(device)
  }

  /** Starts or extends the need for a link. Returns true if it is new. */
  need(device: Peer): boolean {
    const isNew = !this.#untilMs.has(device)
    this.#untilMs.set(device, this.#timers.nowMs() + LINGER_MS)
    return isNew
  }

  /** Returns true if a need has ended. */
  expire(): boolean {
    const nowMs = this.#timers.nowMs()
    const before = this.#untilMs.size
    for (const [device, untilMs] of this.#untilMs) if (untilMs <= nowMs) this.#untilMs.delete(device)
    return this.#untilMs.size < before
  }

  isDialing(device: Peer): boolean {
    return this.#dialing.has(device)
  }

  dialing(device: Peer): void {
    this.#dialing.set(device, this.#timers.nowMs() + DIAL_MS)
    if (!this.#alarm.isSet) this.#check()
  }

  /** The device is linked, or absent. */
  settled(device: Peer): void {
    if (!this.#dialing.delete(device)) return
    // Many handshakes at once take turns.
    for (const other of this.#dialing.keys()) this.#dialing.set(other, this.#timers.nowMs() + DIAL_MS)
    this.#check()
  }

  /** Resolves when none of the devices is being dialed any more. Undefined if none is. */
  wait(devices: readonly Peer[]): Promise<void> | undefined {
    if (!this.#isAnyDialing(devices)) return undefined
    return new Promise((end) => this.#waits.add({ devices, end }))
  }

  close(): void {
    this.#alarm.close()
    this.#dialing.clear()
    this.#check()
  }

  #isAnyDialing(devices: readonly Peer[]): boolean {
    return this.#dialing.size > 0 && devices.some((device) => this.#dialing.has(device))
  }

  #check(): void {
    const nowMs = this.#timers.nowMs()
    for (const [device, untilMs] of this.#dialing) if (untilMs <= nowMs) this.#dialing.delete(device)
    for (const wait of this.#waits) {
      if (this.#isAnyDialing(wait.devices)) continue
      this.#waits.delete(wait)
      wait.end()
    }
    if (this.#dialing.size === 0) this.#alarm.cancel()
    else this.#alarm.after(Math.min(...this.#dialing.values()) - nowMs, () => this.#check())
  }
}
