/** The S3 gateway does what a request asks for, or refuses it. */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { Hashers, type Checksum } from '../../lib/gateway/s3/hashers.js'
import { sha256 } from '../../lib/util/sigv4.js'
import { namesIn, type Answer } from '../helpers/http.js'
import {
  keysFor,
  outcomeOf,
  presigned,
  s3Node,
  signed,
  textsOf,
  uploadParts,
  type S3Node,
} from '../helpers/s3-gateway.js'

const WITH_CHECKSUM = { 'x-amz-checksum-mode': 'ENABLED' }

async function withBucket(...given: Parameters<typeof s3Node>): Promise<S3Node> {
  const node = await s3Node(...given)
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/key', { body: 'precious' })
  return node
}

function sumOf(algorithm: Checksum, ...parts: Buffer[]): Buffer {
  const hashers = new Hashers([algorithm])
  for (const part of parts) hashers.update(part)
  return hashers.digest()[algorithm]!
}

function askPresigned(node: S3Node, method: string, path: string, body?: string): Promise<Answer> {
  const base = `http://${node.server.address}`
  return node.ask(method, presigned(method, base, path, node.keys).slice(base.length), body ? { body } : {})
}

test('an unknown subresource or header is refused with every method, and changes nothing', async (t) => {
  const node = await withBucket(t)
  await node.ok('PUT', '/empty')
  for (const method of ['GET', 'PUT', 'POST', 'DELETE']) {
    for (const query of ['renameObject', 'annotation&annotationName=a', 'retention', 'restore', 'future']) {
      for (const path of ['/bucket/key', '/empty']) {
        t.is(outcomeOf(await node.s3(method, `${path}?${query}`)), 'NotImplemented', `${method} ${path}?${query}`)
      }
    }
  }
  for (const query of ['partNumber=1', 'tagging', 'acl', 'uploads', 'versionId=older', 'future=1']) {
    for (const method of ['PUT', 'DELETE']) t.is((await node.s3(method, `/bucket/key?${query}`)).status, 501, query)
  }
  const refused = {
    'x-amz-future': '1',
    'x-amz-acl': 'public-read',
    'x-amz-grant-read': 'id=a',
    'x-amz-tagging': 'a=b',
    'x-amz-object-lock-retain-until-date': '2100-01-01',
    'x-amz-server-side-encryption': 'aws:kms',
    'x-amz-checksum-xxhash3': 'AAAAAAAAAAA=',
    'x-amz-copy-source-range': 'bytes=0-1',
    'x-amz-if-match-size': '1',
    'x-amz-bucket-object-lock-enabled': 'true',
    'content-range': 'bytes 0-0/8',
  }
  for (const [name, value] of Object.entries(refused)) {
    t.is((await node.s3('PUT', '/bucket/key', { headers: { [name]: value }, body: 'x' })).status, 501, name)
    t.is((await node.s3('PUT', '/new', { headers: { [name]: value } })).status, 501, name)
  }
  t.is((await node.s3('DELETE', '/bucket/key', { headers: { 'x-amz-expected-bucket-owner': '1' } })).status, 403)
  const deleting = (fields: string): Promise<Answer> =>
    node.s3('POST', '/bucket?delete', { body: `<Delete><Object><Key>key</Key>${fields}</Object></Delete>` })
  t.alike(textsOf((await deleting('<VersionId>older</VersionId>')).body.toString(), 'Code'), ['NotImplemented'])
  t.is(outcomeOf(await deleting('<Future>1</Future>')), 'MalformedXML')
  t.is(await node.ok('GET', '/bucket/key?v=2&x-id=GetObject'), 'precious')
  t.alike(await namesIn(node), ['bucket', 'empty'])

  const harmless = {
    'x-amz-acl': 'private',
    'x-amz-storage-class': 'GLACIER',
    'x-amz-server-side-encryption': 'AES256',
    expect: '',
  }
  t.is((await node.s3('PUT', '/bucket/key?x-id=PutObject', { headers: harmless, body: 'x' })).status, 200)
  t.is((await node.s3('HEAD', '/bucket/key')).headers['x-amz-server-side-encryption'], 'AES256')
  t.alike(node.faults, [])
})

