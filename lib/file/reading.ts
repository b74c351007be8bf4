import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { Load } from './loads.js'
import type { Holding } from './plain.js'

const FIRST_LOOK_MS = 5
const LOOK_MS = 500

/** A read that has to wait: it ends with its bytes, with what went wrong, with EIO when its time is up, or when it is cancelled. */
export class Reading {
  /** The bytes are good until the event loop turns (plain.ts). */
  readonly done: Promise<Buffer[]>
  /** When it fails with EIO if the bytes have not come, on the clock of its timers. */
  readonly deadline: number
  #loads: Load[]
  #holding: Holding
  readonly #timers: Timers
  readonly #stopTimer: () => void
  #stopLooking: (() => void) | undefined
  #reject!: (error: Error) => void

  /** `loads`: what it has joined. `holding`: what it keeps while it waits. */
  constructor(parts: (Buffer | Promise<Buffer>)[], loads: Load[], holding: Holding, deadline: number, timers: Timers) {
    this.#timers = timers
    this.#loads = loads
    this.#holding = holding
    this.deadline = deadline
    this.done = new Promise((resolve, reject) => {
      this.#reject = reject
      Promise.all(parts).then((bytes) => {
        this.#over()
        resolve(bytes)
      }, (error: unknown) => {
        this.#over()
        reject(error)
      })
    })
    this.#stopTimer = timers.after(Math.max(0, deadline - timers.nowMs()), () => this.#end(fail('EIO', 'timed out waiting for the file contents')))
  }

  /** Fails before the deadline, as soon as `isHopeless` says so. */
  failIf(isHopeless: () => boolean, afterMs = FIRST_LOOK_MS): void {
    this.#stopLooking = this.#timers.after(afterMs, () => {
      if (isHopeless()) this.#end(fail('EIO', 'the file contents are on other devices, and none is connected'))
      else this.failIf(isHopeless, Math.min(2 * afterMs, LOOK_MS))
    })
  }

  /** Nobody waits for it any more. `done` rejects with EINTR if it has not settled. */
  cancel(): void {
    this.#end(fail('EINTR', 'the read was interrupted'))
  }

  #end(error: Error): void {
    this.#over()
    this.done.catch(() => {})
    this.#reject(error)
  }

  #over(): void {
    this.#stopTimer()
    this.#stopLooking?.()
    this.#holding.end()
    for (const load of this.#loads.splice(0)) load.leave()
  }
}
