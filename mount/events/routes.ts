/** Finds the paths by which the replaying thread reaches names on the mount. */
import { ROOT_INO, type Inode } from '../../lib/tree/inode.js'
import type { Tree } from '../../lib/tree/tree.js'
import { RecentMap } from '../../lib/util/recent-map.js'
import type { NameFinder } from '../../lib/vfs/name-finder.js'
import type { Entry } from '../../lib/vfs/tree-events.js'
import type { Route, Step } from './replay.js'

/** What the kernel knows, and what programs see, on one mount. */
export interface KnownNodes {
  /** The number under which the kernel knows an inode, or would get to know it. */
  nodeOf(ino: number): number
  knows(ino: number): boolean
  /** Counts a lookup of the node. */
  hold(node: number): void
  /** The inode that programs find under a name, or 0. */
  shownAt(entry: Entry): number
  /** Whether a local folder has the name. */
  isCovered(entry: Entry): boolean
  /** Whether programs find an inode under some name. */
  isNamed(inode: Inode): boolean
  /** Makes the kernel drop the former names of directories that were moved to another parent. */
  dropFormerNames(): Promise<void>
}

const MAX_REMOVED_DIRS = 65_536
/** Former parents could form a cycle if a removal was undone. */
const MAX_STEPS = 16_384

export class Routes {
  readonly #tree: Tree
  readonly #nodes: KnownNodes
  readonly #finder: NameFinder
  readonly #formerParents = new RecentMap<number, number>(MAX_REMOVED_DIRS)

  constructor(tree: Tree, nodes: KnownNodes, finder: NameFinder) {
    this.#tree = tree
    this.#nodes = nodes
    this.#finder = finder
  }

  /** Records where a directory was, so that the events inside it can still be raised. */
  removed(ino: number, parent: number): void {
    this.#formerParents.set(ino, parent)
  }

  /**
   * Returns undefined if the directory is gone and the kernel has forgotten it, or if a local folder hides a name on the
   * way. For `show`, see Step.
   */
  to({ dir, name }: Entry, show?: Step['show']): Route | undefined {
    if (this.#nodes.isCovered({ dir, name })) return undefined
    const steps: Step[] = [{ dir: this.#nodes.nodeOf(dir), name, show }]
    for (let ino = dir; ino !== ROOT_INO;) {
      const inode = this.#tree.get(ino)
      const entry = inode && this.#finder.entryOf(inode)
      const parent = entry?.dir ?? (this.isGone(ino) ? this.#formerParents.get(ino) : undefined)
      if (parent === undefined || steps.length > MAX_STEPS || (entry && this.#nodes.isCovered(entry))) return undefined
      steps.push({
        dir: this.#nodes.nodeOf(parent),
        name: entry?.name ?? spareName(ino),
        show: entry ? undefined : this.ifGone(ino),
      })
      ino = parent
    }
    return steps.reverse()
  }

  /** A route on which the first lookup finds a removed inode, and the second does not. */
  toVanishing(ino: number, formerParent: number): Route | undefined {
    const show = this.ifGone(ino)
    let lookups = 0
    return this.to({ dir: formerParent, name: spareName(ino) }, () => (lookups++ === 0 ? show() : undefined))
  }

  /** Shows the real node of a removed inode, unless it has got a name again by the time of the lookup. */
  ifGone(ino: number): () => number | undefined {
    return () => (this.isGone(ino) ? this.#nodes.nodeOf(ino) : undefined)
  }

  /** Whether an inode has no name left, but the kernel still holds it: it may be watched. */
  isGone(ino: number): boolean {
    const inode = ino !== 0 && this.#nodes.knows(ino) ? this.#tree.get(ino) : undefined
    return inode !== undefined && !this.#nodes.isNamed(inode)
  }
}

/**
 * A name under which the thread alone finds a removed inode, because its real name may be in use again. It is in the
 * former parent, because the kernel moves a directory to where it was last found, which changes its '..'.
 */
function spareName(ino: number): Buffer {
  return Buffer.from(`.dfs-removed-${ino}`)
}
