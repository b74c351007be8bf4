/**
 * Interprets S3 responses. The status alone is not enough: a proxy or a maintenance page in front of the provider also
 * answers 200 and 404, and S3 itself may send an error with status 200.
 */
import { ArchivedError, BackendError, type Fault } from './backend.js'
import type { Answer } from './http-sender.js'

const FAULTS_BY_CODE: [Fault, string[]][] = [
  ['missing', ['NoSuchKey', 'InvalidRange']],
  ['refused', ['NoSuchBucket', 'InvalidObjectState']],
  ['denied', ['ExpiredToken', 'InvalidToken', 'TokenRefreshRequired']],
  [
    'full',
    [
      'QuotaExceeded',
      'InsufficientStorage',
      'XMinioStorageFull',
      'XMinioAdminBucketQuotaExceeded',
      'StorageFull',
      'AccountProblem',
    ],
  ],
  [
    'temporary',
    [
      'SlowDown',
      'RequestTimeout',
      'InternalError',
      'ServiceUnavailable',
      'OperationAborted',
      'BadDigest',
      'IncompleteBody',
      'XAmzContentSHA256Mismatch',
      'Throttling',
      'TooManyRequests',
      'RequestLimitExceeded',
    ],
  ],
]
/** Garage and Backblaze B2 report a full bucket as AccessDenied, so only the message tells the two apart. */
const FULL_MESSAGE = /quota is reached|storage cap exceeded/i
/** Errors are short, so only this much of a body is searched for one. */
const ERROR_BYTES = 4096

/** Classifies an unexpected response. */
export function faultIn(answer: Answer): Fault {
  const { status } = answer
  const code = errorIn(answer, 'Code') ?? ''
  const known = FAULTS_BY_CODE.find(([, codes]) => codes.includes(code))
  if (known) return known[0]
  if (status === 507 || (status === 403 && FULL_MESSAGE.test(errorIn(answer, 'Message') ?? ''))) return 'full'
  if (status === 401 || status === 403) return 'denied'
  return status < 300 || status >= 500 || [404, 408, 409, 416, 429].includes(status) ? 'temporary' : 'refused'
}

export function failure(answer: Answer, what: string): BackendError {
  const said = [errorIn(answer, 'Code'), errorIn(answer, 'Message')].filter(Boolean).join(': ')
  const why = said.replace(/[^\x20-\x7e]/g, '?').slice(0, 300) || 'not an S3 response'
  const seconds = Number(answer.headers['retry-after'])
  const waitMs = seconds > 0 && seconds < 3600 ? seconds * 1000 : 0
  const message = `${what}: the provider returned HTTP ${answer.status} (${why})`
  if (errorIn(answer, 'Code') === 'InvalidObjectState') return new ArchivedError(message)
  return new BackendError(faultIn(answer), message, { waitMs })
}

/** A field of the error in a response. */
export function errorIn({ body }: Answer, tag: 'Code' | 'Message' | 'Region'): string | undefined {
  return valueOf(body.toString('utf8', 0, ERROR_BYTES), tag)
}

export function isWebPage({ headers }: Answer): boolean {
  return /^text\/html\b/i.test(headers['content-type'] ?? '')
}

/** The bytes that a ranged GET asked for. Throws 'missing' only if the provider says that it does not have them. */
export function rangeIn(answer: Answer, name: string, offset: number, length: number): Buffer {
  const { status, headers, body } = answer
  if ((status !== 206 && status !== 200) || isWebPage(answer)) throw failure(answer, 'reading an object')
  const [, first, total] = /^bytes (\d+)-\d+\/(\d+|\*)$/.exec(headers['content-range'] ?? '') ?? []
  // A server that does not support ranges sends the object from its beginning.
  const isWhole = status === 200 && first === undefined && headers.etag !== undefined
  const bytes = isWhole ? body.subarray(offset, offset + length) : body
  if (bytes.length === length && (isWhole || Number(first) === offset)) return bytes
  const isShort = isWhole || Number(total) < offset + length
  throw isShort
    ? new BackendError('missing', `${name} ends before byte ${offset + length}`)
    : failure(answer, 'reading an object')
}

/** The responses are flat and the values need no unescaping, so a full XML parser would only be more code to trust. */
export function valueOf(xml: string, tag: string): string | undefined {
  return new RegExp(`<${tag}>([^<]*)</${tag}>`).exec(xml)?.[1]
}
