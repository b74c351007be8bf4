/** A block's position in the chain: its parent, and the state that results from it. */
import type { Vector } from '../../log/version-vector.js'
import type { Block } from './block.js'
import type { Pace } from './rules.js'

/** The state of the chain after a block. */
export interface ChainState {
  /** The last placed entry of each log. */
  covered: Map<number, number>
  /** The balance of each device (hex). Negative if others have built on changes that it could not pay for. */
  coins: Map<string, number>
  pace: Pace
  /** The total work of this block and its ancestors. */
  total: number
}

export interface Node extends ChainState {
  /** Undefined for the genesis node. */
  block: Block | undefined
  hash: Buffer
  height: number
  parent: Node | undefined
  /** The entry that contains the block, and that entry's context. */
  inc: number
  seq: number
  context: Vector
}

export function keyOf(hash: Buffer): string {
  return hash.toString('latin1')
}

/** Among the nodes that `counts` accepts, returns the one with the most work, then the lowest hash. */
export function heaviest(nodes: Iterable<Node>, counts: (n: Node) => boolean): Node | undefined {
  let best: Node | undefined
  for (const n of nodes) {
    if (best && (n.total < best.total || (n.total === best.total && Buffer.compare(n.hash, best.hash) >= 0))) continue
    if (counts(n)) best = n
  }
  return best
}

/** The last node that two branches share. If no shared node is known, the root of one of them. */
export function fork(a: Node, b: Node): Node {
  while (a !== b) {
    if (a.height > b.height) {
      if (!a.parent) return a
      a = a.parent
    } else {
      if (!b.parent) return b
      b = b.parent
    }
  }
  return a
}

/** The nodes after `ancestor`, up to and including `tip`. */
export function branch(ancestor: Node, tip: Node): Node[] {
  const nodes: Node[] = []
  for (let node = tip; node !== ancestor; node = node.parent!) nodes.push(node)
  return nodes.reverse()
}
