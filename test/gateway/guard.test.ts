/** Which requests the server accepts, and which it rejects. */
import test from 'brittle'
import { spawn, spawnSync } from 'node:child_process'
import { hostname } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { createToken, revokeToken, type TokenOptions } from '../../lib/gateway/tokens.js'
import { form, httpNode, type Node } from '../helpers/http.js'

const bearer = (secret: string): { headers: Record<string, string> } => ({
  headers: { authorization: `Bearer ${secret}` },
})
const secretOf = ({ access }: Node, options: TokenOptions): string => createToken(access, options).secret

test("a name that is not the server's is refused, for reading too: a page whose own name leads here after DNS rebinding", async (t) => {
  const node = await httpNode(t, ['nas.local'])
  for (const host of ['evil.example', 'evil.example:4000', '127.0.0.1.evil.example']) {
    for (const path of ['/files/', '/metrics', '/api/status', '/'])
      t.is((await node.ask('GET', path, { headers: { host } })).status, 421, `${host} ${path}`)
    t.is(
      (await node.ask('GET', '/files/', { headers: { host, origin: `http://${host}` } })).status,
      421,
      `${host} as its own origin`,
    )
  }
  for (const host of ['localhost:4000', '127.0.0.1', '[::1]:4000'])
    t.is((await node.ask('GET', '/files/', { headers: { host } })).status, 200, host)
  t.is(
    (await node.ask('GET', '/files/', { headers: { host: 'NAS.local', ...bearer(secretOf(node, {})).headers } }))
      .status,
    200,
  )
})

test("the machine's own names are accepted, but only with a token", async (t) => {
  const node = await httpNode(t)
  const token = bearer(secretOf(node, {})).headers
  const status = async (headers: Record<string, string>): Promise<number> =>
    (await node.visit('GET', '/files/', { headers })).status
  const local = `${hostname().split('.')[0].toLowerCase()}.local:4000`
  for (const host of [hostname().toUpperCase(), local]) t.is(await status({ host, ...token }), 200, host)
  t.is(await status({ host: local, origin: `http://${local}`, ...token }), 200)
  t.is(await status({ host: local }), 401)
  t.is(await status({ host: 'localhost', origin: `http://${local}` }), 403)
  t.is(await status({ host: `${hostname()}.other.example`, ...token }), 421)
})

test('a browser gets a page about a refused host name, and a program gets JSON', async (t) => {
  const node = await httpNode(t)
  const { status, headers, body } = await node.ask('GET', '/', { headers: { host: '<b>nas', accept: 'text/html' } })
  t.alike([status, headers['content-type']], [421, 'text/html; charset=utf-8'])
  t.ok(body.includes('&lt;b&gt;nas') && body.includes('--allow-host'))
  t.is((await node.ask('GET', '/', { headers: { host: 'nas.example' } })).json<{ code: string }>().code, 'REFUSED')
})

test('pages of other sites can neither read nor send a form', async (t) => {
  const node = await httpNode(t)
  const upload = form([{ name: 'a.txt', data: 'x' }])
  const foreign: Record<string, string>[] = [
    { origin: 'http://evil.example' },
    { origin: 'null' },
    { origin: 'http://localhost.evil.example' },
    { 'sec-fetch-site': 'cross-site' },
    { 'sec-fetch-site': 'same-site' },
  ]
  for (const headers of foreign) {
    t.is((await node.ask('GET', '/files/', { headers })).status, 403, `GET ${JSON.stringify(headers)}`)
    t.is(
      (await node.ask('POST', '/upload', { ...upload, headers: { ...upload.headers, ...headers } })).status,
      403,
      `POST ${JSON.stringify(headers)}`,
    )
  }
  const own: Record<string, string>[] = [
    { origin: 'http://localhost:4000' },
    { 'sec-fetch-site': 'same-origin' },
    { 'sec-fetch-site': 'none' },
  ]
  for (const headers of own) {
    t.is(
      (await node.ask('POST', '/upload', { ...upload, headers: { ...upload.headers, ...headers } })).status,
      401,
      'nor does a browser write without a token',
    )
  }
  t.is((await node.ask('GET', '/files/')).json<{ entries: unknown[] }>().entries.length, 0)
  t.is((await node.ask('POST', '/upload', upload)).status, 201, 'a program of the same user may')
})

