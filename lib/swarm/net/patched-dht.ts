/** HyperDHT with fewer keep-alive pings, and with a way through the firewalls of two machines in one network. */
import DHT, { type Pong, type PingOptions } from 'hyperdht'
import { BoundedMap } from '../../util/bounded-map.js'
import { formatAddress, isLocal, isLoopback, type Address } from './address.js'

/** Linux forgets a UDP mapping after 30 s at the earliest, and so do most routers. hyperdht would ping every 3 s. */
const KEEP_ALIVE_MS = { running: 14_000, paused: 23_000 }
const MAX_KEPT_NODES = 16
const MAX_LOCAL_ADDRESSES = 8

export class PatchedDht extends DHT {
  isPaused: () => boolean = () => false
  readonly #pongs = new BoundedMap<string, { atMs: number; pong: Pong }>(MAX_KEPT_NODES)

  /** Without options, hyperdht pings the nodes at which it is announced, which have an id, and peers in its own network. */
  override async ping(to: Address & { id?: unknown }, options?: PingOptions): Promise<Pong> {
    if (options) return super.ping(to, options)
    // The connection will use that socket, and so does `openFirewallFor` on the other side.
    if (!to.id) return super.ping(to, isLocal(to.host) ? { socket: this.io.serverSocket } : undefined)
    const last = this.#pongs.get(formatAddress(to))
    if (last && performance.now() - last.atMs < KEEP_ALIVE_MS[this.isPaused() ? 'paused' : 'running']) return last.pong
    const pong = await super.ping(to)
    this.#pongs.set(formatAddress(to), { atMs: performance.now(), pong })
    return pong
  }

  /**
   * A device behind the same router is about to connect from one of its local addresses. A packet to each makes this
   * machine's firewall take that device's packets for answers.
   */
  openFirewallFor(from: Address, addresses: readonly Address[]): void {
    if (from.host !== this.host || isLoopback(from.host)) return
    for (const address of addresses
      .filter(({ host }) => isLocal(host) && !isLoopback(host))
      .slice(0, MAX_LOCAL_ADDRESSES))
      super.ping(address, { socket: this.io.serverSocket, retry: false }).catch(() => {})
  }
}
