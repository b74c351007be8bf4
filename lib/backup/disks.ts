/** What a device remembers about the disks that take turns at one address, and which keys restore each of them. */
import type { RememberedSet } from './catalog.js'
import { headName, listedSet } from './layout.js'

const MAX_DISKS = 8

export interface KnownDisk {
  /** See `diskIdOf`. */
  id: string
  sets: RememberedSet[]
  /** As `keys` of the plan, for the last run on this disk. Absent in the plans of release 1.1. */
  keys?: string[] | undefined
  /** Its sets have been seen under another id since, because the backup was added again. */
  isReplaced?: true
}

export interface KnownDisks {
  /** The disk that was seen last comes first. */
  disks?: KnownDisk[]
  /** The ids of the keys that restore the last run. Absent if that was before the first removal. */
  keys?: string[]
}

/** Notes that the disk `id` is at the address, and has these sets. */
export function noteDisk(plan: KnownDisks, id: string, sets: RememberedSet[]): void {
  const ids = new Set(sets.map((set) => set.id))
  const known = plan.disks?.find((disk) => disk.id === id)
  const others = plan.disks?.filter((disk) => disk !== known) ?? []
  // A disk that began as a copy of another shares its sets too, but then both ids keep turning up.
  const replaced = others.filter((disk) => !(known && disk.keys) && disk.sets.some((set) => ids.has(set.id)))
  const former = known ?? replaced.at(0)
  plan.disks = [
    { id, sets, keys: former ? former.keys : [] },
    ...others.map((disk): KnownDisk => (replaced.includes(disk) ? { ...disk, isReplaced: true } : disk)),
  ].slice(0, MAX_DISKS)
}

/** Notes that these keys restore the disk that was seen last. */
export function noteKeys(plan: KnownDisks, keys: string[]): void {
  plan.disks = plan.disks?.map((disk, i) => ({ ...disk, keys: i === 0 ? keys : keysOf(plan, disk) }))
  if (keys.length > 0) plan.keys = keys
}

/** Whether an object that is not at the address may be on another disk. */
export function hasOtherDisks({ disks = [] }: KnownDisks): boolean {
  return disks.slice(1).some(({ isReplaced }) => !isReplaced)
}

/** For each disk that one of `keys` cannot restore, the time of its newest set. */
export function disksWithout(plan: KnownDisks, keys: readonly string[]): { lastSetMs: number }[] {
  return (plan.disks ?? []).flatMap((disk) => {
    const newest = disk.sets.at(-1)
    if (!newest || disk.isReplaced || keys.every((key) => keysOf(plan, disk).includes(key))) return []
    return { lastSetMs: listedSet({ name: headName(newest.id), bytes: newest.bytes }).timeMs }
  })
}

function keysOf(plan: KnownDisks, disk: KnownDisk): string[] {
  return disk.keys ?? plan.keys ?? []
}
