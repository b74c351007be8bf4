/** Lists the sets in a target with nothing but a key, as on a new machine before a restore. */
import { mkdtemp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { BackupContents } from '../api/backups.js'
import { SystemClock } from '../clock.js'
import { fail } from '../errors.js'
import { createDevice } from '../keys/device.js'
import { Membership } from '../membership/membership.js'
import { Database } from '../store/index/database.js'
import { localTempFolder } from '../util/own-mounts.js'
import { publicSet, readCatalog } from './catalog.js'
import { readMembers } from './members.js'
import { readingKeys, useForRestore, type RestoreBackupOptions } from './restore.js'

export interface ListedContents extends BackupContents {
  /** The number of further sets that are damaged, or need another key. */
  unreadableSets: number
}

/** Writes nothing to the target. Throws as `restoreBackup` does for a key that cannot restore it. */
export async function listSets(
  key: string,
  options: Pick<RestoreBackupOptions, 'address' | 'credentials' | 'signal'>,
): Promise<ListedContents> {
  const keys = readingKeys(key)
  const scratchDir = await mkdtemp(join(localTempFolder(), 'dfs-sets-'))
  let db: Database | undefined
  try {
    return await useForRestore({ ...options, keys, scratchDir }, async (target, inventory) => {
      if (!inventory.writer && inventory.sets.length === 0)
        throw fail('ENOENT', `${target.shown} has no backup of this drive; check the target and the key`)
      // The membership records give the key the secrets of later sets.
      db = Database.create(join(scratchDir, 'index.db'))
      await readMembers(
        target,
        inventory,
        new Membership({ db, keys, device: createDevice(), clock: new SystemClock() }),
      )
      const { sets, unreadable } = await readCatalog(target, inventory, { driveId: keys.driveId })
      const unreadableSets = unreadable.filter((set) => inventory.hasMetadataOf(set)).length
      return { sets: sets.map(publicSet), storedBytes: inventory.totalBytes, unreadableSets }
    })
  } finally {
    db?.close()
    await rm(scratchDir, { recursive: true, force: true })
  }
}
