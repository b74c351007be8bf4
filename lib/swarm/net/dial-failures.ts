/** Remembers why devices could not be reached over the DHT, and spaces out the attempts. One can cost over 100 kB. */
import { MAX_CONNECTIONS } from '../../limits.js'
import { Backoff } from '../../util/backoff.js'
import type { DhtFailure } from './link.js'

/** A first failure is often temporary, and the attempt after it uses a relay. */
const FREE_ATTEMPTS = 3
const FIRST_WAIT_MS = 5000
const MAX_WAIT_MS = 1_800_000
/** Two symmetric NATs stay what they are until a device moves, and that device then dials by itself. */
const HOPELESS_WAIT_MS = 900_000
/** hyperdht also declines while either device is punching a hole for another connection. */
const HOPELESS_ATTEMPTS = 7
const PAUSED_FACTOR = 2

/** By the error codes of hyperdht. Any other error means that the device answered, but no packet got through. */
const FAILURES: Record<string, DhtFailure> = {
  PEER_NOT_FOUND: 'not-announced',
  PEER_CONNECTION_FAILED: 'no-answer',
  HOLEPUNCH_DOUBLE_RANDOMIZED_NATS: 'symmetric',
}

export interface DialFailuresHost {
  isPaused(): boolean
  hasRelay(): boolean
  /** The wait for a device (its key in hex) is over. */
  retry(peer: string): void
}

export class DialFailures {
  readonly #host: DialFailuresHost
  readonly #peers = new Map<string, { count: number; why: DhtFailure; timer?: NodeJS.Timeout }>()

  constructor(host: DialFailuresHost) {
    this.#host = host
  }

  get all(): Record<string, DhtFailure> {
    return Object.fromEntries([...this.#peers].map(([peer, { why }]) => [peer, why]))
  }

  mayDial(peer: string): boolean {
    return this.#peers.get(peer)?.timer === undefined
  }

  /** `isUnpunched`: this device is behind a symmetric NAT, and hyperdht did not even try to punch a hole. */
  failed(peer: string, code: string, isUnpunched: boolean): void {
    const count = (this.#peers.get(peer)?.count ?? 0) + 1
    // hyperdht replaces its own error about two symmetric NATs with a general one.
    const why = FAILURES[code] ?? (isUnpunched ? 'symmetric' : 'blocked')
    this.forget(peer)
    if (this.#peers.size >= MAX_CONNECTIONS) this.forget(this.#peers.keys().next().value!)
    this.#peers.set(peer, { count, why })
    const isHopeless = why === 'symmetric' && count >= HOPELESS_ATTEMPTS && !this.#host.hasRelay()
    if (count < FREE_ATTEMPTS) return
    const waitMs = isHopeless ? HOPELESS_WAIT_MS : Backoff.delayMs(FIRST_WAIT_MS, MAX_WAIT_MS, count - FREE_ATTEMPTS)
    const factor = (this.#host.isPaused() ? PAUSED_FACTOR : 1) * (1 + Math.random() / 2)
    this.#peers.set(peer, { count, why, timer: setTimeout(() => this.#retry(peer), waitMs * factor).unref() })
  }

  forget(peer: string): void {
    clearTimeout(this.#peers.get(peer)?.timer)
    this.#peers.delete(peer)
  }

  /** Ends the waits that a relay may make unnecessary. */
  relayFound(): void {
    for (const [peer, { why, timer }] of this.#peers)
      if (timer && (why === 'symmetric' || why === 'blocked')) this.#retry(peer)
  }

  close(): void {
    for (const peer of this.#peers.keys()) this.forget(peer)
  }

  #retry(peer: string): void {
    const entry = this.#peers.get(peer)!
    clearTimeout(entry.timer)
    delete entry.timer
    this.#host.retry(peer)
  }
}
