/** The S3 gateway at the request level: storing, listing and errors. */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import { connect } from 'node:net'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { Drive } from '../../lib/drive.js'
import { revokeToken } from '../../lib/gateway/tokens.js'
import { serveS3 } from '../../lib/gateway/s3/server.js'
import { namesIn } from '../helpers/http.js'
import { keysFor, s3Node, textsOf, type S3Node } from '../helpers/s3-gateway.js'

const md5 = (data: Buffer | string): string => createHash('md5').update(data).digest('hex')
const codeOf = (body: Buffer): string | undefined => textsOf(body.toString(), 'Code')[0]
const keysIn = async (node: S3Node, query = ''): Promise<string[]> =>
  textsOf(await node.ok('GET', `/bucket?list-type=2${query}`), 'Key')

test('an object is a file with its MD5 as ETag, and one that a mount changes has another', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const data = randomBytes(3_000_001)
  const put = await node.s3('PUT', '/bucket/a%20b/%C3%BC.bin', {
    body: data,
    headers: {
      'x-amz-meta-color': 'blue',
      'content-type': 'image/x-own',
      'content-md5': createHash('md5').update(data).digest('base64'),
    },
  })
  t.is(put.status, 200)
  t.is(put.headers.etag, `"${md5(data)}"`)
  t.ok((await readFile(node.drive, '/bucket/a b/ü.bin')).equals(data))
  const got = await node.s3('GET', '/bucket/a%20b/%C3%BC.bin', { headers: { range: 'bytes=5-9' } })
  t.alike(
    [got.status, got.headers['x-amz-meta-color'], got.headers['content-type'], got.body],
    [206, 'blue', 'image/x-own', data.subarray(5, 10)],
  )
  t.is(
    (await node.s3('GET', '/bucket/a%20b/%C3%BC.bin', { headers: { 'if-none-match': `"${md5(data)}"` } })).status,
    304,
  )
  t.is((await node.s3('GET', '/bucket/a%20b/%C3%BC.bin', { headers: { range: 'bytes=9000000-' } })).status, 416)

  await writeFile(node.drive, '/bucket/a b/ü.bin', 'other')
  const { headers } = await node.s3('HEAD', '/bucket/a%20b/%C3%BC.bin')
  t.is(headers['content-length'], '5')
  t.absent(headers.etag!.includes(md5(data)))
  t.is(
    textsOf(await node.ok('GET', '/bucket?list-type=2'), 'ETag')[0]?.replaceAll('&quot;', '"'),
    headers.etag,
    'a listing says the same',
  )
  t.is(codeOf((await node.s3('GET', '/bucket/none')).body), 'NoSuchKey')
  t.is(codeOf((await node.s3('GET', '/none/a')).body), 'NoSuchBucket')
  t.alike(node.faults, [])
})

test('an object is there after a power cut once it is answered, and waits for nothing that is written beside it', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const { files } = node.drive
  const flushAll = files.flushAll.bind(files)
  files.flushAll = () => new Promise(() => {})
  t.teardown(() => {
    files.flushAll = flushAll
  })
  await node.ok('PUT', '/bucket/deep/small', { body: 'content' })
  const cut = join(dirname(node.store), 'cut')
  cpSync(node.store, cut, { recursive: true, filter: (path) => !path.endsWith('lock') })
  const drive = await Drive.open(cut)
  t.teardown(() => drive.close())
  t.is((await readFile(drive, '/bucket/deep/small')).toString(), 'content')
})

