import test from 'brittle'
import { lastCommon } from '../../lib/log/last-common.js'
import { Log, type EntrySealer } from '../../lib/log/log.js'
import { Database } from '../../lib/store/index/database.js'

class MemoryDatabase extends Database {
  constructor() {
    super(Database.memory(), ':memory:')
  }
}

const INC = 1
const BATCH = 5000

/** A log of `length` entries, all but the last of them dropped. Entries after `parts` depend on `branch`. */
function droppedLog(t: { teardown(fn: () => void): void }, length: number, parts: number, branch: string) {
  const db = new MemoryDatabase()
  t.teardown(() => db.sql.close())
  const log = new Log(db, {} as EntrySealer)
  db.sql.exec('BEGIN')
  for (let seq = 1; seq <= length; seq++) {
    log.keep(INC, seq, Buffer.from(`${seq} ${seq > parts ? branch : ''}`), Buffer.alloc(0))
    if (seq % BATCH === 0 || seq === length) log.truncate(INC, 0)
  }
  // These entries have no headers that could name the previous hash.
  log.hashAt = (inc, seq) => (seq === length ? log.head(inc).hash : log.dropped.get(inc, seq))
  return { log, inc: INC }
}

test('the entry where two histories part is found after both have dropped it', (t) => {
  const original = droppedLog(t, 900, 300, 'original')
  t.alike(lastCommon(droppedLog(t, 320, 300, 'restored'), original), { same: 300, differs: 301 })
  t.alike(lastCommon(droppedLog(t, 250, 300, 'behind'), original), { same: 250, differs: undefined })
  t.alike(lastCommon(droppedLog(t, 20, 0, 'another'), original), { same: 0, differs: 1 })
})

test('old hashes are thinned out, and still enclose the entry where two histories part', (t) => {
  const original = droppedLog(t, 70_000, 1002, 'original')
  const kept = original.log.dropped.seqsUpTo(INC, Infinity)
  t.ok(kept.length < 34_000, `${kept.length} hashes are kept`)
  t.is(kept.at(-16_384), 70_000 - 16_384, 'the newest have no gaps')
  t.alike(lastCommon(droppedLog(t, 1100, 1002, 'restored'), original), { same: 1001, differs: 1009 })
})
