/**
 * Bounds the links of a device on a drive with many devices (docs/internals/protocol.md, "Many devices").
 *
 * The network dials every device that it knows of, unless the mesh *spares* it. A device is spared only while it is
 * present through others, so a drive is connected whenever links between all of its devices would connect it. Guests
 * publish no link lists, and are never spared.
 */
import type { Certificate } from '../../keys/certificate.js'
import { Port } from '../../util/port.js'
import { Signal } from '../../util/signal.js'
import type { Hello } from '../hello.js'
import type { SwarmHost } from '../host.js'
import type { Message, Peer } from '../messages.js'
import { mayDial, parseAddress } from '../net/address.js'
import type { Link, Steering } from '../net/link.js'
import { Errands } from './errands.js'
import { Gatherer } from './gatherer.js'
import type { GossipHost } from './gossip.js'
import { shortKeyOf, type GossipMessage } from './mesh-messages.js'
import { Presence } from './presence.js'
import { MESH_SHAPE, neighborsOf, surplusLinks, type MeshShape } from './topology.js'

/** A link is closed after it has been surplus and unused for this long, so that both ends have the same lists. */
const SURPLUS_MS = 4000
/** A spared device that disappears from the map stays spared for this long, because newer lists may be on their way. */
const ABSENT_MS = 2000
/** With fewer devices than this, nothing is gathered, and chunks are fetched from whichever peer is fastest. */
const CROWD_DEVICES = 4
/** The longest time for which announcements are gathered, per device and in total. */
const GATHER_MS_PER_DEVICE = 15
const MAX_GATHER_MS = 1000
/** The reason with which a surplus link is closed. */
export const NOT_NEEDED = 'the device is reached through others'

/** Requests whose answers a closed link would lose. Entries and chunks are simply requested elsewhere. */
const KEEPS_LINK = /^(snapshot|wantSnapshot|lock|stream|askChunks|holdChunks|challenge|askReleases|compare)/

/** The port through which the mesh directs the network. */
export interface Dialing {
  /** Where this device listens for TCP. */
  own(): { port: number; hosts: string[] }
  steer(steering: Steering): void
}

export interface MeshHost extends Pick<GossipHost, 'send' | 'lying'> {
  readonly drive: SwarmHost
  readonly peers: ReadonlyMap<Peer, { link: Link; hello: Hello; certificate: Certificate | undefined }>
}

export class Mesh {
  readonly dialing = new Port<Dialing>({ own: () => ({ port: 0, hosts: [] }), steer: () => {} })
  /** A device that was present through others no longer is. */
  readonly departed = new Signal<[device: Peer]>()
  readonly gossipHost: GossipHost
  readonly #host: MeshHost
  readonly #self: Peer
  readonly #shape: MeshShape
  readonly #presence: Presence
  readonly #errands: Errands
  readonly #updating: Gatherer
  /** The devices that are not dialed, with the time since which they are absent. */
  #spared = new Map<Peer, number>()
  /** The links that can be closed, with the time since which they are surplus and unused. */
  #surplus = new Map<Peer, number>()
  /** The present devices that should be linked, and are not. */
  readonly #unreached = new Set<Peer>()
  #indirect: Peer[] = []
  #steered = ''
  #standingNeeds = ''
  #writers: { untilMs: number; reached: Promise<void> | undefined } | undefined

