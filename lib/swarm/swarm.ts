/**
 * A device among the others of its drive: finds them (Net) and works with those
 * that are connected (Peers).
 *
 * Owns the Net and the links. `close` may be called twice.
 */
import type { PeerStatus } from '../api.js'
import { traceOf } from '../faults/causes.js'
import { decodeZ32, encodeZ32 } from '../keys/zbase32.js'
import type { ChunkSwarm } from './chunks/chunk-swarm.js'
import type { DriveNetwork, SwarmHost } from './host.js'
import { ownAddresses } from './net/address.js'
import type { Link, MeetingPlace, NetOptions } from './net/link.js'
import { relayUser } from './net/relay-user.js'
import { Net } from './net/net.js'
import { Peers } from './peers.js'
import { circleOf } from './circle.js'

export type SwarmOptions = Pick<NetOptions, 'port' | 'host' | 'peers' | 'kept' | 'bootstrap' | 'tcp' | 'dht' | 'servesDht' | 'mdns' | 'httpSocket'>

export class Swarm {
  readonly net: Net
  readonly #peers: Peers
  readonly #stopWatching: () => void
  readonly #stopTuning: (() => void) | undefined
  /** What a person should know: a lying peer, a fork. */
  onNotice: (text: string) => void = () => {}
  /** A device (its public key in hex) is linked, and where it may be reached another time. */
  onReached: (device: string, addresses: string[]) => void = () => {}
  readonly left: Peers['left']

  constructor(drive: SwarmHost, options: SwarmOptions = {}) {
    const { keys, device, membership, trafficRules } = drive
    const limits = trafficRules && { up: trafficRules.up.memory, down: trafficRules.down.memory }
    const peers = this.#peers = new Peers(drive)
    peers.onNotice = (text) => this.onNotice(text)
    this.left = peers.left
    this.net = new Net({ ...options, limits, device, driveId: keys.driveId, topic: keys.topic, proofKey: keys.proofKey, hello: () => peers.hello(), members: !!drive.voter, circle: circleOf(membership, keys) })
    peers.mesh.dialing.bind({ own: () => ({ port: this.net.port, hosts: this.net.port > 0 ? ownAddresses(options.host) : [] }), steer: (steering) => this.net.steer(steering) })
    this.#stopWatching = membership.changed.on(() => this.net.setCircle(circleOf(membership, keys)))
    const tune = () => this.net.tune({ isPaused: trafficRules?.isPaused ?? false, guests: peers.invitations.guests, relays: peers.invitations.relays })
    this.#stopTuning = trafficRules?.changed.on(tune)
    peers.invitations.changed.on(tune)
    tune()
    this.net.onLink = (link) => {
      peers.up(link)
      if (membership.standing.includes(link.peer)) this.onReached(link.peer.toString('hex'), link.reachedAt)
    }
    // A member looks for the others as soon as it starts. Without a port this device does not start, and says why.
    void this.net.ready().then(() => drive.voter?.begin((id, path) => this.net.listenForMember(decodeZ32(id).toString('hex'), path)), () => {})
    this.net.onTwin = () => peers.metTwin()
    this.net.onLinkFault = (fault) => drive.tasks.log.add({ ...fault, tasks: [], isFatal: false })
    this.net.onFault = (e) => {
      this.onNotice(`the network thread failed and is restarting: ${e.message}`)
      this.net.onLinkFault({ cause: 'bug', ...traceOf(e) })
    }
  }

  get chunks(): ChunkSwarm { return this.#peers.chunks }

  get late(): Peers['late'] { return this.#peers.late }

  get counts(): Peers['counts'] { return this.#peers.counts }

  /** USAGE if the port cannot be had. */
  ready(): Promise<void> { return this.net.ready() }

  peers(): PeerStatus[] { return this.#peers.status() }

  indirect(): ReturnType<DriveNetwork['indirect']> {
    const { indirect, dialable } = this.#peers.mesh
    return indirect.map((device) => ({ device: encodeZ32(Buffer.from(device, 'hex')), isDialable: dialable.includes(device) }))
  }

  /** As Net.hostMeeting. The connected members relay for it. */
  async hostMeeting(place: MeetingPlace, onLink: (link: Link) => void): Promise<{ close(): Promise<void> }> {
    const meeting = await this.net.hostMeeting(place, onLink)
    const stopRelaying = this.#peers.invitations.open(relayUser(place.proofKey).publicKey)
    return {
      close: () => {
        stopRelaying()
        return meeting.close()
      },
    }
  }

  get resync(): Peers['resync'] { return this.#peers.resync }

  compareTrees(...given: Parameters<Peers['compareTrees']>): ReturnType<Peers['compareTrees']> { return this.#peers.compareTrees(...given) }

  linkAll(): void { this.#peers.mesh.reachAll() }

  /** A certificate that was made here: everybody is told. */
  announce(certificate: Buffer): void { this.#peers.announce(certificate) }

  async close(): Promise<void> {
    this.#stopWatching()
    this.#stopTuning?.()
    this.#peers.close()
    await this.net.close()
  }
}
