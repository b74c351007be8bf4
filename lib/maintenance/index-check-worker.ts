/** The thread of index-check.ts: one check, then it is ended. */
import { connect } from '../store/index/connect.js'
import { giveWay } from '../util/give-way.js'
import { serveThread } from '../util/thread.js'
import { checkIndex } from './index-check.js'

giveWay()
serveThread<string, never>((path, post) => {
  const sql = connect(path, { readonly: true })
  sql.pragma('temp_store = MEMORY')
  sql.exec('BEGIN')
  try {
    post(checkIndex(sql))
  } finally {
    sql.close()
  }
  return {
    take() {
      /* nothing more is asked */
    },
    end() {
      /* all is closed */
    },
  }
})
