/**
 * The drive as clients of S3 see it: folders at the top are buckets, files in them objects. docs/gateways.md is its manual.
 * https://docs.aws.amazon.com/AmazonS3/latest/API/API_Operations_Amazon_Simple_Storage_Service.html
 */
import { randomUUID } from 'node:crypto'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { isReading } from '../guard.js'
import { checkTokens, goOn, leaveBody, listen, makeGateway, type Listening, type ListenOptions } from '../listener.js'
import { TokenBook } from '../tokens.js'
import { authorize } from './authorize.js'
import { ACL, checkIsThere, createBucket, deleteBucket, listBuckets, subresource, SUBRESOURCES } from './buckets.js'
import { queryOf, sendXml, treeOf, type Call, type Gateway } from './call.js'
import { deleteObjects } from './delete-objects.js'
import { Digests } from './digests.js'
import { S3Error, s3ErrorOf } from './errors.js'
import { Folders } from './folders.js'
import { listObjects } from './list.js'
import { abortUpload, completeUpload, createUpload, listParts, listUploads, uploadPart } from './multipart.js'
import { targetOf } from './names.js'
import { deleteObject, getObject, putObject } from './objects.js'
import { Uploads } from './uploads.js'

/** Headers that ask for what this server has not. What clients send by default is no reason to refuse. */
const REFUSED: Record<string, RegExp> = {
  'x-amz-acl': /^(?!(private|bucket-owner-read|bucket-owner-full-control)$)/, 'x-amz-server-side-encryption': /^aws:/, 'x-amz-server-side-encryption-customer-algorithm': /^/,
  'x-amz-object-lock-mode': /^/, 'x-amz-object-lock-legal-hold': /^ON/, 'x-amz-website-redirect-location': /^/, 'x-amz-write-offset-bytes': /^/, 'x-amz-tagging': /./,
}
/** Of objects. */
const OBJECT_SUBRESOURCES = ['tagging', 'acl', 'attributes', 'retention', 'legal-hold', 'torrent', 'restore', 'select']

/** USAGE if the address cannot be had, or is open to others while there is no token. `reset`: the drive is being replaced. */
export async function serveS3(options: ListenOptions): Promise<Listening & { reset(): void }> {
  const { host, access, address, onFault } = options
  checkTokens(options)
  treeOf({ host })
  const app = await makeGateway(options)
  const gateway: Gateway = { host, folders: new Folders(), digests: new Digests(), uploads: new Uploads(host, onFault) }
  const tokens = new TokenBook(access)
  const names = [...app.site.names].filter((name) => !/^[\d.:[\]]+$/.test(name))

  app.addHook('onClose', async () => {
    gateway.uploads.close()
    gateway.folders.close()
    await gateway.digests.close()
  })
  app.addHook('onRequest', (_request, reply, done) => {
    reply.header('x-amz-request-id', randomUUID().slice(-12).toUpperCase()).header('x-content-type-options', 'nosniff')
    done()
  })
  app.setErrorHandler(async (error, request, reply) => {
    const { statusCode = 500, message } = error as { statusCode?: number; message: string }
    const known = s3ErrorOf(error) ?? (statusCode < 500 ? new S3Error('InvalidRequest', message) : undefined)
    if (!known && !request.raw.aborted) onFault(`${request.method} over S3`, error)
    const told = known ?? new S3Error('InternalError', 'the daemon failed at this request; its log daemon.log in the store says where')
    leaveBody(request, reply)
    for (const name of ['etag', 'content-length']) reply.removeHeader(name)
    reply.code(told.status).type('application/xml')
    return request.method === 'HEAD' ? reply.send() : reply.send(told.xml(request.originalUrl.split('?', 1)[0], String(request.id)))
  })
  app.route({
    method: ['GET', 'HEAD', 'PUT', 'POST', 'DELETE', 'OPTIONS'], url: '/', handler: async (request, reply) => {
      await host.ready?.()
      return answer(gateway, tokens, names, request, reply)
    },
  })
  await app.ready()
  return Object.assign(await listen(app, address, 'S3'), { reset: () => gateway.folders.close() })
}

