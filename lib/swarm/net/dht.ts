/**
 * The hyperswarm transport: devices that join the drive's topic find each other
 * on the DHT and connect through NATs over UDX, encrypted by Noise (IK) with the
 * device keys. Membership is proven on the stream (conn.ts): a server's
 * connections carry no topic, and anybody may make one.
 *
 * Owns: the swarm, its DHT node, and what this device relays.
 *
 * hyperdht stays at 6.32.0. Up to 6.34.0, later versions lose the answerer's link when a device dials its own address
 * (hyperdht issue 304). docs/internals/protocol.md, "Transport".
 */
import b4a from 'b4a'
import type SecretStream from '@hyperswarm/secret-stream'
import { randomInt } from 'node:crypto'
import { isIPv4 } from 'node:net'
import { systemTimers } from '../../clock.js'
import { MAX_CONNECTIONS, MAX_DHT_HANDSHAKES, MAX_DHT_HANDSHAKES_PER_S } from '../../limits.js'
import { Alarm } from '../../util/alarm.js'
import { BoundedMap } from '../../util/bounded-map.js'
import { within } from '../../util/wait.js'
import { Allowance } from './token-bucket.js'
import { FrameGuard } from './frame-guard.js'
import type { Role } from './handshake.js'
import { DialFailures } from './dial-failures.js'
import { OutsideWatch } from './outside-watch.js'
import { PatchedDht } from './patched-dht.js'
import type { Circle, DhtTuning, Meeting } from './link.js'
import { HastySwarm } from './patched-hyperswarm.js'
import { Relay } from './relay.js'
import { relayUser } from './relay-user.js'
import { positionOf, UdxStream } from './udx-stream.js'

/**
 * The topic is looked up again after this, then twice it, and so on: hyperswarm gives a device up after four tries until a
 * look-up finds it again, and alone it looks every ten minutes.
 */
const FIRST_REFRESH_MS = 2000
/** After that, hyperswarm's own lookups are enough: a device that starts later finds this one. */
const LAST_REFRESH_MS = 64_000
/** Between tries to reach a device that is known: hyperswarm has four, of 1 s to 10 min. */
const BACKOFFS_MS = [500, 2000, 10_000, 300_000]
/** A connection that lasted so long was a success: the next try is not far. Hyperswarm's own measure is 15 s. */
const SUCCESS_MS = 4000
/** Between two holes through a symmetric NAT. hyperdht's 20 s would delay every connection that follows an invitation. */
const PUNCH_INTERVAL_MS = 2000
/** Unannouncing needs answers; without a network there are none. */
const CLOSE_TIMEOUT_MS = 1500
const FORCED_CLOSE_MS = 300

export interface DhtOptions {
  device: { publicKey: Buffer; secretKey: Buffer }
  topic: Buffer
  proofKey: Buffer
  bootstrap: string[] | undefined
  host: string | undefined
  meeting: Meeting | undefined
  /** Its topic must stay the same. */
  circle(): Circle | undefined
  tuning(): DhtTuning
  /** With a public address, the node may store and serve the records of other users of the DHT. */
  isServer: boolean
  /**
   * This machine has changed networks, so the node takes a new port. The last packets of its predecessor have opened the
   * usual one in the new network's NAT. The node would take that for a public address, and never punch a hole.
   */
  hasMoved: boolean
  /** What the node has found out about its network no longer holds. */
  onMoved(): void
  /** Whether a device (its key in hex) is reached through others, and is not to be dialed. */
  isSpared(peer: string): boolean
  /** Public keys of devices that may relay: those that are linked, and not through others. */
  relays(): Buffer[]
  onStream(stream: UdxStream, guard: FrameGuard, origin: { role: Role; host: string; port: number }): void
  onRefused(reason: string): void
}

type Discovery = ReturnType<HastySwarm['join']>

