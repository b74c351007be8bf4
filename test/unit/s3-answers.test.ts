/** An object counts as stored or lost only if the provider itself says so. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { faultOf } from '../../lib/store/backends/backend.js'
import { parseS3, S3Backend } from '../../lib/store/backends/s3.js'
import { Provider, s3Error, type Reply } from '../helpers/provider.js'
import { KEYS } from '../helpers/s3.js'
import { scratchDir } from '../helpers/scratch.js'

const { signal } = new AbortController()
const CONTENT = randomBytes(5000)
const outcomeOf = (work: Promise<unknown>) => work.then(() => 'done', faultOf)

async function setUp(t: Assert) {
  const provider = await Provider.start(t)
  const backend = new S3Backend(parseS3(new URL(provider.address)), KEYS)
  t.teardown(() => backend.close())
  const path = join(scratchDir(t), 'segment')
  writeFileSync(path, CONTENT)
  return { provider, backend, put: (name: string) => outcomeOf(backend.put(name, path, CONTENT.length, signal)) }
}

test('answers of something in front of the provider neither confirm nor lose an object', async (t) => {
  const { provider, backend, put } = await setUp(t)
  const page = { 'content-type': 'text/html', etag: '"5f3-1"' }
  const replies: Record<string, Reply> = {
    'an error with 200': s3Error(200, 'InternalError'),
    'a web page': { status: 200, body: '<html>'.padEnd(6000), headers: page },
    'a range of a web page': {
      status: 206,
      body: '<html>'.padEnd(10),
      headers: { ...page, 'content-range': 'bytes 0-9/20' },
    },
    'a bare 404': { status: 404, body: '404 page not found' },
    'a bare 416': { status: 416 },
    'a redirect in a circle': { status: 307, headers: { location: '/' } },
  }
  for (const [what, reply] of Object.entries(replies)) {
    provider.behaviour = () => reply
    const outcomes = await Promise.all([
      put('aa/01'),
      outcomeOf(backend.read('aa/01', 0, 10, signal)),
      outcomeOf(backend.list('aa/', signal).next()),
      outcomeOf(backend.remove('aa/01', signal)),
    ])
    t.alike(outcomes, Array(4).fill(reply.status === 307 ? 'refused' : 'temporary'), what)
  }
})

test('an upload without a matching ETag is read back', async (t) => {
  const { provider, put } = await setUp(t)
  t.is(await put('aa/01'), 'done')
  t.is(provider.count('GET'), 0, 'a matching ETag is enough')
  provider.behaviour = (usual, { method }) => (method === 'PUT' ? { status: 200 } : usual())
  t.is(await put('aa/02'), 'temporary', 'it was not stored')
  provider.objects.set('/drive/one/aa/02', Buffer.alloc(CONTENT.length))
  t.is(await put('aa/02'), 'temporary', 'something else was stored')
  provider.behaviour = (usual, { method }) => ({
    ...usual(),
    ...(method === 'PUT' && { headers: { etag: '"other"' } }),
  })
  t.is(await put('aa/02'), 'done')
})

test('a bucket with SSE-KMS confirms uploads by checksum', async (t) => {
  const { provider, put } = await setUp(t)
  provider.behaviour = (usual, { method, headers: { 'x-amz-checksum-sha256': checksum } }) => {
    const headers = {
      etag: '"other"',
      'x-amz-server-side-encryption': 'aws:kms',
      ...(checksum && { 'x-amz-checksum-sha256': checksum }),
    }
    return { ...usual(), ...(method === 'PUT' && { headers }) }
  }
  t.alike([await put('aa/01'), await put('aa/02'), await put('aa/03')], ['done', 'done', 'done'])
  t.is(provider.count('GET'), 1, 'only the first is read back')
})

test('another range than the one that was asked for is not taken', async (t) => {
  const { provider, backend } = await setUp(t)
  provider.behaviour = () => ({
    status: 206,
    body: CONTENT.subarray(0, 10),
    headers: { 'content-range': 'bytes 0-9/5000' },
  })
  t.is(await outcomeOf(backend.read('aa/01', 10, 10, signal)), 'temporary')
  t.is(await outcomeOf(backend.read('aa/01', 0, 20, signal)), 'temporary')
})

test('a bucket with Object Lock takes uploads, and its versions are mentioned', async (t) => {
  const { provider, backend, put } = await setUp(t)
  await put('aa/01')
  t.is(backend.notice, undefined)
  provider.behaviour = (usual, { headers }) => {
    if (!headers['content-md5']) return s3Error(400, 'InvalidRequest')
    const reply = usual()
    return { ...reply, headers: { ...reply.headers, 'x-amz-version-id': '3HL4kq' } }
  }
  t.is(await put('aa/02'), 'done')
  t.is(backend.notice, undefined, 'a version id proves nothing')
  provider.behaviour = () => ({ status: 204, headers: { 'x-amz-delete-marker': 'true' } })
  await backend.remove('aa/02', signal)
  t.ok(backend.notice?.includes('lifecycle'))
})

test('a redirect is followed', async (t) => {
  const { provider, backend, put } = await setUp(t)
  const other = await Provider.start(t)
  provider.behaviour = (_, { url }) => s3Error(307, 'TemporaryRedirect', { location: other.url + url })
  t.is(await put('aa/01'), 'done')
  t.alike(await backend.read('aa/01', 0, CONTENT.length, signal), CONTENT)
  t.is(other.objects.size, 1)
})

test('a list goes on without a continuation token, and ends if the provider repeats itself', async (t) => {
  const { provider, backend } = await setUp(t)
  const page = (key: string, more: string) => ({
    status: 200,
    body: `<ListBucketResult><Contents><Key>one/${key}</Key><Size>1</Size></Contents>${more}</ListBucketResult>`,
  })
  const names = async () => {
    const all: string[] = []
    for await (const { name } of backend.list('aa/', signal)) all.push(name)
    return all
  }
  provider.behaviour = (_, { url }) =>
    url!.includes('marker=one%2Faa%2F01') ? page('aa/02', '') : page('aa/01', '<IsTruncated>true</IsTruncated>')
  t.alike(await names(), ['aa/01', 'aa/02'])
  provider.behaviour = () =>
    page('aa/01', '<IsTruncated>true</IsTruncated><NextContinuationToken>same</NextContinuationToken>')
  t.is(await outcomeOf(names()), 'refused')
})

test('a full quota is not taken for denied access', async (t) => {
  const { provider, put } = await setUp(t)
  const faults = {
    'Forbidden: Bucket size quota is reached, maximum total size of objects for this bucket: 10000.': 'full',
    'Forbidden: Object quota is reached, maximum objects for this bucket: 10': 'full',
    'Cannot upload files, storage cap exceeded.': 'full',
    'Forbidden: Operation is not allowed for this key.': 'denied',
  }
  for (const [message, fault] of Object.entries(faults)) {
    const body = `<Error><Code>AccessDenied</Code><Message>${message}</Message></Error>`
    provider.behaviour = () => ({ status: 403, body })
    t.is(await put('aa/01'), fault, message)
  }
})
