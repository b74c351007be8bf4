/** `dfs repair --force`: accepts a rebuilt index as it is. */
import { join } from 'node:path'
import { Database } from '../store/index/database.js'
import { lostRowsOf } from '../store/index/lost-rows.js'
import { giveUpOrder } from './restore-order.js'
import { recountLinks } from './restore-tree.js'

/** Removes the names whose files are lost. Call it while the store is locked, and its index closed. */
export function giveUpLostRows(dir: string): void {
  const db = Database.open(join(dir, 'index.db'))
  try {
    db.sql.exec('BEGIN')
    if (lostRowsOf(db)?.lacksOrder) giveUpOrder(db)
    db.sql.exec(`
      DELETE FROM dentry WHERE ino NOT IN (SELECT ino FROM inode);
      DELETE FROM chunk_inline WHERE num IN (SELECT num FROM chunk WHERE seg != 0);
      DELETE FROM log WHERE seq < (SELECT first FROM log_head WHERE inc = log.inc);
      DELETE FROM meta WHERE key = 'lost_rows'`)
    recountLinks(db)
    db.sql.exec('COMMIT')
    db.syncWalNow()
  } finally {
    db.close()
  }
}
