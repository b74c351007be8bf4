/** What a resync does with a former index that had lost rows. Its entries have been replayed as far as they were intact. */
import { headerIn } from '../log/entry.js'
import type { SetAttrOp, XattrOp } from '../log/ops.js'
import type { Replica } from '../replica/replica.js'
import type { LostRows } from '../store/index/lost-rows.js'
import { permissionsOf } from '../tree/inode-permissions.js'
import { aclDigest } from '../tree/merge/permission-changes.js'
import { closedBy, type Permissions } from '../tree/permissions.js'
import type { TreeWriter } from '../tree/writer/tree-writer.js'
import type { FormerIndex } from './former-index.js'

type PermissionOp = SetAttrOp | XattrOp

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
 * Takes away the permissions that the former tree did not grant, because a lost entry may have been a restriction. Those
 * that other devices have granted meanwhile stay, as long as their entries are in the log to show it.
 */
export function keepRestrictions(old: FormerIndex, lost: LostRows, replica: Replica, writer: TreeWriter): void {
  const invented = new Set([...lost.closed, ...lost.renamed])
  const knowsLogs = !lost.tables.some((table) => table === 'incarnation' || table === 'log_head')
  const unseen = knowsLogs ? unseenChanges(old, replica) : undefined
  const inos = old.db.sql.prepare('SELECT ino FROM inode WHERE nlink > 0').pluck().all() as number[]
  for (const ino of inos) {
    const now = invented.has(ino) ? undefined : old.now(ino)
    if (!now) continue
    const [ours, present] = [permissionsOf(old.tree, old.tree.get(ino)!), permissionsOf(replica.tree, now)]
    const common = (unseen?.get(now.ino) ?? []).reduceRight((after, op) => before(op, after, ours), present)
    writer.close(now, closedBy(common, ours) & common.mode)
  }
}

/** The changes of permissions that the former index had not received, by inode, the oldest first. */
function unseenChanges(old: FormerIndex, { log, journal }: Replica): Map<number, PermissionOp[]> {
  const found: { op: PermissionOp; clockMs: number }[] = []
  for (const [inc, last] of log.heads()) {
    if (inc === journal.incarnation) continue
    const received = old.log.head(old.log.find(log.incarnationId(inc))).seq
    for (let seq = Math.max(received + 1, log.head(inc).first); seq <= last; seq++) {
      const { clockMs } = headerIn(log.stored(inc, seq, 1)[0].signed)
      for (const op of log.ops(inc, seq))
        if ((op.type === 'setattr' || op.type === 'xattr') && op.formerMode !== undefined) found.push({ op, clockMs })
    }
  }
  const ops = found.sort((a, b) => a.clockMs - b.clockMs).map(({ op }) => op)
  return Map.groupBy(ops, ({ ino }) => ino)
}

/** The permissions that `op` has replaced. It names no former group or ACL, so they are taken from `ours`. */
function before(op: PermissionOp, after: Permissions, ours: Permissions): Permissions {
  const mode = (after.mode & ~0o777) | op.formerMode!
  if (op.type === 'xattr')
    return { ...after, mode, acl: aclDigest(ours.acl) === (op.formerAcl ?? 0) ? ours.acl : after.acl }
  return { ...after, mode, gid: op.gid === undefined ? after.gid : ours.gid }
}
