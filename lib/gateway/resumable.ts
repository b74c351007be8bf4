/** /uploads: resumable uploads by tus 1.0 (https://tus.io/protocols/resumable-upload). */
import { Metadata, Server } from '@tus/server'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { randomUUID } from 'node:crypto'
import type { IncomingMessage } from 'node:http'
import type { DriveApi } from '../api.js'
import { fail } from '../errors.js'
import { checkScope } from './address.js'
import { join } from '../transfer/host.js'
import { failureOf, urlOf, FAULT } from './answers.js'
import { DriveUploads, mtimeIn } from './drive-uploads.js'
import { digestField, digestIn } from './incoming.js'
import { nameIn } from './form-files.js'
import { trailOf } from './trail.js'
import { folderFor, targetOptions, type Target } from './upload.js'

const PATH = '/uploads'
const DAY_MS = 86_400_000
const SWEEP_MS = 60_000
/** Time for a running request to finish when another connection takes over the upload. */
const TAKE_OVER_MS = 200

export interface ResumableOptions {
  drive: () => DriveApi
  onFault(what: string, error: unknown): void
  /** An upload expires after being idle for this long. */
  expiryMs?: number
}

export async function addResumable(
  app: FastifyInstance,
  { drive, onFault, expiryMs = DAY_MS }: ResumableOptions,
): Promise<void> {
  const uploads = new DriveUploads(drive, expiryMs)
  const ids = new WeakMap<IncomingMessage, string>()
  const tus = new Server({
    path: PATH,
    datastore: uploads,
    generateUrl: (_request, { id }) => `${app.site.base}${PATH}/${id}`,
    lockDrainTimeout: TAKE_OVER_MS,
    // The guard decides which origins are allowed.
    allowedOrigins: () => false,
    namingFunction: (request) => ids.get(request.runtime!.node!.req as IncomingMessage)!,
    onUploadFinish: async (_request, { id }) => {
      const { path, size, hash } = await uploads.finish(id)
      return {
        headers: {
          'Content-Location': app.site.base + urlOf(path),
          'Repr-Digest': digestField(hash),
          'Upload-Offset': String(size),
        },
      }
    },
    onResponseError: (_request, error) => {
      if ('status_code' in error)
        return { status_code: error.status_code, body: JSON.stringify({ code: 'USAGE', message: error.body.trim() }) }
      const failure = failureOf(error, drive())
      if (failure) return { status_code: failure.status, body: JSON.stringify(failure.body) }
      onFault('handling a resumable upload', error)
      return { status_code: 500, body: JSON.stringify(FAULT) }
    },
  })
  const sweep = setInterval(
    () => void uploads.deleteExpired().catch((error: unknown) => onFault('removing expired uploads', error)),
    Math.min(SWEEP_MS, expiryMs),
  )
  sweep.unref()
  app.addHook('onClose', async () => clearInterval(sweep))

  // The tus package reads the body itself.
  app.removeAllContentTypeParsers()
  app.addContentTypeParser('*', (_request, _payload, done) => done(null))
  const hand = async (request: FastifyRequest, reply: FastifyReply): Promise<void> => {
    reply.hijack()
    try {
      await tus.handle(request.raw, reply.raw)
    } catch (error) {
      // Fastify does not answer a hijacked request.
      if (!reply.raw.destroyed) onFault('handling a resumable upload', error)
      reply.raw.destroy()
    }
  }

  app.post<{ Querystring: Target }>(
    PATH,
    {
      schema: {
        summary: 'Start a resumable upload (tus 1.0)',
        description:
          'Send the `filename` in Upload-Metadata, and optionally the modification time as `mtimeMs`. To have the complete file verified, send Repr-Digest (sha-256). The final response gives the URL of the file in Content-Location.',
        querystring: targetOptions,
      },
    },
    async (request, reply) => {
      if (request.headers['upload-checksum'] !== undefined)
        throw fail(
          'EINVAL',
          'Upload-Checksum is not supported; send the SHA-256 of the whole file as Repr-Digest with the first request',
        )
      const { replace = false } = request.query
      const folder = await folderFor(drive(), request)
      const { filename, mtimeMs } = metadataOf(request)
      const path = join(folder, nameIn(filename ?? undefined))
      if (mtimeMs !== undefined && mtimeIn(mtimeMs) === undefined)
        throw fail('EINVAL', 'mtimeMs in Upload-Metadata must be a whole number of milliseconds since 1970')
      const id = randomUUID()
      await uploads.expect(id, {
        path,
        trail: trailOf(drive(), folder),
        scope: request.scope.folder,
        replace,
        expected: digestIn({ 'repr-digest': request.headers['repr-digest'] }),
      })
      ids.set(request.raw, id)
      try {
        await hand(request, reply)
      } finally {
        uploads.forget(id)
      }
    },
  )

  for (const [method, summary] of [
    ['HEAD', 'Get the offset of a resumable upload'],
    ['PATCH', 'Send the next part of a resumable upload'],
    ['DELETE', 'Cancel a resumable upload'],
  ] as const) {
    app.route<{ Params: { id: string } }>({
      method,
      url: `${PATH}/:id`,
      schema: { summary, params: { type: 'object', properties: { id: { type: 'string' } } } },
      handler: async (request, reply) => {
        if (request.headers['upload-checksum'] !== undefined)
          throw fail('EINVAL', 'Upload-Checksum is not supported; send Repr-Digest with the first request')
        await checkScope(drive(), request.scope, await uploads.pathOf(request.params.id), { isItself: true })
        return hand(request, reply)
      },
    })
  }
  app.get<{ Params: { id: string } }>(
    `${PATH}/:id`,
    {
      exposeHeadRoute: false,
      schema: {
        summary: 'Check the received part of a resumable upload',
        description:
          'Returns {offset, hash}: the size and SHA-256 of the start of the file, to compare before resuming.',
        params: { type: 'object', properties: { id: { type: 'string' } } },
      },
    },
    async ({ scope, params: { id } }) => {
      await checkScope(drive(), scope, await uploads.pathOf(id), { isItself: true })
      return uploads.received(id)
    },
  )
  app.options(PATH, { schema: { hide: true } }, hand)
}

function metadataOf(request: FastifyRequest): Record<string, string | null> {
  try {
    return Metadata.parse(String(request.headers['upload-metadata'] ?? ''))
  } catch {
    throw fail('EINVAL', 'Upload-Metadata must contain `filename BASE64`')
  }
}
