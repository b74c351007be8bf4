/** Lets the user pause or limit a device between `dfs join` and its first sync, which is its largest transfer. */
import { join } from 'node:path'
import type { TrafficApi } from '../api/traffic.js'
import { SystemClock, systemTimers } from '../clock.js'
import { Database } from '../store/index/database.js'
import { StoreLock } from '../store/lock.js'
import { TrafficRules } from '../traffic/traffic-rules.js'

/** Calls `work` with the settings of a store that cannot be opened as a drive yet. Throws STORE_LOCKED. */
export async function withEarlyTraffic<T>(dir: string, work: (traffic: TrafficApi) => Promise<T>): Promise<T> {
  const lock = StoreLock.acquire(dir)
  let db: Database | undefined
  let rules: TrafficRules | undefined
  try {
    const index = (db = Database.open(join(dir, 'index.db')))
    rules = new TrafficRules({ db, clock: new SystemClock(), timers: systemTimers })
    rules.commits.bind({ stopped: null, touched: () => {}, durable: () => index.syncWal() })
    return await work(rules)
  } finally {
    rules?.close()
    db?.close()
    lock.release()
  }
}
