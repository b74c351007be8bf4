/**
 * The operations that the gateway offers, with the parameters and `x-amz-` headers that each one honours. Everything
 * else is refused, so that a request for a missing feature is never mistaken for a plain PUT or DELETE.
 * https://docs.aws.amazon.com/AmazonS3/latest/API/API_Operations_Amazon_Simple_Storage_Service.html
 */
import type { FastifyReply } from 'fastify'
import { createBucket, deleteBucket, getBucketSetting, headBucket, listBuckets, OWNER_ID, SETTINGS } from './buckets.js'
import { checkVersion, type Call } from './call.js'
import { completeUpload } from './complete-upload.js'
import { CONDITIONS } from './conditions.js'
import { copyObject, SOURCE_CONDITIONS } from './copy.js'
import { deleteBucketCors, getBucketCors, putBucketCors } from './cors.js'
import { deleteObject, deleteObjects } from './delete-objects.js'
import { S3Error } from './errors.js'
import { getObject, getObjectAcl, getObjectAttributes, getObjectTagging } from './get-object.js'
import { CHECKSUMS } from './hashers.js'
import { listObjects, listObjectVersions } from './list.js'
import { abortUpload, copyPart, createUpload, listParts, listUploads, uploadPart } from './multipart.js'
import { textOf, type Target } from './names.js'
import { KEPT_HEADERS } from './notes.js'
import { putObject } from './put-object.js'

interface Operation {
  method: string
  /** The parameter that selects the operation. */
  subresource?: string
  /** The operation is selected by the header x-amz-copy-source. */
  isCopy?: true
  parameters?: readonly string[]
  /** Its `x-amz-` headers and, unless it only reads, its conditions. */
  headers?: readonly string[]
  /** `bucket` and `key` are empty where the request has none. */
  run(call: Call, bucket: string, key: string): FastifyReply | Promise<FastifyReply>
}

const SUMS = CHECKSUMS.map((name) => `x-amz-checksum-${name}`)
const BODY = [...SUMS, 'x-amz-sdk-checksum-algorithm', 'x-amz-checksum-algorithm', 'x-amz-trailer']
const WRITE = ['if-match', 'if-none-match', 'if-unmodified-since']
const SOURCE = ['x-amz-copy-source', ...SOURCE_CONDITIONS.map((name) => `x-amz-copy-source-${name}`)]
const LISTING = ['prefix', 'delimiter', 'encoding-type']
const READ = ['versionId', 'partNumber', ...KEPT_HEADERS.map((name) => `response-${name}`)]

/** The first match in each list wins, so the operations without a subresource come last. */
const ON_SERVICE: readonly Operation[] = [
  { method: 'GET', parameters: ['prefix', 'max-buckets', 'continuation-token', 'bucket-region'], run: listBuckets },
]

const ON_BUCKET: readonly Operation[] = [
  ...SETTINGS.map((name): Operation => ({
    method: 'GET',
    subresource: name,
    run: (call, bucket) => getBucketSetting(call, bucket, name),
  })),
  { method: 'GET', subresource: 'cors', run: getBucketCors },
  { method: 'PUT', subresource: 'cors', headers: BODY, run: putBucketCors },
  { method: 'DELETE', subresource: 'cors', run: deleteBucketCors },
  { method: 'POST', subresource: 'delete', headers: BODY, run: deleteObjects },
  {
    method: 'GET',
    subresource: 'uploads',
    run: listUploads,
    parameters: [...LISTING, 'max-uploads', 'key-marker', 'upload-id-marker'],
  },
  {
    method: 'GET',
    subresource: 'versions',
    run: listObjectVersions,
    parameters: [...LISTING, 'max-keys', 'key-marker', 'version-id-marker'],
  },
  {
    method: 'GET',
    run: listObjects,
    parameters: [
      ...LISTING,
      'max-keys',
      'list-type',
      'marker',
      'start-after',
      'continuation-token',
      'fetch-owner',
      // Extensions of Ceph and MinIO. Their clients expect other servers to answer with a plain listing.
      'allow-unordered',
      'metadata',
    ],
  },
  { method: 'HEAD', run: headBucket },
  { method: 'PUT', headers: BODY, run: createBucket },
  { method: 'DELETE', run: deleteBucket },
]

const ON_OBJECT: readonly Operation[] = [
  { method: 'GET', subresource: 'tagging', parameters: ['versionId'], run: getObjectTagging },
  { method: 'GET', subresource: 'acl', parameters: ['versionId'], run: getObjectAcl },
  {
    method: 'GET',
    subresource: 'attributes',
    parameters: ['versionId'],
    run: getObjectAttributes,
    headers: ['x-amz-object-attributes', 'x-amz-max-parts', 'x-amz-part-number-marker'],
  },
  {
    method: 'POST',
    subresource: 'uploads',
    run: createUpload,
    headers: [...WRITE, 'x-amz-checksum-algorithm', 'x-amz-sdk-checksum-algorithm', 'x-amz-checksum-type'],
  },
  {
    method: 'PUT',
    subresource: 'uploadId',
    isCopy: true,
    parameters: ['partNumber'],
    run: copyPart,
    headers: [...SOURCE, 'x-amz-copy-source-range'],
  },
  { method: 'PUT', subresource: 'uploadId', parameters: ['partNumber'], headers: [...BODY, ...WRITE], run: uploadPart },
  {
    method: 'POST',
    subresource: 'uploadId',
    run: completeUpload,
    headers: [...SUMS, ...WRITE, 'x-amz-checksum-algorithm', 'x-amz-checksum-type', 'x-amz-mp-object-size'],
  },
  {
    method: 'GET',
    subresource: 'uploadId',
    run: listParts,
    parameters: ['max-parts', 'part-number-marker', 'encoding-type'],
  },
  { method: 'DELETE', subresource: 'uploadId', headers: ['x-amz-if-match-initiated-time'], run: abortUpload },
  { method: 'GET', parameters: READ, run: getObject },
  { method: 'HEAD', parameters: READ, run: getObject },
  { method: 'PUT', isCopy: true, headers: [...SOURCE, ...WRITE, 'x-amz-checksum-algorithm'], run: copyObject },
  { method: 'PUT', headers: [...BODY, ...WRITE], run: putObject },
  { method: 'DELETE', parameters: ['versionId'], headers: CONDITIONS, run: deleteObject },
]