export class Dht {
  readonly #options: DhtOptions
  readonly #dht: PatchedDht
  readonly #watch: OutsideWatch
  readonly failures: DialFailures
  readonly #relay: Relay
  readonly #swarm: HastySwarm
  readonly #discovery: Discovery
  /** Devices that have proven membership, in hex: never refused for a flood of others. */
  readonly #known = new BoundedMap<string, true>(MAX_CONNECTIONS)
  readonly #joined = new Set<string>()
  readonly #allowance = new Allowance(2 * MAX_DHT_HANDSHAKES_PER_S, MAX_DHT_HANDSHAKES_PER_S)
  /** Lookups of the topic on behalf of strangers. */
  readonly #lookups = new Allowance(2, 1 / 30)
  readonly #refreshTimer = new Alarm(systemTimers)
  #refreshMs = FIRST_REFRESH_MS
  #isClosed = false

  constructor(options: DhtOptions) {
    this.#options = options
    const { device, topic, proofKey, bootstrap, host, meeting, relays } = options
    const circle = options.circle()
    const user = relayUser(circle?.proofKey ?? proofKey)
    this.#dht = new PatchedDht({ keyPair: user, randomPunchInterval: PUNCH_INTERVAL_MS, ...(options.hasMoved && { port: randomInt(49152, 65530) }), ...(!options.isServer && { ephemeral: true }), ...(bootstrap && { bootstrap }), ...(host !== undefined && isIPv4(host) && { host }) })
    const isPaused = this.#dht.isPaused = () => options.tuning().isPaused
    this.#relay = new Relay(this.#dht, user.publicKey, () => options.tuning().guests)
    this.#watch = new OutsideWatch(this.#dht, options.onMoved)
    // The host of a meeting may get a relay at any time.
    this.failures = new DialFailures({ isPaused, hasRelay: () => meeting !== undefined || relays().length > 0, retry: (peer) => this.#swarm.redial(peer) })
    // A visitor knows no relay, so the host has to name one before an attempt has failed.
    const offered = () => (this.#dht.randomized ? options.tuning().relays.map((peer) => Buffer.from(peer, 'hex')) : [])
    // `isForced`: without one it came to nothing.
    const relayThrough = (isForced: boolean | undefined) => {
      const keys = meeting ? offered() : isForced ? relays() : []
      return keys.length > 0 ? keys : null
    }
    this.#swarm = new HastySwarm({ keyPair: device, dht: this.#dht, maxPeers: MAX_CONNECTIONS, maxParallel: 8, backoffs: BACKOFFS_MS, relayThrough }, this.#relay, this.failures, options.isSpared)
    this.#limitHandshakes()
    // Its own quick test of whether it can be reached from outside races with the bootstrap, and loses on a small DHT: minutes of hole punching.
    // With this second test, two devices behind routers that give each connection another port are linked after 7 s on
    // a small DHT; without it, after 68 s.
    this.#dht.fullyBootstrapped().then(() => this.#dht._updateNetworkState(true)).then(() => this.#watch.ask()).catch(() => {})
    this.#swarm.on('connection', (stream, info) => this.#connected(stream, info))
    // Those who join, or were away, know only the first topic.
    if (circle) this.#swarm.join(topic, { server: true, client: false })
    this.#discovery = this.#swarm.join(circle ? Buffer.from(circle.topic) : topic, { server: meeting?.side !== 'visitor', client: meeting?.side !== 'host' })
    this.#refreshLater()
  }

  /** A device that is a member: it is let in, and where it has no TCP link, reached for. */
  want(peer: Buffer, isWanted: boolean): void {
    const name = b4a.toString(peer, 'hex')
    this.#known.set(name, true)
    if (this.#isClosed || this.#joined.has(name) === isWanted) return
    if (isWanted) {
      if (this.#joined.size >= MAX_CONNECTIONS) return
      this.#joined.add(name)
      this.#swarm.joinPeer(peer)
    } else {
      this.#joined.delete(name)
      this.#swarm.leavePeer(peer)
    }
  }

  /** The device is known to be running, so earlier failures say nothing. */
  hurry(peer: Buffer): void {
    const info = this.#swarm.peers.get(b4a.toString(peer, 'hex'))
    if (info) info.attempts = 0
    this.failures.forget(b4a.toString(peer, 'hex'))
    this.want(peer, false)
    this.want(peer, true)
  }

  /** Through a third device. */
  isRelayed(stream: UdxStream): boolean { return this.#relay.isRelayed(stream) }

  /** The network has changed. */
  retry(): void {
    this.#refreshMs = FIRST_REFRESH_MS
    this.#refreshTimer.cancel()
    this.#refresh()
  }

  /** The members that it has met, in hex. */
  get known(): string[] { return [...this.#known.keys()] }

  status(): { isOnline: boolean; isServer: boolean; nodes: number; port: number } {
    let port = 0
    try {
      port = this.#dht.address().port
    } catch {
      // Not bound yet.
    }
    const nodes = this.#dht.toArray().length
    return { isOnline: nodes > 0 && !this.#watch.isSilent, isServer: !this.#dht.ephemeral, nodes, port }
  }

  /** `isReplaced`: a new node is about to announce this device, so there is nothing to withdraw. */
  async close(isReplaced = false): Promise<void> {
    if (this.#isClosed) return
    this.#isClosed = true
    this.#refreshTimer.close()
    this.#relay.close()
    this.#watch.close()
    this.failures.close()
    // Without a node that answers there is nobody to be told, and it would wait for them in vain.
    if (isReplaced) await within(FORCED_CLOSE_MS, this.#dht.destroy({ force: true }).catch(() => {}))
    else if (this.#dht.toArray().length > 0) await within(CLOSE_TIMEOUT_MS, this.#swarm.destroy().catch(() => {}))
    await within(FORCED_CLOSE_MS, this.#swarm.destroy({ force: true }).catch(() => {}))
  }

  /**
   * hyperdht takes any number of handshakes, and each holds a stream and often a socket for 20 seconds (its issues 294 and
   * 297). Its own hook can refuse before that; hyperswarm's option of the same name would ban the key for good, and keep
   * a record of every one that a flood makes up.
   */
  #limitHandshakes(): void {
    const { server } = this.#swarm
    const inner = server.firewall
    server.firewall = (publicKey, payload, address) => {
      if (this.#relay.isUser(publicKey)) {
        if (!this.#options.meeting && this.#relay.hasRoom && server._connects.size <= MAX_DHT_HANDSHAKES) return false
        this.#options.onRefused('too many to be relayed')
        return true
      }
      if (this.#isStranger(b4a.toString(publicKey, 'hex'))) {
        this.#options.onRefused('not a member')
        // A device that another member has enrolled is announced under the current topic.
        if (this.#lookups.take()) this.#discovery.refresh().catch(() => {})
        return true
      }
      if (!this.#known.has(b4a.toString(publicKey, 'hex')) && (server._connects.size > MAX_DHT_HANDSHAKES || !this.#allowance.take())) {
        this.#options.onRefused('too many handshakes over the DHT')
        return true
      }
      if (payload && address) this.#dht.openFirewallFor(address, payload.addresses4)
      return inner(publicKey, payload, address)
    }
  }

  #isStranger(name: string): boolean {
    const circle = this.#options.circle()
    return circle !== undefined && !circle.devices.includes(name) && !circle.keys.includes(name) && !this.#swarm.peers.get(name)?.topics.length
  }

  #connected(stream: SecretStream, info: { attempts: number }): void {
    // It breaks before anybody else listens.
    stream.on('error', () => {})
    const openedMs = performance.now()
    this.failures.forget(b4a.toString(stream.remotePublicKey, 'hex'))
    // A connection sends its own pings.
    stream.setKeepAlive(0)
    // Before hyperswarm hears of it and chooses when to try again.
    stream.prependListener('close', () => {
      if (performance.now() - openedMs > SUCCESS_MS) info.attempts = 0
    })
    const guard = new FrameGuard(positionOf(stream))
    const udx = new UdxStream(stream, guard)
    udx.on('error', () => {})
    const { rawStream } = stream
    const host = rawStream.remoteHost ?? ''
    this.#options.onStream(udx, guard, { role: stream.isInitiator ? 'dialler' : 'answerer', host, port: rawStream.remotePort ?? 0 })
  }

  #refreshLater(): void {
    if (this.#refreshMs > LAST_REFRESH_MS) return
    this.#refreshTimer.after(this.#refreshMs * (0.75 + Math.random() / 2), () => {
      this.#refreshMs *= 2
      this.#refresh()
    })
  }

  #refresh(): void {
    if (this.#isClosed) return
    this.#discovery.refresh().catch(() => {}).finally(() => {
      if (!this.#isClosed) this.#refreshLater()
    })
  }
}
