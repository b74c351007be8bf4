/** The requests of a multipart upload, except for the one that completes it (complete-upload.ts). */
import type { FastifyReply } from 'fastify'
import { createHash } from 'node:crypto'
import { element } from '../xml.js'
import { checkIsThere, INITIATOR, OWNER } from './buckets.js'
import { checkFolder, isCancelled, numberIn, sendXml, timeText, type Call } from './call.js'
import { algorithmIn, checksumElement, checksumOfFile, planElements, planFor } from './checksums.js'
import { checkTime, CONDITIONS, sizeOf } from './conditions.js'
import { cloneSource, sourceOf } from './copy.js'
import { S3Error } from './errors.js'
import { keyFormatOf, ownPrefixOf } from './list.js'
import { pathOf, textOf } from './names.js'
import { ENCRYPTION, headersToKeep } from './notes.js'
import { folderWithContent } from './put-object.js'
import { checkConditionsEarly, receiveBody, storePart, type Fill } from './store.js'
import { MAX_PARTS, type Upload } from './uploads.js'
import { treeOf } from './walk.js'

const MAX_LISTED = 1000
const OWNERSHIP = `${INITIATOR}${OWNER}<StorageClass>STANDARD</StorageClass>`

export async function createUpload(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { headers, reply } = call
  const path = pathOf(bucket, key)
  checkFolder(call.signed.token, path)
  checkIsThere(call, bucket)
  if (key.endsWith('/')) throw folderWithContent()
  checkConditionsEarly(call, path)
  const algorithm =
    algorithmIn(headers, 'x-amz-checksum-algorithm') ?? algorithmIn(headers, 'x-amz-sdk-checksum-algorithm')
  const type = headers['x-amz-checksum-type']?.toString()
  if (type && !algorithm) throw new S3Error('InvalidRequest', 'x-amz-checksum-type requires x-amz-checksum-algorithm')
  const checksum = algorithm && planFor(algorithm, type)
  const conditions = Object.fromEntries(Object.entries(headers).filter(([name]) => CONDITIONS.includes(name)))
  const { id } = await call.gateway.uploads.begin({
    bucket,
    key,
    headers: headersToKeep(headers),
    conditions,
    ...(checksum && { checksum }),
  })
  if (checksum) {
    reply.header('x-amz-checksum-algorithm', checksum.algorithm.toUpperCase())
    reply.header('x-amz-checksum-type', checksum.type)
  }
  const content = element('Bucket', textOf(bucket)) + element('Key', textOf(key)) + element('UploadId', id)
  return sendXml(call, 'InitiateMultipartUploadResult', content)
}

async function findUpload({ gateway, query, signed, reply }: Call, bucket: string, key: string): Promise<Upload> {
  checkFolder(signed.token, pathOf(bucket, key))
  const upload = await gateway.uploads.find(query.get('uploadId') ?? '', bucket, key)
  if (upload.headers[ENCRYPTION]) reply.header(ENCRYPTION, 'AES256')
  return upload
}

function partPathOf({ gateway, query }: Call, { id }: Upload): Buffer {
  const number = numberIn(query, 'partNumber', 0)
  if (number >= 1 && number <= MAX_PARTS) return gateway.uploads.pathOf(id, number)
  throw new S3Error('InvalidArgument', `partNumber must be from 1 to ${MAX_PARTS}`, { ArgumentName: 'partNumber' })
}

export async function uploadPart(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { reply } = call
  const upload = await findUpload(call, bucket, key)
  checkConditionsEarly(call, pathOf(bucket, key))
  const path = partPathOf(call, upload)
  const algorithm = upload.checksum?.algorithm
  const { etag, checksum } = await storePart(call, path, (file) => receiveBody(call, file, algorithm))
  if (checksum) reply.header(`x-amz-checksum-${checksum.algorithm}`, checksum.value)
  return reply.header('etag', `"${etag}"`).send()
}

export async function copyPart(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const upload = await findUpload(call, bucket, key)
  const path = partPathOf(call, upload)
  const source = sourceOf(call)
  const drive = treeOf(call.gateway)
  const { offset, length } = sourceRangeOf(call, sizeOf(source))
  if (!source.inode.isFile) throw new S3Error('InvalidRequest', 'a folder cannot be the source of a part')
  // No client can know the MD5 of a part that it did not send.
  const etag = createHash('md5').update(`${source.etag} ${offset} ${length}`).digest('hex')
  const fill: Fill = async (file) => {
    await cloneSource(call, source, file, offset, length)
    return { etag, isCopy: true }
  }
  await storePart(call, path, fill, source.path)
  const algorithm = upload.checksum?.algorithm
  const checksum = algorithm && (await checksumOfFile(drive, path, algorithm, () => isCancelled(call)))
  if (checksum) await call.gateway.uploads.keepChecksum(path, etag, checksum)
  const content = element('LastModified', timeText(Date.now())) + element('ETag', `"${etag}"`)
  return sendXml(call, 'CopyPartResult', content + checksumElement(checksum))
}

