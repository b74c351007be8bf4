/** Share links give access to their target and nothing else. Also covers browser login. */
import test from 'brittle'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { writeFile } from '../../lib/client/whole-file.js'
import { createToken, listTokens, revokeToken } from '../../lib/gateway/tokens.js'
import { makeCli } from '../helpers/cli.js'
import { httpNode, type Node } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'

/** The header that a browser sends with requests from the page. */
const own = { 'sec-fetch-site': 'same-origin' }

async function shared(node: Node, body: object): Promise<{ id: string; address: string }> {
  return (await node.ask('POST', '/shares', { body })).json()
}

test('a link leads to one folder, until it is ended', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.mkdir('/in/deep', { recursive: true })
  await writeFile(drive, '/in/deep/a b.txt', 'for you')
  await writeFile(drive, '/secret', 'not for you')
  await drive.symlink('/', '/in/up')
  await writeFile(drive, await drive.temporary('/in/upload'), 'unfinished')
  const { id, address } = await shared(node, { path: '/in' })
  const listing = (await node.ask('GET', address)).json<{ path: string; entries: { name: string; url: string }[] }>()
  t.is(listing.path, '/', 'nothing is told of where it lies')
  t.alike(listing.entries.map(({ name, url }) => [name, url]).sort(), [['deep', `${address}/files/deep`]])
  t.is((await node.ask('GET', `${address}/files/deep/a%20b.txt`)).body.toString(), 'for you')
  t.is(
    (await node.ask('GET', `${address}/files/deep/a%20b.txt`, { headers: { range: 'bytes=4-6' } })).body.toString(),
    'you',
  )
  for (const path of ['/up/secret', '/up', '/../secret', '/%2e%2e/secret', '/..%2fsecret'])
    t.ok([400, 403, 404].includes((await node.ask('GET', `${address}/files${path}`)).status), path)
  t.is((await node.ask('PUT', `${address}/files/deep/b`, { body: 'x' })).status, 404, 'it is for reading')
  t.is(
    (await node.ask('GET', address, { headers: { origin: 'http://evil.example' } })).status,
    403,
    'no page of others reads it',
  )
  t.is((await node.ask('GET', address, { headers: { host: 'evil.example' } })).status, 421)
  const followed = {
    'sec-fetch-site': 'cross-site',
    'sec-fetch-mode': 'navigate',
    'sec-fetch-dest': 'document',
    accept: 'text/html',
  }
  t.is((await node.ask('GET', address, { headers: followed })).status, 200, 'a link on another site works')
  t.is((await node.ask('DELETE', `/shares/${id}`)).status, 204)
  t.is((await node.ask('GET', address)).status, 404)
  t.is((await node.ask('GET', `/s/${'A'.repeat(22)}`)).status, 404)
  t.alike(node.faults, [])
})

test('a password, an end, and no guessing', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/plan', 'secret')
  const { address } = await shared(node, { path: '/plan', password: 'pässword' })
  t.is((await node.ask('GET', address)).status, 403)
  t.alike((await node.ask('GET', `${address}/about`)).json<{ isLocked: boolean; name?: string }>().isLocked, true)
  t.absent((await node.ask('GET', `${address}/about`)).body.includes('plan'), 'not even its name')
  const right = await node.ask('POST', address, { body: { password: 'pa\u0308ssword' } })
  t.is(right.status, 204, 'however the accent was typed')
  const cookie = right.headers['set-cookie']![0].split(';')[0]
  t.is((await node.ask('GET', address, { headers: { cookie } })).body.toString(), 'secret')
  const tries: number[] = []
  for (let i = 0; i < 7; i++) tries.push((await node.ask('POST', address, { body: { password: `${i}` } })).status)
  t.alike(tries, [403, 403, 403, 403, 403, 409, 409])
  t.is((await node.ask('GET', address, { headers: { cookie } })).status, 200, 'who had it goes on')
  const past = await shared(node, { path: '/plan', expiresMs: Date.now() - 1 })
  t.is((await node.ask('GET', past.address)).status, 404)
})

test('a browser logs in with what works once, and writes from the page alone', async (t) => {
  const node = await httpNode(t)
  const { secret, token } = createToken(node.access, { mayWrite: true, kind: 'login', expiresMs: Date.now() + 60_000 })
  t.is(
    (await node.ask('GET', '/files/', { headers: { authorization: `Bearer ${secret}` } })).status,
    401,
    'it opens nothing itself',
  )
  const entered = await node.ask('POST', '/session', { headers: own, body: { secret } })
  t.is(entered.status, 200)
  t.absent(listTokens(node.access).some(({ id }) => id === token.id))
  t.is((await node.ask('POST', '/session', { headers: own, body: { secret } })).status, 403, 'not again')
  const [cookie, ...attributes] = entered.headers['set-cookie']![0].split('; ')
  t.ok(['HttpOnly', 'SameSite=Strict', 'Path=/'].every((one) => attributes.includes(one)))
  const put = (headers: Record<string, string>): Promise<number> =>
    node.ask('PUT', '/files/a', { headers, body: 'x' }).then(({ status }) => status)
  t.is(await put({ cookie, ...own }), 201)
  t.is(await put({ cookie, 'sec-fetch-site': 'same-site' }), 403, 'another port of this machine')
  t.is(await put({ cookie, 'sec-fetch-site': 'cross-site', origin: 'http://evil.example' }), 403)
  t.is(await put({ cookie, origin: `http://${node.server.address}` }), 200, 'an old browser')
  t.is(await put({ cookie, origin: 'http://localhost:1' }), 403)
  t.is(await put(own), 401, 'nor without the cookie')
  const mine = await node.ask('GET', '/session', { headers: { cookie, ...own } })
  t.is(mine.json<{ mayWrite: boolean }>().mayWrite, true)
  t.is((await node.ask('DELETE', '/session', { headers: { cookie, ...own } })).status, 204)
  t.is(await put({ cookie, ...own }), 401, 'logged out')
})