test('the parameters of a presigned URL count as headers', async (t) => {
  const node = await withBucket(t)
  const put = async (query: string, body?: string): Promise<string | number> =>
    outcomeOf(await askPresigned(node, 'PUT', `/bucket/new?${query}`, body))
  t.is(await put('x-amz-meta-Owner=ann&Content-Type=image%2Fpng', 'content'), 200)
  const { headers } = await node.s3('HEAD', '/bucket/new')
  t.alike([headers['x-amz-meta-owner'], headers['content-type']], ['ann', 'image/png'])
  t.is(await put('x-amz-checksum-crc32=AAAAAA%3D%3D', 'content'), 'BadDigest')
  t.is(await put('x-amz-checksum-crc32=AAAAAA%3D%3D&x-amz-sdk-checksum-algorithm=CRC32', 'content'), 200, 'the JS SDK')
  t.is(await put('x-amz-acl=public-read', 'content'), 'NotImplemented')
  t.is(await put('x-amz-meta-a=%0A', 'content'), 'InvalidArgument')
  t.is(await put('x-amz-copy-source=bucket%2Fkey'), 200)
  t.is(await node.ok('GET', '/bucket/new'), 'precious')
  const old = await node.ask('GET', '/bucket/key?AWSAccessKeyId=a&Signature=b&Expires=1')
  t.ok(old.body.includes("signature_version='s3v4'"), 'a URL with Signature Version 2 is told how to switch')
})

test('checksums are stored, and those of parts are combined and verified', async (t) => {
  const node = await withBucket(t)
  const parts = [randomBytes(70_001), randomBytes(70_001), randomBytes(3)]
  const plans = [
    ['crc32', 'FULL_OBJECT'],
    ['crc32c', 'FULL_OBJECT'],
    ['crc64nvme', 'FULL_OBJECT'],
    ['crc32', 'COMPOSITE'],
    ['sha256', 'COMPOSITE'],
  ] as const
  for (const [algorithm, type] of plans) {
    const name = `x-amz-checksum-${algorithm}`
    const value =
      type === 'FULL_OBJECT'
        ? sumOf(algorithm, ...parts).toString('base64')
        : `${sumOf(algorithm, ...parts.map((part) => sumOf(algorithm, part))).toString('base64')}-3`
    const headers = { 'x-amz-checksum-algorithm': algorithm.toUpperCase(), 'x-amz-checksum-type': type }
    const complete = await uploadParts(node, '/bucket/big', parts, { headers })
    t.is(outcomeOf(await complete({ [name]: 'AAAAAA==' })), 'BadDigest')
    t.is(outcomeOf(await complete({ 'x-amz-mp-object-size': '5' })), 'InvalidRequest')
    t.is(outcomeOf(await complete({ [name]: value, 'x-amz-mp-object-size': '140005' })), 200, `${algorithm} ${type}`)
    const head = await node.s3('HEAD', '/bucket/big', { headers: WITH_CHECKSUM })
    t.alike([head.headers[name], head.headers['x-amz-checksum-type']], [value, type])
  }
  const late = await uploadParts(node, '/bucket/late', parts)
  t.is(outcomeOf(await late({ 'x-amz-checksum-crc32': 'AAAAAA==' })), 'BadDigest', 'named only at the end')
  t.is(outcomeOf(await late({ 'x-amz-checksum-crc32': sumOf('crc32', ...parts).toString('base64') })), 200)
  const ranged = await node.s3('GET', '/bucket/late', { headers: { ...WITH_CHECKSUM, range: 'bytes=0-1' } })
  t.absent(ranged.headers['x-amz-checksum-crc32'], 'a client would compare it with the range')
  const cached = await node.s3('GET', '/bucket/late', { headers: { ...WITH_CHECKSUM, 'if-none-match': '*' } })
  t.alike([cached.status, cached.headers['x-amz-checksum-crc32']], [304, undefined])

  await node.ok('PUT', '/bucket/copy', { headers: { 'x-amz-copy-source': '/bucket/big' } })
  const second = await node.s3('GET', '/bucket/copy?partNumber=2', { headers: WITH_CHECKSUM })
  t.alike([second.status, second.headers['x-amz-mp-parts-count'], second.body.equals(parts[1])], [206, '3', true])
  t.is(second.headers['x-amz-checksum-sha256'], sumOf('sha256', parts[1]).toString('base64'))
  t.is(outcomeOf(await node.s3('GET', '/bucket/copy?partNumber=4')), 'InvalidPart')
  t.is(await node.ok('GET', '/bucket/key?partNumber=1'), 'precious')
  const wanted = { 'x-amz-object-attributes': 'ObjectParts,ObjectSize', 'x-amz-part-number-marker': '1' }
  const attributes = await node.ok('GET', '/bucket/copy?attributes', { headers: wanted })
  t.alike([textsOf(attributes, 'Size'), textsOf(attributes, 'ObjectSize')], [['70001', '3'], ['140005']])
  const summing = { 'x-amz-copy-source': '/bucket/key', 'x-amz-checksum-algorithm': 'SHA1' }
  t.alike(textsOf(await node.ok('PUT', '/bucket/key', { headers: summing }), 'ChecksumSHA1'), [
    createHash('sha1').update('precious').digest('base64'),
  ])
  t.alike(node.faults, [])
})

