/**
 * Brings the latest bulletin of each device to all others. Its author pushes it to its peers. The others only offer it,
 * and a device requests it from one of the peers that did, so it receives each bulletin about once.
 *
 * Bulletins are opaque here, except that they start with the key of their author.
 */
import { constants, deflateRawSync, inflateRawSync } from 'node:zlib'
import type { Timers } from '../../clock.js'
import { MAX_MESH_DEVICES, MAX_REPORT_BYTES } from '../../limits.js'
import { Alarm } from '../../util/alarm.js'
import { BoundedMap } from '../../util/bounded-map.js'
import type { Peer } from '../messages.js'
import { Gatherer } from './gatherer.js'
import { SHORT_KEY_BYTES, type BulletinKind, type BulletinOffer, type GossipMessage } from './mesh-messages.js'

/** A bulletin that has not arrived after this long is requested from another peer that has offered it. */
const ANSWER_MS = 3000
/** Offering everything to one peer from time to time repairs what was refused, for example before a certificate came. */
const OFFER_ALL_MS = 20_000

export interface GossipHost {
  readonly timers: Timers
  /** The longest time for which offers are gathered. */
  gatherMs(): number
  random(): number
  send(peer: Peer, m: GossipMessage): void
  lying(peer: Peer, why: string): void
}

/** Verifies a bulletin, and calls `post` if it is new. Returns false if it is forged. */
export type BulletinReader = (bytes: Buffer, from: Peer) => boolean

interface Known {
  readonly clockMs: number
  readonly bytes: Buffer
  packed?: Buffer
}

export class Gossip {
  readonly #host: GossipHost
  readonly #kind: BulletinKind
  readonly #read: BulletinReader
  /** These are all keyed by short key. */
  readonly #known = new BoundedMap<string, Known>(MAX_MESH_DEVICES)
  readonly #unoffered = new Set<string>()
  readonly #requests = new Map<string, { peer: Peer; untilMs: number }>()
  /** For each peer, the latest clocks that it is known to have. */
  readonly #peers = new Map<Peer, BoundedMap<string, number>>()
  readonly #offering: Gatherer
  readonly #retry: Alarm
  #offerAllMs = 0

  constructor(host: GossipHost, kind: BulletinKind, read: BulletinReader) {
    this.#host = host
    this.#kind = kind
    this.#read = read
    this.#offering = new Gatherer(host.timers, host.gatherMs, () => this.#offerNews())
    this.#retry = new Alarm(host.timers)
  }

  up(peer: Peer): void {
    this.#peers.set(peer, new BoundedMap(MAX_MESH_DEVICES))
    this.#offer(peer, this.#known.keys())
  }

