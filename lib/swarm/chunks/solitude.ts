/** Measures how long other devices have had the chance to connect, and have not. */
import type { Clock, Timers } from '../../clock.js'
import { networkState } from '../net/address.js'

/** The steady clock stands still while the machine sleeps, so it falls behind the wall clock. */
const SLEEP_MS = 5000

export class Solitude {
  #start = { steadyMs: 0, wallMs: 0, network: '' }

  constructor(
    private readonly host: { readonly clock: Pick<Clock, 'nowMs'>; readonly timers: Pick<Timers, 'nowMs'> },
    private readonly network: () => string = networkState,
  ) {
    this.restart()
  }

  /** Call it when the last link has ended. */
  restart(): void {
    this.#start = { steadyMs: this.host.timers.nowMs(), wallMs: this.host.clock.nowMs(), network: this.network() }
  }

  /** Starts again at 0 if the machine has slept, or its network has changed. */
  elapsedMs(): number {
    const { steadyMs, wallMs, network } = this.#start
    const elapsedMs = this.host.timers.nowMs() - steadyMs
    if (this.host.clock.nowMs() - wallMs - elapsedMs < SLEEP_MS && this.network() === network) return elapsedMs
    this.restart()
    return 0
  }
}
