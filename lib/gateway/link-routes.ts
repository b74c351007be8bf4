/** /s/SECRET serves the visitors of a link. Paths are relative to the shared item, and nothing above it is revealed. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { Readable } from 'node:stream'
import type { DriveApi, Stats } from '../api.js'
import { fail, understood } from '../errors.js'
import { join } from '../transfer/host.js'
import { nameFields } from '../util/names.js'
import { absolute, checkScope, encodePath, nameOf, pathIn, pathsInQuery } from './address.js'
import { pathFrom, statsFields } from './answers.js'
import { sendArchive } from './archive.js'
import { DEFAULT_ENTRIES, list, MAX_ENTRIES } from './files.js'
import { cookieIn, isReading } from './guard.js'
import { Confirmation } from './confirmation.js'
import { digestIn } from './incoming.js'
import { leaveBody } from './listener.js'
import { send } from './outgoing.js'
import type { Page } from './page.js'
import { scopedTo } from './scoped-drive.js'
import type { ShareOptions } from './share-routes.js'
import { idOf, LinkError, type Share } from './shares.js'
import { VisitorError } from './strangers-files.js'
import type { Size } from './thumbnails/job.js'
import { sourceAt, THUMBNAIL_OPTION, ThumbnailError, VERSION_OPTION, type Thumbnails } from './thumbnails/thumbnails.js'
import { UploadLinks } from './upload-links.js'

const ROOT = Buffer.from('/')
const MAX_TIME_MS = 1e15

export interface LinkOptions extends Omit<ShareOptions, 'reach'> {
  page: Page
  thumbnails: Thumbnails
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

export function addLinks(app: FastifyInstance, { host, shares, watch, site, page, thumbnails }: LinkOptions): void {
  const uploads = new UploadLinks(shares)
  const config = { isPublic: true, isLink: true }
  const find = (request: Asked): Share => {
    watch.check([shares.find(request.params.secret)])
    return shares.find(request.params.secret)
  }
  const locked = (request: Asked, share: Share): boolean =>
    !shares.isUnlocked(share, cookieIn(request.headers, cookieOf(share)))
  const unlocked = (request: Asked): Share => {
    const share = find(request)
    if (locked(request, share))
      throw new LinkError(
        'EACCES',
        'this link requires a password; POST {"password": "..."} to its URL, and send the returned cookie with your requests',
      )
    return share
  }
  const open = async (request: Asked, inner: Buffer = ROOT): Promise<Shared> => {
    const share = unlocked(request)
    if (share.upload)
      throw new LinkError('EACCES', 'this link only accepts uploads; send a file with curl -T FILE LINK/files/')
    const top = topOf(share)
    const path = inner.length === 1 ? top : join(top, inner.subarray(1))
    const scope = { mayWrite: false, folder: top, isLink: true }
    await checkScope(host.drive, scope, path)
    const drive = scopedTo(host.drive, scope)
    return { share, top, path, drive, stats: await drive.lstat(path) }
  }
  const answer = async (
    { share, path, stats, top, drive }: Shared,
    request: Asked,
    reply: FastifyReply,
  ): Promise<unknown> => {
    const { thumbnail } = request.query as { thumbnail?: Size }
    if (thumbnail) return thumbnails.send(await sourceAt(drive, path), thumbnail, request, reply)
    if (stats.type === 'file') return send(await drive.open(path), path, request, reply, { hash: async () => null })
    if (stats.type !== 'directory') throw fail('EOPNOTSUPP', `cannot download a ${stats.type}`)
    const { after = 0, limit = DEFAULT_ENTRIES } = request.query as { after?: number; limit?: number }
    const shown = path.length === top.length ? ROOT : path.subarray(top.length === 1 ? 0 : top.length)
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
      thumbnail: THUMBNAIL_OPTION,
      v: VERSION_OPTION,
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
        description:
          'Returns {name, type, size, expiresMs, isLocked}. An upload link has the type `upload`, and `leftBytes` instead of a name and a size.',
      },
    },
    async (request) => {
      const share = find(request)
      if (locked(request, share)) return { isLocked: true, expiresMs: share.expiresMs }
      if (share.upload)
        return { isLocked: false, expiresMs: share.expiresMs, type: 'upload', leftBytes: uploads.leftBytes(share) }
      const { path, stats } = await open(request)
      return {
        isLocked: false,
        expiresMs: share.expiresMs,
        ...nameFields(nameOf(path)),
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
          `${cookieOf(share)}=${proof}; Path=${site.base}/s/${share.secret}; HttpOnly; SameSite=Lax${site.isSecure(request) ? '; Secure' : ''}`,
        )
        .send()
    },
  )
  app.get<{ Params: { secret: string } }>(
    '/s/:secret/files/:path',
    { config, schema: { summary: 'Read a file or list a folder inside a shared folder', querystring } },
    async (request, reply) => answer(await open(request, innerPath(request)), request, reply),
  )
  app.get<{ Params: { secret: string } }>(
    '/s/:secret/archive',
    {
      config,
      schema: {
        summary: 'Download a shared folder as a zip archive',
        description: 'To download only some files or folders, repeat the parameter `path`.',
      },
    },
    async (request, reply) => {
      const { top, drive } = await open(request)
      const paths: Buffer[] = []
      for (const inner of pathsInQuery(request.originalUrl, 'path')) paths.push((await open(request, inner)).path)
      if (paths.length === 0) paths.push(top)
      return sendArchive(drive, paths, nameOf(paths.length === 1 ? paths[0] : top), reply)
    },
  )
  void app.register(async (raw) => {
    raw.removeAllContentTypeParsers()
    raw.addContentTypeParser('*', (_request, payload, done) => done(null, payload))
    raw.addHook('onError', async (request, reply) => leaveBody(request, reply))
    raw.put<{ Params: { secret: string }; Querystring: { mtimeMs?: number }; Body: Readable | undefined }>(
      '/s/:secret/files/:path',
      {
        config,
        schema: {
          summary: 'Add a file through an upload link',
          description: 'Requires Content-Length. If the name is taken, the file gets another one.',
          querystring: {
            type: 'object',
            additionalProperties: false,
            properties: { mtimeMs: { type: 'integer', minimum: -MAX_TIME_MS, maximum: MAX_TIME_MS } },
          },
        },
      },
      async (request, reply) => {
        const { headers, body, query } = request
        const share = unlocked(request)
        if (!share.upload) throw new LinkError('ENOENT', 'this link does not accept uploads')
        if (headers['content-length'] === undefined || headers['content-range'] !== undefined)
          throw new LinkError('EINVAL', 'send the whole file in one request, with a Content-Length header')
        const folder = topOf(share)
        const confirmation = new Confirmation(host.drive)
        const placed = await uploads.receive({
          find: () => find(request),
          drive: host.drive,
          folder,
          name: innerPath(request).subarray(1),
          size: Number(headers['content-length']),
          content: body ?? Readable.from([]),
          expected: digestIn(headers),
          mtimeMs: query.mtimeMs,
          beforeNaming: (file) => confirmation.waitForContent(file, reply.raw),
        })
        await confirmation.wait([placed], reply.raw)
        return reply.code(204).send()
      },
    )
  })
}

/**
 * The message of an error for the visitor of a link. Errors of the drive name paths and devices, which are not shared.
 */
export function linkMessage(error: unknown, method: string): string {
  const { code, message } = understood(error)!
  if (error instanceof VisitorError || error instanceof ThumbnailError) return message
  if (!isReading(method)) return `cannot store the file (${code})`
  return ['ENOENT', 'ENOTDIR', 'EACCES'].includes(code)
    ? 'no such file or folder in this share'
    : `cannot read the shared file or folder (${code})`
}

function cookieOf(share: Share): string {
  return `dfs_share_${idOf(share)}`
}

/** The path of a request to /s/SECRET/files. */
function innerPath({ originalUrl }: FastifyRequest): Buffer {
  return pathIn(originalUrl.replace(/^\/s\/[^/]+\/files/, ''))
}

function topOf(share: Share): Buffer {
  return absolute(pathFrom({ ...share }, 'path'))
}
