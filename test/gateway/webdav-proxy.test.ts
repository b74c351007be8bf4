/** WebDAV behind a proxy, and from web pages of other origins. The tests simulate both by sending their headers. */
import test from 'brittle'
import { createToken } from '../../lib/gateway/tokens.js'
import type { Answer } from '../helpers/http.js'
import { contents, davNode, fill, hrefsIn, LOCK, setting, type AnyNode } from '../helpers/webdav.js'

type Headers = Record<string, string>
type Ask = (method: string, path: string, headers?: Headers, body?: string) => Promise<Answer>

function withToken(node: AnyNode, common: Headers = {}): Ask {
  const authorization = `Bearer ${createToken(node.access, { mayWrite: true }).secret}`
  return (method, path, headers, body) =>
    node.ask(method, path, { headers: { authorization, ...common, ...headers }, ...(body !== undefined && { body }) })
}

for (const base of ['', '/my%20files/dav']) {
  test(`renames, locks and hrefs work behind a proxy at "${base}/"`, async (t) => {
    const url = `https://nas.example:8443${base}`
    const node = await davNode(t, { publicUrl: url })
    for (const host of ['nas.example', node.server.address]) {
      for (const passed of new Set([base, ''])) {
        const ask = withToken(node, { host })
        await fill(node.drive, { '/d/a': 'a' })
        const lock = await ask('LOCK', `${passed}/d/a`, {}, LOCK)
        const refused = await ask('DELETE', `${passed}/d/a`)
        const patched = await ask('PROPPATCH', `${passed}/d`, {}, setting('<W:a/>'))
        const [listed, page] = [await ask('PROPFIND', `${passed}/`), await ask('GET', `${passed}/d`)]
        const [root, folder, file] = [`${base}/`, `${base}/d/`, `${base}/d/a`]
        const hrefs = [lock, refused, patched, listed, page].map(hrefsIn)
        t.alike(hrefs, [[file], [file], [folder], [root, folder, file, file], [file]])
        const headers = { destination: `${url}/d/b%20c`, if: `<${url}/d/a> (${String(lock.headers['lock-token'])})` }
        t.is((await ask('MOVE', `${passed}/d/a`, headers)).status, 201)
        t.is((await ask('COPY', `${passed}/d/b%20c`, { destination: `${base}/d/e` })).status, 201)
        t.alike(await contents(node.drive), { '/d/b c': 'a', '/d/e': 'a' })
        await node.drive.rm('/d', { recursive: true })
      }
    }
  })
}

test('a destination on another server, or beside the base, is refused', async (t) => {
  const node = await davNode(t, { publicUrl: 'https://nas.example/dav' })
  await fill(node.drive, { '/a': 'a' })
  for (const destination of ['https://other.example/dav/b', 'https://nas.example/b', 'https://nas.example/davb']) {
    t.is((await withToken(node)('MOVE', '/a', { destination })).status, 502)
  }
})

test('a target that may or may not include the base needs X-Forwarded-Prefix', async (t) => {
  const node = await davNode(t, { publicUrl: 'https://nas.example/dav' })
  await fill(node.drive, { '/a': 'outer', '/dav/a': 'inner' })
  const ask = withToken(node)
  const refused = await ask('DELETE', '/dav/a')
  t.ok(refused.status === 400 && refused.body.includes('X-Forwarded-Prefix'))
  for (const [prefix, content] of [
    ['/dav', 'inner'],
    ['/dav/', 'inner'],
    ['/', 'outer'],
    ['', 'outer'],
  ]) {
    t.is((await ask('GET', '/dav/a', { 'x-forwarded-prefix': prefix })).body.toString(), content)
  }
  t.is((await ask('GET', '/a')).body.toString(), 'outer')
})

test('a page of an allowed origin uses WebDAV with a token, and only with a token', async (t) => {
  const origin = 'https://app.example'
  const node = await davNode(t, { corsOrigins: [origin, 'http://localhost:3000'] })
  const page = { origin, 'sec-fetch-site': 'cross-site' }
  const asked = { 'access-control-request-method': 'PROPFIND', 'access-control-request-headers': 'authorization,depth' }
  const { status, headers } = await node.ask('OPTIONS', '/f', { headers: { ...page, ...asked } })
  t.alike([status, headers['access-control-allow-origin'], headers.vary], [200, origin, 'Origin'])
  t.is(headers['access-control-allow-headers'], 'authorization,depth')
  t.ok(headers['access-control-allow-methods']?.includes('PROPFIND'))
  t.absent(headers['access-control-allow-credentials'])

  const ask = withToken(node, page)
  const answers = [
    await ask('PUT', '/f', {}, 'x'.repeat(200_000)),
    await ask('GET', '/f'),
    await ask('PROPFIND', '/'),
    await ask('GET', '/none'),
    await ask('GET', '/f', { authorization: 'Bearer wrong' }),
  ]
  t.alike(
    answers.map((answer) => answer.status),
    [201, 200, 207, 404, 401],
  )
  t.ok(answers.every((answer) => answer.headers['access-control-allow-origin'] === origin))

  const { secret } = createToken(node.access, { kind: 'session' })
  const cookie = `dfs_${node.server.address.split(':')[1]}=${secret}`
  for (const sent of [page, { origin: 'http://localhost:3000' }, { ...page, cookie }]) {
    t.is((await node.ask('GET', '/f', { headers: sent })).status, 401)
  }
  t.is((await ask('GET', '/f', { host: 'rebound.example' })).status, 421)
  for (const method of ['OPTIONS', 'GET']) {
    const foreign = await ask(method, '/f', { origin: 'https://other.example' })
    t.alike([foreign.status, foreign.headers['access-control-allow-origin']], [403, undefined])
  }
})
