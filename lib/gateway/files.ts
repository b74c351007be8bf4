/** /files/PATH: reads, writes, moves, copies and removes files, and lists folders. */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { Readable } from 'node:stream'
import type { Dirent, DriveApi, Path, Placing, Stats } from '../api.js'
import { turn } from '../clock.js'
import { fail, ifThere, isDfsError } from '../errors.js'
import { join } from '../transfer/host.js'
import { checkScope, checkWhole, isAbove, parentOf, pathIn, pathInHeader } from './address.js'
import { pathFields } from '../util/names.js'
import { entryFields, hashUrlOf, urlOf } from './answers.js'
import { whileConnected } from './cancellation.js'
import { Confirmation } from './confirmation.js'
import { conditionOf, etagOf, mayOverwriteIn } from './content.js'
import { digestIn, receive } from './incoming.js'
import { shownStats, writtenAt } from './locate.js'
import { send } from './outgoing.js'
import { hasConditions, holdPaths } from './path-locks.js'
import { copyWithin, moveWithin } from './relocate.js'
import { scopedTo } from './scoped-drive.js'
import type { Size } from './thumbnails/job.js'
import { sourceAt, THUMBNAIL_OPTION, VERSION_OPTION, type Thumbnails } from './thumbnails/thumbnails.js'

const PREFIX = '/files'
/** Limit on the folder entries in one response. */
export const MAX_ENTRIES = 10_000
export const DEFAULT_ENTRIES = 1000
/** A listing yields to the event loop after this many entries. */
const ENTRIES_A_TURN = 1000

