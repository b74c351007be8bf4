/** Records a write that changes neither the contents of a file nor its modification time. */
import type { DriveApi, Path } from '../api.js'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import type { OrderServices } from '../order-services/order-services.js'
import { isDatabase } from '../tree/companions.js'
import { startOf, unitAt } from '../vfs/path-units.js'

/** A database is left alone, because the merge could put one version of it beside the journal of another. */
export type Renewal = 'renewed' | 'database' | { error: string }

/** A daemon does this itself, so that no other write comes between the steps. Undefined if it lacks the call. */
export interface RenewsFiles {
  renewFiles(paths: Path[]): Promise<Renewal[] | undefined>
}

type Writable = Pick<DriveApi, 'open' | 'lstat' | 'utimes'> & { readonly order?: Pick<OrderServices, 'follower'> }

export async function renewFiles(drive: Writable, paths: readonly Path[]): Promise<Renewal[]> {
  const quorum = drive.order?.follower
  // No change can come before those that a quorum has decided. The caller checks the files again afterwards.
  if (quorum) return quorum.caughtUp().then(() => paths.map(() => 'renewed'))
  const results: Renewal[] = []
  const pause = slicer()
  for (const path of paths) {
    try {
      results.push((await isOfDatabase(drive, path)) ? 'database' : await renew(drive, path))
    } catch (error) {
      if (!isDfsError(error) || error.code === 'ENOSPC') throw error
      results.push({ error: error.code })
    }
    await pause()
  }
  return results
}

async function renew(drive: Writable, path: Path): Promise<Renewal> {
  const file = await drive.open(path, 'r+')
  try {
    const { size, atimeMs, mtimeMs } = await file.stat()
    await file.truncate(size)
    await drive.utimes(path, atimeMs, mtimeMs)
    return 'renewed'
  } finally {
    await file.close()
  }
}

async function isOfDatabase(drive: Writable, path: Path): Promise<boolean> {
  return isDatabase((await startOf(drive, path))?.header) || (await unitAt(drive, path)).kind !== 'file'
}
