/** Remembers for a week what a user should know about a merge or a resync, although there is no conflict copy. */
import type { Notice, NoticeKind } from '../api.js'
import type { Replica } from '../replica/replica.js'
import type { Inode } from '../tree/inode.js'
import { Places } from './places.js'

const SHOWN_MS = 7 * 86_400_000

export interface Noted {
  kind: NoticeKind
  ino: number
  /** The second file, for the kinds that concern two. */
  other?: number
  /** The op that has caused it. A review that sees this op again adds nothing. */
  op: number
}

/** The first paths of a kind, and how many there are. */
export interface NoticeSummary {
  kind: NoticeKind
  paths: string[]
  count: number
}

interface Current {
  kind: NoticeKind
  inode: Inode
  other: Inode | undefined
  atMs: number
}

type Host = Pick<Replica, 'db' | 'tree' | 'clock'>

export class Notices {
  readonly #host: Host

  constructor(host: Host) {
    this.#host = host
    host.db.sql.exec(`CREATE TABLE IF NOT EXISTS notice(kind TEXT NOT NULL, ino INTEGER NOT NULL, op INTEGER NOT NULL,
      other INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY(kind, ino, op)) WITHOUT ROWID`)
  }

  /** Writes within the caller's transaction, and drops the notices that have expired. */
  add(notices: readonly Noted[]): void {
    const [{ sql }, nowMs] = [this.#host.db, Math.floor(this.#host.clock.nowMs())]
    sql.prepare('DELETE FROM notice WHERE abs(? - at) >= ?').run(nowMs, SHOWN_MS)
    const insert = sql.prepare('INSERT OR IGNORE INTO notice VALUES (?,?,?,?,?)')
    for (const { kind, ino, op, other = 0 } of notices) insert.run(kind, ino, op, other, nowMs)
  }

  /** Two devices may each recreate a file, and the merge then keeps one. Returns whether a notice has passed to that one. */
  followUnited(): boolean {
    const { db, tree } = this.#host
    const others = db.sql.prepare('SELECT DISTINCT other FROM notice WHERE other != 0').pluck().all() as number[]
    const dropped = others.filter((ino) => tree.rows.conflicts.has(ino) && tree.get(ino)?.nlink === 0)
    for (const ino of dropped)
      db.sql.prepare('UPDATE notice SET other = ? WHERE other = ?').run(tree.rows.conflicts.get(ino)!.of, ino)
    return dropped.length > 0
  }

  list(): Notice[] {
    const places = new Places(this.#host.tree)
    return this.#current(places)
      .map(({ kind, inode, other, atMs }) => ({
        kind,
        path: places.pathOf(inode),
        other: other ? places.pathOf(other) : null,
        atMs,
      }))
      .sort((a, b) => a.kind.localeCompare(b.kind) || Buffer.compare(a.path, b.path))
  }

  summaries(maxPaths: number): NoticeSummary[] {
    const places = new Places(this.#host.tree)
    const byKind = new Map<NoticeKind, NoticeSummary>()
    for (const { kind, inode } of this.#current(places)) {
      const summary = byKind.get(kind) ?? { kind, paths: [], count: 0 }
      if (summary.count++ < maxPaths) summary.paths.push(places.pathOf(inode).toString())
      byKind.set(kind, summary)
    }
    return [...byKind.values()]
  }

  /** A notice ends early when the user deletes one of its files, or takes a hidden one out. */
  #current(places: Places): Current[] {
    const { db, tree, clock } = this.#host
    const rows = db.sql
      .prepare('SELECT kind, ino, other, max(at) FROM notice WHERE abs(? - at) < ? GROUP BY kind, ino')
      .raw(true)
      .all(clock.nowMs(), SHOWN_MS) as [NoticeKind, number, number, number][]
    const present = (ino: number): Inode | undefined => {
      const inode = tree.get(ino)
      return inode?.nlink && !places.isTrashed(inode) ? inode : undefined
    }
    return rows.flatMap(([kind, ino, otherIno, atMs]) => {
      // An item that a resync has not trashed, or not taken out of the trash, is worth a notice in both places.
      const inode = kind === 'unapplied' && tree.get(ino)?.nlink ? tree.get(ino) : present(ino)
      const other = otherIno === 0 ? undefined : present(otherIno)
      if (!inode || (otherIno !== 0 && !other) || (kind === 'hidden' && !places.isHidden(places.of(inode)))) return []
      return { kind, inode, other, atMs }
    })
  }
}
