/**
 * Stores objects in a bucket of any S3-compatible provider. Segments are small enough for a single PUT, which providers
 * apply atomically. So an interrupted upload leaves nothing behind, unlike a multipart upload. Some providers lack
 * conditional requests, batch deletes and the newer checksums. The first two are therefore not used, and the checksums
 * only where the ETag is not an MD5.
 */
import { createHash } from 'node:crypto'
import { isIP } from 'node:net'
import { AwsV4Signer } from 'aws4fetch'
import { turn } from '../../clock.js'
import { fail } from '../../errors.js'
import { AccessKeys, awsCredentials } from './aws-credentials.js'
import {
  BackendError,
  faultOf,
  type Backend,
  type BackendModule,
  type Credentials,
  type Pace,
  type StoredObject,
} from './backend.js'
import { streamOf, type Body } from './body.js'
import { HttpSender, MAX_ANSWER_BYTES, type Answer } from './http-sender.js'
import { errorIn, failure, faultIn, isWebPage, rangeIn, valueOf } from './s3-answers.js'

export interface S3Place {
  bucket: string
  /** Without leading or trailing slashes; may be empty. */
  prefix: string
  /** Defaults to Amazon's. */
  endpoint?: string | undefined
  region?: string | undefined
  /** 'virtual': the bucket is part of the host name. 'path': it is part of the path. */
  addressing?: string | undefined
}

/** Maximum attempts of a request, which is sent again after a redirect, or with a corrected region, time or key. */
const MAX_SIGNED = 5
const EMPTY_SHA256 = createHash('sha256').digest('hex')
/** An upload that the provider did not confirm is read back in parts of this size. */
const READ_BACK_BYTES = 16 << 20

const DEFAULT_REGION = 'us-east-1'
/** Characters that need no escaping in URLs, XML or signatures. */
const PLAIN = /^[A-Za-z0-9_./-]*$/
const SETTINGS = ['endpoint', 'region', 'addressing']

const VERSIONED =
  'This bucket has versioning enabled, so objects that dfs deletes are kept and billed. ' +
  'Add a lifecycle rule that deletes noncurrent versions.'

/**
 * Parses s3://BUCKET/PREFIX?endpoint=https://...&region=..., and throws USAGE for anything else. `defaults` supplies
 * the settings that the address omits.
 */
