/** Applies the entries of a damaged index that another device's snapshot lacks, as if a peer had sent them. */
import { knob } from '../knobs.js'
import type { Log } from '../log/log.js'
import type { Inbox, Stored } from '../replica/inbox.js'
import type { Database } from '../store/index/database.js'

const BATCH_ENTRIES = knob('replay-entries.BATCH_ENTRIES', 64)

/** Each log is replayed up to its first entry that is missing, or that depends on a missing one. */
export async function replayEntries(former: Database, { inbox, log }: { inbox: Inbox; log: Log }): Promise<void> {
  const logs = former.sql
    .prepare('SELECT idx, id AS incarnation, device FROM incarnation WHERE idx IN (SELECT inc FROM log_head)')
    .all() as { idx: number; incarnation: Buffer; device: Buffer }[]
  const entries = former.sql.prepare(
    'SELECT seq, header AS signed, ops AS sealed FROM log WHERE inc = ? AND seq >= ? AND seq < ? ORDER BY seq',
  )
  const giver = { agrees: () => true, took: () => {}, holds: () => true }
  const countApplied = (): number => [...log.heads().values()].reduce((sum, seq) => sum + seq, 0)
  for (let applied = -1; applied < (applied = countApplied());) {
    const deliveries = logs.map(({ idx, ...name }) => {
      const from = log.head(log.find(name.incarnation)).seq + 1
      const rows = entries.all(idx, from, from + BATCH_ENTRIES.value) as (Stored & { seq: number })[]
      return inbox.deliver(
        name,
        from,
        rows.filter(({ seq }, at) => seq === from + at),
        giver,
      )
    })
    await inbox.idle()
    inbox.abandon(giver)
    await Promise.all(deliveries)
  }
}