function sourceRangeOf({ headers }: Call, size: number): { offset: number; length: number } {
  const range = headers['x-amz-copy-source-range']
  if (range === undefined) return { offset: 0, length: size }
  const match = /^bytes=(\d+)-(\d+)$/.exec(String(range))
  if (!match) throw new S3Error('InvalidArgument', 'x-amz-copy-source-range must have the form bytes=FIRST-LAST')
  const [first, last] = [Number(match[1]), Number(match[2])]
  if (first > last || last >= size)
    throw new S3Error('InvalidRange', `the range is invalid for the source, which has ${size} bytes`)
  return { offset: first, length: last + 1 - first }
}

export async function abortUpload(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { id, startedMs } = await findUpload(call, bucket, key)
  checkTime(call.headers, 'x-amz-if-match-initiated-time', startedMs)
  await call.gateway.uploads.remove(id)
  return call.reply.code(204).send()
}

export async function listParts(call: Call, bucket: string, key: string): Promise<FastifyReply> {
  const { gateway, query } = call
  const upload = await findUpload(call, bucket, key)
  const { shown, encoding } = keyFormatOf(query)
  const after = numberIn(query, 'part-number-marker', 0)
  const limit = Math.min(MAX_LISTED, numberIn(query, 'max-parts', MAX_LISTED))
  const rest = (await gateway.uploads.parts(upload.id)).filter(({ number }) => number > after)
  const page = rest.slice(0, limit)
  const parts = page.map(
    ({ number, etag, size, mtimeMs, checksum }) =>
      '<Part>' +
      element('PartNumber', number) +
      element('LastModified', timeText(mtimeMs)) +
      element('ETag', `"${etag}"`) +
      element('Size', size) +
      `${checksumElement(checksum)}</Part>`,
  )
  return sendXml(
    call,
    'ListPartsResult',
    element('Bucket', textOf(bucket)) +
      element('Key', shown(key)) +
      encoding +
      element('UploadId', upload.id) +
      element('PartNumberMarker', after) +
      element('NextPartNumberMarker', page.at(-1)?.number ?? after) +
      element('MaxParts', limit) +
      element('IsTruncated', rest.length > page.length) +
      OWNERSHIP +
      planElements(upload.checksum) +
      parts.join(''),
  )
}

export async function listUploads(call: Call, bucket: string): Promise<FastifyReply> {
  const { gateway, query } = call
  checkIsThere(call, bucket)
  const { shown, encoding } = keyFormatOf(query)
  const [prefix, delimiter, keyMarker, idMarker] = ['prefix', 'delimiter', 'key-marker', 'upload-id-marker'].map(
    (name) => query.get(name) ?? '',
  )
  const limit = Math.min(MAX_LISTED, numberIn(query, 'max-uploads', MAX_LISTED))
  const ownPrefix = ownPrefixOf(call, bucket)
  const entries: { key: string; upload?: Upload }[] = []
  for (const upload of await gateway.uploads.list(bucket)) {
    const { key } = upload
    if (!key.startsWith(prefix) || !key.startsWith(ownPrefix)) continue
    const at = delimiter === '' ? -1 : key.indexOf(delimiter, prefix.length)
    const group = key.slice(0, at + delimiter.length)
    if (at < 0) entries.push({ key, upload })
    else if (entries.at(-1)?.key !== group) entries.push({ key: group })
  }
  const marked = entries.findIndex(({ key, upload }) => key === keyMarker && upload?.id === idMarker)
  const rest = marked >= 0 ? entries.slice(marked + 1) : entries.filter(({ key }) => key > keyMarker)
  const page = rest.slice(0, limit)
  const last = rest.length > page.length ? page.at(-1) : undefined
  const uploads = page.map(({ upload }) =>
    upload
      ? `<Upload>${element('Key', shown(upload.key))}` +
        element('UploadId', upload.id) +
        OWNERSHIP +
        element('Initiated', timeText(upload.startedMs)) +
        `${planElements(upload.checksum)}</Upload>`
      : '',
  )
  const groups = page
    .filter(({ upload }) => !upload)
    .map(({ key }) => `<CommonPrefixes>${element('Prefix', shown(key))}</CommonPrefixes>`)
  return sendXml(
    call,
    'ListMultipartUploadsResult',
    element('Bucket', textOf(bucket)) +
      element('KeyMarker', shown(keyMarker)) +
      element('UploadIdMarker', idMarker) +
      (last ? element('NextKeyMarker', shown(last.key)) + element('NextUploadIdMarker', last.upload?.id ?? '') : '') +
      element('Prefix', shown(prefix)) +
      (delimiter === '' ? '' : element('Delimiter', shown(delimiter))) +
      element('MaxUploads', limit) +
      encoding +
      element('IsTruncated', last !== undefined) +
      uploads.join('') +
      groups.join(''),
  )
}
