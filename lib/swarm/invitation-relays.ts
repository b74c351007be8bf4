/**
 * Lets members relay for each other's invitations. The two sides of an invitation have no key of the drive in common, so
 * the inviter tells the members under which key they will connect. That holds until the link closes.
 */
import { Signal } from '../util/signal.js'
import type { Hello } from './hello.js'
import type { Peer, RelayFor } from './messages.js'
import type { Link } from './net/link.js'

export interface InvitationRelaysHost {
  readonly peers: ReadonlyMap<Peer, { link: Link; hello: Hello; certificate: { role: string } | undefined }>
  send(peer: Peer, message: RelayFor): void
}

export class InvitationRelays {
  /** `guests` or `relays` may have changed. */
  readonly changed = new Signal()
  readonly #host: InvitationRelaysHost
  readonly #own = new Set<Buffer>()
  readonly #guests = new Map<Peer, Buffer[]>()

  constructor(host: InvitationRelaysHost) {
    this.#host = host
  }

  /** The keys, in hex, for which this device relays. */
  get guests(): string[] {
    return [...this.#guests.values()].flat().map((key) => key.toString('hex'))
  }

  /** The devices that relay for this device's invitations. One in the same network is no easier to reach than this one. */
  get relays(): Peer[] {
    return [...this.#host.peers]
      .filter(([, { link }]) => link.via !== 'lan' && link.via !== 'relayed')
      .map(([peer]) => peer)
  }

  /** Returns a function that ends the permission. */
  open(key: Buffer): () => void {
    this.#own.add(key)
    this.#tell(this.relays)
    return () => {
      if (this.#own.delete(key)) this.#tell(this.relays)
    }
  }

  up(peer: Peer): void {
    if (this.#own.size > 0) this.#tell(this.relays.filter((relay) => relay === peer))
  }

  down(peer: Peer): void {
    if (this.#guests.delete(peer) || this.#own.size > 0) this.changed.emit()
  }

  received(peer: Peer, { keys }: RelayFor): void {
    if (this.#host.peers.get(peer)?.certificate?.role !== 'full') return
    this.#guests.set(peer, keys)
    this.changed.emit()
  }

  #tell(relays: readonly Peer[]): void {
    for (const peer of relays) this.#host.send(peer, { type: 'relayFor', keys: [...this.#own] })
    this.changed.emit()
  }
}
