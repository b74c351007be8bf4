/**
 * The server of the control socket. Who may connect is the file system's
 * decision: the socket is 0600 in the store's 0700 directory.
 */
import { createServer, type Server } from 'node:net'
import { socketAddress, type SocketAddress } from '../util/socket-address.js'
import type { ServiceApi } from './calls.js'
import { Connections, type OnFault } from './connections.js'
import { protectSocket, rmSync } from '../util/store-fs.js'

/** Command lines and scripts of one user; more is a loop gone wrong. */
const MAX_CONNECTIONS = 64

export interface ControlOptions { path: string; service: ServiceApi; onFault: OnFault }

export class ControlServer {
  readonly #connections: Connections
  readonly #server: Server
  #address: SocketAddress | undefined
  #quiescing: Promise<void> | undefined
  #closed: Promise<void> | undefined

  private constructor({ service, onFault }: ControlOptions) {
    this.#connections = new Connections(onFault)
    this.#server = createServer((socket) => this.#connections.accept(socket, service))
    this.#server.maxConnections = MAX_CONNECTIONS
  }

  /** Replaces a socket that a killed daemon left behind: the caller holds the store's lock, so nobody listens there. */
  static async listen(options: ControlOptions): Promise<ControlServer> {
    const control = new ControlServer(options)
    const address = control.#address = socketAddress(options.path)
    try {
      rmSync(address.path, { force: true })
      await new Promise<void>((resolve, reject) => {
        control.#server.once('error', reject)
        control.#server.listen(address.path, () => {
          control.#server.off('error', reject)
          resolve()
        })
      })
      protectSocket(address.path)
    } catch (error) {
      await control.close()
      throw error
    }
    return control
  }

  /** No new calls: removes the socket, and quiesces the connections. */
  quiesce(): Promise<void> {
    return (this.#quiescing ??= this.#quiesce())
  }

  /** The drive is being replaced. */
  async reset(): Promise<void> {
    this.#connections.reset()
  }

  async #quiesce(): Promise<void> {
    this.#closed = new Promise((resolve) => this.#server.close(() => resolve()))
    await this.#connections.quiesce()
  }

  /** Quiesces, then ends the connections. May be called twice. */
  async close(): Promise<void> {
    await this.quiesce()
    await this.#connections.close()
    await this.#closed
    this.#address?.release()
  }
}