test('the XML of a request must be the XML that was signed', async (t) => {
  const node = await withBucket(t)
  const [id] = textsOf(await node.ok('POST', '/bucket/a?uploads'), 'UploadId')
  for (const path of [`/bucket/a?uploadId=${id}`, '/bucket?delete']) {
    t.is(outcomeOf(await node.s3('POST', path, { body: '<a/>', payload: sha256('<b/>') })), 'XAmzContentSHA256Mismatch')
  }
})

test('versions, buckets and uploads are listed in pages', async (t) => {
  const node = await withBucket(t)
  await node.ok('PUT', '/bucket/other', { body: 'x' })
  const first = await node.ok('GET', '/bucket?versions&max-keys=1')
  t.alike(
    ['Key', 'VersionId', 'NextKeyMarker'].map((name) => textsOf(first, name)),
    [['key'], ['null'], ['key']],
  )
  t.alike(textsOf(await node.ok('GET', '/bucket?versions&key-marker=key&version-id-marker=null'), 'Key'), ['other'])
  await node.ok('PUT', '/second')
  const [token] = textsOf(await node.ok('GET', '/?max-buckets=1'), 'ContinuationToken')
  t.alike(textsOf(await node.ok('GET', `/?continuation-token=${token}`), 'Name'), ['second'])
  for (const key of ['a/1', 'a/2', 'b']) await node.ok('POST', `/bucket/${key}?uploads`)
  const uploads = await node.ok('GET', '/bucket?uploads&delimiter=/')
  t.alike([textsOf(uploads, 'Key'), textsOf(uploads, 'Prefix')], [['b'], ['', 'a/']])
  t.alike(textsOf(await node.ok('GET', '/bucket?uploads&max-uploads=0'), 'Key'), [])
})

test('any Content-Type is stored, and a plus in the source of a copy is a space', async (t) => {
  const node = await withBucket(t)
  for (const type of ['binary', 'text/plain, text/plain', 'a/b; c']) {
    await node.ok('PUT', '/bucket/a', { headers: { 'content-type': type }, body: 'x' })
    for (const method of ['GET', 'HEAD']) t.is((await node.s3(method, '/bucket/a')).headers['content-type'], type)
  }
  for (const key of ['a%20b', 'a%2Bb', 'c%2Bd']) await node.ok('PUT', `/bucket/${key}`, { body: key })
  for (const [source, content] of [
    ['a+b', 'a%20b'],
    ['a%2Bb', 'a%2Bb'],
    ['c+d', 'c%2Bd'],
  ]) {
    await node.ok('PUT', '/bucket/copy', { headers: { 'x-amz-copy-source': `bucket/${source}` } })
    t.is(await node.ok('GET', '/bucket/copy'), content)
  }
})

test('pages of any origin can use presigned URLs, until the bucket has CORS rules', async (t) => {
  const node = await withBucket(t)
  const preflight = async (origin: string, method = 'PUT'): Promise<unknown[]> => {
    const asking = { origin, 'access-control-request-method': method, 'access-control-request-headers': 'content-type' }
    const { status, headers } = await node.ask('OPTIONS', '/bucket/key', { headers: asking })
    return [status, headers['access-control-allow-origin'], headers['access-control-allow-headers']]
  }
  t.alike(await preflight('https://a.example'), [200, '*', 'content-type'])
  const { headers } = await node.s3('GET', '/bucket/key', { headers: { origin: 'https://a.example' } })
  t.is(headers['access-control-expose-headers'], 'ETag, *')
  t.is(headers['cross-origin-resource-policy'], 'cross-origin')
  t.is((await node.ask('GET', '/bucket/key', { headers: { origin: 'https://a.example' } })).status, 403)

  const rule =
    '<AllowedOrigin>https://*.example</AllowedOrigin><AllowedMethod>PUT</AllowedMethod>' +
    '<AllowedHeader>*</AllowedHeader>'
  const body = `<CORSConfiguration><CORSRule>${rule}</CORSRule></CORSConfiguration>`
  const inner = keysFor(node.access, { mayWrite: true, folder: '/bucket/in' })
  t.is((await node.s3('PUT', '/bucket?cors', { body, keys: inner })).status, 403)
  t.is(outcomeOf(await node.s3('PUT', '/bucket?cors', { body: body.replace('PUT', 'MOVE') })), 'MalformedXML')
  await node.ok('PUT', '/bucket?cors', { body })
  t.ok((await node.ok('GET', '/bucket?cors')).includes(rule))
  t.alike(await preflight('https://a.example'), [200, 'https://a.example', 'content-type'])
  t.alike(await preflight('https://a.test'), [403, undefined, undefined])
  t.alike(await preflight('https://a.example', 'DELETE'), [403, undefined, undefined])
  await node.ok('DELETE', '/bucket?cors')
  t.is((await preflight('https://a.test'))[0], 200)
  t.alike(node.faults, [])
})

