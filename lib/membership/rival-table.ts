/** The rivals in the index. The table exists from the first rival on. */
import { isDfsError } from '../errors.js'
import type { Database } from '../store/index/database.js'
import { Reader, Writer } from '../util/codec.js'

/** A rival has no name here, because it would be the one that it has chosen for itself. */
export interface Rival {
  device: Buffer
  /** Its records, which have not been verified. */
  offer: readonly Buffer[]
  /** The ids of those that make it a rival. */
  refused: readonly string[]
  /** False if others have passed the records on. `device` is then the author of a refused one. */
  isFirstHand: boolean
  heardMs: number
}

type Row = [device: Buffer, offer: Buffer, refused: string, isFirstHand: number, heardMs: number]

export function loadRivals(db: Database): Rival[] {
  if (!hasTable(db)) return []
  const rows = db.sql.prepare('SELECT device, offer, refused, first_hand, heard_ms FROM rival ORDER BY n').raw(true)
  return (rows.all() as Row[]).flatMap(([device, bytes, refused, isFirstHand, heardMs]) => {
    const offer = offerIn(bytes)
    return offer ? [{ device, offer, refused: refused.split(' '), isFirstHand: isFirstHand === 1, heardMs }] : []
  })
}

export function saveRivals(db: Database, rivals: readonly Rival[]): void {
  if (rivals.length === 0 && !hasTable(db)) return
  const { sql } = db
  sql.transaction(() => {
    sql.exec(`CREATE TABLE IF NOT EXISTS rival(n INTEGER PRIMARY KEY, device BLOB NOT NULL, offer BLOB NOT NULL,
      refused TEXT NOT NULL, first_hand INTEGER NOT NULL, heard_ms INTEGER NOT NULL)`)
    sql.exec('DELETE FROM rival')
    const insert = sql.prepare('INSERT INTO rival(device, offer, refused, first_hand, heard_ms) VALUES (?,?,?,?,?)')
    for (const { device, offer, refused, isFirstHand, heardMs } of rivals) {
      const w = new Writer()
      w.uint(offer.length)
      for (const bytes of offer) w.bytes(bytes)
      insert.run(device, w.take(), refused.join(' '), Number(isFirstHand), heardMs)
    }
  })()
}

function hasTable({ sql }: Database): boolean {
  return sql.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'rival'").get() !== undefined
}

/** A damaged offer must not keep the store from opening. The rival will repeat it. */
function offerIn(bytes: Buffer): Buffer[] | undefined {
  try {
    const r = new Reader(bytes)
    return Array.from({ length: r.count(r.left) }, () => r.bytes(r.left))
  } catch (error) {
    if (isDfsError(error)) return undefined
    throw error
  }
}
