/** Finds the ordering mode of a drive again, after its index has lost rows of `meta`. */
import { isDfsError } from '../errors.js'
import { entryAad, headerIn } from '../log/entry.js'
import { decodeOp } from '../log/ops.js'
import { encodeVector } from '../log/version-vector.js'
import { isMerged } from '../order/engines.js'
import { QUORUM_LOG } from '../order/quorum/identity.js'
import { QuorumFolder } from '../order/quorum/member/folder.js'
import { RAFT } from '../order/quorum/member/raft.js'
import { EntrySealer } from '../seal/entry.js'
import type { Database } from '../store/index/database.js'
import { Reader } from '../util/codec.js'
import type { DamagedIndex } from './damaged-index.js'

/**
 * Returns false if the drive cannot go on in its mode, because only `meta` had the settings of a chain, or the address of
 * a cluster. The index then has a stand-in. That of a quorum is never connected, so it refuses changes, which a repair
 * could not reapply.
 */
export function restoreOrder(index: DamagedIndex): boolean {
  const order = index.getMeta('order')
  if (order === undefined ? !hasOnlySharedLog(index) : isMerged(order)) {
    index.setMeta('order', order ?? 'causal')
    return order !== undefined || !(index.hasTable('block') && index.value('SELECT 1 FROM block'))
  }
  const place = index.getMeta('base_key') ?? lastPlace(index)
  index.setMeta('order', order ?? RAFT)
  index.setMeta('base_key', place ?? 0)
  return place !== undefined && (order !== undefined || new QuorumFolder(index.dir).hasData)
}

/** `dfs repair --force` goes on with causal order. Call it within a transaction. */
export function giveUpOrder(db: Database): void {
  if (isMerged(db.getMeta('order')!)) return
  db.setMeta('order', 'causal')
  db.setMeta('base_key', Date.now())
  // A quorum keeps other things in place of version vectors.
  db.sql.prepare('UPDATE seen SET context = ?').run(encodeVector(new Map()))
}

/** A drive that has given up its quorum has a log of its own too. */
function hasOnlySharedLog(index: DamagedIndex): boolean {
  const shared = index.value('SELECT idx FROM incarnation WHERE id = ?', QUORUM_LOG)
  return shared !== undefined && !index.value('SELECT 1 FROM log_head WHERE inc != ? AND seq > 0', shared)
}

/** Each entry of the shared log begins with the place that the quorum has given to its call. */
function lastPlace({ sql, keys }: DamagedIndex): number | undefined {
  const last = sql
    .prepare('SELECT header, ops FROM log JOIN log_head USING (inc, seq) JOIN incarnation ON idx = inc WHERE id = ?')
    .get(QUORUM_LOG) as { header: Buffer; ops: Buffer } | undefined
  if (!last) return undefined
  try {
    const plain = new EntrySealer(keys).openOps(last.ops, entryAad(keys.driveId, QUORUM_LOG, headerIn(last.header).seq))
    const op = decodeOp(new Reader(plain), { incoming: Number, outgoing: Number })
    return op.type === 'call' ? op.place : undefined
  } catch (error) {
    // The secret from after a removal is not loaded yet.
    if (isDfsError(error)) return undefined
    throw error
  }
}
