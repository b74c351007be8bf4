/**
 * Serves HTTP on the port that devices connect to. Node cannot pass a socket to another thread, so HTTP traffic is
 * relayed over a Unix socket to the server in the main thread. A first line identifies the client: the header of the
 * PROXY protocol, version 1 (haproxy.org/download/3.0/doc/proxy-protocol.txt). lib/gateway/relayed.ts is the other end.
 *
 * Owns: the connections that it has accepted.
 */
import { existsSync } from 'node:fs'
import { connect, isIPv6, type Socket } from 'node:net'
import { HTTP_LINGER_MS, MAX_HTTP_RELAYED, MAX_HTTP_RELAYED_PER_ADDRESS } from '../../limits.js'
import { isLoopback, networkOf, type Address } from './address.js'
import type { TcpStream } from './tcp-stream.js'

/**
 * A client that is silent for this long is passed to the gate, which limits such connections and ends them. A browser
 * may open a connection before it has a request; if it hears from the gate first, it uses another connection.
 */
const FIRST_BYTES_MS = 2000
/** This bit is set in the first byte that a device sends, and in no ASCII letter. */
export const FIRST_OF_DEVICE = 0x80
const FIRST_A = 0x41
const LAST_Z = 0x5a
const POLL_MS = 20

/** This file exists beside the server's socket while the server is about to start. Its clients wait until then. */
export function startingMarker(socketPath: string): string {
  return `${socketPath}.starting`
}

export class HttpRelay {
  readonly #path: string
  /** The relayed sockets, each with the network that it comes from. */
  readonly #taken = new Map<Socket, string>()

  /** `path`: the HTTP server's Unix socket. */
  constructor(path: string) {
    this.#path = path
  }

  /** Whether HTTP is being served, or soon will be. The socket is created before the marker is removed. */
  get isOn(): boolean {
    return this.#isStarting || existsSync(this.#path)
  }

  get #isStarting(): boolean {
    return existsSync(startingMarker(this.#path))
  }

  /** Whether a connection begins like an HTTP request, with the name of a method. */
  async isHttp(stream: TcpStream): Promise<boolean> {
    const [byte] = await stream.first(FIRST_BYTES_MS)
    return byte !== undefined && byte >= FIRST_A && byte <= LAST_Z
  }

  /** Relays a connection. Returns the reason if it is refused. */
  take(socket: Socket, stream: TcpStream, from: Address, to: Address): string | undefined {
    const network = networkOf(from.host)
    const isCrowded =
      !isLoopback(from.host) &&
      [...this.#taken.values()].filter((other) => other === network).length >= MAX_HTTP_RELAYED_PER_ADDRESS
    if (socket.destroyed || isCrowded || this.#taken.size >= MAX_HTTP_RELAYED) {
      socket.destroy()
      return 'too many HTTP connections'
    }
    this.#taken.set(socket, network)
    socket.on('close', () => this.#taken.delete(socket))
    this.#relay(socket, stream, from, to)
    return undefined
  }

  #relay(socket: Socket, stream: TcpStream, from: Address, to: Address): void {
    if (socket.destroyed) return
    if (this.#isStarting) {
      socket.pause()
      setTimeout(() => this.#relay(socket, stream, from, to), POLL_MS)
      return
    }
    socket.resume()
    // The server may end its side while it still reads a refused body (lib/gateway/lingering-close.ts).
    const server = connect({ path: this.#path, allowHalfOpen: true })
    server.on('end', () => server.setTimeout(HTTP_LINGER_MS, () => server.destroy()))
    server.write(`PROXY ${isIPv6(from.host) ? 'TCP6' : 'TCP4'} ${from.host} ${to.host} ${from.port} ${to.port}\r\n`)
    stream.divert((bytes) => {
      if (!server.write(bytes)) socket.pause()
    })
    server.on('drain', () => socket.resume())
    server.on('error', () => socket.destroy())
    server.on('close', () => socket.destroySoon())
    server.pipe(socket)
    socket.on('end', () => server.end())
    socket.on('close', () => server.destroy())
  }

  close(): void {
    for (const socket of this.#taken.keys()) socket.destroy()
  }
}
