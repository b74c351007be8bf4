/**
 * S3 request signatures, checked against the examples in the AWS S3 reference: sig-v4-header-based-auth.html,
 * sigv4-streaming.html and sigv4-streaming-trailers.html.
 */
import test from 'brittle'
import { Readable } from 'node:stream'
import { authorize as check, type Asked } from '../../lib/gateway/s3/authorize.js'
import { queryOf } from '../../lib/gateway/s3/query.js'
import { bodyOf } from '../../lib/gateway/s3/body.js'
import { Crc } from '../../lib/gateway/s3/crc.js'
import { S3Error } from '../../lib/gateway/s3/errors.js'
import { Hashers } from '../../lib/gateway/s3/hashers.js'
import type { Token } from '../../lib/gateway/tokens.js'

const authorize = (asked: Omit<Asked, 'fields'>, ...rest: [typeof keys, number]): ReturnType<typeof check> =>
  check({ ...asked, fields: queryOf(asked.url) }, ...rest)
const TIME = '20130524T000000Z'
const nowMs = Date.UTC(2013, 4, 24)
const keys = { findS3: () => ({ token: {} as Token, secretAccessKey: 'wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY' }) }
const authorization = (headers: string, signature: string): string =>
  `AWS4-HMAC-SHA256 Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request,SignedHeaders=${headers},Signature=${signature}`
const codeOf = (f: () => unknown): string | undefined => {
  try {
    f()
  } catch (error) {
    return (error as S3Error).code
  }
  return undefined
}

test('a request is good with the signature that AWS says, and with no other', (t) => {
  const EMPTY = 'e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855'
  const asked = (signature: string): Omit<Asked, 'fields'> => ({
    method: 'GET',
    url: '/test.txt',
    headers: {
      host: 'examplebucket.s3.amazonaws.com',
      range: 'bytes=0-9',
      'x-amz-content-sha256': EMPTY,
      'x-amz-date': TIME,
      authorization: authorization('host;range;x-amz-content-sha256;x-amz-date', signature),
    },
  })
  const good = 'f0e8bdb87c964420e857bd35b5d6ed310bd44f0170aba48dd91039c6036bdb41'
  t.is(authorize(asked(good), keys, nowMs).payload, EMPTY)
  t.is(
    codeOf(() => authorize(asked(good.replace('f0', 'f1')), keys, nowMs)),
    'SignatureDoesNotMatch',
  )
  t.is(
    codeOf(() => authorize(asked(good), keys, nowMs + 16 * 60_000)),
    'RequestTimeTooSkewed',
  )

  const url =
    '/test.txt?X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=AKIAIOSFODNN7EXAMPLE%2F20130524%2Fus-east-1%2Fs3%2Faws4_request&X-Amz-Date=20130524T000000Z&X-Amz-Expires=86400&X-Amz-SignedHeaders=host&X-Amz-Signature=aeeed9bbccd4d02ee5c0109b86d86835f995330da4c265957d157751f604d404'
  const link = { method: 'GET', url, headers: { host: 'examplebucket.s3.amazonaws.com' } }
  t.is(authorize(link, keys, nowMs + 86_400_000).payload, 'UNSIGNED-PAYLOAD')
  t.is(
    codeOf(() => authorize(link, keys, nowMs + 86_400_001)),
    'AccessDenied',
  )
  t.is(
    codeOf(() => authorize({ ...link, method: 'PUT' }, keys, nowMs)),
    'SignatureDoesNotMatch',
  )
  t.is(
    codeOf(() =>
      authorize({ ...link, headers: { ...link.headers, 'x-amz-copy-source': '/other/secret' } }, keys, nowMs),
    ),
    'AccessDenied',
    'who has the address adds nothing to it',
  )
})

/** Receives the body from the AWS example, which is 66,560 times `a`. */
async function receive(
  kind: string,
  names: string,
  seed: string,
  signatures: readonly string[],
  trailer = '',
): Promise<string> {
  const asked = {
    method: 'PUT',
    url: '/examplebucket/chunkObject.txt',
    headers: {
      host: 's3.amazonaws.com',
      'x-amz-date': TIME,
      'x-amz-storage-class': 'REDUCED_REDUNDANCY',
      'x-amz-content-sha256': kind,
      'content-encoding': 'aws-chunked',
      'x-amz-decoded-content-length': '66560',
      'content-length': '66824',
      ...(trailer && { 'x-amz-trailer': 'x-amz-checksum-crc32c' }),
      authorization: authorization(names, seed),
    },
  }
  const [first, second, last] = signatures
  const whole = Buffer.from(
    `10000;chunk-signature=${first}\r\n${'a'.repeat(65_536)}\r\n400;chunk-signature=${second}\r\n${'a'.repeat(1024)}\r\n0;chunk-signature=${last}\r\n${trailer || '\r\n'}`,
  )
  // The pieces do not line up with the chunks.
  const pieces = Array.from({ length: Math.ceil(whole.length / 997) }, (_, i) => whole.subarray(i * 997, (i + 1) * 997))
  const body = bodyOf(Readable.from(pieces), asked.headers, authorize(asked, keys, nowMs))
  const hashers = new Hashers(body.algorithms)
  let size = 0
  for await (const part of body.stream) {
    hashers.update(part)
    size += part.length
  }
  return `${size} ${body.check(size, hashers.digest())?.value}`
}

const NAMES = 'content-encoding;host;x-amz-content-sha256;x-amz-date;x-amz-decoded-content-length;x-amz-storage-class'
const CHUNKS = [
  'ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648',
  '0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497',
  'b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9',
]

test('chunks of a body are signed one upon the other', async (t) => {
  const names = NAMES.replace('host', 'content-length;host')
  const seed = '4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9'
  t.is(await receive('STREAMING-AWS4-HMAC-SHA256-PAYLOAD', names, seed, CHUNKS), '66560 undefined')
  await t.exception(
    receive('STREAMING-AWS4-HMAC-SHA256-PAYLOAD', names, seed, [CHUNKS[0], CHUNKS[0], CHUNKS[2]]),
    /signature of a chunk/,
  )
})

test('a checksum behind the body is signed, too, and checked', async (t) => {
  const chunks = [
    'b474d8862b1487a5145d686f57f013e54db672cee1c953b3010fb58501ef5aa2',
    '1c1344b170168f8e65b41376b44b20fe354e373826ccbbe2c1d40a8cae51e5c7',
    '2ca2aba2005185cf7159c6277faf83795951dd77a3a99e6e65d5c9f85863f992',
  ]
  const trailer =
    'x-amz-checksum-crc32c:sOO8/Q==\r\nx-amz-trailer-signature:d81f82fc3505edab99d459891051a732e8730629a2e4a59689829ca17fe2e435\r\n\r\n'
  const seed = '106e2a8a18243abcf37539882f36619c00e2dfc72633413f02d3b74544bfeb8e'
  const get = (behind: string): Promise<string> =>
    receive('STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER', `${NAMES};x-amz-trailer`, seed, chunks, behind)
  t.is(await get(trailer), '66560 sOO8/Q==')
  await t.exception(get(trailer.replace('sOO8', 'sOO9')), /signature/)
  await t.exception(get('\r\n'), /signature/)
})

test('CRC-32 is the same where node:zlib has none', (t) => {
  for (const text of ['', '123456789', 'x'.repeat(100_003)]) {
    const crc = new Crc('crc32')
    crc.update(Buffer.from(text))
    const hashers = new Hashers(['crc32'])
    hashers.update(Buffer.from(text))
    t.alike(crc.digest(), hashers.digest().crc32)
  }
})
