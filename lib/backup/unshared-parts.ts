/** Reads the metadata of a set of format 1 or 2. Each part is a series of (length u32 || sealed piece of the snapshot). */
import { slicer } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import { SnapshotReader } from '../replica/snapshot/snapshot.js'
import { SnapshotSink } from '../replica/snapshot/tables.js'
import { SnapshotSealer } from '../seal/snapshot.js'
import type { StoredObject } from '../store/backends/backend.js'
import type { Database } from '../store/index/database.js'
import { PiecesHash } from '../swarm/snapshots/transfer.js'
import { commit } from './commit.js'
import type { VerifiedSet } from './set.js'
import type { Target } from './target.js'

const LENGTH_BYTES = 4

/** Returns the first part that is missing or damaged, or else the hash of all pieces. `into` receives the rows. */
export async function readUnsharedParts(
  target: Target,
  { partItems, snapshot }: VerifiedSet,
  { keys, into, onPart }: { keys: DriveKeys; into?: Database; onPart: (part: StoredObject) => void },
): Promise<{ damaged: StoredObject } | { hash: Buffer }> {
  const sealer = new SnapshotSealer(keys)
  const reader = into && new SnapshotReader(sealer, new SnapshotSink(into), snapshot.id)
  const hash = new PiecesHash()
  const pause = slicer()
  let count = 0
  const isIntact = (piece: Buffer): boolean => {
    try {
      sealer.open(snapshot.id, count++, piece)
      return true
    } catch {
      return false
    }
  }
  if (into) SnapshotSink.clear(into)
  for (const part of partItems) {
    const bytes = await target.read(part)
    if (!bytes) return { damaged: part }
    for (let at = 0; at < bytes.length;) {
      const length = at + LENGTH_BYTES > bytes.length ? Infinity : bytes.readUInt32LE(at)
      const piece = bytes.subarray(at + LENGTH_BYTES, (at += LENGTH_BYTES + length))
      if (at > bytes.length || !isIntact(piece)) return { damaged: part }
      hash.add('rows', piece)
      if (into && !into.sql.inTransaction) into.sql.exec('BEGIN')
      reader?.take(piece)
      await pause()
    }
    target.release(bytes)
    if (into) commit(into)
    onPart(part)
  }
  reader?.end()
  return { hash: hash.digest() }
}
