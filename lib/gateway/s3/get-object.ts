/** Reading objects: files of a bucket, and folders where a key ends with a slash. */
import type { FastifyReply } from 'fastify'
import { conditionOf, rangeIn } from '../content.js'
import { send } from '../outgoing.js'
import { element } from '../xml.js'
import { ACL, checkIsThere } from './buckets.js'
import { checkFolder, dateOf, numberIn, numberOf, sendXml, type Call } from './call.js'
import { checksumElement, checksumElements, checksumHeaders, checksumTypeOf } from './checksums.js'
import { preconditionFailed, sizeOf } from './conditions.js'
import { S3Error } from './errors.js'
import { pathOf } from './names.js'
import { describe, headersFor, isHeaderValue, KEPT_HEADERS, type Described } from './notes.js'
import { partsOf, type ObjectPart } from './part-table.js'
import { objectAt, treeOf } from './walk.js'

const MAX_LISTED_PARTS = 1000
const ATTRIBUTES = ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize']

const contentTypes = new WeakMap<FastifyReply, string>()

/** For the onSend hook: Fastify replaces a Content-Type that is not a media type, and S3 returns what was stored. */
export function restoreContentType(reply: FastifyReply): void {
  const type = contentTypes.get(reply)
  if (type !== undefined && reply.statusCode < 300) reply.header('content-type', type)
}

/** Throws AccessDenied, NoSuchBucket or NoSuchKey. */
export function findObject(call: Call, bucket: string, key: string): Described & { path: Buffer } {
  const path = pathOf(bucket, key)
  checkFolder(call.signed.token, path)
  const object = objectAt(treeOf(call.gateway), path, key.endsWith('/'))
  if (object) return Object.assign(object, { path })
  checkIsThere(call, bucket)
  throw new S3Error('NoSuchKey', 'the object does not exist')
}

export async function getObject(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { reply, request, headers } = call
  const drive = treeOf(call.gateway)
  const found = findObject(call, bucket, key)
  const { path, inode } = found
  // Opened in the same turn of the event loop, so it is the file that was found.
  const file = inode.isFile ? await drive.open(path) : undefined
  let isSent = false
  try {
    const stats = file ? await file.stat() : found.stats
    // The open file may still show its former content while the new content is being fetched from another device.
    const isSame = stats.size === found.stats.size && stats.mtimeMs === found.stats.mtimeMs
    const object = isSame ? found : describe(drive, inode, stats)
    const tag = `"${object.etag}"`
    const refusal = conditionOf(headers, tag, stats.mtimeMs, true)
    if (refusal === 412) throw preconditionFailed('If-Match')
    const own = headersFor(path.subarray(path.lastIndexOf('/') + 1), object)
    overrideHeaders(call, own)
    contentTypes.set(reply, own['content-type'])
    const part = partAskedFor(call, object, own)
    const { checksum } = object.note
    const shown = part ? part.checksum : headers.range === undefined ? checksum : undefined
    // boto3 fails on a checksum in a 304 response.
    if (checksum && shown && !refusal && headers['x-amz-checksum-mode'] !== undefined) {
      Object.assign(own, checksumHeaders(shown, checksumTypeOf(checksum)))
    }
    if (!file || part?.size === 0) {
      const modified = dateOf(stats.mtimeMs).toUTCString()
      reply.code(refusal ?? 200).headers({ ...own, etag: tag, 'last-modified': modified, 'content-length': 0 })
      return await reply.send()
    }
    if (part) {
      request.headers.range = `bytes=${part.offset}-${part.offset + part.size - 1}`
      delete request.headers['if-range']
    } else if (!refusal && (headers['if-range'] ?? tag) === tag && rangeIn(headers.range, stats.size) === 'none') {
      throw new S3Error('InvalidRange', `the requested range is outside the object, which has ${stats.size} bytes`, {
        ActualObjectSize: String(stats.size),
      })
    }
    isSent = true
    return await send(file, path, request, reply, { tag, headers: own, hash: async () => null })
  } finally {
    if (!isSent) await file?.close()
  }
}

