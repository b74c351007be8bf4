/**
 * Follows NetworkManager's property `Metered`, which describes the connection with the default route.
 * Source: NetworkManager's D-Bus API, the interface org.freedesktop.NetworkManager and the enum NMMetered.
 */
import type { Timers } from '../clock.js'
import { Alarm } from '../util/alarm.js'
import { watchBusNumber } from '../util/bus-signal.js'

const PROPERTY = {
  service: 'org.freedesktop.NetworkManager',
  path: '/org/freedesktop/NetworkManager',
  interface: 'org.freedesktop.NetworkManager',
  name: 'Metered',
}
/** NM_METERED_YES and NM_METERED_GUESS_YES. NetworkManager guesses it for modems and for the hotspots of phones. */
const METERED = [1, 3]
/** NM_METERED_UNKNOWN, which is also the value between two connections. */
const UNKNOWN = 0
/** How long to wait for the first answer. */
const ANSWER_MS = 2000
const RECONNECT_MS = 30_000

export class MeteredWatch {
  /** 'unknown': there is no system bus, or NetworkManager does not answer. */
  state: 'asking' | 'metered' | 'unmetered' | 'unknown' = 'asking'
  /** Resolves when the state is no longer 'asking'. */
  readonly known: Promise<void>
  readonly #onChange: () => void
  readonly #deadline: Alarm
  readonly #retry: Alarm
  #resolve!: () => void
  #unwatch!: () => void

  constructor(timers: Timers, onChange: () => void) {
    this.#onChange = onChange
    this.known = new Promise((resolve) => (this.#resolve = resolve))
    this.#deadline = new Alarm(timers).after(ANSWER_MS, () => this.#told(undefined))
    this.#retry = new Alarm(timers)
    this.#connect()
  }

  /** May be called twice. */
  close(): void {
    this.#deadline.close()
    this.#retry.close()
    this.#unwatch()
    this.#resolve()
  }

  #connect(): void {
    this.#retry.cancel()
    this.#unwatch = watchBusNumber(
      PROPERTY,
      (value) => this.#told(value),
      () => {
        // Unlike `after`, this does not keep the process alive.
        this.#retry.every(RECONNECT_MS, () => this.#connect())
        this.#told(undefined)
      },
    )
  }

  #told(value: number | undefined): void {
    this.#deadline.cancel()
    this.#resolve()
    const state =
      value === undefined || value === UNKNOWN ? 'unknown' : METERED.includes(value) ? 'metered' : 'unmetered'
    if (state === this.state) return
    this.state = state
    this.#onChange()
  }
}
