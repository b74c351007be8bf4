/**
 * Notes in shared memory where views (lib/vfs/views/) make a mount differ from the tree. Views end with their daemon,
 * so the next one has to fence their handles, and correct their names in the kernel.
 */
import type { Entry } from '../../lib/vfs/tree-events.js'
import type { NodeNumbers } from '../../lib/vfs/views/node-numbers.js'
import type { Diverging } from '../../lib/vfs/watchers.js'
import type { Region } from './shared-memory.js'

const STEP_BYTES = 4096

export interface Divergence {
  /** The numbers by which the kernel knows the affected files. */
  nodes: number[]
  inos: number[]
  /** Each directory, with a name in latin1. */
  places: [number, string][]
  /** It ended with an earlier daemon, and is kept for the sake of a lock. */
  isPast?: boolean
}

export class ViewRecord {
  /** As the previous daemon has left it. */
  readonly inherited: readonly Divergence[]
  readonly past = new Set<Divergence>()
  readonly #region: Region
  readonly #numbers: NodeNumbers
  readonly #views = new Set<Diverging>()
  #text: string

  constructor(region: Region, numbers: NodeNumbers) {
    this.#region = region
    this.#numbers = numbers
    this.#text = region.memory ? Buffer.from(region.memory).toString().trimEnd() : '[]'
    this.inherited = JSON.parse(this.#text) as Divergence[]
  }

  get isEmpty(): boolean {
    return this.#text === '[]'
  }

  /** Brings the record up to date, and returns it. `view` may be new to it. */
  update(view?: Diverging): Divergence[] {
    const numbers = this.#numbers
    if (view) this.#views.add(view)
    const all = [...this.past]
    for (const { node, inos } of numbers.traded) all.push({ nodes: [node], inos, places: [] })
    for (const one of this.#views) {
      const { divergence } = one
      if (!divergence) {
        this.#views.delete(one)
        continue
      }
      const { inos, places } = divergence
      const nodes = inos.map((ino) => numbers.nodeOf(ino))
      all.push({ nodes, inos, places: places.map(({ dir, name }) => [dir, name.toString('latin1')]) })
    }
    this.#write(JSON.stringify(all))
    return all
  }

  #write(text: string): void {
    if (text === this.#text) return
    const bytes = Math.ceil(Buffer.byteLength(text) / STEP_BYTES) * STEP_BYTES
    this.#region.replace(bytes, (memory) => Buffer.from(memory).fill(' ').write(text))
    this.#text = text
  }
}

export function placesOf({ places }: Divergence): Entry[] {
  return places.map(([dir, name]) => ({ dir, name: Buffer.from(name, 'latin1') }))
}