/** Applies the query parameters that override response headers, such as response-content-type. */
function overrideHeaders({ query }: Call, own: Record<string, string>): void {
  if (query.size === 0) return
  for (const name of KEPT_HEADERS) {
    const value = query.get(`response-${name}`)
    if (value === undefined) continue
    if (!isHeaderValue(value)) throw new S3Error('InvalidArgument', `response-${name} contains a control character`)
    own[name] = value
  }
}

/** An object that was not uploaded in parts is its own part 1. Adds the number of parts to `own`. */
function partAskedFor(call: Call, object: Described, own: Record<string, string>): ObjectPart | undefined {
  if (!call.query.has('partNumber')) return undefined
  if (call.headers.range !== undefined) throw new S3Error('InvalidRequest', 'Range and partNumber cannot be combined')
  const number = numberIn(call.query, 'partNumber', 0)
  const parts = partsOf(treeOf(call.gateway), object)
  if (parts) own['x-amz-mp-parts-count'] = String(parts.length)
  const all = parts ?? [{ offset: 0, size: sizeOf(object), checksum: object.note.checksum }]
  if (number < 1 || number > all.length) throw new S3Error('InvalidPart', `partNumber must be from 1 to ${all.length}`)
  return all[number - 1]
}

export function getObjectAttributes(call: Call, bucket: string, key: string): FastifyReply {
  const wanted = String(call.headers['x-amz-object-attributes'] ?? '')
    .split(',')
    .map((name) => name.trim())
  if (!wanted.every((name) => ATTRIBUTES.includes(name))) {
    throw new S3Error('InvalidArgument', `x-amz-object-attributes must list one or more of ${ATTRIBUTES.join(', ')}`)
  }
  const object = findObject(call, bucket, key)
  const { etag, note, stats } = object
  const refusal = conditionOf(call.headers, `"${etag}"`, stats.mtimeMs, true)
  if (refusal === 412) throw preconditionFailed('If-Match')
  if (refusal) return call.reply.code(refusal).send()
  const parts = wanted.includes('ObjectParts') ? partsOf(treeOf(call.gateway), object) : undefined
  const attributes: Record<string, string> = {
    ETag: element('ETag', etag),
    Checksum: note.checksum ? `<Checksum>${checksumElements(note.checksum)}</Checksum>` : '',
    ObjectParts: parts ? `<ObjectParts>${pageOfParts(call, parts)}</ObjectParts>` : '',
    StorageClass: element('StorageClass', 'STANDARD'),
    ObjectSize: element('ObjectSize', sizeOf(object)),
  }
  call.reply.header('last-modified', dateOf(stats.mtimeMs).toUTCString())
  const content = ATTRIBUTES.filter((name) => wanted.includes(name))
    .map((name) => attributes[name])
    .join('')
  return sendXml(call, 'GetObjectAttributesResponse', content)
}

function pageOfParts({ headers }: Call, parts: readonly ObjectPart[]): string {
  const numberFor = (name: string, otherwise: number): number => numberOf(name, headers[name]?.toString(), otherwise)
  const after = numberFor('x-amz-part-number-marker', 0)
  const limit = Math.min(MAX_LISTED_PARTS, numberFor('x-amz-max-parts', MAX_LISTED_PARTS))
  const page = parts
    .slice(after, after + limit)
    .map(
      ({ size, checksum }, i) =>
        `<Part>${element('PartNumber', after + i + 1)}${element('Size', size)}${checksumElement(checksum)}</Part>`,
    )
  return (
    element('PartsCount', parts.length) +
    element('PartNumberMarker', after) +
    element('NextPartNumberMarker', after + page.length) +
    element('MaxParts', limit) +
    element('IsTruncated', after + limit < parts.length) +
    page.join('')
  )
}

/** Clients ask for the tags and the ACL before they copy an object. */
export function getObjectTagging(call: Call, bucket: string, key: string): FastifyReply {
  findObject(call, bucket, key)
  return sendXml(call, 'Tagging', '<TagSet></TagSet>')
}

export function getObjectAcl(call: Call, bucket: string, key: string): FastifyReply {
  findObject(call, bucket, key)
  return sendXml(call, 'AccessControlPolicy', ACL)
}
