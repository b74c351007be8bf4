/** Access is never granted by accident: proxies, credentials created with a token, and secrets at rest. */
import test from 'brittle'
import { copyFileSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from '../../lib/client/connect.js'
import { writeFile } from '../../lib/client/whole-file.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { createToken, listTokens, revokeToken } from '../../lib/gateway/tokens.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { makeCli } from '../helpers/cli.js'
import { ask, httpNode, served, type Node } from '../helpers/http.js'
import { fixtureOf } from '../helpers/released.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { createDevice } from '../../lib/keys/device.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'

const PUBLIC = { publicUrl: 'https://nas.example/drive' }
const HOUR_MS = 3_600_000
type Headers = Record<string, string>
interface Link {
  id: string
  address?: string
  url?: string
  expiresMs: number | null
}

const bearer = (secret: string): Headers => ({ authorization: `Bearer ${secret}` })
const statusOf = async (node: Pick<Node, 'ask'>, path: string, headers: Headers = {}) =>
  (await node.ask('GET', path, { headers })).status

async function logIn(node: Node, secret: string, headers: Headers = {}): Promise<Headers> {
  const answer = await node.ask('POST', '/session', { body: { secret }, headers })
  return { cookie: answer.headers['set-cookie']?.[0].split(';')[0] ?? '', 'sec-fetch-site': 'same-origin' }
}

async function invite(node: Node, headers: Headers): Promise<Headers> {
  const { urls } = (await node.ask('POST', '/session/invitation', { headers })).json<{ urls: string[] }>()
  return logIn(node, urls[0].split('=')[1])
}

async function share(node: Node, headers: Headers): Promise<Link> {
  return (await node.ask('POST', '/shares', { headers, body: { path: '/', expiresMs: null } })).json()
}

test('a request that has come to the socket through a proxy needs a token', async (t) => {
  const http = await httpNode(t, ['nas.example'])
  const dav = await served(t, (options) => serveWebDav({ ...options, allowHosts: ['nas.example'] }))
  const marks = [
    'x-forwarded-for',
    'x-forwarded-proto',
    'x-forwarded-host',
    'forwarded',
    'via',
    'x-real-ip',
    'cf-connecting-ip',
  ]
  for (const [node, path] of [
    [http, '/files/f'],
    [dav, '/f'],
  ] as const) {
    await writeFile(node.drive, '/f', 'private')
    const token = bearer(createToken(node.access, {}).secret)
    t.is(await statusOf(node, path), 200)
    for (const headers of marks.map((name) => ({ [name]: '192.0.2.7' }))) {
      t.alike(
        [await statusOf(node, path, headers), await statusOf(node, path, { ...headers, ...token })],
        [401, 200],
        Object.keys(headers)[0],
      )
    }
  }
  const upgrade = { connection: 'upgrade', upgrade: 'dfs', 'x-forwarded-for': '192.0.2.7' }
  t.is(await statusOf(http, '/control', upgrade), 401)
})

test('with a public URL nobody is trusted, and addresses begin with it', async (t) => {
  const node = await httpNode(t, [], PUBLIC)
  const { secret } = createToken(node.access, { mayWrite: true })
  await writeFile(node.drive, '/f', 'private')
  t.is((await node.visit('GET', '/files/f')).status, 401)
  t.is(await codeOf(() => connect(`http://${node.server.address}/drive`)), 'EACCES')
  for (const path of ['/files/f', '/drive/files/f'])
    t.is(await statusOf(node, path, { host: 'nas.example', ...bearer(secret) }), 200, path)
  const link = await share(node, bearer(secret))
  t.is(link.url, `https://nas.example${link.address}`)
  t.ok(link.address!.startsWith('/drive/s/'))
  const { entries } = (await node.ask('GET', '/files/', { headers: bearer(secret) })).json<{
    entries: { url: string }[]
  }>()
  t.is(entries[0].url, '/drive/files/f')
  const cookie = (await node.ask('POST', '/session', { body: { secret } })).headers['set-cookie']![0]
  t.ok(/; Path=\/drive;.*; Secure$/.test(cookie), cookie.slice(cookie.indexOf(';')))
})

test('links and logins end with the token that made them, however many steps lie between', async (t) => {
  const node = await httpNode(t, [], PUBLIC)
  const expiresMs = Date.now() + HOUR_MS
  const guest = createToken(node.access, { name: 'guest', mayWrite: true, expiresMs })
  const other = bearer(createToken(node.access, { mayWrite: true }).secret)
  const browser = await logIn(node, guest.secret)
  const phone = await invite(node, browser)
  const tablet = await invite(node, phone)
  const links = await Promise.all([bearer(guest.secret), browser, tablet].map((headers) => share(node, headers)))
  const unused = (await node.ask('POST', '/session/invitation', { headers: tablet }))
    .json<{ urls: string[] }>()
    .urls[0].split('=')[1]
  const kept = await share(node, other)
  t.alike(
    links.map((link) => link.expiresMs),
    [expiresMs, expiresMs, expiresMs],
    'none expires later',
  )
  t.ok(
    listTokens(node.access)
      .filter(({ kind }) => kind)
      .every((token) => token.expiresMs! <= expiresMs),
  )
  const listed = (await node.ask('GET', '/shares', { headers: tablet })).json<Link[]>()
  t.alike(
    listed.filter(({ address }) => !address).map(({ id }) => id),
    [kept.id],
    "the address of another token's link is not shown",
  )

  await node.ask('DELETE', '/session', { headers: browser })
  t.alike(
    [
      await statusOf(node, '/session', browser),
      await statusOf(node, '/session', phone),
      await statusOf(node, links[1].address!),
    ],
    [401, 200, 200],
    'logging out ends one session',
  )
  revokeToken(node.access, 'guest')
  for (const headers of [phone, tablet, await logIn(node, unused)]) t.is(await statusOf(node, '/session', headers), 401)
  for (const { address } of links) t.is(await statusOf(node, address!), 404)
  t.is(await statusOf(node, kept.address!), 200)
})

test('the cookie of a browser on this machine is of no use to others', async (t) => {
  const node = await httpNode(t)
  const { cookie } = await logIn(node, createToken(node.access, { mayWrite: true, kind: 'login' }).secret)
  const [secret, afar] = [cookie.split('=')[1], { 'x-forwarded-for': '192.0.2.7' }]
  t.is(await statusOf(node, '/session', { cookie, ...afar }), 401)
  t.is(await statusOf(node, '/session', { ...bearer(secret), ...afar }), 401, 'nor as a token')
  t.is((await logIn(node, secret, afar)).cookie, '', 'nor to log in')
})

test('a plain token file beside the sealed one is ignored', async (t) => {
  const node = await httpNode(t)
  createToken(node.access, {})
  const other = new AccessFile(scratchDir(t), Buffer.alloc(32))
  const { secret } = createToken(other, {})
  writeFileSync(join(node.store, 'tokens.json'), JSON.stringify(other.read().tokens))
  node.access.migrate()
  t.is(await statusOf(node, '/api/status', bearer(secret)), 401)
})

test('only the owner enrolls a device, and a header does not make a login secure', async (t) => {
  const [plain, proxied] = [await httpNode(t), await httpNode(t, [], PUBLIC)]
  const enroll = async (node: Node, headers: Headers) => {
    const body = { device: encodeZ32(createDevice().publicKey), role: 'read-only', name: 'tv' }
    return (await node.ask('POST', '/api/addDevice', { headers, body })).status
  }
  const owner = (node: Node) =>
    logIn(node, createToken(node.access, { kind: 'login', mayWrite: true, isOwner: true }).secret, {
      'x-forwarded-proto': 'https',
    })
  t.is(await enroll(plain, bearer(createToken(plain.access, { mayWrite: true }).secret)), 403)
  t.is(await enroll(plain, await owner(plain)), 403)
  t.is(await enroll(proxied, await owner(proxied)), 200)
  t.is(await enroll(plain, {}), 200, "a program of the daemon's user")
})

test('an access file of version 1 opens', (t) => {
  const store = scratchDir(t)
  copyFileSync(fixtureOf('access-1', 'access'), join(store, 'access'))
  const access = new AccessFile(store, Buffer.alloc(32, 1))
  t.alike(
    listTokens(access).map(({ name, folder, mayWrite }) => [name, folder, mayWrite]),
    [['phone', '/photos', true]],
  )
  t.alike(
    access.read().shares.map(({ path }) => path),
    ['/photos/summer'],
  )
})

test('no secret and no name is readable in a store with a passphrase', async (t) => {
  const cli = makeCli(t)
  writeFileSync(join(cli.dir, 'passphrase'), 'correct horse')
  const unlocked = ['--passphrase-file', 'passphrase']
  await cli.ok(...unlocked, 'create')
  t.is((await cli.dfs(['token', 'list'])).stdout, '', 'without the passphrase')
  const keys = JSON.parse(
    await cli.ok(...unlocked, 'token', 'create', 'nightly-backup', '--s3', '--folder', '/tax-returns', '--json'),
  ) as Record<string, string>
  await cli.serve(...unlocked)
  const address = /https:\/\/(\S+)/.exec(await cli.ok('s3', 'on', '0', '--tls'))![1]
  await cli.ok('http', 'on', '0')
  await cli.ok('mkdir', '/tax-returns')
  const { url } = JSON.parse(await cli.ok('share', '/tax-returns', '--json')) as { url: string }
  t.ok((await cli.ok('token', 'list')).includes('nightly-backup'), 'a daemon has the key')
  t.is(
    (await ask(new URL(url).host.replace('localhost', '127.0.0.1'), 'GET', new URL(url).pathname)).status,
    200,
    address,
  )
  const secrets = [
    keys.secretAccessKey,
    keys.accessKeyId,
    url.split('/s/')[1],
    'tax-returns',
    'nightly-backup',
    'PRIVATE KEY',
  ]
  for (const name of readdirSync(cli.store).filter((one) => statSync(join(cli.store, one)).isFile())) {
    const bytes = readFileSync(join(cli.store, name))
    t.alike(
      secrets.filter((secret) => bytes.includes(secret)),
      [],
      name,
    )
  }
})