test('keys are listed by their bytes, in pages, and with folders as one', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const keys = ['a/1', 'a-b', 'a.txt', 'a/b/2', 'a0', 'Z', 'é', 'a/b.c', 'b/x&<y>/1', 'ﬁ', '𝒳']
  for (const key of keys)
    await node.ok('PUT', `/bucket/${encodeURIComponent(key).replaceAll('%2F', '/')}`, { body: 'x' })
  const sorted = keys
    .map((key) => Buffer.from(key))
    .sort(Buffer.compare)
    .map(String)
  const plain = (all: string[]): string[] =>
    all.map((key) => key.replaceAll('&lt;', '<').replaceAll('&gt;', '>').replaceAll('&amp;', '&'))
  t.alike(plain(await keysIn(node)), sorted)
  t.alike((await keysIn(node, '&encoding-type=url')).map(decodeURIComponent), sorted)
  for (const size of [1, 2, 3]) {
    for (const delimiter of ['', '/']) {
      const whole = await node.ok('GET', `/bucket?list-type=2&delimiter=${delimiter}`)
      const found: string[] = []
      const prefixes: string[] = []
      let marker: string | undefined = ''
      for (let token: string | undefined = ''; token !== undefined;) {
        const page = await node.ok(
          'GET',
          `/bucket?list-type=2&max-keys=${size}&delimiter=${delimiter}${token && `&continuation-token=${token}`}`,
        )
        found.push(...textsOf(page, 'Key'))
        prefixes.push(...textsOf(page, 'Prefix').slice(1))
        token = textsOf(page, 'NextContinuationToken')[0]
      }
      t.alike(
        [found, prefixes],
        [textsOf(whole, 'Key'), textsOf(whole, 'Prefix').slice(1)],
        `${size} a page, delimiter '${delimiter}'`,
      )
      const first: string[] = []
      while (marker !== undefined) {
        const page = await node.ok(
          'GET',
          `/bucket?max-keys=${size}&delimiter=${delimiter}&marker=${encodeURIComponent(marker)}`,
        )
        first.push(...textsOf(page, 'Key'))
        marker = plain(textsOf(page, 'NextMarker'))[0]
      }
      t.alike(first, found, 'version 1 finds the same')
    }
  }
  t.alike(await keysIn(node, '&prefix=a/b&delimiter=/'), ['a/b.c'])
  t.alike(await keysIn(node, '&start-after=a/b.c&prefix=a'), ['a/b/2', 'a0'])
  t.alike(
    textsOf(await node.ok('GET', '/bucket?list-type=2&delimiter=b'), 'Prefix').slice(1),
    ['a-b', 'a/b', 'b'],
    'any delimiter',
  )
  t.is((await node.s3('GET', '/bucket?list-type=2&max-keys=x')).status, 400)
})

test('a folder is listed by a machine so slow that each name takes a turn of the loop', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  for (const key of ['a', 'b']) await node.ok('PUT', `/bucket/${key}`, { body: key })
  const now = performance.now.bind(performance)
  let laterMs = 0
  performance.now = () => now() + (laterMs += 10)
  t.teardown(() => {
    performance.now = now
  })
  t.alike(await keysIn(node), ['a', 'b'])
})

test('folders that S3 made go with their last object, and no others', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  await node.drive.mkdir('/bucket/real/deep', { recursive: true })
  await node.ok('PUT', '/bucket/real/deep/made/too/x', { body: 'x' })
  t.alike(await keysIn(node), ['real/deep/made/too/x'])
  await node.ok('DELETE', '/bucket/real/deep/made/too/x')
  t.alike(await namesIn(node, '/bucket/real/deep'), [])
  t.alike(await keysIn(node), ['real/deep/'], 'an empty folder shows as an object')
  t.is((await node.s3('HEAD', '/bucket/real/deep/')).headers['content-type'], 'application/x-directory')
  t.is(codeOf((await node.s3('DELETE', '/bucket/real/deep/')).body), 'AccessDenied')
  t.is(codeOf((await node.s3('DELETE', '/bucket')).body), 'BucketNotEmpty')

  await node.ok('PUT', '/bucket/own/')
  await node.ok('PUT', '/bucket/own/x', { body: 'x' })
  t.alike(await keysIn(node), ['own/', 'own/x', 'real/deep/'])
  await node.ok('DELETE', '/bucket/own/')
  await node.ok('DELETE', '/bucket/own/x')
  t.alike(await namesIn(node, '/bucket'), ['real'])
  await node.drive.rm('/bucket/real', { recursive: true })
  t.is((await node.s3('DELETE', '/bucket')).status, 204)
  await node.drive.mkdir('/photos')
  t.is(codeOf((await node.s3('DELETE', '/photos')).body), 'AccessDenied')
  t.alike(await namesIn(node), ['photos'])
})