  down(peer: Peer): void {
    if (this.#peers.delete(peer)) this.#requestAgain((request) => request.peer === peer)
  }

  /** Notes a new bulletin. `from` is the peer that sent it, or '' to push it to all peers. */
  post(bytes: Buffer, clockMs: number, from: Peer): void {
    const device = authorOf(bytes)
    if (clockMs >= this.#clockOf(device)) this.#known.set(device, { clockMs, bytes })
    if (from === '') {
      for (const peer of this.#peers.keys()) this.push(peer, device)
      return
    }
    this.#peers.get(from)?.set(device, clockMs)
    this.#unoffered.add(device)
    this.#offering.request()
  }

  /** Sends a device's bulletin without being asked. */
  push(peer: Peer, device: string): void {
    const known = this.#known.get(device)
    if (!known) return
    known.packed ??= deflateRawSync(known.bytes, { level: constants.Z_BEST_SPEED })
    this.#host.send(peer, { type: 'bulletin', kind: this.#kind, packed: known.packed })
  }

  forget(device: string): void {
    this.#known.delete(device)
  }

  message(peer: Peer, m: GossipMessage): void {
    const theirs = this.#peers.get(peer)
    if (!theirs) return
    if (m.type === 'wantBulletins') for (const device of new Set(m.devices)) this.push(peer, device)
    else if (m.type === 'bulletin') this.#arrived(peer, m.packed)
    else {
      for (const { device, clockMs } of m.versions) theirs.set(device, clockMs)
      this.#request(m.versions.map(({ device }) => device))
    }
  }

  tick(): void {
    const nowMs = this.#host.timers.nowMs()
    if (nowMs < this.#offerAllMs || this.#peers.size === 0) return
    this.#offerAllMs = nowMs + OFFER_ALL_MS
    const peers = [...this.#peers.keys()]
    // On a link between two devices, the first offer has said everything.
    if (this.#known.size > 2) this.#offer(peers[Math.floor(this.#host.random() * peers.length)], this.#known.keys())
  }

  close(): void {
    this.#offering.close()
    this.#retry.close()
  }

  #clockOf(device: string): number {
    return this.#known.get(device)?.clockMs ?? -1
  }

  #arrived(peer: Peer, packed: Buffer): void {
    const bytes = inflated(packed)
    if (!bytes || !this.#read(bytes, peer))
      return this.#host.lying(peer, `it forwarded a ${NAMES[this.#kind]} without a valid signature`)
    const device = authorOf(bytes)
    if (this.#requests.get(device)?.peer !== peer) return
    this.#requests.delete(device)
    // If the bulletin was not accepted, asking this peer again would not help.
    const theirs = this.#peers.get(peer)
    if (theirs && theirs.get(device)! > this.#clockOf(device)) theirs.delete(device)
    this.#request([device])
  }

  #request(devices: readonly string[]): void {
    const wanted = new Map<Peer, string[]>()
    for (const device of devices) {
      const peer = this.#requests.has(device) ? undefined : this.#bestSource(device)
      if (peer === undefined || this.#requests.size >= MAX_MESH_DEVICES) continue
      this.#requests.set(device, { peer, untilMs: this.#host.timers.nowMs() + ANSWER_MS })
      wanted.set(peer, [...(wanted.get(peer) ?? []), device])
    }
    for (const [peer, some] of wanted) this.#host.send(peer, { type: 'wantBulletins', kind: this.#kind, devices: some })
    if (this.#requests.size === 0) this.#retry.cancel()
    else if (!this.#retry.isSet)
      this.#retry.after(ANSWER_MS, () => this.#requestAgain(({ untilMs }) => untilMs <= this.#host.timers.nowMs()))
  }

  #bestSource(device: string): Peer | undefined {
    let best: Peer | undefined
    let bestMs = this.#clockOf(device)
    for (const [peer, theirs] of this.#peers) {
      const clockMs = theirs.get(device) ?? -1
      if (clockMs > bestMs) [best, bestMs] = [peer, clockMs]
    }
    return best
  }

  #requestAgain(hasFailed: (request: { peer: Peer; untilMs: number }) => boolean): void {
    const failed = [...this.#requests].filter(([, request]) => hasFailed(request))
    for (const [device, { peer }] of failed) {
      this.#requests.delete(device)
      this.#peers.get(peer)?.delete(device)
    }
    this.#request(failed.map(([device]) => device))
  }

  #offerNews(): void {
    const news = [...this.#unoffered]
    this.#unoffered.clear()
    for (const [peer, theirs] of this.#peers) {
      const lacks = (device: string): boolean =>
        !peer.startsWith(device) && (theirs.get(device) ?? -1) < this.#clockOf(device)
      this.#offer(peer, news.filter(lacks))
    }
  }

  #offer(peer: Peer, devices: Iterable<string>): void {
    const versions: BulletinOffer['versions'] = []
    for (const device of devices) versions.push({ device, clockMs: this.#clockOf(device) })
    if (versions.length > 0) this.#host.send(peer, { type: 'bulletinOffer', kind: this.#kind, versions })
  }
}

const NAMES: Record<BulletinKind, string> = { links: 'list of links', report: 'report' }

function authorOf(bytes: Buffer): string {
  return bytes.toString('hex', 0, SHORT_KEY_BYTES)
}

function inflated(packed: Buffer): Buffer | undefined {
  try {
    return inflateRawSync(packed, { maxOutputLength: MAX_REPORT_BYTES })
  } catch {
    return undefined
  }
}
