/** The worker thread of index-check.ts. It runs one check, and is then terminated. */
import { connect } from '../store/index/connect.js'
import { countNotes } from '../store/index/damage-notes.js'
import { giveWay } from '../util/give-way.js'
import type { SqliteOptions } from '../util/sqlite.js'
import { serveThread } from '../util/thread.js'
import { checkIndex, type IndexReport, type IndexRequest } from './index-check.js'

giveWay()
serveThread<IndexRequest, never>(({ path, hasTree }, post) => {
  const check = (options: SqliteOptions): IndexReport => {
    const sql = connect(path, options)
    try {
      sql.pragma('temp_store = MEMORY')
      sql.exec('BEGIN')
      return checkIndex(sql, hasTree)
    } finally {
      sql.close()
    }
  }
  const notes = countNotes(path)
  const report = check({ readonly: true })
  // A read-only connection corrects flipped bits only in its memory.
  post(countNotes(path) === notes ? report : check({ fileMustExist: true }))
  return {
    take() {
      /* no requests follow */
    },
    end() {
      /* everything is closed already */
    },
  }
})
