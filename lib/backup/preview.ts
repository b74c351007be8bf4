/** Works out what adding a backup means for the sets that its target already has. */
import type { AddBackupOptions, BackupPreview } from '../api/backups.js'
import { markAhead, type Comparison } from './ahead.js'
import { nextSetNumber, publicSet, readCatalog } from './catalog.js'
import { expiredIn } from './expiry.js'
import { keepFor } from './keep.js'
import { DAY_MS, headName, listedSet, newSetId } from './layout.js'
import type { BackupPlan } from './plan.js'
import type { Target } from './target.js'
import { isWriter, readWriter, type WriterRecord } from './writer.js'

export interface PreviewOptions {
  wanted: AddBackupOptions
  own: WriterRecord
  /** Undefined if the backup is new here. */
  plan: BackupPlan | undefined
  replica: Comparison['replica']
  driveId: Buffer
  nowMs: number
}

export async function previewTarget(target: Target, options: PreviewOptions): Promise<BackupPreview> {
  const { wanted, own, plan, replica, driveId, nowMs } = options
  const known = plan?.keep
  const inventory = await target.list()
  const isRunningHere = known !== undefined && isWriter(inventory, own)
  const former = known === undefined ? [] : [known]
  if (!isRunningHere) {
    const recorded = (await readWriter(target, inventory))?.keep
    // Without a record of the retention, any set may have been meant to stay.
    if (recorded !== undefined || inventory.sets.length > 0) former.push(recorded ?? null)
  }
  const keep = keepFor(wanted, former, inventory.sets)
  if (!keep) return { keep, sets: inventory.sets.length, expiring: [] }
  const found = await readCatalog(target, inventory, { driveId })
  const catalog = await markAhead(found, plan ?? {}, { target, driveId, replica, needsProof: false })
  const next = listedSet({ name: headName(newSetId(nextSetNumber(catalog), nowMs)), bytes: 0 })
  const afterRun = { ...catalog, sets: [...catalog.sets, next] }
  // The sets of the last 24 hours are spared only until they are that old.
  const expired = expiredIn(afterRun, keep, nowMs + DAY_MS)
  const agreed = isRunningHere && known ? expiredIn(afterRun, known, nowMs + DAY_MS) : undefined
  const expiring = catalog.sets.filter((set) => expired.has(set))
  const isNews = expiring.some((set) => !agreed?.has(set))
  return { keep, sets: catalog.sets.length, expiring: isNews ? expiring.map(publicSet) : [] }
}
