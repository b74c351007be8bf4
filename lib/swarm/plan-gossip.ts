/**
 * Carries what placement has to say between devices: the plan to those that
 * cannot read the drive's state, and everybody's reports to everybody. A report goes
 * from its device to all that are connected; who hears it tells a few, and now and
 * then one of them all that is known, so that it also comes to where its device is not connected.
 * That is for older versions of dfs. Peers with the feature `mesh` get reports as bulletins (mesh/gossip.ts).
 */
import type { Certificate } from '../keys/certificate.js'
import type { OwnShare } from '../placement/own-share.js'
import { clockOf } from '../placement/report.js'
import type { Reports } from '../placement/reports.js'
import type { Hello } from './hello.js'
import { Gossip } from './mesh/gossip.js'
import { shortKeyOf } from './mesh/mesh-messages.js'
import type { Mesh } from './mesh/mesh.js'
import type { Peer, PlacementMessage } from './messages.js'

export interface PlanGossipHost {
  ownShare: OwnShare
  reports: Reports
  self: Peer
  mesh: Pick<Mesh, 'gossipHost' | 'knowsMesh' | 'isCrowd' | 'size'>
  peers: ReadonlyMap<Peer, { hello: Hello; certificate: Certificate | undefined }>
  /** This device reads the drive's state, and its word on it is taken. */
  isWriter: boolean
  send(peer: Peer, m: PlacementMessage): void
  planChanged(): void
  random(): number
  nowMs(): number
}

const NO_PLAN = Buffer.alloc(0)
/** Peers that are told what was heard of others. */
const FANOUT = 2
/** One peer is told all. */
const TELL_ALL_MS = 20_000

export class PlanGossip {
  readonly #p: PlanGossipHost
  readonly #stops: (() => void)[]
  #tellAtMs = 0
  readonly bulletins: Gossip

  constructor(host: PlanGossipHost) {
    this.#p = host
    this.bulletins = new Gossip(host.mesh.gossipHost, 'report', (bytes, from) => host.reports.take(bytes, from))
    for (const report of host.reports.all()) this.bulletins.post(report, clockOf(report), '')
    this.#stops = [host.ownShare.changed.on(() => {
      host.planChanged()
      for (const peer of host.peers.keys()) this.#plan(peer)
    }), host.reports.received.on((report, from) => {
      this.bulletins.post(report, clockOf(report), from)
      const others = this.#older().filter((peer) => peer !== from)
      // From here: to all.
      while (from !== '' && others.length > FANOUT) others.splice(Math.floor(host.random() * others.length), 1)
      for (const peer of others) host.send(peer, { type: 'report', report })
    })]
  }

  up(peer: Peer): void {
    this.#plan(peer)
    if (!this.#p.mesh.knowsMesh(peer)) return this.#tell(peer)
    // Its own report tells a device that is leaving that we have stored it.
    for (const device of [this.#p.self, peer]) this.bulletins.push(peer, shortKeyOf(device))
    this.bulletins.up(peer)
  }

  #older(): Peer[] { return [...this.#p.peers.keys()].filter((peer) => !this.#p.mesh.knowsMesh(peer)) }

  #tell(peer: Peer): void {
    for (const report of this.#p.reports.all()) this.#p.send(peer, { type: 'report', report })
  }

  tick(): void {
    const { reports, peers, mesh, random, nowMs } = this.#p
    // What changed while nobody was there is said then.
    if (peers.size === 0) return
    reports.tick(mesh.isCrowd ? mesh.size : 0)
    this.bulletins.tick()
    if (nowMs() < this.#tellAtMs) return
    this.#tellAtMs = nowMs() + TELL_ALL_MS
    const older = this.#older()
    if (older.length > 0) this.#tell(older[Math.floor(random() * older.length)]!)
  }

  close(): void {
    for (const stop of this.#stops) stop()
    this.bulletins.close()
  }

  #plan(peer: Peer): void {
    const { isWriter, peers, ownShare, send } = this.#p
    if (isWriter && peers.get(peer)?.hello.kind === 'storage') send(peer, { type: 'plan', plan: ownShare.plan?.bytes ?? NO_PLAN })
  }
}
