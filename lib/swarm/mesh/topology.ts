/**
 * Decides which links a drive should have. All devices compute this from the same link lists, so they agree without
 * negotiating.
 *
 * The devices are arranged on several rings, in a different pseudorandom order on each, and a device's neighbors are
 * the two next to it on each ring (Law and Siu, "Distributed Construction of Random Expander Networks", 2003). Paths are
 * logarithmic in the number of devices, and a device that comes or goes changes only the links of its own neighbors.
 */
import type { Peer } from '../messages.js'

export interface MeshShape {
  /** Up to this many devices, all are neighbors. */
  readonly fullMesh: number
  /** At most 4, because each ring is sorted by another quarter of the keys. */
  readonly rings: number
  /** A device that cannot reach its neighbors keeps other links, up to this number in total. */
  readonly minLinks: number
}

export const MESH_SHAPE: MeshShape = { fullMesh: 8, rings: 3, minLinks: 4 }

/** Each device's links or neighbors. Symmetric. */
export type Graph = ReadonlyMap<Peer, ReadonlySet<Peer>>

const QUARTER_KEY_CHARS = 16

export function neighborsOf(devices: readonly Peer[], { fullMesh, rings }: MeshShape): Graph {
  if (devices.length <= fullMesh)
    return new Map(devices.map((device) => [device, new Set(devices.filter((other) => other !== device))]))
  const neighbors = new Map(devices.map((device) => [device, new Set<Peer>()]))
  for (let ring = 0; ring < rings; ring++) {
    const order = devices
      .map((device) => ({ device, place: device.slice(ring * QUARTER_KEY_CHARS) + device }))
      .sort((a, b) => compare(a.place, b.place))
    for (const [i, { device }] of order.entries()) {
      const next = order[(i + 1) % order.length].device
      neighbors.get(device)!.add(next)
      neighbors.get(next)!.add(device)
    }
  }
  return neighbors
}

/**
 * Returns the devices whose links with `self` can be closed. As in Kruskal's algorithm, links are considered in a fixed
 * order, wanted ones first, and a link stays if it joins two parts that are still separate. The drive therefore stays
 * connected even if all devices close their surplus links at the same time.
 */
export function surplusLinks(
  self: Peer,
  links: Graph,
  isWanted: (a: Peer, b: Peer) => boolean,
  { minLinks }: MeshShape,
): Set<Peer> {
  const nodes = new Map<Peer, Node>([...links.keys()].map((device) => [device, { parent: undefined, kept: 0 }]))
  const keep = (a: Node, b: Node): void => {
    a.kept++
    b.kept++
    if (rootOf(a) !== rootOf(b)) rootOf(a).parent = rootOf(b)
  }
  const others: { a: Peer; b: Peer; rank: number }[] = []
  for (const [a, peers] of links) {
    for (const b of peers) {
      if (a > b) continue
      if (isWanted(a, b)) keep(nodes.get(a)!, nodes.get(b)!)
      else others.push({ a, b, rank: parseInt(a.slice(-7), 16) ^ parseInt(b.slice(-7), 16) })
    }
  }
  others.sort((x, y) => x.rank - y.rank || compare(x.a + x.b, y.a + y.b))
  const surplus = new Set<Peer>()
  for (const { a, b } of others) {
    const [one, two] = [nodes.get(a)!, nodes.get(b)!]
    if (Math.min(one.kept, two.kept) < minLinks || rootOf(one) !== rootOf(two)) keep(one, two)
    else if (a === self || b === self) surplus.add(a === self ? b : a)
  }
  return surplus
}

/** A device in a disjoint-set forest, with the number of its links that stay. */
interface Node {
  parent: Node | undefined
  kept: number
}

function rootOf(node: Node): Node {
  return node.parent ? (node.parent = rootOf(node.parent)) : node
}

function compare(a: string, b: string): number {
  return a < b ? -1 : a > b ? 1 : 0
}
