/**
 * What the members of a quorum say to each other, on its way between their sockets and the link. It stays in the network's thread: through
 * the main thread, which has the mount to answer, a change would wait twice as long for its majority. That one only says whose member may
 * be reached, and where its own listens.
 *
 * Owns: the sockets, and the servers at which this device's member looks for others.
 */
import { connectTo, Forwarders } from '../../order/quorum/member/forward.js'
import type { Conn } from './conn.js'
import { LinkStream } from './link-stream.js'
import { encodeStreamMessage, MAX_PEER_STREAMS, streamMessageIn, type StreamMessage } from './stream-messages.js'

/** The main thread numbers the streams that it opens from 1. */
const FIRST_STREAM = 2 ** 30

interface Connected {
  last: number
  /** By their numbers: opened here, and there. */
  own: Map<number, LinkStream>
  theirs: Map<number, LinkStream>
}

export class MemberStreams {
  readonly #linkTo: (peer: string) => Conn | undefined
  readonly #conns = new Map<Conn, Connected>()
  readonly #forwarders = new Forwarders()

  /** `linkTo`: the link to the device with this public key, in hex. */
  constructor(linkTo: (peer: string) => Conn | undefined) {
    this.#linkTo = linkTo
  }

  /** This device's member, when it connects to the socket at `path`, reaches that of `peer` (in hex): once there is a link. */
  listen(peer: string, path: string): void {
    this.#forwarders.listen(path, () => {
      const conn = this.#linkTo(peer)
      if (!conn) return undefined
      const at = this.#at(conn)
      const number = FIRST_STREAM + ++at.last
      send(conn, { type: 'streamOpen', stream: number, end: 'member' })
      return this.#stream(conn, at.own, number, true)
    })
  }

  /** The peer's member has opened a stream to the one that listens at `path`; undefined: it may not. */
  accept(conn: Conn, number: number, path: string | undefined): void {
    const stream = this.#conns.get(conn)?.theirs.get(number)
    if (!stream) return
    if (path === undefined) stream.destroy()
    else connectTo(path, stream)
  }

  /**
   * Whether a message is of such a stream, and taken. Of each that the peer opens the main thread hears, too, and answers by `accept`.
   * `isLent`: the bytes are good until this returns. EIO for what no device sends.
   */
  take(conn: Conn, bytes: Buffer, isLent: boolean): boolean {
    const m = streamMessageIn(bytes)
    if (!m) return false
    if (m.type === 'streamOpen') {
      if (m.end === 'member') this.#opened(conn, m.stream)
      return false
    }
    const at = this.#conns.get(conn)
    const stream = (m.isOpener ? at?.theirs : at?.own)?.get(m.stream)
    // What was given up here may still be under way there.
    if (!stream) return m.stream > FIRST_STREAM
    if (m.type === 'streamData' && isLent) m.bytes = Buffer.from(m.bytes)
    if (!stream.arrived(m)) conn.close('it sent more of a stream than it may')
    return true
  }

  /** It is not the link any more. */
  closed(conn: Conn): void {
    const at = this.#conns.get(conn)
    if (!at) return
    this.#conns.delete(conn)
    for (const stream of [...at.own.values(), ...at.theirs.values()]) stream.lost()
  }

  /** Removes the sockets. */
  close(): Promise<void> {
    return this.#forwarders.close()
  }

  #at(conn: Conn): Connected {
    let at = this.#conns.get(conn)
    if (!at) this.#conns.set(conn, (at = { last: 0, own: new Map(), theirs: new Map() }))
    return at
  }

  #opened(conn: Conn, number: number): void {
    const { theirs } = this.#at(conn)
    if (theirs.has(number)) return conn.close('it opened a stream twice')
    const stream = this.#stream(conn, theirs, number, false)
    // Told by its end.
    if (theirs.size > MAX_PEER_STREAMS) stream.destroy()
  }

  #stream(conn: Conn, streams: Map<number, LinkStream>, number: number, isOpener: boolean): LinkStream {
    const stream = new LinkStream(number, isOpener, (part) => send(conn, part))
    streams.set(number, stream)
    stream.on('error', () => {
      /* the socket ends with it */
    })
    stream.once('close', () => streams.delete(number))
    return stream
  }
}

function send(conn: Conn, m: StreamMessage): void {
  conn.send(0, encodeStreamMessage(m), true)
}