test('a body that is not what was signed, announced or summed leaves what was there', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/a', { body: 'before' })
  const put = async (headers: Record<string, string>, payload?: string): Promise<string | undefined> =>
    codeOf((await node.s3('PUT', '/bucket/a', { body: 'after', headers, ...(payload && { payload }) })).body)
  t.is(await put({}, createHash('sha256').update('other').digest('hex')), 'XAmzContentSHA256Mismatch')
  t.is(await put({ 'content-md5': createHash('md5').update('other').digest('base64') }), 'BadDigest')
  t.is(await put({ 'content-md5': 'x' }), 'InvalidDigest')
  for (const name of ['crc32', 'crc32c', 'crc64nvme', 'sha1', 'sha256'])
    t.is(await put({ [`x-amz-checksum-${name}`]: 'AAAAAA==' }), 'BadDigest', name)
  t.is(await put({ 'x-amz-decoded-content-length': '5' }, 'STREAMING-UNSIGNED-PAYLOAD-TRAILER'), 'IncompleteBody')
  t.is(
    codeOf(
      (
        await node.s3('PUT', '/bucket/folder/', {
          body: '1\r\nx\r\n0\r\n\r\n',
          payload: 'STREAMING-UNSIGNED-PAYLOAD-TRAILER',
        })
      ).body,
    ),
    'InvalidArgument',
    'a folder holds nothing itself',
  )
  t.is(await put({ 'if-none-match': '*' }), 'PreconditionFailed')
  t.is(await put({ 'if-match': md5('other') }), 'PreconditionFailed')
  const [host, port] = node.server.address.split(':')
  const socket = connect(Number(port), host)
  socket.write('PUT /bucket/a HTTP/1.1\r\nHost: localhost\r\nContent-Length: 100\r\n\r\nhalf')
  await sleep(50)
  socket.destroy()
  t.is((await readFile(node.drive, '/bucket/a')).toString(), 'before')
  t.alike(await namesIn(node, '/bucket'), ['a'])
  t.is(await put({ 'if-match': md5('before') }), undefined)
  // The checksums of "123456789", the standard CRC test vector.
  for (const [name, value] of [
    ['crc32', 'y/Q5Jg=='],
    ['crc32c', '4waSgw=='],
    ['crc64nvme', 'rosUhgp5mIg='],
  ]) {
    t.is(
      (await node.s3('PUT', '/bucket/a', { body: '123456789', headers: { [`x-amz-checksum-${name}`]: value } }))
        .headers[`x-amz-checksum-${name}`],
      value,
    )
  }
  t.alike(node.faults, [])
})

test('parts become one object, also after a restart, and what is aborted is gone', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const begin = async (key: string): Promise<string> =>
    textsOf(await node.ok('POST', `/bucket/${key}?uploads`, { headers: { 'x-amz-meta-a': 'b' } }), 'UploadId')[0]
  const id = await begin('big')
  const parts = [randomBytes(1_200_000), randomBytes(5000), randomBytes(1)]
  for (const i of [2, 0]) await node.ok('PUT', `/bucket/big?uploadId=${id}&partNumber=${i + 1}`, { body: parts[i] })
  t.alike(await keysIn(node), [], 'nothing shows before it is whole')

  await node.server.close()
  const server = await serveS3({
    host: { drive: node.drive, status: () => node.drive.status() },
    access: node.access,
    address: node.server.address,
    onFault: (_, error) => node.faults.push(error),
  })
  t.teardown(() => server.close(), { order: 1 })
  await node.ok('PUT', `/bucket/big?uploadId=${id}&partNumber=2`, { body: parts[1] })
  t.alike(
    textsOf(await node.ok('GET', `/bucket/big?uploadId=${id}`), 'Size'),
    parts.map(({ length }) => String(length)),
  )
  t.alike(textsOf(await node.ok('GET', '/bucket?uploads'), 'UploadId'), [id])
  const list = (etags: string[], order = [1, 2, 3]): string =>
    `<CompleteMultipartUpload>${order.map((n) => `<Part><PartNumber>${n}</PartNumber><ETag>"${etags[n - 1]}"</ETag></Part>`).join('')}</CompleteMultipartUpload>`
  const etags = parts.map(md5)
  const complete = (body: string): Promise<{ body: Buffer }> => node.s3('POST', `/bucket/big?uploadId=${id}`, { body })
  t.is(codeOf((await complete(list([etags[0], etags[0], etags[2]]))).body), 'InvalidPart')
  t.is(codeOf((await complete(list(etags, [2, 1]))).body), 'InvalidPartOrder')
  t.is(codeOf((await complete('<CompleteMultipartUpload>')).body), 'MalformedXML')
  t.is(codeOf((await node.s3('POST', `/bucket/big?uploadId=${id}`)).body), 'MalformedXML')
  const joined = `${createHash('md5')
    .update(Buffer.concat(etags.map((etag) => Buffer.from(etag, 'hex'))))
    .digest('hex')}-3`
  for (let n = 0; n < 2; n++)
    t.is(
      textsOf((await complete(list(etags))).body.toString(), 'ETag')[0],
      `&quot;${joined}&quot;`,
      'also for who asks again',
    )
  t.ok((await readFile(node.drive, '/bucket/big')).equals(Buffer.concat(parts)))
  t.is((await node.s3('HEAD', '/bucket/big')).headers['x-amz-meta-a'], 'b')

  const other = await begin('other')
  await node.ok('PUT', `/bucket/other?uploadId=${other}&partNumber=1`, {
    headers: { 'x-amz-copy-source': '/bucket/big', 'x-amz-copy-source-range': 'bytes=1200000-1200004' },
  })
  await node.ok('DELETE', `/bucket/other?uploadId=${other}`)
  t.is(
    codeOf((await node.s3('PUT', `/bucket/other?uploadId=${other}&partNumber=1`, { body: 'x' })).body),
    'NoSuchUpload',
  )
  t.alike(await namesIn(node), ['bucket'], 'nothing is left')
  t.alike(node.faults, [])
})

