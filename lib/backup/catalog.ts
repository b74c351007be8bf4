/**
 * Decides which sets a target really has. Anybody with access to the target can add or delete objects there, so a set
 * counts only once its head has been authenticated, and the device remembers the sets that it has seen.
 */
import { createHash } from 'node:crypto'
import type { BackupSet } from '../api/backups.js'
import { headName, listedSet, type Inventory, type ListedSet } from './layout.js'
import { allOf, PartReader } from './part-reader.js'
import { prefetch } from './prefetch.js'
import { isIncomplete, readSetHead } from './set.js'
import type { Target } from './target.js'

const PARALLEL_HEADS = 4
const MAX_NUMBER_GAP = 100

export interface RememberedSet {
  id: string
  /** The size of its head. */
  bytes: number
  isIncomplete?: true
}

/** All lists begin with the oldest set. */
export interface Catalog {
  sets: ListedSet[]
  /** Objects that are named like the head of a set, but are damaged or forged, or need a later key. */
  unreadable: ListedSet[]
  /** Remembered sets that the target no longer has. */
  missing: ListedSet[]
}

export interface CatalogOptions {
  driveId: Buffer
  remembered?: readonly RememberedSet[]
  /** Also reads the heads of remembered sets, which may have been damaged since. */
  rereads?: boolean
  /** The objects that a check has found to be damaged. */
  damaged?: readonly string[]
}

export async function readCatalog(target: Target, inventory: Inventory, options: CatalogOptions): Promise<Catalog> {
  const { driveId, remembered = [], rereads = false } = options
  const damaged = new Set(options.damaged)
  const known = new Map(
    remembered.map(({ bytes, ...set }) => [set.id, { ...listedSet({ name: headName(set.id), bytes }), ...set }]),
  )
  const reader = new PartReader(target, inventory)
  const authenticate = async (set: ListedSet): Promise<ListedSet | undefined> => {
    if (!rereads && known.has(set.id) && inventory.has(set.head)) return set
    // A listing may not show a set that has just been written.
    const head = await readSetHead(target, set, driveId)
    if (!head) return undefined
    const objects = rereads ? allOf(await reader.objectsOf(head)) : []
    const names = objects
      .filter((object) => !inventory.has(object) || damaged.has(object.name) || reader.damaged.has(object.name))
      .map(({ name }) => name)
    return { ...set, ...(isIncomplete(head) && { isIncomplete: true }), ...(names.length > 0 && { damaged: names }) }
  }
  const catalog: Catalog = { sets: [], unreadable: [], missing: [] }
  const candidates = inOrder([...known.values(), ...inventory.sets.filter(({ id }) => !known.has(id))])
  for await (const [set, authenticated] of prefetch(candidates, PARALLEL_HEADS, authenticate)) {
    if (authenticated) catalog.sets.push(authenticated)
    else if (inventory.bytesOf(set.head.name) === undefined) catalog.missing.push(set)
    else catalog.unreadable.push(!known.has(set.id) && mayNeedKey(inventory, set) ? { ...set, mayNeedKey: true } : set)
  }
  return catalog
}

/** After a removal, a device that was restored with an earlier key cannot tell the later sets from damaged ones. */
function mayNeedKey(inventory: Inventory, set: ListedSet): boolean {
  return inventory.members.length > 0 && inventory.hasMetadataOf(set)
}

/** Unreadable heads may be real, but count only if they continue the numbers: a forged one could use them all up. */
export function nextSetNumber({ sets, missing, unreadable }: Catalog): number {
  let next = Math.max(sets.at(-1)?.number ?? 0, missing.at(-1)?.number ?? 0) + 1
  for (const { number } of unreadable) if (number >= next && number < next + MAX_NUMBER_GAP) next = number + 1
  return next
}

/** Sorts sets in the order in which they were written. */
export function inOrder<T extends BackupSet>(sets: readonly T[]): T[] {
  return sets.toSorted((a, b) => (a.id < b.id ? -1 : 1))
}

export function publicSet({ id, timeMs, isIncomplete, isAhead }: BackupSet): BackupSet {
  return { id, timeMs, ...(isIncomplete && { isIncomplete }), ...(isAhead && { isAhead }) }
}

/**
 * Tells apart disks that take turns at one address, by the random nonce in their writer records. It changes whenever a
 * backup is added, so sets that another writer has pruned meanwhile are not missed.
 */
export async function diskIdOf(target: Target, { writer }: Inventory): Promise<string> {
  const sealed = writer && (await target.read(writer, Math.max(0, writer.bytes - 4096)))
  return createHash('sha256')
    .update(sealed ?? '')
    .digest('hex')
    .slice(0, 16)
}