function answer(gateway: Gateway, tokens: TokenBook, names: readonly string[], request: FastifyRequest, reply: FastifyReply): FastifyReply | Promise<FastifyReply> {
  const { method, originalUrl: url, headers } = request
  const query = queryOf(url)
  const signed = authorize({ method, url, headers, fields: query }, tokens)
  const { bucket, key } = targetOf(url.split('?', 1)[0], headers, names)
  const isQuestion = method === 'POST' && query.has('select')
  if (!isReading(method) && !isQuestion && !signed.token.mayWrite) throw new S3Error('AccessDenied', 'the key is for reading only')
  for (const [name, refused] of Object.entries(REFUSED)) {
    const value = headers[name]
    if (value !== undefined && refused.test(String(value))) throw new S3Error('NotImplemented', `${name}: ${String(value)} is not supported`, { Header: name })
  }
  for (const name of ['if-match', 'if-none-match'] as const) {
    // Some clients leave out the quotes.
    const tag = headers[name]
    if (tag !== undefined && /^[\w-]+$/.test(tag)) headers[name] = `"${tag}"`
  }
  goOn(request, reply)
  const call: Call = { gateway, request, reply, headers, query, signed }
  if (bucket === undefined) {
    if (method === 'GET') return listBuckets(call)
    throw new S3Error('MethodNotAllowed', 'buckets are listed here, and nothing else')
  }
  return key === undefined ? ofBucket(call, method, bucket) : ofObject(call, method, bucket, key)
}

function ofBucket(call: Call, method: string, bucket: string): FastifyReply | Promise<FastifyReply> {
  const { query } = call
  const asked = SUBRESOURCES.find((name) => query.has(name))
  if (asked !== undefined && method !== 'GET') throw new S3Error('NotImplemented', `${asked} cannot be set here`)
  switch (method) {
    case 'GET': return asked !== undefined ? subresource(call, bucket, asked) : query.has('uploads') ? listUploads(call, bucket) : listObjects(call, bucket)
    case 'HEAD':
      checkIsThere(call, bucket)
      return call.reply.header('x-amz-bucket-region', 'us-east-1').send()
    case 'PUT': return createBucket(call, bucket)
    case 'DELETE': return deleteBucket(call, bucket)
    case 'POST': if (query.has('delete')) return deleteObjects(call, bucket)
  }
  throw new S3Error('NotImplemented', 'uploads by forms are not supported')
}

function ofObject(call: Call, method: string, bucket: string, key: string): FastifyReply | Promise<FastifyReply> {
  const { query } = call
  const asked = OBJECT_SUBRESOURCES.find((name) => query.has(name))
  if (asked !== undefined) {
    // Copying clients ask for these, and go on.
    if (method === 'GET' && asked === 'tagging') return sendXml(call, 'Tagging', '<TagSet></TagSet>')
    if (method === 'GET' && asked === 'acl') return sendXml(call, 'AccessControlPolicy', ACL)
    throw new S3Error('NotImplemented', `${asked} is not supported`)
  }
  if ((query.get('versionId') ?? 'null') !== 'null') throw new S3Error('NotImplemented', 'objects have no versions here; dfs log shows what was')
  const isUpload = query.has('uploadId')
  switch (method) {
    case 'GET': return isUpload ? listParts(call, bucket, key) : getObject(call, bucket, key)
    case 'HEAD': return getObject(call, bucket, key)
    case 'PUT': return isUpload ? uploadPart(call, bucket, key) : putObject(call, bucket, key)
    case 'DELETE': return isUpload ? abortUpload(call, bucket, key) : deleteObject(call, bucket, key)
    case 'POST': if (isUpload) return completeUpload(call, bucket, key)
  }
  if (query.has('uploads')) return createUpload(call, bucket, key)
  throw new S3Error('MethodNotAllowed', 'this cannot be done with an object')
}
