/**
 * AWS Signature Version 4, for signing and verifying S3 requests:
 * https://docs.aws.amazon.com/AmazonS3/latest/API/sig-v4-header-based-auth.html
 */
import { createHash, createHmac } from 'node:crypto'
import { percentDecode, percentEncode } from './percent.js'

export const ALGORITHM = 'AWS4-HMAC-SHA256'

/** The scope of a signing key. `date` is YYYYMMDD. */
export interface SigningScope {
  date: string
  region: string
  service: string
}

export interface Signable {
  method: string
  /** Percent-encoded. */
  path: string
  /** The URL's query string, without the question mark and without X-Amz-Signature. */
  query: string
  /** The signed headers, with lowercase names. */
  headers: readonly (readonly [name: string, value: string])[]
  /** SHA-256 of the body in hex, or a placeholder such as UNSIGNED-PAYLOAD. */
  payload: string
}

export function scopeText({ date, region, service }: SigningScope): string {
  return `${date}/${region}/${service}/aws4_request`
}

export function signingKey(secret: string, { date, region, service }: SigningScope): Buffer {
  return [date, region, service, 'aws4_request'].reduce<Buffer>(
    (key, part) => hmac(key, part),
    Buffer.from(`AWS4${secret}`),
  )
}

/** YYYYMMDDTHHMMSSZ. */
export function timeText(ms: number): string {
  return new Date(ms).toISOString().replace(/[-:]|\.\d+/g, '')
}

/** Returns the signature in hex. `time` is in the format of `timeText`. */
export function signatureOf(key: Buffer, time: string, scope: SigningScope, request: Signable): string {
  return sign(key, [ALGORITHM, time, scopeText(scope), sha256(canonicalRequest(request))])
}

export function sign(key: Buffer, lines: readonly string[]): string {
  return hmac(key, lines.join('\n')).toString('hex')
}

export function sha256(data: string | Buffer): string {
  return createHash('sha256').update(data).digest('hex')
}

export function canonicalRequest({ method, path, query, headers, payload }: Signable): string {
  const sorted = headers
    .map(([name, value]) => [name, value.trim().replace(/ +/g, ' ')] as const)
    .sort(([a], [b]) => (a < b ? -1 : 1))
  return [
    method,
    recoded(path, true),
    canonicalQuery(query),
    ...sorted.map(([name, value]) => `${name}:${value}`),
    '',
    sorted.map(([name]) => name).join(';'),
    payload,
  ].join('\n')
}

function canonicalQuery(query: string): string {
  const pairs = query
    .split('&')
    .filter((pair) => pair !== '')
    .map((pair) => {
      const at = pair.indexOf('=')
      const [name, value] = at < 0 ? [pair, ''] : [pair.slice(0, at), pair.slice(at + 1)]
      return [recoded(name.replaceAll('+', ' ')), recoded(value.replaceAll('+', ' '))] as const
    })
  return pairs
    .sort(([a, x], [b, y]) => (a === b ? (x < y ? -1 : 1) : a < b ? -1 : 1))
    .map(([name, value]) => `${name}=${value}`)
    .join('&')
}

/** Normalizes percent-encoding, because clients may encode other characters in the URL than in the signature. */
function recoded(text: string, keepsSlash = false): string {
  return percentEncode(percentDecode(text) ?? Buffer.from(text), keepsSlash)
}

function hmac(key: Buffer, data: string): Buffer {
  return createHmac('sha256', key).update(data).digest()
}
