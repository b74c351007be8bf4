/** /logins lets the web page list the browsers that are logged in, and log them out. */
import type { FastifyInstance } from 'fastify'
import { fail } from '../errors.js'
import type { AccessFile } from './access-file.js'
import type { TokenRecord } from './access-records.js'
import { checkWhole } from './address.js'
import { isWorking } from './shares.js'
import { isValid, revokeToken, type Grant } from './tokens.js'

export function addLogins(app: FastifyInstance, access: AccessFile): void {
  const schema = { hide: true }
  app.get('/logins', { schema }, async ({ scope }) => {
    checkWhole(scope)
    const { tokens, shares } = access.read()
    const sessions = tokens.filter((token) => token.kind === 'session' && isValid(token))
    return sessions
      .filter((session) => session.id === scope.token?.id || mayEnd(scope, session))
      .map(({ id, name, folder, mayWrite, createdMs, expiresMs }) => ({
        ...{ id, name, folder, mayWrite, createdMs, expiresMs },
        isThisBrowser: id === scope.token?.id,
        links: shares.filter((share) => isWorking(share) && share.makers?.includes(id)).length,
        browsers: sessions.filter(({ makers }) => makers?.includes(id)).length,
      }))
  })
  app.delete<{ Params: { id: string } }>('/logins/:id', { schema }, async ({ scope, params }, reply) => {
    checkWhole(scope)
    const session = access.read().tokens.find(({ id, kind }) => id === params.id && kind === 'session')
    if (!session || !mayEnd(scope, session)) throw fail('ENOENT', 'that browser is not logged in')
    revokeToken(access, session.id)
    return reply.code(204).send()
  })
}

/** A phone must not be able to end the login that has let it in, along with the links of that login. */
function mayEnd({ token }: Grant, session: TokenRecord): boolean {
  return token !== undefined && (token.isOwner === true || session.makers?.includes(token.id) === true)
}
