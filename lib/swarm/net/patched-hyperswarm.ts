/**
 * Hyperswarm, but for four things. It does not dial the devices that are reached through others, or that have just failed. Who connects to be relayed (relay.ts) is no peer. Its timers end when nothing is left
 * to be tried again. And where two devices reach for each other at once, hyperswarm keeps the attempt of the one that the
 * keys name, even if that one has been at it for seconds and gets nowhere, and turns away the other's connection, which is
 * there. That is what becomes of a device whose router has given it other ports: the others reach for it where it was, and
 * it cannot come in.
 */
import type SecretStream from '@hyperswarm/secret-stream'
import Hyperswarm, { type BulkTimer } from 'hyperswarm'
import type { DialFailures } from './dial-failures.js'
import type { Relay } from './relay.js'

/** Attempts younger than this may well meet: then the keys decide, or each side would keep another one. */
// Without this, a device whose router gave it other ports waits up to 48 s; with it, 10 s.
const HOPEFUL_MS = 1500

export class HastySwarm extends Hyperswarm {
  readonly #startedMs = new WeakMap<SecretStream, number>()
  readonly #relay: Relay
  readonly #failures: DialFailures
  readonly #isSpared: (peer: string) => boolean

  constructor(options: ConstructorParameters<typeof Hyperswarm>[0], relay: Relay, failures: DialFailures, isSpared: (peer: string) => boolean) {
    super(options)
    this.#isSpared = isSpared
    this.#relay = relay
    this.#failures = failures
    // Once one has begun, it would wake the processor up to three times a second for good.
    const { _sTimer, _mTimer, _lTimer, _xTimer } = this._timer
    for (const timer of [_sTimer, _mTimer, _lTimer, _xTimer]) endWhenEmpty(timer)
  }

  protected override _connect(peer: { publicKey: Buffer }, isQueued: boolean): void {
    const name = peer.publicKey.toString('hex')
    if (this.#isSpared(name) || !this.#failures.mayDial(name)) return
    super._connect(peer, isQueued)
    const attempt = this._allConnections.get(peer.publicKey)
    if (!attempt || this.#startedMs.has(attempt)) return
    this.#startedMs.set(attempt, performance.now())
    const punches = this.dht.stats.punches.random
    const isUnpunched = () => this.dht.randomized && this.dht.stats.punches.random === punches
    // Hyperswarm's own backoff starts over after each failed hole punch, and at each lookup.
    attempt.once('error', ({ code }: { code?: string }) => { if (code && !this.connections.has(attempt)) this.#failures.failed(name, code, isUnpunched()) })
  }

  /** Dials a device again. One that hyperswarm has forgotten waits for the next lookup. */
  redial(name: string): void {
    const peer = this.peers.get(name)
    if (peer) this._connect(peer, false)
  }

  protected override _handleServerConnection(stream: SecretStream): void {
    if (this.#relay.isUser(stream.remotePublicKey)) return this.#relay.accept(stream)
    const attempt = this._allConnections.get(stream.remotePublicKey)
    const startedMs = attempt && !this.connections.has(attempt) ? this.#startedMs.get(attempt) : undefined
    if (startedMs === undefined || performance.now() - startedMs < HOPEFUL_MS) return super._handleServerConnection(stream)
    attempt!.on('error', () => {})
    attempt!.destroy(new Error('Duplicate connection'))
    this._handleServerConnectionSwap(attempt!, stream)
  }
}

function endWhenEmpty(timer: BulkTimer): void {
  const tick = timer._ontick.bind(timer)
  timer._ontick = () => {
    tick()
    if (timer._next.length + timer._pending.length > 0 || timer._interval === null) return
    clearInterval(timer._interval)
    timer._interval = null
  }
}
