/** Byte streams over the links to other devices, for a quorum of the drive's devices (lib/order/quorum/member/). */
import { encodeZ32 } from '../../keys/zbase32.js'
import type { DeviceLink, OpenedEnd, StreamEnd, StreamHost } from '../../order/quorum/member/link.js'
import type { Peer } from '../messages.js'
import { LinkStream } from '../net/link-stream.js'
import { MAX_PEER_STREAMS, type StreamMessage } from '../net/stream-messages.js'

export interface StreamsParts {
  readonly host: StreamHost
  send(peer: Peer, m: StreamMessage): void
  /** Returns undefined if the peer is no longer connected. */
  linked(peer: Peer): { name: string; role: DeviceLink['role']; rttMs: number } | undefined
  /** See Link. */
  acceptMember(peer: Peer, stream: number, path: string | undefined): void
  lying(peer: Peer, why: string): void
}

interface Connected {
  link: DeviceLink
  /** The streams opened by this side and by the peer, by number. */
  own: Map<number, LinkStream>
  theirs: Map<number, LinkStream>
  last: number
}

export class Streams {
  readonly #p: StreamsParts
  readonly #peers = new Map<Peer, Connected>()

  constructor(parts: StreamsParts) {
    this.#p = parts
  }

  /** Call when a device that supports streams has connected. */
  up(peer: Peer): void {
    const { linked, host } = this.#p
    const last = linked(peer)!
    const open = (end: OpenedEnd) => this.#open(peer, end)
    const link: DeviceLink = {
      id: encodeZ32(Buffer.from(peer, 'hex')),
      name: last.name,
      open,
      get role() {
        return linked(peer)?.role
      },
      get rttMs() {
        return linked(peer)?.rttMs ?? last.rttMs
      },
    }
    this.#peers.set(peer, { link, own: new Map(), theirs: new Map(), last: 0 })
    host.up(link)
  }

  down(peer: Peer): void {
    const connected = this.#peers.get(peer)
    if (!connected) return
    this.#peers.delete(peer)
    for (const stream of [...connected.own.values(), ...connected.theirs.values()]) stream.lost()
    this.#p.host.down(connected.link)
  }

  message(peer: Peer, m: StreamMessage): void {
    const connected = this.#peers.get(peer)
    if (!connected) return
    if (m.type === 'streamOpen') return this.#accept(peer, connected, m.stream, m.end)
    // The peer may still be sending on a stream that was closed here.
    const stream = (m.isOpener ? connected.theirs : connected.own).get(m.stream)
    if (stream && !stream.arrived(m)) this.#p.lying(peer, 'it exceeded the flow control limit of a stream')
  }

  close(): void {
    for (const peer of [...this.#peers.keys()]) this.down(peer)
  }

  #open(peer: Peer, end: OpenedEnd): LinkStream {
    const connected = this.#peers.get(peer)
    const stream = connected ? ++connected.last : 0
    const made = new LinkStream(stream, true, (part) => this.#p.send(peer, part))
    if (!connected) made.lost()
    else {
      this.#p.send(peer, { type: 'streamOpen', stream, end })
      this.#keep(connected.own, stream, made)
    }
    return made
  }

  #accept(peer: Peer, { link, theirs }: Connected, stream: number, end: StreamEnd): void {
    if (end === 'member')
      return void this.#p.host.memberSocket(link).then((path) => this.#p.acceptMember(peer, stream, path))
    if (theirs.has(stream)) return this.#p.lying(peer, 'it opened a stream twice')
    const made = new LinkStream(stream, false, (part) => this.#p.send(peer, part))
    // Destroying the stream notifies the peer.
    if (theirs.size >= MAX_PEER_STREAMS) return void made.destroy()
    this.#keep(theirs, stream, made)
    this.#p.host.accept(link, end, made)
  }

  #keep(streams: Map<number, LinkStream>, number: number, stream: LinkStream): void {
    streams.set(number, stream)
    stream.on('error', () => {
      /* its user sees that it has closed */
    })
    stream.once('close', () => streams.delete(number))
  }
}
