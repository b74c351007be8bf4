/** A bad S3 request does not affect others: seeded corruption of signatures, chunked bodies and whole requests. */
import test from 'brittle'
import { once } from 'node:events'
import { connect } from 'node:net'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { authorize, ChunkSigner } from '../../lib/gateway/s3/authorize.js'
import { bodyOf } from '../../lib/gateway/s3/body.js'
import { S3Error } from '../../lib/gateway/s3/errors.js'
import { Hashers } from '../../lib/gateway/s3/hashers.js'
import { queryOf } from '../../lib/gateway/s3/query.js'
import type { Token } from '../../lib/gateway/tokens.js'
import { sha256, sign } from '../../lib/util/sigv4.js'
import { namesIn } from '../helpers/http.js'
import { presigned, s3Node, signed, textsOf } from '../helpers/s3-gateway.js'
import { random } from '../helpers/tree.js'

const ODD = [
  '',
  '%',
  '%00',
  '%ff',
  '\r\n',
  ';',
  ',',
  '=',
  '&',
  '/',
  ' ',
  '-1',
  '0',
  'f'.repeat(13),
  '\xff',
  '__proto__',
  '9'.repeat(30),
  'a'.repeat(3000),
]

interface Dice {
  below(limit: number): number
  pick<T>(all: readonly T[]): T
  damage(text: string): string
}

function dice(seed: number): Dice {
  const next = random(seed)
  const below = (limit: number): number => Math.floor(next() * limit)
  const pick = <T>(all: readonly T[]): T => all[below(all.length)]
  const damage = (text: string): string => {
    const at = below(text.length + 1)
    return text.slice(0, at) + (below(8) === 0 ? '' : pick(ODD) + text.slice(at + below(4)))
  }
  return { below, pick, damage }
}

test('a damaged signature is refused with an S3 error, and never authorizes another request', (t) => {
  const { pick, damage } = dice(1)
  const keys = { accessKeyId: 'id', secretAccessKey: 'secret' }
  const tokens = { findS3: (id: string) => (id === 'id' ? { token: {} as Token, ...keys } : undefined) }
  const nowMs = Date.UTC(2030, 0)
  const given = { host: 'h', 'x-amz-meta-a': 'b' }
  const good = [
    { url: '/b/k?a=1', headers: signed('GET', '/b/k?a=1', given, sha256(''), keys, nowMs) },
    { url: presigned('GET', 'http://h', '/b/k?a=1', keys, nowMs).slice('http://h'.length), headers: { host: 'h' } },
  ]
  const wrong: unknown[] = []
  for (let n = 0; n < 3000; n++) {
    const base = pick(good)
    const headers: Record<string, string> = { ...base.headers }
    const part = pick(['url', 'url', ...Object.keys(headers)])
    const url = part === 'url' ? damage(base.url) : base.url
    if (part !== 'url') headers[part] = damage(headers[part])
    try {
      const fields = queryOf(url)
      const { address } = authorize({ method: 'GET', url, headers, fields }, tokens, nowMs)
      const isSame = address.path === '/b/k' && fields.get('a') === '1' && address.host.trim() === 'h'
      if (!isSame || (headers['x-amz-meta-a'] ?? 'b').trim() !== 'b') wrong.push({ url, headers })
    } catch (error) {
      if (!(error instanceof S3Error)) wrong.push(error)
    }
  }
  t.alike(wrong, [])
})

test('a chunked body gives its content however it is cut, and a damaged one an S3 error', async (t) => {
  const { below, damage } = dice(2)
  const key = Buffer.alloc(32)
  const wrong: unknown[] = []
  for (let n = 0; n < 1500; n++) {
    const chunks = Array.from({ length: below(4) }, (_, i) => `${i}\r\n`.repeat(1 + below(20)))
    const content = chunks.join('')
    const isSigned = n % 2 === 0
    let last = 'seed'
    const framed = [...chunks, '']
      .map((chunk) => {
        last = sign(key, ['AWS4-HMAC-SHA256-PAYLOAD', 'time', 'scope', last, sha256(''), sha256(chunk)])
        return `${chunk.length.toString(16)}${isSigned ? `;chunk-signature=${last}` : ''}\r\n${chunk && `${chunk}\r\n`}`
      })
      .join('')
    const trailer = `x-amz-checksum-sha256:${Buffer.from(sha256(content), 'hex').toString('base64')}\r\n`
    const whole = `${framed}${isSigned ? '' : trailer}\r\n`
    const isDamaged = n % 5 !== 0
    const bytes = Buffer.from(isDamaged ? damage(whole) : whole, 'latin1')
    const step = 1 + below(100)
    const pieces: Buffer[] = []
    for (let at = 0; at < bytes.length; at += step) pieces.push(bytes.subarray(at, at + step))
    try {
      const body = bodyOf(Readable.from(pieces), isSigned ? {} : { 'x-amz-trailer': 'x-amz-checksum-sha256' }, {
        payload: isSigned ? 'STREAMING-AWS4-HMAC-SHA256-PAYLOAD' : 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
        chunks: new ChunkSigner(key, 'time', 'scope', 'seed'),
      })
      let got = ''
      for await (const part of body.stream) got += part.toString('latin1')
      const hashers = new Hashers(body.algorithms)
      hashers.update(Buffer.from(got, 'latin1'))
      body.check(got.length, hashers.digest())
      if (got !== content) wrong.push(bytes.toString('latin1'))
    } catch (error) {
      if (!isDamaged || !(error instanceof S3Error)) wrong.push(error)
    }
  }
  t.alike(wrong, [])
})

