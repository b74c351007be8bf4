/**
 * Brings the counters of simulated devices near their limits (docs/internals/counters.md).
 *
 *   low     All counters start at 1, and no log gets full.
 *   high    The first device starts just before a rollover, with sequence and chunk numbers just below 2^31 or 2^32.
 *   short   Every device rolls over after a few dozen ops, again and again.
 */
import { ROLLOVER_AT } from '../../../lib/limits.js'
import type { Replica } from '../../../lib/replica/replica.js'
import { ELSEWHERE } from '../../../lib/store/chunk-table.js'
import type { Database } from '../../../lib/store/index/database.js'
import { seeded } from '../network.js'
import type { World } from './world.js'

export const COUNTER_MODES = ['low', 'high', 'short'] as const
export type CounterMode = (typeof COUNTER_MODES)[number]

export interface Counters {
  /** Called with the empty index of the first device. */
  created?(db: Database): void
  opened(replica: Replica): void
}

export function countersOf(world: World, wanted: CounterMode | 'drawn'): Counters | undefined {
  const random = seeded(world.seed ^ 0x3c07e5)
  const upTo = (most: number): number => 1 + Math.floor(random() * most)
  const drawn = (['low', ...COUNTER_MODES] as const)[upTo(4) - 1]
  const mode = wanted === 'drawn' ? drawn : wanted
  if (mode === 'low') return undefined
  const rolloverAt = mode === 'short' ? 10 + upTo(60) : ROLLOVER_AT
  const hash = Buffer.alloc(32, 1)
  const opened = ({ db, journal, localLog }: Replica): void => {
    // This row only tells the chunk table where to continue.
    db.sql.prepare('DELETE FROM chunk WHERE id = ?').run(hash)
    journal.rolloverAt = rolloverAt
    localLog.renewed.on(() => {
      if (localLog.lineage.length > 1) world.count('rollover')
    })
  }
  const created = ({ sql }: Database): void => {
    const [seq, chunk] = [0, 1].map(() => upTo(2) * 2 ** 31 - upTo(10))
    sql.prepare('INSERT INTO counter VALUES (1,?,?)').run(ROLLOVER_AT - upTo(100), ROLLOVER_AT - upTo(40))
    sql
      .prepare('INSERT INTO chunk(num, h48, len, refs, seg, off, id, h) VALUES (?,?,1,0,?,0,?,?)')
      .run(chunk, hash.readUIntLE(0, 6), ELSEWHERE, hash, hash)
    // The blocks of a chain place every entry from the first on.
    if (!world.hasChain) sql.prepare('INSERT INTO log_head VALUES (1,?,?,?,0)').run(seq, hash, seq + 1)
  }
  return { opened, ...(mode === 'high' && { created }) }
}
