/** Derives the lost rows that a device needs to open its index from those that are left: its identity, and its logs. */
import { randomBytes } from 'node:crypto'
import { readCertificate } from '../keys/certificate.js'
import { chosenDeviceName } from '../keys/device-name.js'
import { entryHash, headerIn } from '../log/entry.js'
import { INO_HIGH } from '../log/ops.js'
import { encodeVector } from '../log/version-vector.js'
import { QUORUM_LOG } from '../order/quorum/identity.js'
import { SIGNATURE_BYTES, verifyEntry } from '../seal/entry.js'
import { INDEX_VERSION, WITH_BACKEND } from '../store/index/database.js'
import type { Meta } from '../store/index/meta.js'
import type { DamagedIndex } from './damaged-index.js'

/** Counters from here on are derived from the clock, or belong to conflict copies. */
const SPARE_FROM = 2 ** 30
/** Deleted inodes may have had higher numbers than those that are left. */
const INODES_SKIPPED = 2 ** 20

/** Whether the drive has other devices. It may have, if no table is left that would say so. */
export function hasPeers(index: DamagedIndex): boolean {
  const own = [index.device, ...(index.device.former ?? [])].map(({ publicKey }) => publicKey)
  own.push(...index.column<Buffer>('SELECT device FROM incarnation WHERE id = ?', QUORUM_LOG))
  const isOther = (key: Buffer): boolean => key.some(Boolean) && !own.some((one) => one.equals(key))
  const known = ['SELECT key FROM device', 'SELECT device FROM incarnation']
  if (index.hasTable('report')) known.push('SELECT device FROM report')
  const isUnknown = index.hasLost('device') && index.hasLost('incarnation', 'report')
  // A storage device that was never enrolled is only among the devices that this one has met.
  const hasMet = (index.getMeta('seen') ?? '{}') !== '{}'
  return isUnknown || hasMet || !index.keys.canWrite || known.some((query) => index.column<Buffer>(query).some(isOther))
}

export function restoreIdentity(index: DamagedIndex): void {
  const { device, keys } = index
  index.run('INSERT OR IGNORE INTO incarnation VALUES (0, zeroblob(16), zeroblob(32))')
  if (index.hasLost('incarnation')) restoreAuthors(index)
  const last = 'SELECT max(n) FROM (SELECT max(idx) AS n FROM incarnation UNION SELECT max(ino) >> 32 FROM inode)'
  const own =
    index.getMeta('incarnation') ??
    index.value('SELECT max(idx) FROM incarnation WHERE device = ?', device.publicKey) ??
    index.value('SELECT idx FROM incarnation WHERE id = ?', device.incarnation) ??
    index.value(last)! + 1
  index.run('INSERT OR IGNORE INTO incarnation VALUES (?, ?, ?)', own, device.incarnation, device.publicKey)
  index.run('UPDATE incarnation SET device = ? WHERE idx = ? AND device = zeroblob(32)', device.publicKey, own)
  if (!index.hasLost('meta')) return

  const certificate = index.value<Buffer>('SELECT certificate FROM device WHERE key = ?', device.publicKey)
  const name =
    (certificate && readCertificate(certificate, keys.driveId)?.name) ??
    index.value<string>('SELECT name FROM author WHERE inc = ?', own)
  const backend = index.hasTable('backend') ? index.value('SELECT max(id) FROM backend') : undefined
  const earlier = index.column('SELECT inc FROM counter WHERE inc != ?', own)
  const isShared = hasPeers(index) || index.value('SELECT 1 FROM seen') !== undefined
  const derived: Partial<Meta> = {
    index_version: INDEX_VERSION + (backend ? WITH_BACKEND : 0),
    ...(backend && { backend_now: backend, backend_tag: randomBytes(8).toString('hex') }),
    drive: keys.driveId,
    finished: 1,
    incarnation: own,
    device_name: name ?? chosenDeviceName(),
    ...(keys.canRead &&
      (isShared ? { shared: 1, base_key: Date.now() } : { lineage: JSON.stringify([...earlier, own]) })),
  }
  for (const [key, value] of Object.entries(derived)) index.run('INSERT OR IGNORE INTO meta VALUES (?, ?)', key, value)
}

/** The signature of a log's last entry shows which device has written it. */
function restoreAuthors(index: DamagedIndex): void {
  const devices = [index.device.publicKey, ...index.column<Buffer>('SELECT key FROM device')]
  for (const inc of index.column('SELECT DISTINCT inc FROM log')) {
    const signed = lastEntry(index, inc)!
    const [header, signature] = [signed.subarray(0, -SIGNATURE_BYTES), signed.subarray(-SIGNATURE_BYTES)]
    const author = devices.find((device) => verifyEntry(header, signature, device))
    if (author)
      index.run('INSERT OR REPLACE INTO incarnation VALUES (?, ?, ?)', inc, headerIn(signed).incarnation, author)
  }
}

