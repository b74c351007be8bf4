/** Records in a plan what runs and checks have found out about its target. The caller saves the plan. */
import type { BackupCheck } from '../api/backups.js'
import type { Catalog } from './catalog.js'
import { hasOtherDisks } from './disks.js'
import type { Inventory } from './layout.js'
import type { BackupPlan } from './plan.js'

/** A disk that is added again may have been erased, or replaced with an older copy. */
export function noteAdded(plan: BackupPlan, { sets }: Catalog): void {
  plan.isEmpty = sets.length === 0
  const last = plan.disks?.[0]?.sets.at(-1)
  const newest = sets.at(-1)
  if (!newest || plan.lastSuccessMs === null || sets.some(({ id }) => id === last?.id)) return
  plan.lastSuccessMs = Math.min(plan.lastSuccessMs, newest.timeMs)
  if (newest.isIncomplete) plan.incompleteMs = newest.timeMs
}

/** A check has read all known damage again, so its report replaces that of the previous one. */
export function noteChecked(plan: BackupPlan, report: BackupCheck, inventory: Inventory): void {
  const found = report.problems.map(({ object }) => object)
  const known = new Set(plan.damaged)
  const isNews = report.sets.at(-1)?.isDamaged === true || found.some((object) => !known.has(object))
  plan.isDamaged = isNews || (plan.isDamaged === true && found.length > 0)
  plan.damagedSets = report.sets
    .filter(({ id, isDamaged }) => isDamaged && inventory.sets.some((set) => set.id === id))
    .map(({ id }) => id)
  // A damaged pack that no set uses any more is not checked, but could still be reused.
  const remaining = plan.damaged.filter((object) => hasOtherDisks(plan) || inventory.bytesOf(object) !== undefined)
  plan.damaged = [...new Set([...found, ...(report.repaired ?? []), ...remaining])]
}

/** The number of sets on the disk that was seen last which a check has found to be damaged. */
export function countDamagedSets({ disks, damagedSets = [] }: BackupPlan): number {
  return disks?.[0]?.sets.filter(({ id }) => damagedSets.includes(id)).length ?? 0
}
