/** /shares creates, lists and revokes links. link-routes.ts serves their visitors. */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import { pathFields } from '../util/names.js'
import { absolute, checkScope } from './address.js'
import { pathFrom } from './answers.js'
import type { Host } from './host.js'
import type { LinkWatch } from './link-watch.js'
import type { Reach } from './reach.js'
import { checkShareable, DEFAULT_UPLOAD_BYTES, idOf, type Share, type Shares } from './shares.js'
import type { Site } from './site.js'
import { holderOf, type Grant } from './tokens.js'

const WEEK_MS = 7 * 86_400_000

export interface ShareOptions {
  host: Host
  shares: Shares
  watch: LinkWatch
  site: Site
  reach: () => Reach
}

interface NewShare extends Record<string, unknown> {
  expiresMs?: number | null
  password?: string
  upload?: boolean
  limitBytes?: number
}

export function addShares(app: FastifyInstance, { host, shares, watch, site, reach }: ShareOptions): void {
  const drive = (): DriveApi => host.drive
  const told = (share: Share, scope: Grant): object => {
    const path = absolute(pathFrom({ ...share }, 'path'))
    const [outer] = reach().outer
    const { createdMs, expiresMs, endedMs = null, password, secret, makers, upload } = share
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
      ...(upload && { upload }),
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
  app.post<{ Body: NewShare }>(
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
            upload: { type: 'boolean', description: 'Visitors can add files to the folder, and cannot read it' },
            limitBytes: {
              type: 'integer',
              maximum: Number.MAX_SAFE_INTEGER,
              description: 'The total size that an upload link accepts. The default is 1 GiB.',
            },
          },
        },
      },
    },
    async (request, reply) => {
      const path = absolute(pathFrom(request.body, 'path'))
      await checkScope(drive(), request.scope, path)
      const { expiresMs = Date.now() + WEEK_MS, password, upload = false, limitBytes } = request.body
      if (limitBytes !== undefined && !upload) throw fail('USAGE', 'limitBytes applies only to upload links')
      if ((await drive().lstat(path)).type === 'symlink') throw fail('EOPNOTSUPP', 'a symlink cannot be shared')
      await checkShareable(drive(), path, { shown: path.toString(), isUpload: upload })
      const share = await shares.create(path, {
        expiresMs,
        uploadBytes: upload ? (limitBytes ?? DEFAULT_UPLOAD_BYTES) : undefined,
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
