/** What a resync does with a former index that had lost rows. Its entries have been replayed as far as they were intact. */
import type { Replica } from '../replica/replica.js'
import type { LostRows } from '../store/index/lost-rows.js'
import { permissionsOf } from '../tree/inode-permissions.js'
import { closedBy } from '../tree/permissions.js'
import type { TreeWriter } from '../tree/writer/tree-writer.js'
import type { FormerIndex } from './former-index.js'

/** The resync compares trees, and would take a row that is missing from one of these for a change. */
const COMPARED_TABLES = new Set([
  ...['inode', 'dentry', 'extent', 'chunk', 'chunk_inline', 'xattr', 'symlink', 'orphan', 'alias', 'conflict'],
  ...['meta', 'incarnation', 'log_head', 'seen'],
])

export function mayCompare({ tables }: LostRows): boolean {
  return !tables.some((table) => COMPARED_TABLES.has(table))
}

/** Whether the new index has all entries of this device's former logs. */
export function isReplayed(old: FormerIndex, { log }: Replica): boolean {
  const isThere = (inc: number, seq: number): boolean =>
    !old.splits.has(inc) && log.head(log.find(old.log.incarnationId(inc))).seq >= seq
  return [...old.log.heads()].every(([inc, seq]) => !old.isOwn(inc) || isThere(inc, seq))
}

/**
 * Takes away the permissions that the former tree did not grant, because a lost entry may have been a restriction. If
 * another device has granted them meanwhile, that is undone too.
 */
export function keepRestrictions(old: FormerIndex, lost: LostRows, { tree }: Replica, writer: TreeWriter): void {
  const invented = new Set([...lost.closed, ...lost.renamed])
  const inos = old.db.sql.prepare('SELECT ino FROM inode WHERE nlink > 0').pluck().all() as number[]
  for (const ino of inos) {
    const now = invented.has(ino) ? undefined : old.now(ino)
    if (now) writer.close(now, closedBy(permissionsOf(tree, now), permissionsOf(old.tree, old.tree.get(ino)!)))
  }
}
