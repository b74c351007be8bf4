/** /shares creates, lists and revokes links. /s/SECRET serves the shared file or folder to anyone who has the link. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import type { DriveApi, Stats } from '../api.js'
import { fail, understood } from '../errors.js'
import { join } from '../transfer/host.js'
import { nameFields, pathFields } from '../util/names.js'
import { absolute, checkScope, encodePath, pathIn, pathsInQuery } from './address.js'
import { pathFrom, statsFields } from './answers.js'
import { sendSharedArchive } from './archive.js'
import { DEFAULT_ENTRIES, list, MAX_ENTRIES } from './files.js'
import { cookieIn } from './guard.js'
import type { Host } from './host.js'
import type { LinkWatch } from './link-watch.js'
import { send } from './outgoing.js'
import { scopedTo } from './scoped-drive.js'
import type { Page } from './page.js'
import type { Reach } from './reach.js'
import { idOf, LinkError, type Share, type Shares } from './shares.js'
import type { Site } from './site.js'
import { holderOf, type Grant } from './tokens.js'

const WEEK_MS = 7 * 86_400_000

export interface ShareOptions {
  host: Host
  shares: Shares
  watch: LinkWatch
  site: Site
  page: Page
  reach: () => Reach
}

export function addShares(app: FastifyInstance, options: ShareOptions): void {
  const { host, shares, watch, site, reach } = options
  const drive = (): DriveApi => host.drive
  const told = (share: Share, scope: Grant): object => {
    const path = absolute(pathFrom({ ...share }, 'path'))
    const [outer] = reach().outer
    const { createdMs, expiresMs, endedMs = null, password, secret, makers } = share
    // A token sees only its own links' addresses. With another's, it could keep access after it has been revoked.
    const holder = holderOf(scope)
    const addresses = (holder === undefined || makers?.includes(holder)) && {
      address: `${site.base}/s/${secret}`,
      ...(outer && { url: `${outer}/s/${secret}` }),
    }
    return {
      id: idOf(share),
      ...pathFields(path),
      createdMs,
      expiresMs,
      endedMs,
      hasPassword: password !== undefined,
      ...addresses,
    }
  }

  app.get(
    '/shares',
    {
      schema: {
        summary: 'List share links',
        description:
          '`endedMs` is null for an active link. With a token, URLs are included only for the links that it created.',
      },
    },
    async ({ scope }) => {
      watch.check()
      const own: Share[] = []
      for (const share of shares.list()) if (await isWithin(drive(), scope, share)) own.push(share)
      return own.map((share) => told(share, scope))
    },
  )
  app.post<{ Body: Record<string, unknown> & { expiresMs?: number | null; password?: string } }>(
    '/shares',
    {
      schema: {
        summary: 'Create a share link for a file or folder',
        description:
          'Returns {id, address, url, expiresMs}. `url` is absent if the server is reachable only from this machine.',
        body: {
          type: 'object',
          properties: {
            path: { type: 'string' },
            pathBase64: { type: 'string' },
            expiresMs: {
              type: 'number',
              nullable: true,
              description:
                'Expiry time in milliseconds since 1970, or null for no expiry. The default is one week from now.',
            },
            password: { type: 'string' },
          },
        },
      },
    },
    async (request, reply) => {
      const path = absolute(pathFrom(request.body, 'path'))
      await checkScope(drive(), request.scope, path)
      const { type } = await drive().lstat(path)
      if (type !== 'file' && type !== 'directory') throw fail('EOPNOTSUPP', `a ${type} cannot be shared`)
      const { expiresMs = Date.now() + WEEK_MS, password } = request.body
      const share = await shares.create(path, {
        expiresMs,
        maker: request.scope.token,
        ...(password !== undefined && { password }),
      })
      watch.check([share])
      return reply.code(201).send(told(share, request.scope))
    },
  )
  app.delete<{ Params: { id: string } }>(
    '/shares/:id',
    { schema: { summary: 'End a share link' } },
    async (request, reply) => {
      const share = shares.list().find((one) => idOf(one) === request.params.id)
      if (share && !(await isWithin(drive(), request.scope, share)))
        throw fail('EACCES', 'the token does not grant access to this path')
      shares.end(request.params.id)
      return reply.code(204).send()
    },
  )

  addShared(app, options)
}

interface Shared {
  share: Share
  top: Buffer
  path: Buffer
  stats: Stats
  /** The drive, confined to the shared path. */
  drive: DriveApi
}
type Asked = FastifyRequest<{ Params: { secret: string } }>

