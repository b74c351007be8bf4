/** The thread behind index-thread.ts. It runs checkpoints and queries one at a time, on its own connection. */
import { serveThread } from '../../util/thread.js'
import { connect } from './connect.js'
import type { IndexAnswer, IndexJob } from './index-thread.js'

serveThread<{ path: string }, IndexJob>(({ path }, post) => {
  const sql = connect(path, { fileMustExist: true })
  sql.pragma('synchronous = NORMAL')
  sql.pragma('cache_size = -1024')
  return {
    take(job) {
      let answer: IndexAnswer
      try {
        const rows =
          job.type === 'checkpoint' ? (sql.pragma('wal_checkpoint(PASSIVE)') as unknown[]) : sql.prepare(job.text).all()
        answer = { id: job.id, rows }
      } catch (e) {
        answer = { id: job.id, error: { message: (e as Error).message, code: (e as { code?: string }).code } }
      }
      post(answer)
    },
    end: () => {
      sql.close()
    },
  }
})
