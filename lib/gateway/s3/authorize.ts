/** Authenticates S3 requests by Signature Version 4, in the Authorization header or in a presigned URL. */
import { timingSafeEqual } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { RecentMap } from '../../util/recent-map.js'
import {
  ALGORITHM,
  scopeText,
  sha256,
  sign,
  signatureOf,
  signingKey,
  timeText,
  type SigningScope,
} from '../../util/sigv4.js'
import type { Token, TokenBook } from '../tokens.js'
import { S3Error } from './errors.js'
import { textOf } from './names.js'

/** The host and the percent-encoded path that a signature covers. */
export interface Address {
  host: string
  path: string
}

export interface Asked {
  method: string
  /** The URL as it was received. */
  url: string
  /** The parameters of `url`. */
  fields: ReadonlyMap<string, string>
  headers: IncomingHttpHeaders
  /** The client signed one of these. By default it is the address that arrived. */
  addresses?: readonly Address[]
}

/** The result of verifying a request's signature. */
export interface Signed {
  token: Token
  address: Address
  /** The payload hash in the signature: the body's SHA-256 in hex, or a keyword such as UNSIGNED-PAYLOAD. */
  payload: string
  /** Verifies the chain of chunk signatures, which starts from the signature of the request. */
  chunks: ChunkSigner
}

const MAX_SKEW_MS = 15 * 60_000
const MAX_EXPIRY_S = 7 * 86_400
export const UNSIGNED = 'UNSIGNED-PAYLOAD'
const USE_VERSION_4 =
  'Signature Version 2 is not supported; use Version 4 (AWS4-HMAC-SHA256). ' +
  "In boto3, create the client with config=botocore.config.Config(signature_version='s3v4'). " +
  'For the aws command, run: aws configure set default.s3.signature_version s3v4'
const MAX_SIGNING_KEYS = 1000
const signingKeys = new RecentMap<string, Buffer>(MAX_SIGNING_KEYS)
/** These headers do not change what a request does, and some clients add them after signing. */
const NEED_NO_SIGNATURE = new Set(['x-amz-content-sha256', 'x-amz-user-agent', 'x-amz-date'])

export class ChunkSigner {
  readonly #key: Buffer
  readonly #time: string
  readonly #scope: string
  #last: string

  constructor(key: Buffer, time: string, scope: string, first: string) {
    this.#key = key
    this.#time = time
    this.#scope = scope
    this.#last = first
  }

  /** Throws SignatureDoesNotMatch unless `signature` is valid for the next chunk, whose SHA-256 is `hash`. */
  check(hash: string, signature: string): void {
    this.#check(['AWS4-HMAC-SHA256-PAYLOAD', this.#time, this.#scope, this.#last, sha256(''), hash], signature)
  }

  /** Like `check`, for the trailer after the last chunk. */
  checkTrailer(hash: string, signature: string): void {
    this.#check(['AWS4-HMAC-SHA256-TRAILER', this.#time, this.#scope, this.#last, hash], signature)
  }