test('a key for a folder inside a bucket can do everything in that folder', async (t) => {
  const node = await withBucket(t)
  const keys = keysFor(node.access, { mayWrite: true, folder: '/bucket/people/one' })
  const own = '/bucket/people/one'
  t.is(outcomeOf(await node.s3('PUT', '/bucket', { keys })), 'BucketAlreadyOwnedByYou', 'rclone asks for this')
  await node.ok('PUT', `${own}/a`, { keys, body: 'content' })
  const copying = { keys, headers: { 'x-amz-copy-source': `${own}/a` } }
  await node.ok('PUT', `${own}/deep/er/b`, copying)
  await node.ok('PUT', `${own}/folder/`, { keys })
  t.is((await (await uploadParts(node, `${own}/new/big`, ['1', '2'], { keys }))()).status, 200)
  const [id] = textsOf(await node.ok('POST', `${own}/c?uploads`, { keys }), 'UploadId')
  await node.ok('PUT', `${own}/c?uploadId=${id}&partNumber=1`, copying)
  t.alike(textsOf(await node.ok('GET', '/bucket?uploads', { keys }), 'UploadId'), [id])
  const listed = textsOf(await node.ok('GET', '/bucket?versions', { keys }), 'Key')
  t.alike(
    listed,
    ['a', 'deep/er/b', 'folder/', 'new/big'].map((key) => `people/one/${key}`),
  )
  const objects = [...listed, 'key'].map((key) => `<Object><Key>${key}</Key></Object>`).join('')
  const deleted = await node.ok('POST', '/bucket?delete', { keys, body: `<Delete>${objects}</Delete>` })
  t.alike(textsOf(deleted, 'Code'), ['AccessDenied'])
  t.alike(await namesIn(node, '/bucket'), ['key', 'people'])
  t.alike(await namesIn(node, own), [], 'only the folder to which the key is bound stays')
  for (const query of ['acl', 'tagging']) t.is((await node.s3('GET', `/bucket/key?${query}`, { keys })).status, 403)
  for (const [method, path] of [
    ['DELETE', '/bucket'],
    ['PUT', '/other'],
  ]) {
    t.is((await node.s3(method, path, { keys })).status, 403)
  }
})

test('signatures verify whether or not a proxy removes the public path or replaces the host', async (t) => {
  const node = await withBucket(t, { publicUrl: 'https://files.example:8443/store' })
  const host = 'files.example:8443'
  await node.drive.mkdir('/store')
  for (const isRemoved of [false, true]) {
    for (const sentHost of [host, 'files.example', node.server.address]) {
      const proxied = async (method: string, path: string, body = ''): Promise<string> => {
        const headers = { ...signed(method, `/store${path}`, { host }, sha256(body), node.keys), host: sentHost }
        return (await node.ask(method, isRemoved ? path : `/store${path}`, { headers, body })).body.toString()
      }
      t.is(await proxied('GET', '/bucket/key'), 'precious')
      t.alike(textsOf(await proxied('GET', '/'), 'Name'), ['bucket', 'store'])
      await proxied('PUT', '/store/key', `${isRemoved} ${sentHost}`)
      t.is(await node.ok('GET', '/store/key'), `${isRemoved} ${sentHost}`, 'a bucket that is named like the path')
    }
  }
  const completed = await (await uploadParts(node, '/bucket/big', ['x']))()
  t.alike(textsOf(completed.body.toString(), 'Location'), ['https://files.example:8443/store/bucket/big'])
})
