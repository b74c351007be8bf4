/** The worker thread of index-check.ts. It runs one check, and is then terminated. */
import { connect } from '../store/index/connect.js'
import { giveWay } from '../util/give-way.js'
import { serveThread } from '../util/thread.js'
import { checkIndex, type IndexRequest } from './index-check.js'

giveWay()
serveThread<IndexRequest, never>(({ path, hasTree }, post) => {
  const sql = connect(path, { readonly: true })
  sql.pragma('temp_store = MEMORY')
  sql.exec('BEGIN')
  try {
    post(checkIndex(sql, hasTree))
  } finally {
    sql.close()
  }
  return {
    take() {
      /* no requests follow */
    },
    end() {
      /* everything is closed already */
    },
  }
})
