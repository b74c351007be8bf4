/**
 * Decodes the body of an upload: plain, or in signed or unsigned chunks, with checksums in headers or trailers. Its
 * size and checksums are verified at the end.
 * https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html and sigv4-streaming-trailers.html
 */
import { createHash } from 'node:crypto'
import type { IncomingHttpHeaders } from 'node:http'
import { UNSIGNED, type ChunkSigner, type Signed } from './authorize.js'
import { algorithmIn, type StoredChecksum } from './checksums.js'
import { S3Error } from './errors.js'
import { CHECKSUMS, type Algorithm, type Checksum, type Sums } from './hashers.js'

export interface Body {
  stream: AsyncIterable<Buffer>
  /** The size in bytes, or undefined if the client did not announce it. */
  size: number | undefined
  /** The checksums that must be computed for `check`. */
  algorithms: Algorithm[]
  /** Throws unless the body matches the announced size and checksums. Returns the checksum to store with it. */
  check(size: number, sums: Sums): StoredChecksum | undefined
}

/** Limits the line before each chunk, which holds a size and a signature. */
const MAX_LINE_BYTES = 1024
const MAX_TRAILER_LINES = 16
const CRLF = Buffer.from('\r\n')
const HEADERS = Object.fromEntries(CHECKSUMS.map((name) => [name, `x-amz-checksum-${name}`]))
const HEX = /^[0-9a-f]{64}$/

/**
 * Each buffer from `stream` is valid only until the next is requested, and the same goes for the returned body. `kept`
 * is the algorithm of the checksum to store; by default it is the one that the client names.
 */
export function bodyOf(
  stream: AsyncIterable<Buffer>,
  headers: IncomingHttpHeaders,
  { payload, chunks }: Pick<Signed, 'payload' | 'chunks'>,
  kept?: Checksum,
): Body {
  const isChunked = payload.startsWith('STREAMING-')
  const isSigned = payload.startsWith('STREAMING-AWS4-HMAC-SHA256-PAYLOAD')
  if (isChunked && !isSigned && payload !== 'STREAMING-UNSIGNED-PAYLOAD-TRAILER')
    throw new S3Error('NotImplemented', `the payload type ${payload} is not supported`)
  if (!isChunked && payload !== UNSIGNED && !HEX.test(payload))
    throw new S3Error(
      'InvalidArgument',
      'x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-..., or a SHA-256 in hex',
    )
  const said = new Map<Checksum, string>()
  for (const name of CHECKSUMS) {
    const value = headers[HEADERS[name]]
    if (value !== undefined) said.set(name, String(value).trim())
  }
  const trailing = trailersIn(headers, payload)
  const onTrailer = (name: string, value: string): void => {
    const checksum = trailing.find((one) => name === HEADERS[one])
    if (!checksum) throw new S3Error('InvalidRequest', 'the body has a trailer that is not declared in x-amz-trailer')
    if ((said.get(checksum) ?? value) !== value) throw new S3Error('BadDigest', `${name} has two different values`)
    said.set(checksum, value)
  }
  const named = [
    kept,
    ...said.keys(),
    ...trailing,
    algorithmIn(headers, 'x-amz-sdk-checksum-algorithm'),
    algorithmIn(headers, 'x-amz-checksum-algorithm'),
  ].filter((one) => one !== undefined)
  const algorithms = new Set<Algorithm>(['md5', ...named])
  if (HEX.test(payload)) algorithms.add('sha256')
  const md5 = md5In(headers)
  const length = headers[isChunked ? 'x-amz-decoded-content-length' : 'content-length']
  const size = length === undefined ? undefined : Number(length)
  if (size !== undefined && !(Number.isSafeInteger(size) && size >= 0))
    throw new S3Error('InvalidArgument', 'the content length is not a valid number')
  const hasTrailer = payload.endsWith('-TRAILER')
  return {
    stream: isChunked ? chunked(stream, isSigned ? chunks : undefined, hasTrailer ? onTrailer : undefined) : stream,
    size,
    algorithms: [...algorithms],
    check(got, sums) {
      if (size !== undefined && got !== size)
        throw new S3Error('IncompleteBody', `expected ${size} bytes, but received ${got}`)
      if (HEX.test(payload) && sums.sha256!.toString('hex') !== payload)
        throw new S3Error('XAmzContentSHA256Mismatch', 'the body does not match x-amz-content-sha256', {
          ClientComputedContentSHA256: payload,
          S3ComputedContentSHA256: sums.sha256!.toString('hex'),
        })
      if (md5 && !sums.md5!.equals(md5))
        throw new S3Error('BadDigest', 'the Content-MD5 you specified did not match what we received')
      const missing = trailing.find((one) => !said.has(one))
      if (missing) throw new S3Error('IncompleteBody', `the body ended without the trailer ${HEADERS[missing]}`)
      for (const [name, value] of said) {
        const found = sums[name]!.toString('base64')
        if (found === value) continue
        throw new S3Error('BadDigest', `the ${name.toUpperCase()} you specified did not match the calculated ${found}`)
      }
      return named.length > 0 ? { algorithm: named[0], value: sums[named[0]]!.toString('base64') } : undefined
    },
  }
}