export function parseS3(address: URL, defaults: Partial<Credentials> = {}): S3Place {
  const { hostname: bucket, searchParams } = address
  const prefix = address.pathname.replace(/^\/+|\/+$/g, '')
  const usage = (why: string) =>
    fail('USAGE', `${why}; write an S3 back end as s3://BUCKET/PREFIX?endpoint=URL&region=NAME`)
  if (!/^[A-Za-z0-9_.-]{1,255}$/.test(bucket)) throw usage('the bucket name is missing or contains invalid characters')
  if (!PLAIN.test(prefix) || prefix.length > 500)
    throw usage('the prefix can have at most 500 characters, using only letters, digits and _ . / -')
  if (address.username || address.password) throw usage('the address must not contain access keys')
  for (const key of searchParams.keys()) if (!SETTINGS.includes(key)) throw usage(`unknown parameter '${key}'`)
  const [given, region, addressing] = SETTINGS.map((key) => searchParams.get(key) ?? defaults[key])
  const endpoint = given?.replace(/\/+$/, '')
  const isServer =
    endpoint === undefined || (/^https?:\/\/[^/?#@]+(\/[^?#]*)?$/.test(endpoint) && URL.canParse(endpoint))
  if (!isServer) throw usage('the endpoint must be the URL of a server, such as https://s3.example.com')
  if (![undefined, 'auto', 'path', 'virtual'].includes(addressing))
    throw usage('addressing must be virtual, path or auto')
  return { bucket, prefix, endpoint, region, ...(addressing !== undefined && { addressing }) }
}

interface Upload extends Body {
  md5: Buffer
  sha256: Buffer
}

/** `maxBytes` limits the response body. */
interface Request {
  key?: string
  query?: Record<string, string>
  headers?: Record<string, string>
  file?: Upload
  maxBytes?: number
}

export class S3Backend implements Backend {
  readonly usesPace = true
  notice: string | undefined
  readonly #place: S3Place
  readonly #keys: AccessKeys
  readonly #http: HttpSender
  readonly #signingKeys = new Map<string, ArrayBuffer>()
  #region: string
  /** The provider's clock minus ours. */
  #skewMs = 0
  /** Set if the bucket's encryption, such as SSE-KMS, produces ETags that are not an MD5. */
  #sendsChecksum = false

  constructor(place: S3Place, credentials: Credentials) {
    this.#place = place
    this.#keys = new AccessKeys(credentials)
    this.#http = new HttpSender(credentials)
    this.#region = place.region ?? DEFAULT_REGION
  }

  /** Creates the bucket, unless this account already owns it. */
  async makeBucket(signal: AbortSignal): Promise<void> {
    const answer = await this.#send('PUT', {}, signal)
    if (answer.status !== 200 && errorIn(answer, 'Code') !== 'BucketAlreadyOwnedByYou')
      throw failure(answer, 'creating a bucket')
  }

  put(name: string, path: string, bytes: number, signal: AbortSignal, pace?: Pace): Promise<void> {
    return this.#put(name, { source: path, bytes, pace }, signal)
  }

  putBytes(name: string, bytes: Buffer, signal: AbortSignal, pace?: Pace): Promise<void> {
    return this.#put(name, { source: bytes, bytes: bytes.length, pace }, signal)
  }

  async #put(name: string, body: Body, signal: AbortSignal): Promise<void> {
    const file = await uploadOf(body, signal)
    const checksum = file.sha256.toString('base64')
    // A bucket with Object Lock requires Content-MD5 or a checksum.
    const headers = {
      'content-type': 'application/octet-stream',
      'content-md5': file.md5.toString('base64'),
      ...(this.#sendsChecksum && { 'x-amz-checksum-sha256': checksum }),
    }
    const answer = await this.#send('PUT', { key: name, headers, file }, signal)
    if (answer.status !== 200 || errorIn(answer, 'Code') || isWebPage(answer))
      throw failure(answer, 'storing an object')
    const { etag, 'x-amz-checksum-sha256': echoed } = answer.headers
    if (etag?.replaceAll('"', '').toLowerCase() === file.md5.toString('hex') || echoed === checksum) return
    this.#sendsChecksum ||= String(answer.headers['x-amz-server-side-encryption']).startsWith('aws:kms')
    await this.#readBack(name, file, signal)
  }

  /** Rejects unless the provider has exactly this object. */
  async #readBack(name: string, { bytes, sha256, pace }: Upload, signal: AbortSignal): Promise<void> {
    const hash = createHash('sha256')
    try {
      for (let at = 0; at < bytes; at += READ_BACK_BYTES) {
        const length = Math.min(READ_BACK_BYTES, bytes - at)
        await pace?.receive(length)
        hash.update(await this.read(name, at, length, signal))
      }
    } catch (error) {
      if (faultOf(error) !== 'missing') throw error
    }
    if (!hash.digest().equals(sha256))
      throw new BackendError(
        'temporary',
        'storing an object: the provider returned HTTP 200, but does not have the object',
      )
  }

  async read(name: string, offset: number, length: number, signal: AbortSignal): Promise<Buffer> {
    const headers = { range: `bytes=${offset}-${offset + length - 1}` }
    const answer = await this.#send(
      'GET',
      { key: name, headers, maxBytes: Math.max(MAX_ANSWER_BYTES, offset + length) },
      signal,
    )
    return rangeIn(answer, name, offset, length)
  }

  async *list(prefix: string, signal: AbortSignal): AsyncGenerator<StoredObject> {
    const base = this.#place.prefix && `${this.#place.prefix}/`
    const asked = new Set<string>()
    for (let next: Record<string, string> = {}; ;) {
      if (asked.has(JSON.stringify(next)))
        throw new BackendError('refused', 'listing objects: the provider keeps returning the same page')
      asked.add(JSON.stringify(next))
      const answer = await this.#send('GET', { query: { 'list-type': '2', prefix: base + prefix, ...next } }, signal)
      let last = ''
      if (answer.status === 200 && answer.isCut)
        throw new BackendError('refused', 'listing objects: the response is too large')
      const xml = answer.body.toString()
      if (answer.status !== 200 || !xml.includes('<ListBucketResult')) throw failure(answer, 'listing objects')
      for (const [, entry] of xml.matchAll(/<Contents>(.*?)<\/Contents>/gs)) {
        const key = valueOf(entry, 'Key')
        last = key ?? last
        if (key?.startsWith(base + prefix))
          yield { name: key.slice(base.length), bytes: Number(valueOf(entry, 'Size')) }
      }
      if (valueOf(xml, 'IsTruncated') !== 'true') return
      const token = valueOf(xml, 'NextContinuationToken')
      // A provider that supports only version 1 of the request returns no token.
      next = token ? { 'continuation-token': token } : { marker: last, 'start-after': last }
    }
  }

  async remove(name: string, signal: AbortSignal): Promise<void> {
    const answer = await this.#send('DELETE', { key: name }, signal)
    const isDone = answer.status < 300 && !errorIn(answer, 'Code') && !isWebPage(answer)
    if (!isDone && faultIn(answer) !== 'missing') throw failure(answer, 'removing an object')
    // A version id proves nothing: Cloudflare R2 and Garage send one, and keep no versions.
    if (answer.headers['x-amz-delete-marker'] === 'true') this.notice = VERSIONED
  }

  async close(): Promise<void> {
    this.#http.close()
  }

  #url({ key, query = {} }: Request): URL {
    const { bucket, prefix, endpoint, addressing = 'auto' } = this.#place
    const domain = this.#region.startsWith('cn-') ? 'amazonaws.com.cn' : 'amazonaws.com'
    const url = new URL(endpoint ?? `https://s3.${this.#region}.${domain}`)
    // A certificate for *.s3... does not cover a bucket with dots, and an IP address has no subdomains.
    const isVirtual =
      addressing === 'auto'
        ? endpoint === undefined && !bucket.includes('.')
        : addressing === 'virtual' && isIP(url.hostname.replace(/^\[|\]$/g, '')) === 0
    if (isVirtual) url.hostname = `${bucket}.${url.hostname}`
    const parts = [url.pathname.slice(1), isVirtual ? '' : bucket, ...(key === undefined ? [] : [prefix, key])]
    url.pathname = parts.filter((part) => part !== '').join('/')
    for (const [name, value] of Object.entries(query)) url.searchParams.set(name, value)
    return url
  }

  async #send(method: string, request: Request, signal: AbortSignal): Promise<Answer> {
    const { file, maxBytes } = request
    const headers = { ...request.headers, 'x-amz-content-sha256': file?.sha256.toString('hex') ?? EMPTY_SHA256 }
    let redirected: URL | undefined
    for (let signed = 1; ; signed++) {
      const [url, region] = [redirected ?? this.#url(request), this.#region]
      const keys = await this.#keys.current()
      const datetime = new Date(Date.now() + this.#skewMs).toISOString().replace(/[:-]|\.\d{3}/g, '')
      const signer = new AwsV4Signer({
        ...keys,
        method,
        url: url.href,
        service: 's3',
        region,
        cache: this.#signingKeys,
        datetime,
        headers,
      })
      const answer = await this.#http.send(
        url,
        method,
        Object.fromEntries((await signer.sign()).headers),
        file,
        signal,
        maxBytes,
      )
      if (answer.status < 300 || signed === MAX_SIGNED) return answer
      const isCorrected = this.#learns(answer, region)
      const next = redirectOf(answer, url)
      redirected = next ?? redirected
      if (!isCorrected && !next && !(faultIn(answer) === 'denied' && (await this.#keys.replace(keys)))) return answer
    }
  }

  /**
   * Adopts the region or time that an error response names, and returns whether it did. `signedFor` is the region that
   * the request was signed for.
   */
  #learns(answer: Answer, signedFor: string): boolean {
    const region = answer.headers['x-amz-bucket-region'] ?? errorIn(answer, 'Region')
    if (
      typeof region === 'string' &&
      region !== signedFor &&
      /^[a-z0-9-]{1,40}$/.test(region) &&
      [301, 307, 400].includes(answer.status)
    ) {
      this.#region = region
      return true
    }
    const date = Date.parse(answer.headers.date ?? '')
    if (errorIn(answer, 'Code') !== 'RequestTimeTooSkewed' || Number.isNaN(date)) return false
    this.#skewMs = date - Date.now()
    return true
  }
}

/** The target of a redirect. Never follows HTTPS to HTTP, since the request may carry a session token. */
function redirectOf({ status, headers: { location } }: Answer, from: URL): URL | undefined {
  if (![301, 302, 307, 308].includes(status) || !location || !URL.canParse(location, from.href)) return undefined
  const to = new URL(location, from)
  return to.protocol === 'https:' || to.protocol === from.protocol ? to : undefined
}

async function uploadOf(body: Body, signal: AbortSignal): Promise<Upload> {
  const [md5, sha256] = [createHash('md5'), createHash('sha256')]
  for await (const part of streamOf(body) as AsyncIterable<Buffer>) {
    md5.update(part)
    sha256.update(part)
    await turn()
    signal.throwIfAborted()
  }
  return { ...body, md5: md5.digest(), sha256: sha256.digest() }
}

export const module: BackendModule = {
  credentials: (_address, environment) => awsCredentials(environment),
  async open(address, credentials) {
    return new S3Backend(parseS3(address, credentials), credentials)
  },
}
