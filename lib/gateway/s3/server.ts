/**
 * The drive as S3 clients see it: folders at the top are buckets, and the files in them are objects. operations.ts
 * lists what is offered, and docs/reference/s3.md is the manual.
 */
import { randomUUID } from 'node:crypto'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { isReading } from '../guard.js'
import {
  checkTokens,
  goOn,
  leaveBody,
  listen,
  makeGateway,
  sentUrlOf,
  type Listening,
  type ListenOptions,
} from '../listener.js'
import { TokenFolders } from '../token-folders.js'
import { TokenBook } from '../tokens.js'
import { checkWritable } from '../writable.js'
import { authorize, type Signed } from './authorize.js'
import type { Gateway } from './call.js'
import { quoted } from './conditions.js'
import { allowOrigin, preflight } from './cors.js'
import { Digests } from './digests.js'
import { S3Error, s3ErrorOf } from './errors.js'
import { Folders } from './folders.js'
import { restoreContentType } from './get-object.js'
import { targetOf } from './names.js'
import { ENCRYPTION } from './notes.js'
import { operationFor } from './operations.js'
import { addressesFor, pathBehind } from './proxied.js'
import { moveToHeaders, queryOf } from './query.js'
import { Uploads } from './uploads.js'
import { folderAt, treeOf } from './walk.js'

const FAULT = 'internal error in the daemon; see daemon.log in the store for details'

/**
 * Throws USAGE if the address cannot be bound, or is reachable by others while no token exists. Call `reset` when the
 * drive is being replaced.
 */
export async function serveS3(options: ListenOptions): Promise<Listening & { reset(): void }> {
  const { host, access, address, onFault } = options
  checkTokens(options)
  treeOf({ host })
  const app = await makeGateway(options, (message) => ({
    type: 'application/xml',
    body: new S3Error('AccessDenied', message).xml('/', ''),
  }))
  const gateway: Gateway = {
    host,
    site: app.site,
    folders: new Folders(),
    tokenFolders: new TokenFolders(options),
    digests: new Digests(),
    uploads: new Uploads(host, onFault),
  }
  const tokens = new TokenBook(access)
  const names = [...app.site.names].filter((name) => !/^[\d.:[\]]+$/.test(name))

  // Operations read the body themselves. Fastify would refuse one whose Content-Type is not a media type.
  for (const method of ['PUT', 'POST', 'DELETE', 'OPTIONS']) app.addHttpMethod(method, { overrideExisting: true })
  // Like AWS, and unlike Node, the gateway serves a request whose Expect header is empty or unknown.
  app.server.on('checkExpectation', (request, response) => app.server.emit('request', request, response))
  app.addHook('onClose', async () => {
    gateway.uploads.close()
    gateway.folders.close()
    await gateway.digests.close()
  })
  app.addHook('onRequest', (_request, reply, done) => {
    reply.header('x-amz-request-id', randomUUID().slice(-12).toUpperCase())
    reply.header('x-content-type-options', 'nosniff').header('vary', 'Origin')
    done()
  })
  app.addHook('onSend', (_request, reply, payload, done) => {
    restoreContentType(reply)
    done(null, payload)
  })
  app.setErrorHandler(async (error, request, reply) => {
    const { statusCode = 500, message } = error as { statusCode?: number; message: string }
    const known =
      s3ErrorOf(error, host.drive) ?? (statusCode < 500 ? new S3Error('InvalidRequest', message) : undefined)
    if (!known && !reply.raw.destroyed) onFault(`${request.method} over S3`, error)
    return refuse(known ?? new S3Error('InternalError', FAULT), request, reply)
  })
  app.setNotFoundHandler((request, reply) => {
    void refuse(new S3Error('MethodNotAllowed', `the method ${request.method} is not allowed in S3`), request, reply)
  })
  app.route({
    method: ['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'OPTIONS'],
    url: '/',
    handler: async (request, reply) => {
      await host.ready?.()
      return answer(gateway, tokens, names, request, reply)
    },
  })
  await app.ready()
  return Object.assign(await listen(app, address, 'S3'), { reset: () => gateway.folders.close() })
}

function refuse(error: S3Error, request: FastifyRequest, reply: FastifyReply): FastifyReply {
  const { method, originalUrl } = request
  leaveBody(request, reply)
  for (const name of ['etag', 'content-length']) reply.removeHeader(name)
  reply.code(error.status).type('application/xml')
  if (method === 'HEAD') return reply.send()
  return reply.send(error.xml(originalUrl.split('?', 1)[0], String(reply.getHeader('x-amz-request-id'))))
}

function answer(
  gateway: Gateway,
  tokens: TokenBook,
  names: readonly string[],
  request: FastifyRequest,
  reply: FastifyReply,
): FastifyReply | Promise<FastifyReply> {
  const { site } = gateway
  const { method, headers } = request
  const { host = '', origin } = headers
  const drive = treeOf(gateway)
  const unsignedBucket = (): string | undefined => targetOf(request.originalUrl.split('?', 1)[0], host, names).bucket
  if (method === 'OPTIONS') return preflight(drive, unsignedBucket(), headers, reply)

  const url = sentUrlOf(request)
  const query = queryOf(url)
  let signed: Signed
  try {
    const addresses = addressesFor(site, url.split('?', 1)[0], host)
    signed = authorize({ method, url, headers, fields: query, addresses }, tokens)
  } catch (error) {
    // This lets a page read why it was refused.
    if (origin !== undefined) allowOrigin(drive, unsignedBucket(), method, headers, reply)
    throw error
  }
  const path = pathBehind(site, signed.address, (name) => folderAt(drive, [name]) !== undefined)
  const target = targetOf(path, signed.address.host, names)
  if (origin !== undefined) allowOrigin(drive, target.bucket, method, headers, reply)
  if (!isReading(method) && !signed.token.mayWrite) throw new S3Error('AccessDenied', 'the access key is read-only')
  gateway.tokenFolders.of(signed.token)?.check()
  if (!isReading(method)) checkWritable(drive)
  moveToHeaders(query, headers)
  for (const name of ['if-match', 'if-none-match'] as const) {
    const etag = headers[name]
    if (etag !== undefined) headers[name] = quoted(etag)
  }
  const call = { gateway, request, reply, headers, query, signed }
  const { run } = operationFor(call, target)
  if (headers[ENCRYPTION] === 'AES256') reply.header(ENCRYPTION, 'AES256')
  goOn(request, reply)
  return run(call, target.bucket ?? '', target.key ?? '')
}
