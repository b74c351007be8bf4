/**
 * The steps from the index of each release to the current one. docs/internals/formats.md, "Index", lists the versions.
 * `Database.open` runs them, so they reach every index, including the two of an interrupted resync.
 *
 * A step is frozen once it is released, and so has its own copy of the schema. It must not write a setting: that would
 * replicate, and could override a value that the user has set on another device.
 *
 * The rows of an older snapshot arrive in an index that is already current. A step that changes rows of the scope
 * `drive` must therefore run on snapshots too, unless a snapshot cannot contain such rows.
 */
import type { Sqlite } from '../util/sqlite.js'
import { dropCarriedKeys, keepNearestTimes } from './index-rows.js'

/** The version of the first release. */
export const OLDEST_INDEX_VERSION = 4

const APPENDED = `
CREATE TABLE IF NOT EXISTS appended(ino INTEGER NOT NULL, op INTEGER NOT NULL, off INTEGER NOT NULL, len INTEGER NOT NULL, root INTEGER NOT NULL, PRIMARY KEY(ino, op)) WITHOUT ROWID;
`

const SPARE = `
ALTER TABLE chunk ADD COLUMN past INTEGER NOT NULL DEFAULT 0;
CREATE INDEX chunk_spare ON chunk(seg, len) WHERE past > 0 AND past >= refs;
CREATE TABLE retired(ino INTEGER PRIMARY KEY);
`

const NOTICES = `
CREATE TABLE IF NOT EXISTS notice(kind TEXT NOT NULL, ino INTEGER NOT NULL, op INTEGER NOT NULL,
      other INTEGER NOT NULL, at INTEGER NOT NULL, PRIMARY KEY(kind, ino, op)) WITHOUT ROWID;
INSERT OR IGNORE INTO notice SELECT 'returned', item.value ->> 0, item.value ->> 1, 0, item.value ->> 2
  FROM meta, json_each(meta.value) AS item WHERE meta.key = 'returned_items';
INSERT OR IGNORE INTO notice SELECT 'unapplied', item.value, 0, 0, meta.value ->> 'atMs'
  FROM meta, json_each(meta.value, '$.inos') AS item WHERE meta.key = 'unapplied';
DELETE FROM meta WHERE key IN ('returned_items', 'unapplied');
`

/** Upgrades an index of the version `from`, within the caller's transaction. The caller records the new version. */
export function migrateIndex(sql: Sqlite, from: number): void {
  if (from < 5) sql.exec(APPENDED)
  // Version 7 keeps release 1.2 out, and moves the notices to a table. The other steps complete version 6, which grew over time.
  if (from < 7) {
    if (sql.prepare("SELECT 1 FROM sqlite_master WHERE name = 'retired'").get() === undefined) sql.exec(SPARE)
    keepNearestTimes(sql)
    dropCarriedKeys(sql)
    sql.exec(NOTICES)
  }
}
