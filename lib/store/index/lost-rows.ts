/**
 * What a rebuilt index lacks (lib/rebuild/). While it has this record, the device frees no space, makes no backups and
 * exchanges no changes, because its tree is not the drive's.
 */
import { fail } from '../../errors.js'

/** No inode has this number. Its entry makes a copy of a folder fail if the folder may have lost names. */
export const LOST_NAMES_INO = 2

export interface LostRows {
  /** Whether another device may have the drive's metadata. */
  hasPeers: boolean
  /** The ordering mode is lost, and `meta.order` is a stand-in (lib/rebuild/restore-order.ts). */
  lacksOrder?: true
  /** Inodes that still have a name, but no row. */
  missing: number[]
  /** Files of which it is no longer known where some contents are. */
  incomplete: number[]
  /** Inodes that may have lost extended attributes or their permissions, and are closed to all but their owner. */
  closed: number[]
  /** Inodes that have lost their name, and have got another. */
  renamed: number[]
  /** The tables that have lost rows. */
  tables: string[]
}

export interface Index {
  getMeta(key: 'lost_rows'): string | undefined
}

export function lostRowsOf(db: Index): LostRows | undefined {
  const text = db.getMeta('lost_rows')
  return text === undefined ? undefined : (JSON.parse(text) as LostRows)
}

export function hasLostRows(db: Index): boolean {
  return db.getMeta('lost_rows') !== undefined
}

export function countAffected({ missing, incomplete, closed, renamed }: LostRows): number {
  return new Set([missing, incomplete, closed, renamed].flat()).size
}

/** A file that has lost both its name and its inode leaves no trace. */
export function isCountKnown({ tables }: LostRows): boolean {
  return !['inode', 'dentry'].every((table) => tables.includes(table))
}

/** `action` completes the sentence "this device cannot". Throws STORE_DAMAGED. */
export function refuseWithLostRows(db: Index, action: string): void {
  if (hasLostRows(db))
    throw fail('STORE_DAMAGED', `this device cannot ${action} while its index is damaged; run dfs repair`)
}

/** The error for an inode in `missing`. */
export function lostInode(): Error {
  return fail('STORE_DAMAGED', 'the metadata of this file was lost to damage in the index; run dfs repair')
}
