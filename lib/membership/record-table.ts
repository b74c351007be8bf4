/** The membership records in the index. The table exists from the first removal on. */
import { fail } from '../errors.js'
import type { Database } from '../store/index/database.js'
import { readRecord, type MembershipRecord } from './record.js'

/** A record that has counted on this device. It is kept because data may be sealed in its epoch. */
export interface VoidRecord {
  record: MembershipRecord
  /** When it stopped counting. 0 if the user has voided it, or this device has repeated it. */
  sinceMs: number
  /** A checkpoint has taken its place. It still tells who has added or removed a member. */
  isSuperseded?: boolean
}

export interface StoredRecords {
  counting: readonly MembershipRecord[]
  voided: VoidRecord[]
}

export function loadRecords(db: Database, driveId: Buffer): StoredRecords {
  const stored = { counting: [] as MembershipRecord[], voided: [] as VoidRecord[] }
  if (!db.sql.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'membership'").get()) return stored
  const rows = db.sql.prepare('SELECT record, void_ms FROM membership ORDER BY n').raw(true).all()
  for (const [bytes, sinceMs] of rows as [Buffer, number | null][]) {
    const record = readRecord(bytes, driveId)
    if (!record) throw fail('STORE_DAMAGED', 'a membership record in the index is damaged; join the drive again')
    if (sinceMs === null) stored.counting.push(record)
    else if (sinceMs < 0) stored.voided.push({ record, sinceMs: -1 - sinceMs, isSuperseded: true })
    else stored.voided.push({ record, sinceMs })
  }
  return stored
}

export function saveRecords({ sql }: Database, { counting, voided }: StoredRecords): void {
  if (counting.length + voided.length === 0) return
  sql.transaction(() => {
    sql.exec('CREATE TABLE IF NOT EXISTS membership(n INTEGER PRIMARY KEY, record BLOB NOT NULL, void_ms INTEGER)')
    sql.exec('DELETE FROM membership')
    const insert = sql.prepare('INSERT INTO membership(record, void_ms) VALUES (?, ?)')
    for (const { bytes } of counting) insert.run(bytes, null)
    for (const { record, sinceMs, isSuperseded } of voided)
      insert.run(record.bytes, isSuperseded ? -1 - sinceMs : sinceMs)
  })()
}