/** Makes each log begin after its last missing entry. The rows before that stay, for a repair to replay. */
export function restoreLogs(index: DamagedIndex): void {
  for (const inc of index.column('SELECT DISTINCT inc FROM log WHERE inc NOT IN (SELECT inc FROM log_head)')) {
    const signed = lastEntry(index, inc)!
    index.run('INSERT INTO log_head VALUES (?, ?, ?, 1, 0)', inc, headerIn(signed).seq, entryHash(signed))
  }
  if (!index.hasLost('log', 'log_head')) return
  index.run(`UPDATE log_head AS h SET first = CASE
    WHEN NOT EXISTS (SELECT 1 FROM log WHERE inc = h.inc AND seq = h.seq) THEN h.seq + 1
    ELSE (SELECT max(l.seq) FROM log l WHERE l.inc = h.inc AND NOT EXISTS (SELECT 1 FROM log WHERE inc = h.inc AND seq = l.seq - 1)) END`)
  index.run(
    `UPDATE log_head AS h SET bytes = (SELECT total(length(header) + length(ops)) FROM log WHERE inc = h.inc AND seq >= h.first)`,
  )
}

/** Restores the numbers that must not be used again: those of each log's ops, and of this device's inodes. */
export function restoreCounters(index: DamagedIndex): void {
  const nextOp = (inc: number): number => {
    const signed = lastEntry(index, inc)
    const header = signed && headerIn(signed)
    const used = nextAfter(index, inc, ['version FROM inode', 'abs(op) FROM dentry', 'op FROM history'])
    return Math.max(used, header ? header.firstOp + header.opCount : 1)
  }
  const own = index.getMeta('incarnation')!
  if (index.hasLost('counter')) {
    for (const inc of index.column('SELECT idx FROM incarnation WHERE device = ?', index.device.publicKey)) {
      const nextIno = nextAfter(index, inc, ['ino FROM inode', 'ino FROM dentry', 'ino FROM history']) + INODES_SKIPPED
      index.run('INSERT OR IGNORE INTO counter VALUES (?, ?, ?)', inc, nextOp(inc), nextIno)
    }
  }
  if (index.getMeta('shared') !== 1) return
  for (const inc of index.column('SELECT inc FROM log_head UNION SELECT ? EXCEPT SELECT inc FROM seen', own))
    index.run('INSERT INTO seen VALUES (?, ?, ?)', inc, nextOp(inc), encodeVector(new Map()))
}

/** The counter after the highest of an incarnation that these columns have. */
function nextAfter(index: DamagedIndex, inc: number, columns: string[]): number {
  const first = inc * INO_HIGH
  const highest = (column: string): number =>
    index.value(
      `WITH t(n) AS (SELECT ${column}) SELECT max(n) FROM t WHERE n >= ? AND n < ?`,
      first,
      first + SPARE_FROM,
    ) ?? first
  return Math.max(...columns.map(highest)) - first + 1
}

/** Whether an entry that may still be reordered is missing from its log. */
export function lacksOpenEntries(index: DamagedIndex): boolean {
  return (
    index.value('SELECT 1 FROM placed p LEFT JOIN log_head h USING (inc) WHERE p.seq < ifnull(h.first, p.seq + 1)') !==
    undefined
  )
}

/** Makes all entries final, without their history, because their undo records no longer fit the other tables. */
export function dropUndoRecords(index: DamagedIndex): void {
  const next = (inc: number): number => {
    const signed = lastEntry(index, inc)
    return signed ? headerIn(signed).firstOp + headerIn(signed).opCount : 0
  }
  for (const inc of index.column('SELECT inc FROM seen')) {
    const placed = index.value('SELECT max(first + count) FROM placed WHERE inc = ?', inc) ?? 0
    const counted = index.value('SELECT next_op FROM counter WHERE inc = ?', inc) ?? 0
    index.run('UPDATE seen SET final_op = max(final_op, ?) WHERE inc = ?', Math.max(placed, counted, next(inc)), inc)
  }
  const lastKey = index.value('SELECT max(key) FROM placed')
  if (lastKey !== undefined) index.setMeta('base_key', Math.max(lastKey, index.getMeta('base_key') ?? 0))
  index.clear('placed', 'arrival', 'appended')
  index.deleteMeta('settling_to')
}

function lastEntry(index: DamagedIndex, inc: number): Buffer | undefined {
  return index.value<Buffer>('SELECT header FROM log WHERE inc = ? ORDER BY seq DESC LIMIT 1', inc)
}
