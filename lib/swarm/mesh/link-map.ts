/**
 * The latest link list of each device, and the devices that are present according to them. As in link-state routing, a
 * link counts only if both ends list it. A device that dies is therefore absent as soon as its peers have said so.
 */
import type { Peer } from '../messages.js'
import type { LinkList } from './link-list.js'
import { shortKeyOf } from './mesh-messages.js'
import type { Graph } from './topology.js'

export interface HeardList extends LinkList {
  readonly heardMs: number
  /** The host of the peer that passed it on. */
  readonly teller: string
}

export class LinkMap {
  readonly #self: Peer
  /** By short key. */
  readonly #lists = new Map<string, HeardList & { linkSet: ReadonlySet<string>; isExpired: boolean }>()
  readonly #linked = new Set<Peer>()
  #graph: Graph | undefined

  constructor(self: Peer) {
    this.#self = self
  }

  /** The links between this device and all that are present. */
  get graph(): Graph {
    return (this.#graph ??= this.#explore())
  }

  /** The peers of this device that take part. */
  get linked(): ReadonlySet<Peer> {
    return this.#linked
  }

  setLinked(peer: Peer, isLinked: boolean): void {
    if (isLinked) this.#linked.add(peer)
    else this.#linked.delete(peer)
    this.#graph = undefined
  }

  listOf(device: Peer): HeardList | undefined {
    return this.#lists.get(shortKeyOf(device))
  }

  all(): Iterable<HeardList> {
    return this.#lists.values()
  }

  /** Returns false if the list is not newer than the known one. */
  put(list: HeardList): boolean {
    if (list.clockMs <= (this.listOf(list.device)?.clockMs ?? -1)) return false
    this.#lists.set(shortKeyOf(list.device), { ...list, linkSet: new Set(list.links), isExpired: false })
    this.#graph = undefined
    return true
  }

  /** Stops using the lists that were heard before a time, and returns their devices. They cannot be put again. */
  expire(beforeMs: number): Peer[] {
    const old = [...this.#lists.values()].filter(({ heardMs, isExpired }) => !isExpired && heardMs < beforeMs)
    for (const list of old) list.isExpired = true
    if (old.length > 0) this.#graph = undefined
    return old.map(({ device }) => device)
  }

  clear(): void {
    this.#lists.clear()
    this.#graph = undefined
  }

  #explore(): Graph {
    const graph = new Map<Peer, Set<Peer>>([[this.#self, new Set()]])
    const join = (a: Peer, b: Peer): void => {
      graph.get(a)!.add(b)
      graph.set(b, (graph.get(b) ?? new Set<Peer>()).add(a))
    }
    for (const peer of this.#linked) if (this.#lists.get(shortKeyOf(peer))?.isExpired === false) join(this.#self, peer)
    // The iteration also visits the devices that it adds.
    for (const device of graph.keys()) {
      if (device === this.#self) continue
      const key = shortKeyOf(device)
      for (const link of this.#lists.get(key)!.links) {
        const other = this.#lists.get(link)
        if (other && !other.isExpired && other.device !== device && other.linkSet.has(key)) join(device, other.device)
      }
    }
    return graph
  }
}
