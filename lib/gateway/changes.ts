/** GET /changes: notifies a page when the folder that it shows changes on any device. */
import type { FastifyInstance } from 'fastify'
import type { DriveApi } from '../api.js'
import { systemTimers } from '../clock.js'
import { fail } from '../errors.js'
import { Alarm } from '../util/alarm.js'
import { absolute, checkScope } from './address.js'
import { pathFrom } from './answers.js'
import { onClosed } from './cancellation.js'
import { Events } from './events.js'
import type { Guard } from './guard.js'
import { scopedTo } from './scoped-drive.js'

/** Changes within this time are combined into one event. */
const GATHER_MS = 250
/** Interval between checks that the path still leads to the watched folder. */
const CHECK_PATH_MS = 1000

export function addChanges(app: FastifyInstance, drive: () => DriveApi, guard: Guard): void {
  app.get<{ Querystring: { path?: string; pathBase64?: string } }>(
    '/changes',
    {
      schema: {
        summary: 'Watch a folder for changes',
        description:
          'A stream of server-sent events. The event `changed` is sent when names, attributes or file contents in the folder change.',
        querystring: {
          type: 'object',
          additionalProperties: false,
          properties: { path: { type: 'string' }, pathBase64: { type: 'string' } },
        },
      },
    },
    async (request, reply) => {
      const path = absolute(pathFrom(request.query, 'path'))
      await checkScope(drive(), request.scope, path)
      const served = scopedTo(drive(), request.scope)
      if (!served.onChange) throw fail('EOPNOTSUPP', 'this device does not support change notifications')
      request.socket.setTimeout(0)
      const { ino } = await served.stat(path)
      const gathering = new Alarm(systemTimers)
      const stop = served.onChange(path, () => {
        if (gathering.isSet) return
        gathering.after(GATHER_MS, () => {
          // The token may have expired or been revoked since.
          guard.judge(request.raw).then(
            (verdict) => ('scope' in verdict ? events.send('changed', {}) : events.close()),
            () => events.close(),
          )
        })
      })
      const events = new Events(reply)
      // The watch follows the folder, not its path. Ending the stream makes the client subscribe to the path again.
      const checking = new Alarm(systemTimers).every(CHECK_PATH_MS, () => {
        served.stat(path).then(
          (now) => (now.ino === ino ? undefined : events.close()),
          () => events.close(),
        )
      })
      onClosed(reply.raw, () => {
        stop()
        gathering.close()
        checking.close()
      })
      return reply
    },
  )
}
