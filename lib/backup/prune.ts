/**
 * Removes expired sets. Their heads go first, so an interruption never leaves a set without its data. Objects that no
 * set uses are then noted in a list in the target, and deleted a day later if they are still unused. The delay protects
 * a restore that is reading an expired set, and a set that a listing does not show yet.
 */
import type { BackupKeep } from '../api/backups.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Catalog } from './catalog.js'
import { expiredIn } from './expiry.js'
import {
  DAY_MS,
  digestIn,
  isSharedName,
  newUnusedName,
  unusedSinceMs,
  writtenFor,
  type Inventory,
  type ListedSet,
} from './layout.js'
import { allOf, PartReader } from './part-reader.js'
import { prefetch } from './prefetch.js'
import { readSetHead } from './set.js'
import type { Target } from './target.js'

const PARALLEL_REQUESTS = 8

export interface PruneOptions {
  keep: BackupKeep
  nowMs: number
  driveId: Buffer
  catalog: Catalog
  /** The target is full, so unused objects are deleted without the delay. */
  isUrgent: boolean
}

export interface Pruned {
  removedSets: number
  freedBytes: number
}

function isDue({ name }: StoredObject, nowMs: number): boolean {
  return Math.abs(nowMs - unusedSinceMs(name)) >= DAY_MS
}

/** Whether `prune` has anything to remove. */
export function isPruneDue({ unusedLists }: Inventory, { catalog, keep, nowMs }: PruneOptions): boolean {
  return expiredIn(catalog, keep, nowMs).size > 0 || unusedLists.some((list) => isDue(list, nowMs))
}

export async function prune(target: Target, inventory: Inventory, options: PruneOptions): Promise<Pruned> {
  const { keep, nowMs, driveId, catalog, isUrgent } = options
  const expired = expiredIn(catalog, keep, nowMs)
  for (const { head } of expired) await target.remove(head.name)
  const doubtful = [...catalog.unreadable, ...catalog.missing].filter((set) => inventory.hasMetadataOf(set))
  const kept = [...doubtful, ...catalog.sets].filter((set) => !expired.has(set))
  const unused = await unusedObjects(target, inventory, kept, driveId)

  let freedBytes = 0
  const free = async (names: Iterable<string>): Promise<void> => {
    for await (const [name] of prefetch(names, PARALLEL_REQUESTS, (name) => target.remove(name))) {
      freedBytes += inventory.bytesOf(name)!
    }
  }
  for (const list of inventory.unusedLists) {
    const names = (await target.readRecord(list))?.toString().split('\n') ?? []
    const listed = names.filter((name) => unused.delete(name))
    if (!isUrgent && !isDue(list, nowMs)) continue
    await free(listed)
    await target.remove(list.name)
  }
  if (isUrgent) await free(unused)
  else if (unused.size > 0) await target.putRecord(newUnusedName(nowMs), Buffer.from([...unused].join('\n')))
  return { removedSets: catalog.sets.filter((set) => expired.has(set)).length, freedBytes }
}

/** The last of `kept` is the newest set that has been authenticated, if there is one. */
async function unusedObjects(
  target: Target,
  inventory: Inventory,
  kept: readonly ListedSet[],
  driveId: Buffer,
): Promise<Set<string>> {
  const reader = new PartReader(target, inventory)
  const used = new Set<string>()
  let lastUnknown = -1
  for (const set of kept) {
    const head = await readSetHead(target, set, driveId)
    const objects = head && (await reader.objectsOf(head))
    for (const { name } of objects ? allOf(objects) : []) used.add(name)
    // A head or a list may be readable another time, and could name anything that existed when it was written.
    if (!objects?.hasAllParts || !objects.hasAllPacks) lastUnknown = Math.max(lastUnknown, set.number)
  }
  // A run writes a shared object again only if it is damaged or missing, so the sets that name it depend on the copy.
  for (const name of [...used].filter(isSharedName)) {
    for (const copy of inventory.copiesOf(digestIn(name)))
      if (writtenFor(copy.name) >= writtenFor(name)) used.add(copy.name)
  }
  // Objects of a set that is not finished are left for the next run to reuse.
  const newest = kept.at(-1)?.number ?? 0
  const names = [...inventory.packs, ...inventory.ownParts, ...inventory.shared].map(({ name }) => name)
  return new Set(
    names.filter((name) => !used.has(name) && writtenFor(name) > lastUnknown && writtenFor(name) <= newest),
  )
}