  constructor(host: MeshHost) {
    const { drive, send, lying, peers } = host
    const { timers, random = Math.random } = drive
    this.#host = host
    this.#self = drive.device.publicKey.toString('hex')
    this.#shape = drive.meshShape ?? MESH_SHAPE
    this.gossipHost = { timers, random, send, lying, gatherMs: () => this.gatherMs }
    const hostOf = (peer: Peer): string => parseAddress(peers.get(peer)!.link.address).host
    this.#presence = new Presence({ ...this.gossipHost, drive, hostOf })
    this.#errands = new Errands(timers)
    this.#updating = new Gatherer(timers, this.gossipHost.gatherMs, () => this.#update())
    this.#presence.changed.on(() => {
      this.#writers = undefined
      this.#updating.request()
    })
  }

  // --- who is there ---

  /** The number of devices that are linked or present, including this one. */
  get size(): number {
    return 1 + this.#host.peers.size + this.#indirect.length
  }

  get isCrowd(): boolean {
    return this.size >= Math.min(CROWD_DEVICES, this.#shape.fullMesh + 1)
  }

  get gatherMs(): number {
    return Math.min(MAX_GATHER_MS, GATHER_MS_PER_DEVICE * this.size)
  }

  /** The devices that are present, but not linked. */
  get indirect(): Peer[] {
    const { peers } = this.#host
    return [...this.#presence.map.graph.keys()].filter((device) => device !== this.#self && !peers.has(device))
  }

  get hasIndirect(): boolean {
    return this.#isSparse && this.#indirect.length > 0
  }

  /** Those of them that `reach` can be expected to link. Empty on a small drive. */
  get dialable(): Peer[] {
    if (!this.#isSparse) return []
    return this.indirect.filter((device) => !this.#unreached.has(device) || this.#errands.isDialing(device))
  }

  /** The devices that a present device is linked to. */
  linksOf(device: Peer): ReadonlySet<Peer> | undefined {
    return this.#presence.map.graph.get(device)
  }

  // --- links on demand ---

  /**
   * Links those of the devices that are present, and keeps the links for a while. Resolves when they are up or have
   * failed to come up. Undefined if there is nothing to wait for.
   */
  reach(devices: readonly Peer[]): Promise<void> | undefined {
    if (!this.#isSparse) return undefined
    const { graph } = this.#presence.map
    const fresh = devices.filter((device) => device !== this.#self && graph.has(device) && this.#errands.need(device))
    for (const device of fresh) this.#want(device)
    if (fresh.length > 0) this.#updating.request()
    return this.#errands.wait(devices)
  }

  reachAll(): void {
    void this.reach([...this.#presence.map.graph.keys()])
  }

  /** Like `reach`, for all devices that can write. Cheap enough to be called for every lock. */
  reachWriters(): Promise<void> | undefined {
    const nowMs = this.#nowMs()
    if (this.#writers && nowMs < this.#writers.untilMs) return this.#writers.reached
    const writers = [...this.#presence.map.graph.keys()].filter((device) => this.isWriter(device))
    const state = { untilMs: nowMs + SURPLUS_MS, reached: this.reach(writers) }
    state.reached = state.reached?.then(() => void (state.reached = undefined))
    return (this.#writers = state).reached
  }

  /** Keeps a link that `reach` has made for longer. */
  extend(peer: Peer): void {
    if (this.#errands.has(peer)) this.#errands.need(peer)
  }

  isWriter(device: Peer): boolean {
    return this.#host.drive.members.get(Buffer.from(device, 'hex'))?.role === 'full'
  }

  // --- events ---

  up(peer: Peer): void {
    this.#presence.checkScope()
    this.#presence.gossip.up(peer)
    this.#presence.map.setLinked(peer, true)
    this.#indirect = this.#indirect.filter((device) => device !== peer)
    this.#settled(peer)
    this.#writers = undefined
    this.#updating.request()
  }

  down(peer: Peer): void {
    this.#presence.gossip.down(peer)
    this.#presence.map.setLinked(peer, false)
    // The other end may have closed it first.
    if (this.#surplus.delete(peer)) this.#spared.set(peer, Infinity)
    if (this.#errands.has(peer) && this.#presence.map.graph.has(peer)) this.#want(peer)
    this.#writers = undefined
    this.#updating.request()
  }

  /** The drive has a new member. */
  enrolled(): void {
    this.#updating.request()
  }

  message(peer: Peer, m: GossipMessage): void {
    this.#presence.gossip.message(peer, m)
  }

  /** A message was sent to a peer, or came from it. */
  used(peer: Peer, type: Message['type']): void {
    if (this.#surplus.has(peer) && KEEPS_LINK.test(type)) this.#surplus.set(peer, this.#nowMs() + SURPLUS_MS)
  }

  tick(): void {
    const nowMs = this.#nowMs()
    this.#presence.tick()
    const needs = JSON.stringify(this.#standing())
    const isAbsent = [...this.#spared.values()].some((sinceMs) => nowMs - sinceMs >= ABSENT_MS)
    if (this.#errands.expire() || isAbsent || needs !== this.#standingNeeds) this.#updating.request()
    this.#standingNeeds = needs
    if (![...this.#surplus.values()].some((sinceMs) => nowMs - sinceMs >= SURPLUS_MS)) return
    this.#update()
    for (const [peer, sinceMs] of this.#surplus)
      if (nowMs - sinceMs >= SURPLUS_MS) this.#host.peers.get(peer)?.link.close(NOT_NEEDED)
  }

  close(): void {
    this.#updating.close()
    this.#errands.close()
    this.#presence.gossip.close()
  }

  // --- the links that this device should have ---

  #nowMs(): number {
    return this.#host.drive.timers.nowMs()
  }

  get #isSparse(): boolean {
    return this.#presence.map.graph.size > this.#shape.fullMesh || this.#spared.size > 0
  }

  /** Notes that there should be a link to a present device. */
  #want(device: Peer): void {
    const isNew = !this.#host.peers.has(device) && !this.#unreached.has(device)
    if (isNew) this.#unreached.add(device)
    if (isNew && this.#isSparse) this.#errands.dialing(device)
    this.#surplus.delete(device)
    this.#spared.delete(device)
  }

  /** The links that this device needs permanently, as far as they depend on settings. */
  #standing(): { needsAll: boolean; voters: readonly Peer[] } {
    const { drive } = this.#host
    return { needsAll: drive.settings?.get('links') === 'all', voters: drive.voter?.needed ?? [] }
  }

  /** A storage device gets its plan and snapshots only from a device that can write. */
  #writerForStorage(present: readonly Peer[], neighbors: ReadonlySet<Peer>): Peer[] {
    if (this.#host.drive.keys.kind !== 'storage' || [...neighbors].some((device) => this.isWriter(device))) return []
    const writers = present.filter((device) => this.isWriter(device)).sort()
    return [writers.find((device) => device > this.#self) ?? writers.at(0)].flatMap((device) => device ?? [])
  }

  /** Only a device with a direct link can serve as a relay, so one such link has to stay. */
  #relay(neighbors: ReadonlySet<Peer>): Peer[] {
    const { peers } = this.#host
    const direct = [...peers.keys()].filter((peer) => peers.get(peer)!.link.via !== 'relayed')
    return direct.length === peers.size || direct.some((peer) => neighbors.has(peer)) ? [] : direct.slice(0, 1)
  }

  #update(): void {
    const { members, device } = this.#host.drive
    const { map } = this.#presence
    this.#presence.checkScope()
    const present = [...map.graph.keys()]
    this.#notePresent()
    // Two devices have no use for lists.
    const enrolled = members.get(device.publicKey) ? members.all().length : 0
    if (enrolled < 3) return
    const neighbors = neighborsOf(present, this.#shape)
    const own = neighbors.get(this.#self)!
    const { needsAll, voters } = this.#standing()
    const needed = [...this.#errands.devices, ...voters, ...this.#writerForStorage(present, own), ...this.#relay(own)]
    const needs = [...new Set(needed)].filter((one) => one !== this.#self && map.graph.has(one) && !own.has(one))
    const ownList = { ...this.dialing.to.own(), needs: needs.map(shortKeyOf).sort(), needsAll }
    this.#presence.publish(ownList)
    const isNeededBy = (a: Peer, b: Peer): boolean => {
      const list = a === this.#self ? ownList : map.listOf(a)!
      return list.needsAll || list.needs.includes(shortKeyOf(b))
    }
    this.#choose((a, b) => neighbors.get(a)!.has(b) || isNeededBy(a, b) || isNeededBy(b, a))
    if (enrolled > this.#shape.fullMesh || this.#steered !== '') this.#steer()
  }

  #notePresent(): void {
    const { graph } = this.#presence.map
    const gone = this.#indirect.filter((device) => !graph.has(device))
    this.#indirect = this.indirect
    for (const device of gone) this.departed.emit(device)
  }

  #choose(isWanted: (a: Peer, b: Peer) => boolean): void {
    const { graph } = this.#presence.map
    const nowMs = this.#nowMs()
    const linked = graph.get(this.#self)!
    const hasOthers = [...linked].some((peer) => !isWanted(this.#self, peer))
    const surplus = hasOthers ? surplusLinks(this.#self, graph, isWanted, this.#shape) : []
    this.#surplus = new Map([...surplus].map((peer) => [peer, this.#surplus.get(peer) ?? nowMs]))
    for (const [device, sinceMs] of this.#spared) {
      if (this.#host.peers.has(device) || nowMs - sinceMs >= ABSENT_MS) this.#spared.delete(device)
      else this.#spared.set(device, Math.min(sinceMs, nowMs))
    }
    for (const device of this.#indirect) {
      if (isWanted(this.#self, device)) this.#want(device)
      else this.#spared.set(device, Infinity)
    }
    for (const device of this.#unreached) if (!graph.has(device) || this.#spared.has(device)) this.#settled(device)
  }

  #settled(device: Peer): void {
    this.#unreached.delete(device)
    this.#errands.settled(device)
  }

  #steer(): void {
    const spared = [...this.#spared.keys(), ...this.#surplus.keys()].sort()
    const sought = [...this.#presence.map.all()]
      .filter(({ device }) => !this.#spared.has(device) && !this.#host.peers.has(device))
      .map(({ device, port, hosts, teller }) => ({
        device,
        isPresent: this.#presence.map.graph.has(device),
        addresses: hosts.filter((host) => port > 0 && mayDial(host, teller)).map((host) => ({ host, port })),
      }))
    const text = JSON.stringify([spared, sought])
    if (text === this.#steered) return
    this.#steered = text
    this.dialing.to.steer({ spared, sought })
  }
}
