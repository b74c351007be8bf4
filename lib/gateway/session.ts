/** /session logs a browser in, so that the page has its user's permissions. `dfs web` provides a one-time secret. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { fail } from '../errors.js'
import type { AccessFile } from './access-file.js'
import { absolute, checkWhole } from './address.js'
import { cookieIn, cookieName, type Guard } from './guard.js'
import type { Host } from './host.js'
import type { Reach } from './reach.js'
import type { Site } from './site.js'
import { createToken, LOGIN_MS, type Token, type TokenBook } from './tokens.js'

export interface SessionOptions {
  guard: Guard
  tokens: TokenBook
  access: AccessFile
  site: Site
  host: Host
  reach: () => Reach
}

/** Bounds the input of a login. It is no defense against guessing, which the 256 bits of a secret rule out. */
const MAX_SECRET_CHARS = 200

export function addSession(app: FastifyInstance, { guard, tokens, access, site, host, reach }: SessionOptions): void {
  const about = async ({ scope }: Pick<FastifyRequest, 'scope'>): Promise<object> => {
    const { name, deviceName, device, keyKind, store: path, cache, chunks } = await host.status()
    return {
      mayWrite: scope.mayWrite && keyKind === 'full',
      folder: scope.folder,
      isLoggedIn: scope.token?.kind === 'session',
      isOwner: scope.token?.isOwner === true && keyKind === 'full',
      drive: name,
      device,
      deviceName,
      isAllHere: cache.limitBytes === null && chunks.owed === 0,
      ...(scope.folder === '/' && { store: path }),
    }
  }
  app.get(
    '/session',
    {
      schema: {
        summary: 'Get the permissions of the caller',
        description: 'Returns {mayWrite, folder, isLoggedIn, isOwner, drive, device, deviceName}.',
      },
    },
    about,
  )

  app.post<{ Body: { secret: string } }>(
    '/session',
    {
      config: { isPublic: true },
      schema: {
        summary: 'Log in a browser',
        description:
          'Accepts a token, or the secret in the login link from `dfs web`. The response sets a session cookie.',
        body: {
          type: 'object',
          required: ['secret'],
          properties: { secret: { type: 'string', maxLength: MAX_SECRET_CHARS } },
        },
      },
    },
    async (request, reply) => {
      const { headers } = request
      const isLocal = await guard.isOwnUser(request.raw)
      const session = tokens.logIn(request.body.secret, {
        name: browserOf(headers['user-agent']),
        isSecure: site.isHttps(request),
        ...(isLocal && { isLocal }),
      })
      if (!session)
        throw fail('EACCES', 'the login link or token is invalid, expired or already used; get a new link with dfs web')
      setCookie(site, request, reply, session.secret, session.token)
      return about({ scope: { ...session.token, token: tokens.find(session.secret) } })
    },
  )

  app.delete('/session', { config: { isPublic: true }, schema: { summary: 'Log out' } }, async (request, reply) => {
    const known = cookieIn(request.headers)
    if (known !== undefined) tokens.logOut(known)
    setCookie(site, request, reply, '', undefined)
    return reply.code(204).send()
  })

  app.post<{ Body: { folder?: string; isReadOnly?: boolean } }>(
    '/session/invitation',
    {
      schema: {
        summary: 'Create a login link for another browser',
        description:
          'Returns {urls, expiresMs}. The link works once. `urls` is empty if the server is reachable only from this machine.',
        body: {
          type: 'object',
          additionalProperties: false,
          properties: {
            folder: { type: 'string', description: 'Limits the login to this folder' },
            isReadOnly: { type: 'boolean' },
          },
        },
      },
      preValidation: async (request) => {
        request.body ??= {}
      },
    },
    async ({ scope, body }) => {
      checkWhole(scope)
      const folder = absolute(body.folder ?? '/').toString()
      const folderId = folder === '/' ? undefined : await host.drive.folderId(folder)
      if (folderId === null) throw fail('ENOTDIR', `${folder} is not a folder`)
      const { secret, token } = createToken(access, {
        name: 'invitation',
        mayWrite: scope.mayWrite && !body.isReadOnly,
        folder,
        folderId,
        expiresMs: Date.now() + LOGIN_MS,
        kind: 'login',
        maker: scope.token,
      })
      return { urls: reach().outer.map((url) => `${url}/#login=${secret}`), expiresMs: token.expiresMs }
    },
  )
}

function setCookie(
  site: Site,
  request: FastifyRequest,
  reply: FastifyReply,
  value: string,
  token: Pick<Token, 'expiresMs'> | undefined,
): void {
  const seconds = token ? Math.round(((token.expiresMs ?? 0) - Date.now()) / 1000) : 0
  const attributes = `Path=${site.base || '/'}; Max-Age=${seconds}; HttpOnly; SameSite=Strict${site.isSecure(request) ? '; Secure' : ''}`
  reply.header('set-cookie', `${cookieName(request.headers.host)}=${value}; ${attributes}`)
}

/** Names the browser, so that a user can recognize the session in the list of tokens. */
function browserOf(agent = ''): string {
  const browser = /Edg|OPR|Firefox|Chrome|Safari/.exec(agent)?.[0] ?? 'browser'
  const system = /Android|iPhone|iPad|Windows|Mac OS|Linux/.exec(agent)?.[0]
  return [{ Edg: 'Edge', OPR: 'Opera' }[browser] ?? browser, ...(system ? [`on ${system}`] : [])].join(' ')
}
