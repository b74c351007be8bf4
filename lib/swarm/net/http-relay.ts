/**
 * HTTP on the port of the devices. Node cannot give a socket to another thread, so what a client of HTTP sends goes to the
 * server in the main thread over a Unix socket, after a line that says whose connection it is: the header of the PROXY protocol,
 * version 1 (haproxy.org/download/3.0/doc/proxy-protocol.txt). lib/gateway/relayed.ts is the other end.
 *
 * Owns: the connections that it took.
 */
import { existsSync } from 'node:fs'
import { connect, isIPv6, type Socket } from 'node:net'
import { MAX_HTTP_RELAYED, MAX_HTTP_RELAYED_PER_ADDRESS } from '../../limits.js'
import { isLoopback, networkOf, type Address } from './address.js'
import type { TcpStream } from './tcp-stream.js'

/**
 * Who says nothing for so long gets to the gate: devices of versions that wait for it, and give up after 5 s. A browser may open a
 * connection before it has a request; one that hears from the gate first takes another connection.
 */
const FIRST_BYTES_MS = 2000
/** Set in the first byte that a device sends, and in no letter. */
export const FIRST_OF_DEVICE = 0x80
const FIRST_A = 0x41
const LAST_Z = 0x5a

export class HttpRelay {
  readonly #path: string
  /** And the network that each comes from. */
  readonly #taken = new Map<Socket, string>()

  /** `path`: of the HTTP server's Unix socket. */
  constructor(path: string) {
    this.#path = path
  }

  /** Whether HTTP is served here at the moment: its server makes the socket, and removes it. */
  get isOn(): boolean {
    return existsSync(this.#path)
  }

  /** Whether a connection begins as a request does: with the name of a method. */
  async isHttp(stream: TcpStream): Promise<boolean> {
    const [byte] = await stream.first(FIRST_BYTES_MS)
    return byte !== undefined && byte >= FIRST_A && byte <= LAST_Z
  }

  /** Gives why it was refused, if it was. */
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
    const server = connect(this.#path)
    server.write(`PROXY ${isIPv6(from.host) ? 'TCP6' : 'TCP4'} ${from.host} ${to.host} ${from.port} ${to.port}\r\n`)
    stream.divert((bytes) => {
      if (!server.write(bytes)) socket.pause()
    })
    server.on('drain', () => socket.resume())
    server.on('error', () => socket.destroy())
    server.on('close', () => socket.destroySoon())
    server.pipe(socket)
    socket.on('end', () => server.end())
    socket.on('close', () => {
      this.#taken.delete(socket)
      server.destroy()
    })
    return undefined
  }

  close(): void {
    for (const socket of this.#taken.keys()) socket.destroy()
  }
}
