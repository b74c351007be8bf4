/**
 * Finds out from the files how much of a log two indexes share. A resync needs this if the entries cannot be compared,
 * because an older version of dfs has dropped them without keeping their hashes.
 *
 * Two histories of a log use the same numbers for different changes, but do not make them at the same instant. So a
 * file with the same version, content and change time in both trees proves that the log is shared up to that version.
 */
import { COUNTER_LIMIT } from '../limits.js'
import { INO_HIGH } from '../log/ops.js'
import { isSpare } from '../log/spare-numbers.js'
import type { Database } from '../store/index/database.js'
import type { Inode } from '../tree/inode.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import type { Tree } from '../tree/tree.js'

/** An index, with the number that the log's incarnation has in it. */
export interface Side {
  db: Database
  tree: Tree
  inc: number
}

/** Ops and inodes are given by their counters within the log. */
export interface SharedPrefix {
  /** The last op that both indexes are known to have, or 0. Later ones may be shared too. */
  lastOp: number
  /** The inodes up to this one are the same files in both. */
  lastIno: number
  /** Whether a later op has written different content in the two trees, which indicates a fork. */
  isContradicted: boolean
}

const WRITTEN = 'SELECT version - @base, ino FROM inode WHERE version > @base AND version < @end ORDER BY version DESC'
const LAST_INO = `SELECT ifnull(max(ino) - @base, 0) FROM (SELECT ino, version AS op FROM inode UNION ALL
  SELECT ino, abs(op) FROM dentry) WHERE ino > @base AND ino < @end AND op > @base AND op <= @base + @lastOp`

/**
 * `isEqual` compares the contents of a file in `old` and one in `now`. Unless a fork is suspected or found, the change
 * time need not match, so that files which one side has renamed or removed count as well.
 */
export function sharedPrefix(
  old: Side,
  now: Side,
  isEqual: (was: Inode, is: Inode) => boolean,
  isSuspected: boolean,
): SharedPrefix {
  const theirs = new Map(written(now))
  let isContradicted = false
  for (const [op, ino] of written(old)) {
    const is = now.tree.get(theirs.get(op) ?? 0)
    if (!is) continue
    const was = old.tree.get(ino)!
    if (!isEqual(was, is)) isContradicted = true
    else if (!(isSuspected || isContradicted) || (was.ctime === is.ctime && was.ctimeNs === is.ctimeNs))
      return { lastOp: op, lastIno: Math.max(lastIno(old, op), lastIno(now, op)), isContradicted }
  }
  return { lastOp: 0, lastIno: 0, isContradicted }
}

/** Whether the number of an inode may stand for another file in the other index. Spare numbers are never reused. */
export function isBeyond(prefix: SharedPrefix, ino: number): boolean {
  return isSpare(ino) ? isCopyNumber(ino) : ino % INO_HIGH > prefix.lastIno
}

/** The files that were last written in the log, newest first. */
function written({ db, inc }: Side): [op: number, ino: number][] {
  return db.sql.prepare(WRITTEN).raw(true).all(rangeOf(inc)) as [number, number][]
}

/** The log's highest inode that is known to have existed at `lastOp`, among those that are numbered in order. */
function lastIno({ db, inc }: Side, lastOp: number): number {
  const query = db.sql.prepare(LAST_INO).pluck()
  const { base } = rangeOf(inc)
  return query.get({ base, end: base + COUNTER_LIMIT, lastOp }) as number
}

function rangeOf(inc: number): { base: number; end: number } {
  return { base: inc * INO_HIGH, end: (inc + 1) * INO_HIGH }
}
