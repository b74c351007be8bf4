import type { SimDevice } from './device.js'

/** Makes a device leave the hashes of dropped entries out of its snapshots, as those that release 0.1 has stored do. */
export function withoutHashes(device: SimDevice): void {
  const { replica } = device.s
  const snapshot = replica.snapshot.bind(replica)
  replica.snapshot = (withChunks) => {
    const { db } = replica
    const reader = db.reader.bind(db)
    db.reader = () => {
      const sql = reader()
      const prepare = sql.prepare.bind(sql)
      const withoutRows = (query: string) => prepare(query.includes('FROM dropped_hash') ? `${query} WHERE 0` : query)
      return Object.assign(sql, { prepare: withoutRows })
    }
    const gift = snapshot(withChunks)
    db.reader = reader
    return gift
  }
}