/** The checksums that x-amz-trailer announces. */
function trailersIn(headers: IncomingHttpHeaders, payload: string): Checksum[] {
  const names = headers['x-amz-trailer']
  if (!names) return []
  if (!payload.endsWith('-TRAILER')) {
    throw new S3Error('InvalidRequest', 'x-amz-trailer requires an x-amz-content-sha256 that ends with -TRAILER')
  }
  return String(names)
    .toLowerCase()
    .split(',')
    .map((name) => {
      const checksum = CHECKSUMS.find((one) => name.trim() === HEADERS[one])
      if (!checksum) throw new S3Error('NotImplemented', `the trailer ${name} is not supported`)
      return checksum
    })
}

function md5In(headers: IncomingHttpHeaders): Buffer | undefined {
  const text = headers['content-md5']
  if (text === undefined) return undefined
  const md5 = Buffer.from(String(text), 'base64')
  if (md5.length !== 16) throw new S3Error('InvalidDigest', 'the Content-MD5 you specified is not valid')
  return md5
}

/**
 * Yields the data between the `SIZE;chunk-signature=...` lines. `onTrailer` receives the fields after the last chunk.
 */
async function* chunked(
  stream: AsyncIterable<Buffer>,
  signer: ChunkSigner | undefined,
  onTrailer?: (name: string, value: string) => void,
): AsyncGenerator<Buffer> {
  const input = new Input(stream)
  for (;;) {
    const match = /^([0-9a-f]{1,12})(?:;chunk-signature=([0-9a-f]{64}))?$/i.exec(await input.line())
    if (!match || (signer && match[2] === undefined))
      throw new S3Error('IncompleteBody', 'the body does not use the chunked encoding declared in x-amz-content-sha256')
    const size = parseInt(match[1], 16)
    const hash = signer && createHash('sha256')
    for (let left = size; left > 0;) {
      const part = await input.take(left)
      hash?.update(part)
      left -= part.length
      yield part
    }
    if (hash) signer.check(hash.digest('hex'), match[2])
    if (size === 0) break
    if ((await input.line()) !== '')
      throw new S3Error('IncompleteBody', 'a chunk of the body is longer than its declared size')
  }
  let signed = ''
  let signature: string | undefined
  for (let n = 0; onTrailer && n < MAX_TRAILER_LINES; n++) {
    const line = await input.line(true)
    if (line === undefined) break
    // Some clients send an empty line after the last chunk, and some do not.
    if (line.trim() === '') continue
    const [name, value = ''] = line.split(/:(.*)/s)
    if (name.toLowerCase() === 'x-amz-trailer-signature') signature = value.trim()
    else {
      signed += `${name.toLowerCase()}:${value.trim()}\n`
      onTrailer(name.toLowerCase(), value.trim())
    }
  }
  if (signer && onTrailer) signer.checkTrailer(createHash('sha256').update(signed).digest('hex'), signature ?? '')
  await input.drain()
}

class Input {
  readonly #parts: AsyncIterator<Buffer, undefined>
  #rest: Buffer = Buffer.alloc(0)

  constructor(stream: AsyncIterable<Buffer>) {
    this.#parts = stream[Symbol.asyncIterator]() as AsyncIterator<Buffer, undefined>
  }

  /** Returns between 1 and `limit` bytes. */
  async take(limit: number): Promise<Buffer> {
    if (this.#rest.length === 0 && !(await this.#more())) throw ended()
    const part = this.#rest.subarray(0, limit)
    this.#rest = this.#rest.subarray(part.length)
    return part
  }

  /** Returns the next line without its CRLF. With `mayEnd`, returns undefined at the end of the body. */
  async line(): Promise<string>
  async line(mayEnd: true): Promise<string | undefined>
  async line(mayEnd = false): Promise<string | undefined> {
    for (;;) {
      const end = this.#rest.indexOf(CRLF)
      if (end >= 0) {
        const line = this.#rest.toString('latin1', 0, end)
        this.#rest = this.#rest.subarray(end + 2)
        return line
      }
      if (this.#rest.length > MAX_LINE_BYTES)
        throw new S3Error(
          'IncompleteBody',
          'the body does not use the chunked encoding declared in x-amz-content-sha256',
        )
      if (!(await this.#more())) {
        if (mayEnd && this.#rest.length === 0) return undefined
        throw ended()
      }
    }
  }

  /** Only line ends may follow the last chunk and its trailers. */
  async drain(): Promise<void> {
    do {
      if (/[^\r\n]/.test(this.#rest.toString('latin1'))) {
        throw new S3Error('IncompleteBody', 'the body has extra data after its last chunk')
      }
      this.#rest = Buffer.alloc(0)
    } while (await this.#more())
  }

  async #more(): Promise<boolean> {
    const rest = Buffer.from(this.#rest)
    const { done, value } = await this.#parts.next()
    this.#rest = rest
    if (done) return false
    this.#rest = rest.length === 0 ? value : Buffer.concat([rest, value])
    return true
  }
}

function ended(): S3Error {
  return new S3Error('IncompleteBody', 'the body ended before its last chunk')
}
