/** Conditional requests (RFC 9110, 13) in all three servers: which headers accept a weak ETag, and which do not. */
import test from 'brittle'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { ask, httpNode, namesIn, served, writerOf } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'
import { nginx } from '../helpers/proxies.js'
import { s3Node } from '../helpers/s3-gateway.js'

type Headers = Record<string, string>

const SERVERS = [
  { name: 'HTTP', prefix: '/files', start: (t: Parameters<typeof served>[0]) => httpNode(t) },
  { name: 'WebDAV', prefix: '', start: (t: Parameters<typeof served>[0]) => served(t, serveWebDav) },
]
const LOCK = '<lockinfo xmlns="DAV:"><lockscope><exclusive/></lockscope><locktype><write/></locktype></lockinfo>'

for (const { name, prefix, start } of SERVERS) {
  test(`${name}: If-Match and If-Range compare strongly, and If-None-Match weakly`, async (t) => {
    const node = await start(t)
    await writeFile(node.drive, '/a', 'before')
    const status = async (method: string, headers: Headers): Promise<number> =>
      (await node.ask(method, `${prefix}/a`, { headers: { destination: `${prefix}/b`, ...headers } })).status
    const etag = (await node.ask('HEAD', `${prefix}/a`)).headers.etag!
    const weak = `W/${etag}`
    for (const method of ['GET', 'HEAD', 'PUT', 'COPY', 'MOVE', 'DELETE']) {
      t.is(await status(method, { 'if-match': weak }), 412, method)
    }
    t.is(await status('GET', { 'if-match': `${weak}, ${etag}` }), 200)
    t.is(await status('GET', { 'if-range': weak, range: 'bytes=0-1' }), 200)
    t.is(await status('GET', { 'if-range': etag, range: 'bytes=0-1' }), 206)
    t.is(await status('GET', { 'if-none-match': weak }), 304)
    t.is(await status('PUT', { 'if-none-match': weak }), 412)
    t.alike(await namesIn(node), ['a'])
    t.is(String(await readFile(node.drive, '/a')), 'before')
  })
}

test('HTTP: a PUT whose condition fails creates no folder', async (t) => {
  const node = await httpNode(t)
  for (const path of ['/files/new/', '/files/new/file?parents=true']) {
    t.is((await node.ask('PUT', path, { headers: { 'if-match': '*' } })).status, 412, path)
  }
  t.alike(await namesIn(node), [])
  t.is((await node.ask('PUT', '/files/new/', { headers: { 'if-none-match': '*' } })).status, 201)
})

test('WebDAV: MKCOL and LOCK obey If-Match, and the If header accepts a weak ETag', async (t) => {
  const node = await served(t, serveWebDav)
  await writeFile(node.drive, '/a', 'before')
  const etag = (await node.ask('HEAD', '/a')).headers.etag!
  const lock = async (path: string, tag: string): Promise<number> =>
    (await node.ask('LOCK', path, { body: LOCK, headers: { 'if-match': tag } })).status
  t.is((await node.ask('MKCOL', '/new', { headers: { 'if-match': '*' } })).status, 412)
  t.is(await lock('/new', '*'), 412)
  t.alike(await namesIn(node), ['a'])
  // RFC 4918, 10.4.4 allows either comparison.
  t.is((await node.ask('GET', '/a', { headers: { if: `([W/${etag}])` } })).status, 200)
  t.is(await lock('/a', `W/${etag}`), 412)
  t.is(await lock('/a', etag), 200)
})

test('S3: If-Match and If-Range compare strongly, and If-None-Match weakly', async (t) => {
  const node = await s3Node(t)
  await node.ok('PUT', '/bucket')
  const weak = `W/${(await node.s3('PUT', '/bucket/a', { body: 'before' })).headers.etag}`
  const status = async (method: string, headers: Headers, key = 'a'): Promise<number> =>
    (await node.s3(method, `/bucket/${key}`, { headers })).status
  for (const method of ['GET', 'HEAD', 'PUT', 'DELETE']) t.is(await status(method, { 'if-match': weak }), 412, method)
  for (const name of ['x-amz-copy-source-if-match', 'x-amz-copy-source-if-none-match']) {
    t.is(await status('PUT', { 'x-amz-copy-source': '/bucket/a', [name]: weak }, 'b'), 412, name)
  }
  t.is(await status('GET', { 'if-none-match': weak }), 304)
  for (const range of ['bytes=0-1', 'bytes=100-']) t.is(await status('GET', { 'if-range': weak, range }), 200, range)
  t.is(String(await readFile(node.drive, '/bucket/a')), 'before')
})

test('behind an nginx that compresses, If-Match requires gzip off, and caching works either way', async (t) => {
  const node = await served(t, serveWebDav)
  for (const [gzip, expected] of [
    ['on', 412],
    ['off', 204],
  ] as const) {
    await writeFile(node.drive, '/a.txt', 'text '.repeat(1000))
    const port = await freePort()
    const address = `127.0.0.1:${port}`
    const token = writerOf(node.access)
    const location = `location / { proxy_pass http://${node.server.address}; }`
    await nginx(t, port, `gzip on; gzip_types text/plain; server { listen ${address}; gzip ${gzip}; ${location} }`)
    const etag = (await ask(address, 'GET', '/a.txt', { headers: { ...token, 'accept-encoding': 'gzip' } })).headers
      .etag!
    t.is((await ask(address, 'GET', '/a.txt', { headers: { ...token, 'if-none-match': etag } })).status, 304)
    t.is(
      (await ask(address, 'PUT', '/a.txt', { body: 'after', headers: { ...token, 'if-match': etag } })).status,
      expected,
    )
  }
})