test('a session ends with the token that it was begun with', async (t) => {
  const node = await httpNode(t)
  await node.drive.mkdir('/in')
  const { secret, token } = createToken(node.access, { mayWrite: true, folder: '/in' })
  const cookie = (await node.ask('POST', '/session', { headers: own, body: { secret } })).headers[
    'set-cookie'
  ]![0].split(';')[0]
  const put = (path: string): Promise<number> =>
    node.ask('PUT', `/files${path}`, { headers: { cookie, ...own }, body: 'x' }).then(({ status }) => status)
  t.alike([await put('/in/a'), await put('/a')], [201, 403])
  revokeToken(node.access, token.id)
  t.is(await put('/in/b'), 401)
})

test('an archive has all that is in a folder, under any name', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.mkdir('/d/empty', { recursive: true })
  const big = Buffer.alloc(3_000_000, 'dfs')
  await writeFile(drive, '/d/big', big)
  for (const name of ['a"b\'c&d #?%.txt', 'größe', '..x']) await writeFile(drive, `/d/${name}`, name)
  const { status, headers, body } = await node.ask('GET', '/archive?path=/d')
  t.is(status, 200)
  t.ok(headers['content-disposition']!.includes('filename="d.zip"'))
  const dir = mkdtempSync(join(tmpdir(), 'dfs-zip-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }), { force: true })
  writeFileSync(join(dir, 'd.zip'), body)
  execFileSync('python3', [
    '-c',
    'import sys, zipfile; z = zipfile.ZipFile(sys.argv[1]); assert z.testzip() is None; z.extractall(sys.argv[2])',
    join(dir, 'd.zip'),
    dir,
  ])
  t.ok(readFileSync(join(dir, 'd/big')).equals(big))
  for (const name of ['a"b\'c&d #?%.txt', 'größe', '..x']) t.is(readFileSync(join(dir, 'd', name), 'utf8'), name)
  t.is((await node.ask('GET', '/archive?path=/none')).status, 404)
})

test('names are found whatever their case and accents; what was is read as it was', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.setConfig('retention', '30d')
  await drive.mkdir('/Fotos/Sommer', { recursive: true })
  await writeFile(drive, '/Fotos/Sommer/Größe am Strand.jpg', 'one')
  await drive.sync()
  const lines = (await node.ask('GET', `/find?words=${encodeURIComponent('STRAND gro')}`)).body
    .toString()
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as { path?: string; searched?: number })
  t.alike(
    lines.map(({ path }) => path),
    ['/Fotos/Sommer/Größe am Strand.jpg', undefined],
  )
  for (const [words, isFound] of Object.entries({ '*.JPG': true, 'gr*am*.jpg': true, 'am*': false, '*.jp': false }))
    t.is((await node.ask('GET', `/find?words=${words}`)).body.includes('Strand'), isFound, words)
  const url = '/files/Fotos/Sommer/Gr%C3%B6%C3%9Fe%20am%20Strand.jpg'
  // Writes shortly after a file is created count as part of its first version.
  await new Promise((resolve) => setTimeout(resolve, 500))
  const atMs = Date.now()
  await new Promise((resolve) => setTimeout(resolve, 500))
  await writeFile(drive, '/Fotos/Sommer/Größe am Strand.jpg', Buffer.alloc(300_000, 'two'))
  t.is((await node.ask('GET', `${url}?atMs=${atMs}`)).body.toString(), 'one')
  await drive.rm('/Fotos', { recursive: true })
  t.is((await node.ask('GET', `${url}?atMs=${atMs}`)).body.toString(), 'one', 'also of what is there no more')
  t.alike(node.faults, [])
})

test('dfs share makes, lists and ends links', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.serve()
  await cli.ok('http', 'on', `127.0.0.1:${await freePort()}`)
  await cli.ok('mkdir', '/photos')
  const made = await cli.dfs(['share', '/photos', '--expires', '2d'])
  t.is(made.code, 0)
  t.ok(made.stderr.includes('this link works only on this machine'))
  const url = made.stdout.trim()
  t.is((await fetch(url)).status, 200)
  const [{ id, path, expiresMs }] = JSON.parse(await cli.ok('share', '--list', '--json')) as {
    id: string
    path: string
    expiresMs: number
  }[]
  t.is(path, '/photos')
  t.ok(Math.abs(expiresMs - Date.now() - 2 * 86_400_000) < 60_000)
  t.is((await cli.fails('share', '/nothing'))[0], 3)
  t.is((await cli.fails('share', '/photos', '--expires', 'soon'))[0], 2)
  t.is((await cli.fails('share'))[0], 2)
  await cli.ok('share', '--end', id)
  t.is((await fetch(url)).status, 404)
  t.is((await cli.fails('share', '--end', id))[0], 3)
})
