/**
 * Forwards the traffic between quorum members from their sockets to the link and back. It stays in the network thread:
 * through the main thread, which also serves the mount, a change would wait twice as long for its majority. The main
 * thread only says which devices' members may be reached, and where its own member listens.
 *
 * Owns: the sockets, and the servers through which this device's member connects to the others.
 */
import { connectTo, Forwarders } from '../../order/quorum/member/forward.js'
import type { Conn } from './conn.js'
import { LinkStream } from './link-stream.js'
import { encodeStreamMessage, MAX_PEER_STREAMS, streamMessageIn, type StreamMessage } from './stream-messages.js'

/** The main thread numbers the streams that it opens from 1. */
const FIRST_STREAM = 2 ** 30

interface Connected {
  last: number
  /** The streams opened by this side and by the peer, by number. */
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

  /** Forwards connections to the socket at `path` to the member of `peer` (in hex), once there is a link. */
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

  /** Connects a stream from the peer's member to the member that listens at `path`. Undefined refuses it. */
  accept(conn: Conn, number: number, path: string | undefined): void {
    const stream = this.#conns.get(conn)?.theirs.get(number)
    if (!stream) return
    if (path === undefined) stream.destroy()
    else connectTo(path, stream)
  }

  /**
   * Handles a message of a member stream, and returns whether it was consumed. A message that opens a stream is also
   * passed to the main thread, which answers with `accept`. `isLent`: the bytes are valid only until this returns.
   * Throws EIO for a malformed message.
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
    // The peer may still be sending on a stream that was closed here.
    if (!stream) return m.stream > FIRST_STREAM
    if (m.type === 'streamData' && isLent) m.bytes = Buffer.from(m.bytes)
    if (!stream.arrived(m)) conn.close('it exceeded the flow control limit of a stream')
    return true
  }

  /** Call when `conn` is no longer the link to its device. */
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
    // Destroying the stream notifies the peer.
    if (theirs.size > MAX_PEER_STREAMS) stream.destroy()
  }

  #stream(conn: Conn, streams: Map<number, LinkStream>, number: number, isOpener: boolean): LinkStream {
    const stream = new LinkStream(number, isOpener, (part) => send(conn, part))
    streams.set(number, stream)
    stream.on('error', () => {
      /* the socket closes with the stream */
    })
    stream.once('close', () => streams.delete(number))
    return stream
  }
}

function send(conn: Conn, m: StreamMessage): void {
  conn.send(0, encodeStreamMessage(m), true)
}
