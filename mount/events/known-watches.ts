/** Tells whether a program watches a node. That takes a scan of all processes, so a watch that was found counts for a while. */
import { within } from '../../lib/util/wait.js'
import type { Replayer } from './replay.js'

export const MAX_SCAN_MS = 3000
const TRUSTED_MS = 1000

export class KnownWatches {
  readonly #replayer: Pick<Replayer, 'scanWatches'>
  #found: { nodes: ReadonlySet<number>; atMs: number } | undefined

  constructor(replayer: Pick<Replayer, 'scanWatches'>) {
    this.#replayer = replayer
  }

  /** `unknown`: only a process that could not be inspected may watch it. Without a result, it counts as watched. */
  async of(node: number): Promise<'watched' | 'unwatched' | 'unknown'> {
    if (this.#found?.nodes.has(node) && performance.now() - this.#found.atMs < TRUSTED_MS) return 'watched'
    const scan = await within(MAX_SCAN_MS, this.#replayer.scanWatches())
    if (!scan?.nodes) return 'watched'
    this.#found = { nodes: scan.nodes, atMs: performance.now() }
    return scan.nodes.has(node) ? 'watched' : scan.isComplete ? 'unwatched' : 'unknown'
  }
}