const ANY = /^/
/** Headers that any request may have. Each pattern accepts the values that need no action from the gateway. */
const HARMLESS = new Map(
  Object.entries({
    'x-amz-date': ANY,
    'x-amz-content-sha256': ANY,
    'x-amz-decoded-content-length': ANY,
    'x-amz-security-token': ANY,
    'x-amz-user-agent': ANY,
    'x-amz-api-version': ANY,
    // An offer to accept a trailing MD5, from the SDK for Java.
    'x-amz-te': ANY,
    'x-amz-request-payer': ANY,
    'x-amz-storage-class': ANY,
    'x-amz-bypass-governance-retention': ANY,
    'x-amz-optional-object-attributes': /^(RestoreStatus)?$/,
    'x-amz-checksum-mode': /^ENABLED$/i,
    'x-amz-checksum-type': /^FULL_OBJECT$/i,
    'x-amz-acl': /^(private|bucket-owner-read|bucket-owner-full-control)?$/,
    'x-amz-object-ownership': /^(BucketOwnerEnforced|BucketOwnerPreferred|ObjectWriter)$/,
    // All content of a drive is encrypted.
    'x-amz-server-side-encryption': /^(AES256)?$/,
    'x-amz-server-side-encryption-bucket-key-enabled': /^false$/i,
    'x-amz-metadata-directive': /^(COPY|REPLACE)$/i,
    'x-amz-tagging-directive': /^(COPY|REPLACE)$/i,
    'x-amz-tagging': /^$/,
    'x-amz-object-lock-legal-hold': /^OFF$/,
    'x-amz-bucket-object-lock-enabled': /^false$/i,
    'x-amz-bucket-namespace': /^global$/,
  }),
)
const OWNER_HEADERS = ['x-amz-expected-bucket-owner', 'x-amz-source-expected-bucket-owner']
/** Standard HTTP headers that restrict a write. */
const LIMITING = [...WRITE, 'content-range']

/** The operation that a request asks for. NotImplemented if any part of the request would be ignored. */
export function operationFor(call: Call, { bucket, key }: Target): Pick<Operation, 'run'> {
  const {
    request: { method },
    query,
    headers,
  } = call
  const operations = bucket === undefined ? ON_SERVICE : key === undefined ? ON_BUCKET : ON_OBJECT
  const operation = operations.find(
    (one) =>
      one.method === method &&
      (one.subresource === undefined || query.has(one.subresource)) &&
      (!one.isCopy || headers['x-amz-copy-source'] !== undefined),
  )
  if (!operation) {
    if (bucket === undefined) throw new S3Error('MethodNotAllowed', 'only GET, which lists buckets, is allowed here')
    throw new S3Error('NotImplemented', 'POST is supported only for multipart uploads and DeleteObjects')
  }
  checkParameters(operation, query)
  checkHeaders(operation, call)
  checkVersion(query.get('versionId'))
  return operation
}

function checkParameters({ subresource, parameters, run }: Operation, query: Call['query']): void {
  for (const [name, value] of query) {
    // As on AWS, names that begin with x- are the client's own. The x-amz- ones have become headers by now.
    if (name === subresource || parameters?.includes(name) || /^x-/i.test(name)) continue
    // Pages add parameters such as v=2 to the address of a download to get past caches. A subresource has no value.
    if (run === getObject && value !== '' && name !== 'uploadId' && !name.startsWith('response-')) continue
    const shown = textOf(name)
    throw new S3Error('NotImplemented', `the parameter ${shown} is not supported in this request`, { Parameter: shown })
  }
}

function checkHeaders({ method, headers: known }: Operation, { headers }: Call): void {
  const isWriting = method !== 'GET' && method !== 'HEAD'
  for (const name in headers) {
    if (!name.startsWith('x-amz-') && !(isWriting && LIMITING.includes(name))) continue
    const value = String(headers[name])
    // Clients repeat an object's metadata in the requests for its parts.
    if (known?.includes(name) || name.startsWith('x-amz-meta-') || HARMLESS.get(name)?.test(value)) continue
    if (OWNER_HEADERS.includes(name)) {
      if (value === OWNER_ID) continue
      throw new S3Error('AccessDenied', `${name} does not match: the owner of all buckets is ${OWNER_ID}`)
    }
    // Do not echo the values of other headers, because they may be encryption keys.
    const what = HARMLESS.has(name) ? `${name}: ${value}` : name
    throw new S3Error('NotImplemented', `the header ${what} is not supported in this request`, { Header: name })
  }
}
