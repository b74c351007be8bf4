/**
 * The permissions and the folder that an inode had before an op changed them. With the table `history_permission`, a previous
 * version admits nobody who could not read it then. The history of release 1.2 has no such rows.
 */
import type { Op } from '../log/ops.js'
import type { Database, Statement } from '../store/index/database.js'
import { changesPermissions } from './merge/permission-changes.js'
import type { UndoRecord } from './undo-record.js'

export interface PermissionStep {
  ino: number
  tMs: number
  mode: number
  uid: number
  gid: number
  parent: number
  /** The sealed ACL, which is empty if there was none. It is null if the op has not changed the ACL. */
  acl: Buffer | null
}

/** Columns in the image of an inode (`rowOf` in inode-cache.ts). */
const [MODE, UID, GID, PARENT] = [1, 3, 4, 7]
const NO_ACL = Buffer.alloc(0)
const EXPIRY_BATCH_ROWS = 1024

/** The steps of an op that changes permissions, moves something to another folder, or parts namesake folders. */
export function permissionStepsOf(op: Op, record: UndoRecord): PermissionStep[] {
  const isChange = (op.type === 'setattr' || op.type === 'xattr') && changesPermissions(op)
  const isParting = op.type === 'rename' && record.some(({ t }) => t === 'alias')
  if (!isChange && !isParting && (op.type !== 'rename' || op.parent === op.newParent)) return []
  const steps = new Map<number, PermissionStep>()
  for (const image of record) {
    if (image.t !== 'inode' || !image.row || steps.has(image.ino)) continue
    const { ino, row } = image
    steps.set(ino, { ino, tMs: 0, mode: row[MODE], uid: row[UID], gid: row[GID], parent: row[PARENT], acl: null })
  }
  // A change of permissions writes no other extended attribute.
  for (const image of isChange ? record : []) {
    const step = image.t === 'xattr' && steps.get(image.ino)
    if (step) step.acl ??= image.old?.value ?? NO_ACL
  }
  return [...steps.values()]
}

export class HistoryPermissions {
  readonly #insert: Statement
  readonly #after: Statement
  readonly #oldest: Statement
  readonly #deleteUpTo: Statement

  constructor({ sql }: Pick<Database, 'sql'>) {
    const columns = 'ino, t, since, mode, uid, gid, parent, acl'
    this.#insert = sql.prepare(`INSERT INTO history_permission (${columns}) VALUES (?,?,?,?,?,?,?,?)`)
    this.#after = sql.prepare(
      'SELECT ino, t AS tMs, mode, uid, gid, parent, acl FROM history_permission WHERE ino = ? AND t > ? ORDER BY n',
    )
    this.#oldest = sql.prepare('SELECT n, t, since FROM history_permission ORDER BY n LIMIT ?').raw(true)
    this.#deleteUpTo = sql.prepare('DELETE FROM history_permission WHERE n <= ?')
  }

  add({ ino, tMs, mode, uid, gid, parent, acl }: PermissionStep, recordedMs: number): void {
    this.#insert.run(ino, tMs, recordedMs, mode, uid, gid, parent, acl)
  }

  /** In the order of their ops. */
  after(ino: number, atMs: number): PermissionStep[] {
    return this.#after.all(ino, atMs) as PermissionStep[]
  }

  /**
   * Drops a batch of the rows that are older than `fromMs`, where the history starts, or were recorded up to `recordedMs`.
   * Returns the time from which on the remaining rows are complete, or undefined if it has dropped none.
   */
  expire(fromMs: number, recordedMs: number): number | undefined {
    const rows = this.#oldest.all(EXPIRY_BATCH_ROWS) as [n: number, tMs: number, sinceMs: number][]
    const end = rows.findIndex(([, tMs, sinceMs]) => tMs > fromMs && sinceMs > recordedMs)
    const expired = end < 0 ? rows : rows.slice(0, end)
    if (expired.length === 0) return undefined
    this.#deleteUpTo.run(expired.at(-1)![0])
    return Math.max(fromMs, ...expired.map(([, tMs]) => tMs))
  }
}
