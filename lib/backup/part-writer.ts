/** Brings the parts and the lists of a set into a target. It reuses those that are there, and writes the rest. */
import { knob } from '../knobs.js'
import type { StoredObject } from '../store/backends/backend.js'
import { Writer } from '../util/codec.js'
import { Cutter } from './cutter.js'
import { newSharedName, writtenFor, type Inventory, type SharedKind } from './layout.js'
import { writeObjects } from './object-list.js'
import { PARALLEL_PARTS, PartReader } from './part-reader.js'
import { prefetch } from './prefetch.js'
import type { Target } from './target.js'

/** The names in one list: about 200 parts, or 500 packs. */
const LIST_BYTES = knob('part-writer.LIST_BYTES', 16 << 10, 128)

export interface PartWriterOptions {
  target: Target
  inventory: Inventory
  setNumber: number
  /** The names of objects that are known to be damaged. */
  damaged: ReadonlySet<string>
}

export class PartWriter {
  /** The older objects that the set uses. */
  readonly reused: StoredObject[] = []
  readonly written: StoredObject[] = []
  readonly #options: PartWriterOptions
  readonly #reader: PartReader

  constructor(options: PartWriterOptions) {
    this.#options = options
    this.#reader = new PartReader(options.target, options.inventory)
  }

  /** Returns an object with these contents. */
  async store(kind: SharedKind, contents: Buffer): Promise<StoredObject> {
    const { target, setNumber } = this.#options
    const found = await this.#find(target.digestOf(contents))
    if (found) {
      this.reused.push(found)
      return found
    }
    // The digest is computed again, because a removal may have changed the keys meanwhile.
    const stored = await target.putRecord(newSharedName(kind, setNumber, target.digestOf(contents)), contents)
    this.written.push(stored)
    return stored
  }

  /** Stores most of `objects` in lists. Returns the items for the head: those lists, and the remaining objects. */
  async storeLists(objects: readonly StoredObject[]): Promise<StoredObject[]> {
    const cutter = new Cutter(LIST_BYTES.value)
    const runs: StoredObject[][] = [[]]
    for (const object of objects) {
      runs.at(-1)!.push(object)
      if (cutter.add(object.name.length, Buffer.from(object.name))) runs.push([])
    }
    const rest = runs.pop()!
    const store = (run: StoredObject[]): Promise<StoredObject> => {
      const w = new Writer()
      writeObjects(w, run)
      return this.store('lists', w.take())
    }
    const lists: StoredObject[] = []
    for await (const [, list] of prefetch(runs, PARALLEL_PARTS, store)) lists.push(list)
    return [...lists, ...rest]
  }

  async #find(digest: string): Promise<StoredObject | undefined> {
    const { inventory, setNumber, damaged } = this.#options
    // Pruning relies on a set having no object with a higher number than its own.
    const copies = inventory.copiesOf(digest).filter(({ name }) => !damaged.has(name) && writtenFor(name) <= setNumber)
    // Each is read first. A damaged or archived part would make the new set unusable, and all later ones too.
    for (const copy of copies) if (await this.#reader.isIntact(copy)) return copy
    return undefined
  }
}