test('who stores an object says how long it may be cached, and who asks for it may say otherwise', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/a', { body: 'content', headers: { 'cache-control': 'max-age=60' } })
  await node.ok('PUT', '/bucket/b', { body: 'content' })
  const saysOf = async (path: string): Promise<string | undefined> =>
    (await node.s3('GET', path)).headers['cache-control']
  t.alike(
    [await saysOf('/bucket/a'), await saysOf('/bucket/b'), await saysOf('/bucket/a?response-cache-control=no-store')],
    ['max-age=60', 'private, no-cache', 'no-store'],
  )
})

test('copies share content, and take other metadata if they are to', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/a', { body: 'content', headers: { 'x-amz-meta-n': '1' } })
  const copy = (to: string, headers = {}): Promise<{ status: number; body: Buffer }> =>
    node.s3('PUT', to, { headers: { 'x-amz-copy-source': '/bucket/a', ...headers } })
  t.is((await copy('/bucket/deep/b')).status, 200)
  t.is((await node.s3('GET', '/bucket/deep/b')).headers['x-amz-meta-n'], '1')
  t.is(codeOf((await copy('/bucket/a')).body), 'InvalidRequest')
  t.is((await copy('/bucket/a', { 'x-amz-metadata-directive': 'REPLACE', 'x-amz-meta-n': '2' })).status, 200)
  const { headers, body } = await node.s3('GET', '/bucket/a')
  t.alike([headers['x-amz-meta-n'], headers.etag, body.toString()], ['2', `"${md5('content')}"`, 'content'])
  t.is((await copy('/bucket/c', { 'x-amz-copy-source-if-match': '"other"' })).status, 412)
})

test('a key does what its token allows, and a presigned address no more', async (t) => {
  const node = await s3Node(t)
  for (const path of ['/bucket', '/other']) await node.ok('PUT', path)
  for (const path of ['/bucket/in/a', '/bucket/out', '/other/b']) await node.ok('PUT', path, { body: path })
  const reader = keysFor(node.access, { name: 'reader' })
  t.is((await node.s3('GET', '/bucket/out', { keys: reader })).status, 200)
  for (const [method, path] of [
    ['PUT', '/bucket/out'],
    ['DELETE', '/bucket/out'],
    ['POST', '/bucket?delete'],
    ['POST', '/bucket/x?uploads'],
    ['PUT', '/new'],
  ])
    t.is((await node.s3(method, path, { keys: reader })).status, 403, `${method} ${path}`)
  const keys = keysFor(node.access, { mayWrite: true, folder: '/bucket/in' })
  t.alike(textsOf(await node.ok('GET', '/', { keys }), 'Name'), ['bucket'])
  t.alike(textsOf(await node.ok('GET', '/bucket?list-type=2', { keys }), 'Key'), ['in/a'])
  t.alike(textsOf(await node.ok('GET', '/bucket?list-type=2&delimiter=/', { keys }), 'Prefix'), ['', 'in/'])
  t.is((await node.s3('PUT', '/bucket/in/new', { keys, body: 'x' })).status, 200)
  for (const path of ['/bucket/out', '/other/b', '/bucket/in-between', '/bucket/in/../out'])
    t.not((await node.s3('GET', path, { keys })).status, 200, path)
  t.is((await node.s3('PUT', '/bucket/in/stolen', { keys, headers: { 'x-amz-copy-source': '/other/b' } })).status, 403)
  await node.drive.symlink('/other', '/bucket/in/link')
  t.not((await node.s3('GET', '/bucket/in/link/b', { keys })).status, 200)

  t.is(codeOf((await node.s3('GET', '/bucket/out', { timeMs: Date.now() - 3_600_000 })).body), 'RequestTimeTooSkewed')
  t.is(
    codeOf((await node.s3('GET', '/bucket/out', { keys: { ...reader, secretAccessKey: 'x' } })).body),
    'SignatureDoesNotMatch',
  )
  revokeToken(node.access, 'reader')
  t.is(codeOf((await node.s3('GET', '/bucket/out', { keys: reader })).body), 'InvalidAccessKeyId')
  t.is(codeOf((await node.ask('GET', '/bucket/out')).body), 'AccessDenied')
  t.is(codeOf((await node.s3('PUT', '/bucket?versioning', { body: '<x/>' })).body), 'NotImplemented')
  t.is((await node.s3('GET', '/bucket?versioning')).status, 200)
  t.alike(node.faults, [])
})
