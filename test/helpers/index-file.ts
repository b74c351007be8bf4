/** Changes the index of a closed store. */
import { renameSync } from 'node:fs'
import { connect } from '../../lib/store/index/connect.js'
import { identityOf } from '../../lib/store/index/restored-backup.js'

export function edit<T>(index: string, work: (sql: ReturnType<typeof connect>) => T): T {
  const sql = connect(index)
  try {
    return work(sql)
  } finally {
    sql.close()
  }
}

/** Gives the index the format of version 1.2, without room for checksums. */
export function removeChecksums(index: string, { isCopy = false } = {}): void {
  const plain = `${index}.plain`
  edit(plain, (sql) => {
    sql.prepare('ATTACH ? AS former').run(index)
    const parts = sql.prepare('SELECT type, name, sql FROM former.sqlite_schema WHERE sql IS NOT NULL').raw().all()
    for (const [type, name, create] of parts as string[][])
      sql.exec(type === 'table' ? `${create}; INSERT INTO main.${name} SELECT * FROM former.${name}` : create)
    if (!isCopy) sql.prepare("UPDATE main.meta SET value = ? WHERE key = 'index_at'").run(identityOf(plain))
  })
  renameSync(plain, index)
}