/** Returns the status of an upload made by another local user. */
function asNobody(address: string, headers: Record<string, string>): Promise<string> {
  const code = `const body = new FormData(); body.append('file', new Blob(['x']), 'a'); fetch('http://${address}/upload', { method: 'POST', body, headers: ${JSON.stringify(headers)} }).then((r) => console.log(r.status))`
  const child = spawn(process.execPath, ['-e', code], {
    uid: 65534,
    gid: 65534,
    cwd: '/',
    env: {},
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  let output = ''
  child.stdout.on('data', (part: Buffer) => (output += part.toString()))
  return new Promise((resolve, reject) => child.on('error', reject).on('close', () => resolve(output.trim())))
}

test(
  'other users of the machine need a token, also to upload to a node',
  { skip: process.getuid!() !== 0 },
  async (t) => {
    const node = await httpNode(t, [], { isNode: true })
    t.is(await asNobody(node.server.address, {}), '401')
    t.is(await asNobody(node.server.address, bearer(secretOf(node, { mayWrite: true })).headers), '201')
  },
)

test('who has gone before the server looks is nobody, not root', { skip: process.getuid!() !== 0 }, async (t) => {
  const node = await httpNode(t, [], { isNode: true })
  const [host, port] = node.server.address.split(':')
  const { headers, body } = form([{ name: 'a', data: 'x' }]) as { headers: Record<string, string>; body: Buffer }
  const request = `POST /upload HTTP/1.1\r\nHost: localhost\r\nContent-Type: ${headers['content-type']}\r\nContent-Length: ${body.length}\r\n\r\n${body.toString()}`
  const code = `const s = require('net').connect(${port}, '${host}', () => s.write(${JSON.stringify(request)}, () => process.exit()))`
  // Block this process, and so the server, until the client has exited and the kernel has forgotten the socket's owner.
  const { status } = spawnSync('/bin/sh', ['-c', '"$0" -e "$1" && sleep 0.5', process.execPath, code], {
    uid: 65534,
    gid: 65534,
    cwd: '/',
    env: { PATH: process.env.PATH },
    stdio: 'inherit',
  })
  t.is(status, 0)
  await sleep(200)
  t.is((await node.ask('GET', '/files/a')).status, 404)
})

test('a token for reading, for one folder, for a time', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.mkdir('/in/deep', { recursive: true })
  await drive.mkdir('/inside')
  await writeFile(drive, '/in/a', 'mine')
  await writeFile(drive, '/secret', 'not yours')
  await drive.symlink('/', '/in/up')
  const reader = bearer(secretOf(node, { folder: '/in' }))
  t.is((await node.ask('GET', '/files/in/a', reader)).body.toString(), 'mine')
  for (const path of [
    '/secret',
    '/',
    '/inside',
    '/in/up/secret',
    '/in/up',
    '/in/../secret',
    '/in/%2e%2e/secret',
    '/in%2f..%2fsecret',
  ]) {
    t.ok([400, 403].includes((await node.ask('GET', `/files${path}`, reader)).status), `reading ${path}`)
  }
  t.is((await node.ask('PUT', '/files/in/b', { ...reader, body: 'x' })).status, 403, 'it may not write')

  const writer = bearer(secretOf(node, { folder: '/in', mayWrite: true }))
  t.is((await node.ask('PUT', '/files/in/b', { ...writer, body: 'x' })).status, 201)
  t.is((await node.ask('PUT', '/files/b', { ...writer, body: 'x' })).status, 403)
  t.is(
    (await node.ask('MOVE', '/files/in/b', { headers: { ...writer.headers, destination: '/files/b' } })).status,
    403,
    'nor move out',
  )
  t.is(
    (await node.ask('COPY', '/files/secret', { headers: { ...writer.headers, destination: '/files/in/s' } })).status,
    403,
    'nor copy in',
  )
  t.is((await node.ask('POST', '/api/rename', { ...writer, body: { from: '/secret', to: '/in/s' } })).status, 403)
  t.is((await node.ask('POST', '/api/gc', writer)).status, 403, 'what is about the whole drive is not about a folder')
  t.is((await node.ask('GET', '/metrics', writer)).status, 403)
  t.is((await node.ask('GET', '/api/versions?path=/in/a', writer)).status, 403, 'nor what was elsewhere before')
  t.is((await readFile(drive, '/secret')).toString(), 'not yours')

  t.is((await node.ask('GET', '/files/', bearer(secretOf(node, { expiresMs: Date.now() - 1 })))).status, 401, 'expired')
  const { token, secret } = createToken(node.access, { name: 'phone' })
  t.is((await node.ask('GET', '/files/', bearer(secret))).status, 200)
  t.is(
    (await node.ask('GET', `/files/?token=${secret}`, { headers: { authorization: 'Bearer wrong' } })).status,
    401,
    'not in the address',
  )
  revokeToken(node.access, token.id)
  t.is((await node.ask('GET', '/files/', bearer(secret))).status, 401, 'revoked, at once')
})

test('what a file holds runs nothing in a browser, and its name stays text', async (t) => {
  const node = await httpNode(t)
  const script = '<script>alert(1)</script>'
  for (const name of [
    'a.html',
    'a.svg',
    'a.xhtml',
    'a.js',
    'a',
    'a.xml',
    '<img src=x>.txt',
    `a"b'c&d #?%.txt`,
    'a\r\nset-cookie: x.html',
    'ä€.txt',
  ]) {
    await writeFile(node.drive, `/${name}`, script)
    const { status, headers, body } = await node.ask('GET', `/files/${encodeURIComponent(name)}`)
    t.is(status, 200, name)
    t.is(body.toString(), script)
    t.is(headers['x-content-type-options'], 'nosniff')
    t.ok(String(headers['content-security-policy']).startsWith('sandbox;'))
    t.absent(headers['set-cookie'])
    if (name.endsWith('.txt')) t.is(headers['content-type'], 'text/plain; charset=utf-8')
    else t.ok(headers['content-disposition']?.startsWith('attachment;'), 'a download')
    t.is(decodeURIComponent(/filename\*=UTF-8''(.*)$/.exec(headers['content-disposition']!)![1]), name)
  }
  t.alike(node.faults, [])
})
