/**
 * Reads the parts and the lists that sets share. The name of each has the digest of its contents, so a copy that a later
 * run has written can replace a damaged one.
 */
import { isDfsError } from '../errors.js'
import type { StoredObject } from '../store/backends/backend.js'
import { Reader } from '../util/codec.js'
import { digestIn, isListName, type Inventory } from './layout.js'
import { readObjects } from './object-list.js'
import { prefetch } from './prefetch.js'
import type { SetHead } from './set.js'
import type { Target } from './target.js'

export const PARALLEL_PARTS = 8

/** The objects of a set, apart from its head. */
export interface SetObjects {
  parts: StoredObject[]
  packs: StoredObject[]
  lists: StoredObject[]
  /** False if a list is lost, so that its items are unknown. */
  hasAllParts: boolean
  hasAllPacks: boolean
}

export const allOf = ({ parts, packs, lists }: SetObjects): StoredObject[] => [...lists, ...parts, ...packs]

/** Remembers what it has read, so that many sets cost little more than one. Use it for one pass over a target. */
export class PartReader {
  readonly target: Target
  /** The names of the objects that have turned out to be missing or damaged, even if they have an intact copy. */
  readonly damaged = new Set<string>()
  readonly #inventory: Inventory
  readonly #intact = new Set<string>()
  readonly #lists = new Map<string, Promise<StoredObject[] | undefined>>()

  constructor(target: Target, inventory: Inventory) {
    this.target = target
    this.#inventory = inventory
  }

  /** The contents of a part or a list, or of a copy. Undefined if none is intact. */
  async read(object: StoredObject): Promise<Buffer | undefined> {
    for (const copy of this.#withCopies(object)) {
      const contents = await this.#readExactly(copy)
      if (contents) return contents
    }
    return undefined
  }

  /** Whether this very object is intact. */
  async isIntact(object: StoredObject): Promise<boolean> {
    return this.#intact.has(object.name) || (await this.#readExactly(object)) !== undefined
  }

  /** Whether `read` finds the contents. */
  async isReadable(object: StoredObject): Promise<boolean> {
    for (const copy of this.#withCopies(object)) if (await this.isIntact(copy)) return true
    return false
  }

  /** Replaces the lists in a head with their items. */
  async objectsOf({ partItems, packItems }: SetHead): Promise<SetObjects> {
    const [parts, packs] = [await this.#expand(partItems), await this.#expand(packItems)]
    return {
      parts: parts.objects,
      packs: packs.objects,
      lists: [...partItems, ...packItems].filter(({ name }) => isListName(name)),
      hasAllParts: parts.isComplete,
      hasAllPacks: packs.isComplete,
    }
  }

  async #expand(items: readonly StoredObject[]): Promise<{ objects: StoredObject[]; isComplete: boolean }> {
    const load = async (item: StoredObject): Promise<StoredObject[] | undefined> =>
      isListName(item.name) ? this.#lists.getOrInsertComputed(item.name, () => this.#readList(item)) : [item]
    const runs: (StoredObject[] | undefined)[] = []
    for await (const [, run] of prefetch(items, PARALLEL_PARTS, load)) runs.push(run)
    return { objects: runs.flatMap((run) => run ?? []), isComplete: !runs.includes(undefined) }
  }

  async #readList(list: StoredObject): Promise<StoredObject[] | undefined> {
    const contents = await this.read(list)
    try {
      return contents && readObjects(new Reader(contents))
    } catch (error) {
      if (!isDfsError(error, 'EIO')) throw error
      this.damaged.add(list.name)
      return undefined
    }
  }

  #withCopies(object: StoredObject): StoredObject[] {
    const copies = this.#inventory.copiesOf(digestIn(object.name))
    return [object, ...copies.filter(({ name, bytes }) => name !== object.name && bytes === object.bytes)]
  }

  async #readExactly(object: StoredObject): Promise<Buffer | undefined> {
    if (this.damaged.has(object.name)) return undefined
    const found = await this.target.readDigested(object)
    const isIntact = found?.digest === digestIn(object.name)
    if (isIntact) this.#intact.add(object.name)
    else this.damaged.add(object.name)
    return isIntact ? found.contents : undefined
  }
}
