/** A storage device finds its chunks in its segments again, and gets lost entries and a new snapshot from other devices. */
import type { DamagedIndex } from './damaged-index.js'
import { storedChunks } from './segment-records.js'

export function restoreStorage(index: DamagedIndex): void {
  if (index.hasLost('chunk')) restoreChunks(index)
  if (index.hasLost('incarnation')) index.clear('log', 'log_head', 'snapshot', 'snapshot_piece')
  // Other devices only send entries that follow the end of a log, so it has to end before its first gap.
  index.run(`DELETE FROM log WHERE (inc, seq) IN (SELECT l.inc, l.seq FROM log l JOIN log_head h USING (inc)
    WHERE l.seq - h.first >= (SELECT count(*) FROM log WHERE inc = l.inc AND seq <= l.seq))`)
  if (index.hasLost('log')) index.run('DELETE FROM log_head WHERE first <= seq')
  if (index.hasTable('snapshot')) index.run('UPDATE snapshot SET named = 0')
  if (
    index.hasLost('log', 'log_head', 'snapshot_piece') &&
    index.hasTable('snapshot') &&
    index.value('SELECT 1 FROM snapshot')
  )
    index.setMeta('snapshot_damaged', 1)
}

function restoreChunks(index: DamagedIndex): void {
  index.run('CREATE INDEX IF NOT EXISTS chunk_id ON chunk(substr(id,1,8))')
  const isKnown = index.sql.prepare('SELECT seg FROM chunk WHERE substr(id,1,8) = substr(@id,1,8) AND id = @id').pluck()
  const insert = index.sql.prepare(
    'INSERT INTO chunk(h48, len, refs, seg, off, id, h) VALUES (@h48, @len, 1, @seg, @off, @id, @id)',
  )
  for (const chunk of storedChunks(index.dir))
    if (isKnown.get({ id: chunk.id }) === undefined) insert.run({ ...chunk, h48: chunk.id.readUIntBE(0, 6) })
}