test('signed requests with odd parameters, headers and bodies cause no fault', async (t) => {
  const { below, pick, damage } = dice(3)
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/source', { body: 'source' })
  const [id] = textsOf(await node.ok('POST', '/bucket/key?uploads'), 'UploadId')
  const source = { 'x-amz-copy-source': '/bucket/source' }
  const part = `/bucket/key?uploadId=${id}&partNumber=1`
  const requests: [method: string, url: string, headers: Record<string, string>, body?: string][] = [
    ['GET', '/?max-buckets=1&continuation-token=YQ', { origin: 'https://a.example' }],
    ['GET', '/bucket?list-type=2&max-keys=1&delimiter=/&encoding-type=url', {}],
    ['GET', '/bucket?uploads&max-uploads=1&key-marker=a', {}],
    ['GET', '/bucket/source?partNumber=1&response-content-type=a/b', { 'if-modified-since': 'Sat, 1 Jan 2000' }],
    ['GET', '/bucket/source', { range: 'bytes=1-2', 'if-match': '*' }],
    ['GET', '/bucket/source?attributes', { 'x-amz-object-attributes': 'ETag,ObjectParts', 'x-amz-max-parts': '1' }],
    ['PUT', '/bucket/a/b?x-amz-meta-a=b', { 'content-type': 'a/b', 'x-amz-sdk-checksum-algorithm': 'CRC32' }, 'x'],
    ['PUT', '/bucket/copy', { ...source, 'x-amz-checksum-algorithm': 'SHA1' }],
    ['PUT', part, { ...source, 'x-amz-copy-source-range': 'bytes=0-1' }],
    [
      'PUT',
      '/bucket?cors',
      {},
      '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin>' +
        '<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>',
    ],
    ['POST', '/bucket?delete', {}, '<Delete><Object><Key>a/b</Key><Size>1</Size></Object></Delete>'],
    [
      'POST',
      `/bucket/key?uploadId=${id}`,
      { 'x-amz-checksum-crc32': 'AAAAAA==' },
      '<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>a</ETag></Part></CompleteMultipartUpload>',
    ],
  ]
  const failed: string[] = []
  for (let n = 0; n < 360; n++) {
    const [method, url, given, body = ''] = requests[n % requests.length]
    const what = pick(['url', ...Object.keys(given), ...(body ? ['body'] : [])])
    const path = what === 'url' ? `/${damage(url.slice(1)).replace(/[^!-~]/g, () => `%${10 + below(80)}`)}` : url
    const headers = what in given ? { ...given, [what]: damage(given[what]).replace(/[\r\n]/g, '') } : given
    const { status } = await node.s3(method, path, { headers, body: what === 'body' ? damage(body) : body })
    if (status >= 500 && status !== 501) failed.push(`${method} ${path}`)
  }
  t.alike([failed, node.faults], [[], []])
})

test('a cancelled upload releases its file, its folders and its key', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const { files } = node.drive
  const open = files.open.bind(files)
  const opened: number[] = []
  files.open = (inode, isWriting) => {
    opened.push(inode.ino)
    return open(inode, isWriting)
  }
  const { address } = node.server
  const given = { host: address, 'content-length': '9000000', 'if-none-match': '*' }
  const headers = signed('PUT', '/bucket/a/b/c', given, 'UNSIGNED-PAYLOAD', node.keys)
  const socket = connect(Number(address.split(':')[1]), '127.0.0.1')
  const lines = ['PUT /bucket/a/b/c HTTP/1.1', ...Object.entries(headers).map((one) => one.join(': '))]
  socket.write(`${lines.join('\r\n')}\r\n\r\n`)
  socket.write(Buffer.alloc(1_000_000))
  while (opened.length === 0) await sleep(5)
  t.alike(textsOf(await node.ok('GET', '/bucket'), 'Key'), [], 'the folders of an upload are no objects')
  await once(socket.destroy(), 'close')
  while ((await namesIn(node, '/bucket')).length > 0 || opened.some((ino) => files.find(ino))) await sleep(5)
  await node.ok('PUT', '/bucket/a/b/c', { body: 'x', headers: { 'if-none-match': '*' } })
  t.alike(node.faults, [])
})
