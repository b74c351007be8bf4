/**
 * Lets the web page invite and remove devices. An invitation leads to a key, and a removal cannot be undone, so no
 * token may use these routes. They require a browser that was logged in by `dfs web` (tokens.ts, `logIn`).
 */
import type { FastifyInstance } from 'fastify'
import type { InvitedRole } from '../api.js'
import { fail } from '../errors.js'
import { replacementKey } from '../removal/replacement-key.js'
import { whileConnected } from './cancellation.js'
import type { Host } from './host.js'

type WithId = { Params: { id: string } }

/** `app` must be a plugin of its own, because the hook applies to all of its routes. */
export function addOwnerRoutes(app: FastifyInstance, host: Host): void {
  const schema = { hide: true }
  app.addHook('onRequest', async ({ scope }, reply) => {
    reply.header('cache-control', 'no-store')
    if (!scope.token?.isOwner)
      throw fail(
        'EACCES',
        'this requires a browser that was logged in by dfs web, on the same machine or over HTTPS (TLS on the server, or --public-url with https)',
      )
  })
  const role = { type: 'string', enum: ['full', 'read-only', 'storage'] }
  const body = { type: 'object', required: ['role'], additionalProperties: false, properties: { role } }
  app.post<{ Body: { role: InvitedRole } }>('/invitations', { schema: { ...schema, body } }, async (request, reply) =>
    reply.code(201).send(await host.drive.invite(request.body)),
  )
  app.get<WithId>('/invitations/:id', { schema }, ({ params }, reply) =>
    whileConnected(reply.raw, (signal) => host.drive.waitForInvitation(params.id, signal)),
  )
  app.delete<WithId>('/invitations/:id', { schema }, async ({ params }, reply) => {
    await host.drive.cancelInvitations(params.id)
    return reply.code(204).send()
  })
  app.get<WithId>('/devices/:id/removal', { schema }, ({ params }) => host.drive.planRemoval(params.id))
  const querystring = { type: 'object', properties: { keep: { type: 'string' } } }
  app.delete<WithId & { Querystring: { keep?: string } }>(
    '/devices/:id',
    { schema: { ...schema, querystring } },
    async ({ params, query }) => {
      const removed = await host.drive.removeDevice(params.id, { keep: query.keep?.split(',') })
      await host.ready?.()
      return { removed, key: await replacementKey(host.drive, removed) }
    },
  )
}
