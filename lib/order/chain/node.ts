/** A block in its place: what it follows, and what it leaves behind. */
import type { Vector } from '../../log/version-vector.js'
import type { Block } from './block.js'
import type { Pace } from './rules.js'

/** What a block leaves behind. */
export interface ChainState {
  /** Of each log, the last entry that is placed. */
  covered: Map<number, number>
  /** Of each device (hex), what it has; less than nothing if others have built on changes that it could not pay. */
  coins: Map<string, number>
  pace: Pace
  /** Work of all blocks up to here. */
  total: number
}

export interface Node extends ChainState {
  /** undefined: what the drive begins with. */
  block: Block | undefined
  hash: Buffer
  height: number
  parent: Node | undefined
  /** The entry that holds it, and what that had seen. */
  inc: number
  seq: number
  context: Vector
}

export function keyOf(hash: Buffer): string {
  return hash.toString('latin1')
}

/** With the most work, then the lowest hash. */
export function heaviest(nodes: Iterable<Node>, counts: (n: Node) => boolean): Node | undefined {
  let best: Node | undefined
  for (const n of nodes) {
    if (best && (n.total < best.total || (n.total === best.total && Buffer.compare(n.hash, best.hash) >= 0))) continue
    if (counts(n)) best = n
  }
  return best
}

/** The last node that two branches share; the lower one's root if they share none that is known. */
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
