/** GET /pulse: a cheap sign of life for the web page, with a mark that changes whenever the drive does. */
import type { FastifyInstance } from 'fastify'
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'

/** A login for one folder must not learn when other folders change, so its mark changes at this interval. */
const BLIND_MS = 10_000

export function addPulse(app: FastifyInstance, whole: () => DriveApi): void {
  app.get('/pulse', { schema: { hide: true } }, async ({ scope }) => {
    const drive = whole()
    if (scope.folder !== '/' || !(drive instanceof Drive)) return { mark: String(Math.floor(Date.now() / BLIND_MS)) }
    const entries = drive.log
      .heads()
      .values()
      .reduce((sum, seq) => sum + seq, 0)
    return { mark: `${entries}.${drive.journal.nextOpCounter}` }
  })
}
