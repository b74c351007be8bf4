/** Publishes the link list of this device, and collects those of the others (link-map.ts). */
import { Signal } from '../../util/signal.js'
import type { SwarmHost } from '../host.js'
import type { Peer } from '../messages.js'
import { Gossip, type GossipHost } from './gossip.js'
import { readLinkList, writeLinkList, type LinkList } from './link-list.js'
import { LinkMap } from './link-map.js'
import { shortKeyOf } from './mesh-messages.js'

/** Lists expire, so that a dishonest device cannot keep a dead one present by claiming to be linked to it. */
const REFRESH_MS = 10 * 60_000
const EXPIRES_MS = 3 * REFRESH_MS

export interface PresenceHost extends GossipHost {
  readonly drive: Pick<SwarmHost, 'device' | 'keys' | 'members' | 'membership' | 'clock'>
  hostOf(peer: Peer): string
}

export type OwnList = Omit<LinkList, 'device' | 'clockMs' | 'links'>

export class Presence {
  readonly map: LinkMap
  readonly gossip: Gossip
  /** The map has changed, or the list of this device has to be published again. */
  readonly changed = new Signal()
  readonly #host: PresenceHost
  readonly #self: Peer
  #published = { text: '', atMs: 0 }
  #clockMs = 0
  #scope: Buffer

  constructor(host: PresenceHost) {
    this.#host = host
    this.#self = host.drive.device.publicKey.toString('hex')
    this.#scope = this.#currentScope()
    this.map = new LinkMap(this.#self)
    this.gossip = new Gossip(host, 'links', (bytes, from) => this.#read(bytes, from))
  }

  /** Call it before a link is used. Links are only between devices with the same membership records. */
  checkScope(): void {
    const scope = this.#currentScope()
    if (scope.equals(this.#scope)) return
    this.#scope = scope
    for (const { device } of [...this.map.all(), { device: this.#self }]) this.gossip.forget(shortKeyOf(device))
    this.map.clear()
    this.#published.text = ''
  }

  /** Publishes the list if it has changed. */
  publish(own: OwnList): void {
    const { device, clock } = this.#host.drive
    const links = [...this.map.linked].map(shortKeyOf).sort()
    const text = JSON.stringify([own, links])
    if (text === this.#published.text) return
    this.#published = { text, atMs: this.#host.timers.nowMs() }
    const clockMs = (this.#clockMs = Math.max(Math.floor(clock.nowMs()), this.#clockMs + 1))
    const bytes = writeLinkList({ ...own, device: this.#self, clockMs, links }, this.#scope, device.secretKey)
    this.gossip.post(bytes, clockMs, '')
  }

  tick(): void {
    const nowMs = this.#host.timers.nowMs()
    const expired = this.map.expire(nowMs - EXPIRES_MS)
    const isDue = this.#published.text !== '' && nowMs - this.#published.atMs >= REFRESH_MS
    if (isDue) this.#published.text = ''
    if (isDue || expired.length > 0) this.changed.emit()
    this.gossip.tick()
  }

  #currentScope(): Buffer {
    const { keys, membership } = this.#host.drive
    return Buffer.concat([keys.driveId, membership.digest ?? Buffer.alloc(0)])
  }

  #read(bytes: Buffer, from: Peer): boolean {
    const list = readLinkList(bytes, this.#scope)
    if (!list) return false
    if (list.device === this.#self) {
      // It is from an earlier run, whose clock was ahead.
      if (list.clockMs <= this.#clockMs) return true
      this.#clockMs = list.clockMs
      this.#published.text = ''
    } else {
      const heard = { ...list, heardMs: this.#host.timers.nowMs(), teller: this.#host.hostOf(from) }
      if (!this.#host.drive.members.get(Buffer.from(list.device, 'hex')) || !this.map.put(heard)) return true
      this.gossip.post(bytes, list.clockMs, from)
    }
    this.changed.emit()
    return true
  }
}
