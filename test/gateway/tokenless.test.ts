/** What works without a token: everything on the Unix socket, and over TCP only adding a file to a node. */
import test from 'brittle'
import { statfsSync, statSync } from 'node:fs'
import { Readable } from 'node:stream'
import { ownSocketPath } from '../../lib/client/http-request.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { form, httpNode, namesIn, type Answer, type Node } from '../helpers/http.js'
import { contents, davNode, fill } from '../helpers/webdav.js'

function upload(node: Node, name: string, { query = '', headers = {}, data = 'new' } = {}): Promise<Answer> {
  const { body, headers: own } = form([{ name, data }])
  return node.visit('POST', `/upload${query}`, { body, headers: { ...own, ...headers } })
}

test("the daemon's own user needs a token over TCP, and none on the socket", async (t) => {
  const [node, dav] = [await httpNode(t), await davNode(t)]
  for (const [one, path] of [
    [node, '/files/a'],
    [dav, '/a'],
  ] as const) {
    await fill(one.drive, { '/a': 'private' })
    for (const method of ['GET', 'PUT', 'DELETE']) t.is((await one.visit(method, path)).status, 401, method)
    t.is((await one.ask('GET', path)).body.toString(), 'private')
    for (const headers of [{ 'x-forwarded-for': '192.0.2.1' }, { 'sec-fetch-site': 'none' }] as Record<
      string,
      string
    >[])
      t.is((await one.ask('GET', path, { headers })).status, 401, 'a proxy or a browser on the socket')
  }
  t.is((await upload(node, 'b')).status, 401, 'only a node accepts an upload')
  const proxied = await httpNode(t, [], { isNode: true, publicUrl: 'https://nas.example' })
  t.is((await upload(proxied, 'b')).status, 401, 'and not behind a proxy')
  t.is(statSync(ownSocketPath(node.store, 'http')).mode & 0o777, 0o600)
})

test('the socket stays when a server replaces another', async (t) => {
  const node = await httpNode(t)
  const { drive, access } = node
  const host = { drive, status: () => drive.status() }
  const next = await serveHttp({ host, access, address: '127.0.0.1:0', onFault: () => {} })
  await node.server.close()
  t.is((await node.ask('GET', '/files/')).status, 200)
  await next.close()
  await t.exception(node.ask('GET', '/files/'), /ENOENT/)
})

test('a node lets its user add an ordinary file at the top, and reveals no other', async (t) => {
  const node = await httpNode(t, [], { isNode: true })
  const before = { '/same': 'new', '/other': 'private', '/d/a': 'private' }
  await fill(node.drive, before)
  const answers = new Set<string>()
  for (const name of ['free', 'same', 'other', 'd']) {
    const { status, body } = await upload(node, name)
    t.is(status, 201, name)
    answers.add(body.toString())
  }
  t.is(answers.size, 1, 'the response does not depend on the drive')
  const { pathname } = new URL((JSON.parse([...answers][0]) as { url: string }).url)
  t.is((await node.ask('GET', pathname)).body.toString(), 'new')

  for (const path of [pathname, '/files/free', '/api/status', '/upload/../files/free'])
    t.ok([401, 404].includes((await node.visit('GET', path)).status), path)
  t.is((await node.visit('PUT', '/files/put', { body: 'x' })).status, 401)
  for (const query of ['?to=/d', '?to=/missing', '?replace=true'])
    t.is((await upload(node, 'other', { query })).status, 403, query)
  t.is((await upload(node, '.env')).status, 400)
  for (const headers of [{ 'sec-fetch-site': 'same-origin' }, { via: 'proxy' }, { authorization: 'Bearer wrong' }])
    t.is((await upload(node, 'refused', { headers })).status, 401)
  const added = Object.fromEntries(['/free', '/same (1)', '/other (1)', '/d (1)'].map((path) => [path, 'new']))
  t.alike(await contents(node.drive), { ...before, ...added })
  t.alike(node.faults, [])
})

test('an upload without a token cannot fill the disk', async (t) => {
  const node = await httpNode(t, [], { isNode: true })
  const { bavail, bsize } = statfsSync(node.store)
  const headers = { 'content-length': String(Math.floor((bavail * bsize) / 1.05) - (64 << 20)) }
  t.is((await upload(node, 'large', { headers })).status, 507)
  const { body, headers: type } = form([{ name: 'endless', data: 'x' }])
  t.is((await node.visit('POST', '/upload', { headers: type, body: Readable.from([body]) })).status, 403, 'no length')
  t.alike(await namesIn(node), [])
})