/** Hides file names from the router, which would reject those that are not valid UTF-8. */
export function routeOf(url: string): string {
  const end = url.search(/[?#]/)
  const path = end < 0 ? url : url.slice(0, end)
  const shared = /^\/s\/[\w-]+\/files(?=\/|$)/.exec(path)?.[0]
  if (shared) return `${shared}/-${url.slice(path.length)}`
  return path === PREFIX || path.startsWith(`${PREFIX}/`) ? `${PREFIX}/-${url.slice(path.length)}` : url
}

const parameters = {
  type: 'object',
  properties: {
    path: {
      type: 'string',
      description: 'Path from the root of the drive, with the bytes of each name percent-encoded',
    },
  },
}

interface Target {
  path: Buffer
  drive: () => DriveApi
}

export function addFiles(app: FastifyInstance, whole: () => DriveApi, thumbnails: Thumbnails): void {
  const { base } = app.site
  /** The request's path, and the drive confined to its scope. `isItself`: the request does not follow a symlink. */
  const target = async (request: FastifyRequest, isItself = false): Promise<Target> => {
    const path = pathIn(request.originalUrl.slice(PREFIX.length))
    await checkScope(whole(), request.scope, path, { isItself })
    return { path, drive: () => scopedTo(whole(), request.scope) }
  }
  const holding = <T>({ request, raw }: FastifyReply, paths: Buffer[], write: () => Promise<T>): Promise<T> =>
    holdPaths(whole(), paths, { isConditional: hasConditions(request.headers), client: raw }, write)

  app.route<{
    Querystring: {
      after?: number
      limit?: number
      locality?: boolean
      atMs?: number
      version?: string
      thumbnail?: Size
    }
  }>({
    method: ['GET', 'HEAD'],
    url: `${PREFIX}/:path`,
    schema: {
      summary: 'Read a file, or list a folder',
      description:
        'For a file, returns its contents, and supports ranges, ETags and conditional requests. For a folder, returns {path, entries, next}. Pass `next` as `after` to get the next page; it is null on the last page.',
      params: parameters,
      querystring: {
        type: 'object',
        additionalProperties: false,
        properties: {
          after: { type: 'integer', minimum: 0 },
          limit: { type: 'integer', minimum: 1, maximum: MAX_ENTRIES, default: DEFAULT_ENTRIES },
          locality: {
            type: 'boolean',
            description:
              'For each file, include the bytes on this device (`here`), the bytes only on other devices (`elsewhere`) and the pin state (`pinned`)',
          },
          thumbnail: THUMBNAIL_OPTION,
          v: VERSION_OPTION,
          atMs: {
            type: 'number',
            description: 'Read the file or list the folder as it was at this time, in milliseconds since 1970',
          },
          version: {
            type: 'string',
            description: 'Read the version with this ID from `versions`. The path only gives it a name.',
          },
        },
      },
    },
    handler: async (request, reply) => {
      const { path, drive } = await target(request)
      const { after = 0, limit = DEFAULT_ENTRIES, locality, atMs, version, thumbnail } = request.query
      const when = version === undefined ? atMs : { version }
      if (when !== undefined) {
        checkWhole(request.scope)
        const past = drive()
        if (!past.openThen || !past.opendirThen) throw fail('EOPNOTSUPP', 'history is not available on this device')
        const file = await past.openThen(path, when).catch((error: unknown) => {
          if (thumbnail || !isDfsError(error, 'EISDIR')) throw error
        })
        if (file && thumbnail) return thumbnails.send({ file, path, isElsewhere: false }, thumbnail, request, reply)
        if (file) return send(file, path, request, reply, { hash: async () => null })
        if (locality) throw fail('EINVAL', 'locality describes the present, and cannot be combined with atMs')
        return list({ opendir: (_, options) => past.opendirThen!(path, atMs!, options) }, path, {
          after,
          limit,
          fieldsOf: (entry) => ({
            ...entryFields(base, path, entry),
            url: `${base}${urlOf(join(path, entry.name))}?atMs=${atMs}`,
          }),
        })
      }
      if (thumbnail) return thumbnails.send(await sourceAt(drive(), path), thumbnail, request, reply)
      const stats = await drive().stat(path)
      if (stats.type === 'directory')
        return list(drive(), path, {
          after,
          limit,
          fieldsOf: async (entry) => ({
            ...entryFields(base, path, entry),
            ...(locality && entry.type === 'file' && (await localityFields(drive(), join(path, entry.name)))),
          }),
        })
      if (stats.type !== 'file') throw fail('EOPNOTSUPP', `${path.toString()} is a ${stats.type}, not a regular file`)
      return send(await drive().open(path), path, request, reply, {
        hash: async () => (await drive().chunksOf(path, { limit: 1 })).hash ?? null,
      })
    },
  })

  app.put<{ Querystring: { parents?: boolean; inPlace?: boolean }; Body: Readable | undefined }>(
    `${PREFIX}/:path`,
    {
      schema: {
        summary: 'Write a file',
        description:
          'The file is created or replaced once the whole body has arrived. If you send Repr-Digest or Content-Digest (sha-256), the body must match it. If-Match and If-None-Match are supported. A path that ends with / creates a folder.',
        params: parameters,
        querystring: {
          type: 'object',
          additionalProperties: false,
          properties: {
            parents: { type: 'boolean', default: false, description: 'Create missing parent folders' },
            inPlace: {
              type: 'boolean',
              description:
                'Write into an existing file, so that its hard links and the programs that have it open get the new contents. The response has no `hashUrl`.',
            },
          },
        },
      },
    },
    async (request, reply) => {
      const { path, drive } = await target(request)
      if (request.headers['content-range'] !== undefined)
        throw fail('EINVAL', 'partial writes are not supported; send the whole file without Content-Range')
      const isFolder = /\/$/.test(request.originalUrl.split(/[?#]/, 1)[0])
      // A request that fails its condition must not leave new folders behind.
      if (request.headers['if-match'] !== undefined && !(await ifThere(drive().stat(path)))) throw new Changed(path)
      const confirmation = new Confirmation(whole())
      const parent = parentOf(path)
      if (request.query.parents && !isAbove(request.scope, parent)) await drive().mkdir(parent, { recursive: true })
      if (isFolder) {
        await drive().mkdir(path)
        await confirmation.waitForNames(reply.raw)
        return reply.code(201).send({ ...pathFields(path), url: base + urlOf(path) })
      }
      const before = await ifThere(drive().stat(path))
      const check = (there: Stats | undefined): void => {
        if (conditionOf(request.headers, there && etagOf(there), there?.mtimeMs ?? 0, false)) throw new Changed(path)
      }
      check(before)
      const placing: Placing = request.headers['if-none-match'] === '*' ? 'create' : 'replace'
      const real = await writtenAt(drive(), path)
      const options = request.query.inPlace ? { isInPlace: true } : undefined
      const body = request.body ?? Readable.from([])
      // Check the conditions again, because the file may have changed during the upload.
      const placed = await receive(drive(), real, body, digestIn(request.headers), async (file) => {
        await confirmation.waitForContent(file, reply.raw)
        return holding(reply, [real], () => file.place(placing, check, options))
      })
      await confirmation.wait([placed], reply.raw)
      const { size, hash, stats } = placed
      return reply
        .code(before ? 200 : 201)
        .header('etag', etagOf(stats))
        .send({
          ...pathFields(path),
          size,
          hash,
          url: base + urlOf(path),
          ...(!options && { hashUrl: base + hashUrlOf(hash) }),
        })
    },
  )

  app.delete<{ Querystring: { recursive?: boolean } }>(
    `${PREFIX}/:path`,
    {
      schema: {
        summary: 'Remove a file or folder',
        params: parameters,
        querystring: {
          type: 'object',
          additionalProperties: false,
          properties: {
            recursive: { type: 'boolean', default: false, description: 'Remove a folder and everything in it' },
          },
        },
      },
    },
    async (request, reply) => {
      const { path, drive } = await target(request, true)
      if (path.length === 1) throw fail('EBUSY', 'the root of the drive cannot be removed')
      const confirmation = new Confirmation(whole())
      await holding(reply, [path], async () => {
        const stats = await drive().lstat(path)
        await checkConditions(drive(), path, request)
        if (stats.type === 'directory' && !request.query.recursive)
          throw fail('EISDIR', `${path.toString()} is a folder; add ?recursive=true to remove it and everything in it`)
        await drive().rm(path, { recursive: request.query.recursive ?? false })
      })
      await confirmation.waitForNames(reply.raw)
      return reply.code(204).send()
    },
  )

  for (const method of ['MOVE', 'COPY'] as const) {
    app.addHttpMethod(method)
    // OpenAPI 3.0 cannot describe these methods. /api/rename and /api/copy are equivalent.
    app.route({
      method,
      url: `${PREFIX}/:path`,
      schema: { hide: true },
      handler: async (request, reply) => {
        const { path: from, drive } = await target(request)
        const to = destination(request)
        await checkScope(whole(), request.scope, to, { isItself: method === 'MOVE' })
        const noReplace = !mayOverwriteIn(request.headers)
        let isThere = false
        const check = async (): Promise<void> => {
          isThere = (await ifThere(drive().lstat(to))) !== undefined
          if (isThere && noReplace) throw new Changed(to)
        }
        const confirmation = new Confirmation(whole())
        const copies = await holding(reply, method === 'MOVE' ? [from, to] : [to], async () => {
          await checkConditions(drive(), from, request)
          await check()
          if (method === 'MOVE') return moveWithin(drive(), from, to, { noReplace }).then(() => [])
          return whileConnected(reply.raw, (signal) =>
            copyWithin(drive(), from, to, { signal, confirmation, check, noReplace }),
          )
        })
        await (method === 'MOVE' ? confirmation.waitForMove(from, to, reply.raw) : confirmation.wait(copies, reply.raw))
        return reply.code(isThere ? 200 : 201).send({ ...pathFields(to), url: base + urlOf(to) })
      },
    })
  }
}

/** Throws `Changed` unless If-Match and the other preconditions hold for the file that a GET of the path returns. */
async function checkConditions(drive: DriveApi, path: Buffer, { headers }: FastifyRequest): Promise<void> {
  const stats = await shownStats(drive, path)
  if (conditionOf(headers, etagOf(stats), stats.mtimeMs, false)) throw new Changed(path)
}

/** The path in the Destination header, which may be a full URL of this server (RFC 4918, 10.3). */
function destination(request: FastifyRequest): Buffer {
  const text = request.headers['destination']
  if (typeof text !== 'string') throw fail('EINVAL', 'the Destination header is missing; set it to /files/PATH')
  const url = request.server.site.targetIn(text.replace(/^https?:\/\/[^/]*/i, ''), request.headers)
  if (!url?.startsWith(`${PREFIX}/`)) throw fail('EINVAL', 'the Destination header must have the form /files/PATH')
  return pathInHeader(url.slice(PREFIX.length))
}

export interface Listing {
  after: number
  limit: number
  /** The fields to report for an entry. */
  fieldsOf(entry: Dirent): object | Promise<object>
  /** The path to report, if it differs from the real one. */
  shown?: Buffer
}

export async function list(
  drive: Pick<DriveApi, 'opendir'>,
  path: Buffer,
  { after, limit, fieldsOf, shown = path }: Listing,
): Promise<object> {
  const entries: object[] = []
  let next: number | null = null
  let place = after
  for await (const entry of drive.opendir(path, { after })) {
    if (entries.length === limit) {
      next = place
      break
    }
    entries.push(await fieldsOf(entry))
    if (entries.length % ENTRIES_A_TURN === 0) await turn()
    place = entry.place ?? 0
  }
  return { ...pathFields(shown), type: 'directory', entries, next }
}

async function localityFields(drive: DriveApi, path: Buffer): Promise<object> {
  const place = await ifThere(drive.locality(path))
  return place ? { here: place.bytesHere, elsewhere: place.bytesElsewhere, pinned: place.pinned } : {}
}

/** A condition of the request does not hold any more. */
export class Changed extends Error {
  readonly body: object
  constructor(path: Path) {
    super('changed')
    this.body = changed(path)
  }
}

function changed(path: Path): object {
  return {
    code: 'CHANGED',
    message: `${path.toString()} does not meet the preconditions of the request, such as If-Match or If-None-Match`,
  }
}
