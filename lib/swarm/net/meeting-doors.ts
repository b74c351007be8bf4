/**
 * Lets the meeting places of invitations share the TCP port of the daemon, which is the one that firewalls allow and
 * that users give to --peer. A caller that answers the gate with the key of a meeting place is relayed to that place's
 * own listener on loopback. Noise starts after the gate, so the relay sees only encrypted bytes.
 *
 * Owns: the connections that it relays.
 */
import { connect, type Socket } from 'node:net'
import type { Membership } from './handshake.js'
import type { TcpStream } from './tcp-stream.js'

/** Where the host of a meeting listens. */
export const DOOR_HOST = '127.0.0.1'

export interface Door extends Membership {
  /** The port of the meeting place at DOOR_HOST. */
  port: number
}

export class MeetingDoors {
  doors: readonly Door[] = []
  readonly #relayed = new Set<Socket>()

  /** Takes over a connection that has passed the gate. The meeting place closes it if it stays silent. */
  relay(socket: Socket, stream: TcpStream, { port }: Door): void {
    this.#relayed.add(socket)
    const place = connect({ host: DOOR_HOST, port, noDelay: true })
    stream.divert((bytes) => {
      if (!place.write(bytes)) socket.pause()
    })
    place.on('drain', () => socket.resume())
    place.on('error', () => socket.destroy())
    place.on('close', () => socket.destroySoon())
    place.pipe(socket)
    socket.on('end', () => place.end())
    socket.on('close', () => {
      this.#relayed.delete(socket)
      place.destroy()
    })
  }

  close(): void {
    for (const socket of this.#relayed) socket.destroy()
  }
}