  #check(lines: string[], signature: string): void {
    this.#last = sign(this.#key, lines)
    if (!isSame(this.#last, signature))
      throw new S3Error('SignatureDoesNotMatch', 'the signature of a chunk of the body does not match')
  }
}

interface Claim {
  accessKeyId: string
  scope: SigningScope
  signedHeaders: string[]
  signature: string
  time: string
  payload: string
  query: string
}

/** Throws an S3Error unless the request is signed with a key that is valid now. */
export function authorize(asked: Asked, tokens: Pick<TokenBook, 'findS3'>, nowMs = Date.now()): Signed {
  const { method, url, headers, fields } = asked
  const at = url.indexOf('?')
  const [path, query] = at < 0 ? [url, ''] : [url.slice(0, at), url.slice(at + 1)]
  const claim =
    headers.authorization === undefined ? presigned(query, fields, headers, nowMs) : signedHeader(headers, query, nowMs)
  const { accessKeyId, scope, signedHeaders, signature, time, payload } = claim
  // Each repetition of a name would add the header's value to the canonical request once more.
  if (new Set(signedHeaders).size < signedHeaders.length) {
    throw new S3Error('AuthorizationHeaderMalformed', 'SignedHeaders lists a header twice')
  }
  if (!signedHeaders.includes('host')) throw new S3Error('SignatureDoesNotMatch', 'the Host header must be signed')
  const unsigned = Object.keys(headers).find(
    (name) => name.startsWith('x-amz-') && !NEED_NO_SIGNATURE.has(name) && !signedHeaders.includes(name),
  )
  if (unsigned !== undefined)
    throw new S3Error('AccessDenied', 'There were headers present in the request which were not signed', {
      HeadersNotSigned: unsigned,
    })
  const known = tokens.findS3(accessKeyId)
  if (!known)
    throw new S3Error(
      'InvalidAccessKeyId',
      'the access key is unknown, expired or revoked; create a new one with dfs token create --s3',
      { AWSAccessKeyId: accessKeyId },
    )
  const key = keyFor(known.secretAccessKey, scope)
  const isSignedAs = (address: Address, decode: (value: string) => string): boolean => {
    const valueOf = (name: string): string => (name === 'host' ? address.host : decode(String(headers[name] ?? '')))
    const signed = signedHeaders.map((name) => [name, valueOf(name)] as const)
    const signable = { method, path: address.path, query: claim.query, headers: signed, payload }
    return isSame(signatureOf(key, time, scope, signable), signature)
  }
  const { addresses = [{ host: headers.host ?? '', path }] } = asked
  // Node reads header values as latin1. Python sends text that way and signs it as UTF-8; others sign what they send.
  const address = addresses.find((one) => isSignedAs(one, String)) ?? addresses.find((one) => isSignedAs(one, textOf))
  if (!address) {
    throw new S3Error(
      'SignatureDoesNotMatch',
      'the signature does not match; check the secret key, and make sure that no proxy modifies the request',
      { AWSAccessKeyId: accessKeyId },
    )
  }
  return { token: known.token, address, payload, chunks: new ChunkSigner(key, time, scopeText(scope), signature) }
}

/** Signing keys are cached, because each one stays the same for a whole day. */
function keyFor(secret: string, scope: SigningScope): Buffer {
  const name = `${secret} ${scopeText(scope)}`
  let key = signingKeys.get(name)
  if (!key) signingKeys.set(name, (key = signingKey(secret, scope)))
  return key
}

function signedHeader(headers: IncomingHttpHeaders, query: string, nowMs: number): Claim {
  const text = headers.authorization!
  if (!text.startsWith(ALGORITHM)) {
    throw new S3Error('InvalidRequest', text.startsWith('AWS ') ? USE_VERSION_4 : `Authorization must use ${ALGORITHM}`)
  }
  const part = (name: string): string => new RegExp(`[\\s,]${name}=([^,\\s]+)`).exec(text)?.[1] ?? ''
  const credential = credentialIn(part('Credential'))
  const signature = part('Signature')
  const signedHeaders = part('SignedHeaders')
  if (!credential || signature === '' || signedHeaders === '')
    throw new S3Error(
      'AuthorizationHeaderMalformed',
      'the Authorization header must contain Credential, SignedHeaders and Signature',
    )
  const said = headers['x-amz-date'] ?? headers.date
  const time = typeof said !== 'string' || isTime(said) ? String(said) : compact(Date.parse(said))
  const timeMs = timeOf(time)
  if (timeMs === undefined)
    throw new S3Error('AccessDenied', 'a signed request requires a valid X-Amz-Date or Date header')
  const skewMs = timeMs - nowMs
  if (Math.abs(skewMs) > MAX_SKEW_MS) {
    const minutes = Math.round(Math.abs(skewMs) / 60_000)
    throw new S3Error(
      'RequestTimeTooSkewed',
      `the client's clock is ${minutes} minutes ${skewMs > 0 ? 'ahead of' : 'behind'} the server's, and the limit is 15 minutes; correct the clock that is wrong`,
      {
        RequestTime: time,
        ServerTime: new Date(nowMs).toISOString(),
        MaxAllowedSkewMilliseconds: String(MAX_SKEW_MS),
      },
    )
  }
  const payload = headers['x-amz-content-sha256']
  return {
    ...credential,
    signedHeaders: signedHeaders.toLowerCase().split(';'),
    signature,
    time,
    payload: typeof payload === 'string' ? payload : sha256(''),
    query,
  }
}

function presigned(
  query: string,
  fields: ReadonlyMap<string, string>,
  headers: IncomingHttpHeaders,
  nowMs: number,
): Claim {
  const field = (name: string): string => fields.get(`X-Amz-${name}`) ?? ''
  if (!fields.has('X-Amz-Signature')) {
    if (fields.has('Signature')) throw new S3Error('AccessDenied', USE_VERSION_4)
    throw new S3Error('AccessDenied', 'the request is not signed; create an access key with dfs token create --s3')
  }
  const credential = credentialIn(field('Credential'))
  const timeMs = timeOf(field('Date'))
  const expiresS = Number(field('Expires') || NaN)
  if (!credential || timeMs === undefined || field('Algorithm') !== ALGORITHM || !(expiresS <= MAX_EXPIRY_S)) {
    throw new S3Error(
      'AuthorizationQueryParametersError',
      'a presigned URL requires X-Amz-Algorithm, X-Amz-Credential, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires of at most a week',
    )
  }
  if (timeMs - nowMs > MAX_SKEW_MS)
    throw new S3Error('AccessDenied', 'the URL is not valid yet; check the clock of the client that signed it', {
      ServerTime: new Date(nowMs).toISOString(),
    })
  const expiresMs = timeMs + Math.max(0, expiresS) * 1000
  if (expiresS <= 0 || nowMs > expiresMs) {
    const times = { Expires: new Date(expiresMs).toISOString(), ServerTime: new Date(nowMs).toISOString() }
    throw new S3Error('AccessDenied', 'Request has expired', times)
  }
  const payload =
    fields.get('X-Amz-Content-Sha256') ?? (headers['x-amz-content-sha256'] as string | undefined) ?? UNSIGNED
  return {
    ...credential,
    signedHeaders: field('SignedHeaders').toLowerCase().split(';'),
    signature: field('Signature'),
    time: field('Date'),
    payload,
    query: query
      .split('&')
      .filter((pair) => !pair.startsWith('X-Amz-Signature='))
      .join('&'),
  }
}

function credentialIn(text: string): { accessKeyId: string; scope: SigningScope } | undefined {
  const match = /^(.+)\/(\d{8})\/([^/]+)\/([^/]+)\/aws4_request$/.exec(text)
  return match ? { accessKeyId: match[1], scope: { date: match[2], region: match[3], service: match[4] } } : undefined
}

function isTime(text: string): boolean {
  return /^\d{8}T\d{6}Z$/.test(text)
}

function timeOf(text: string): number | undefined {
  const part = (from: number, length = 2): number => Number(text.slice(from, from + length))
  const ms = isTime(text) ? Date.UTC(part(0, 4), part(4) - 1, part(6), part(9), part(11), part(13)) : NaN
  return Number.isNaN(ms) ? undefined : ms
}

function compact(ms: number): string {
  return Number.isNaN(ms) ? '' : timeText(ms)
}

function isSame(own: string, given: string): boolean {
  const bytes = Buffer.from(given)
  return bytes.length === own.length && timingSafeEqual(Buffer.from(own), bytes)
}
