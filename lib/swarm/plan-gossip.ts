/**
 * Carries what placement has to say between devices: the plan to those that
 * cannot read the drive's state, and everybody's reports to everybody. Reports travel as bulletins (mesh/gossip.ts).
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
  mesh: Pick<Mesh, 'gossipHost' | 'isCrowd' | 'size'>
  peers: ReadonlyMap<Peer, { hello: Hello; certificate: Certificate | undefined }>
  /** This device reads the drive's state, and its word on it is taken. */
  isWriter: boolean
  send(peer: Peer, m: PlacementMessage): void
  planChanged(): void
}

const NO_PLAN = Buffer.alloc(0)

export class PlanGossip {
  readonly #p: PlanGossipHost
  readonly #stops: (() => void)[]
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
    }), host.reports.hurried.on(() => this.tick())]
  }

  up(peer: Peer): void {
    this.#plan(peer)
    // Its own report tells a device that is leaving that we have stored it.
    for (const device of [this.#p.self, peer]) this.bulletins.push(peer, shortKeyOf(device))
    this.bulletins.up(peer)
  }

  tick(): void {
    const { reports, peers, mesh } = this.#p
    // What changed while nobody was there is said then.
    if (peers.size === 0) return
    reports.tick(mesh.isCrowd ? mesh.size : 0)
    this.bulletins.tick()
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