/** The routes for visitors of a link. Paths are relative to the shared item, and nothing above it is revealed. */
function addShared(app: FastifyInstance, { host, shares, watch, site, page }: ShareOptions): void {
  const config = { isPublic: true, isLink: true }
  const find = (request: Asked): Share => {
    watch.check([shares.find(request.params.secret)])
    return shares.find(request.params.secret)
  }
  const locked = (request: Asked, share: Share): boolean =>
    !shares.isUnlocked(share, cookieIn(request.headers, cookieOf(share)))
  const open = async (request: Asked, inner: Buffer = Buffer.from('/')): Promise<Shared> => {
    const share = find(request)
    if (locked(request, share))
      throw new LinkError(
        'EACCES',
        'this link requires a password; POST {"password": "..."} to its URL, and send the returned cookie with your requests',
      )
    const top = absolute(pathFrom({ ...share }, 'path'))
    const path = inner.length === 1 ? top : join(top, inner.subarray(1))
    const scope = { mayWrite: false, folder: top }
    await checkScope(host.drive, scope, path)
    const drive = scopedTo(host.drive, scope)
    return { share, top, path, drive, stats: await drive.lstat(path) }
  }
  const answer = async (
    { share, path, stats, top, drive }: Shared,
    request: Asked,
    reply: FastifyReply,
  ): Promise<unknown> => {
    if (stats.type === 'file') return send(await drive.open(path), path, request, reply, { hash: async () => null })
    if (stats.type !== 'directory') throw fail('EOPNOTSUPP', `cannot download a ${stats.type}`)
    const { after = 0, limit = DEFAULT_ENTRIES } = request.query as { after?: number; limit?: number }
    const shown = path.length === top.length ? Buffer.from('/') : path.subarray(top.length === 1 ? 0 : top.length)
    return list(drive, path, {
      after,
      limit,
      shown,
      fieldsOf: ({ name, stats: its }) => ({
        ...nameFields(name),
        ...statsFields(its),
        url: `${site.base}/s/${share.secret}/files${encodePath(join(shown, name))}`,
      }),
    })
  }
  const querystring = {
    type: 'object',
    properties: {
      after: { type: 'integer', minimum: 0 },
      limit: { type: 'integer', minimum: 1, maximum: MAX_ENTRIES },
    },
  }

  app.get<{ Params: { secret: string } }>(
    '/s/:secret',
    {
      config,
      schema: {
        summary: 'Open a share link',
        description: 'Browsers get a web page. Other clients get the file, or a listing of the folder.',
        querystring,
      },
    },
    async (request, reply) => {
      if (page.isWanted(request)) return page.send(reply)
      return answer(await open(request), request, reply)
    },
  )
  app.get<{ Params: { secret: string } }>(
    '/s/:secret/about',
    {
      config,
      schema: {
        summary: 'Get details of a share link',
        description: 'Returns {name, type, size, expiresMs, isLocked}.',
      },
    },
    async (request) => {
      const share = find(request)
      if (locked(request, share)) return { isLocked: true, expiresMs: share.expiresMs }
      const { path, stats } = await open(request)
      return {
        isLocked: false,
        expiresMs: share.expiresMs,
        ...nameFields(path.subarray(path.lastIndexOf('/') + 1)),
        ...statsFields(stats),
      }
    },
  )
  app.post<{ Params: { secret: string }; Body: { password: string } }>(
    '/s/:secret',
    {
      config,
      schema: {
        summary: 'Unlock a share link with its password',
        body: { type: 'object', required: ['password'], properties: { password: { type: 'string' } } },
      },
    },
    async (request, reply) => {
      const share = find(request)
      const proof = await shares.unlock(share, request.body.password)
      return reply
        .code(204)
        .header(
          'set-cookie',
          `${cookieOf(share)}=${proof}; Path=${site.base}/s/${share.secret}; HttpOnly; SameSite=Lax${site.isSecure(request.headers) ? '; Secure' : ''}`,
        )
        .send()
    },
  )
  app.get<{ Params: { secret: string } }>(
    '/s/:secret/files/:path',
    { config, schema: { summary: 'Read a file or list a folder inside a shared folder', querystring } },
    async (request, reply) =>
      answer(await open(request, pathIn(request.originalUrl.replace(/^\/s\/[^/]+\/files/, ''))), request, reply),
  )
  app.get<{ Params: { secret: string }; Querystring: { path?: string } }>(
    '/s/:secret/archive',
    { config, schema: { summary: 'Download a shared folder as a zip archive' } },
    async (request, reply) => {
      const { path, drive } = await open(request, pathsInQuery(request.originalUrl, 'path')[0])
      return sendSharedArchive(drive, path, reply)
    },
  )
}

/**
 * The message of an error for the visitor of a link. Errors of the drive name paths and devices, which are not shared.
 */
export function linkMessage(error: unknown): string {
  const { code, message } = understood(error)!
  if (error instanceof LinkError) return message
  return ['ENOENT', 'ENOTDIR', 'EACCES'].includes(code)
    ? 'no such file or folder in this share'
    : `cannot read the shared file or folder (${code})`
}

async function isWithin(drive: DriveApi, scope: FastifyRequest['scope'], share: Share): Promise<boolean> {
  return (
    scope.folder === '/' ||
    checkScope(drive, scope, absolute(pathFrom({ ...share }, 'path'))).then(
      () => true,
      () => false,
    )
  )
}

function cookieOf(share: Share): string {
  return `dfs_share_${idOf(share)}`
}
