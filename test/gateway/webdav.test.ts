/** The WebDAV server, tested with litmus, real clients, and requests like those of Finder, Explorer and phones. */
import test from 'brittle'
import { existsSync, mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { randomBytes } from 'node:crypto'
import { basename, join } from 'node:path'
import { Readable } from 'node:stream'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { Locks } from '../../lib/gateway/webdav/locks.js'
import type { Listening } from '../../lib/gateway/listener.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { namesIn, served, tokenOf } from '../helpers/http.js'
import { lacks } from '../helpers/programs.js'
import { must, run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'

const CACHE = '/var/cache/davfs2'
const davNode = (t: Parameters<typeof served>[0]): ReturnType<typeof served<Listening>> => served(t, serveWebDav)
const basic = (secret: string): string => `Basic ${Buffer.from(`anybody:${secret}`).toString('base64')}`

test('litmus', { skip: lacks('litmus') }, async (t) => {
  const node = await davNode(t)
  const { stdout } = await run('litmus', ['-k', `http://${node.server.address}/`, 'anybody', tokenOf(node.access)], {
    cwd: scratchDir(t),
  })
  const summaries = [...stdout.matchAll(/summary for `(\w+)': of (\d+) tests run: (\d+) passed/g)]
  t.alike(
    summaries.map(([, suite]) => suite),
    ['basic', 'copymove', 'props', 'locks', 'http'],
  )
  t.is(
    summaries.filter(([, , ran, passed]) => ran !== passed).length,
    0,
    stdout
      .split(/[\r\n]+/)
      .filter((line) => /FAIL|WARN/.test(line))
      .join('\n'),
  )
  t.alike(node.faults, [])
})

test('cadaver', { skip: lacks('cadaver') }, async (t) => {
  const node = await davNode(t)
  const dir = scratchDir(t)
  writeFileSync(join(dir, 'a b.txt'), 'content')
  writeFileSync(join(dir, '.netrc'), `machine 127.0.0.1 login anybody password ${tokenOf(node.access)}\n`)
  const { stdout } = await run('cadaver', [`http://${node.server.address}/`], {
    cwd: dir,
    env: { PATH: process.env.PATH, HOME: dir },
    input:
      'mkcol new\nput "a b.txt"\ncopy "a b.txt" new/\nlock new\nls new\nmove "a b.txt" c\nget c back\nunlock new\nquit\n',
  })
  t.absent(/failed/.test(stdout), stdout)
  t.alike([await namesIn(node), await namesIn(node, '/new')], [['c', 'new'], ['a b.txt']])
  await must('cmp', ['a b.txt', 'back'], { cwd: dir })
  t.alike(node.faults, [])
})

test('davfs2', { skip: lacks('mount.davfs') || process.getuid!() !== 0 }, async (t) => {
  const node = await davNode(t)
  const dir = scratchDir(t)
  for (const name of ['src/d', 'mnt']) mkdirSync(join(dir, name), { recursive: true })
  writeFileSync(join(dir, 'src/d/big'), randomBytes(3_000_000))
  writeFileSync(join(dir, 'src/ü'), 'x')
  writeFileSync(
    join(dir, 'secrets'),
    `http://${node.server.address}/ anybody ${createToken(node.access, { mayWrite: true }).secret}`,
    { mode: 0o600 },
  )
  writeFileSync(join(dir, 'conf'), `delay_upload 0\nask_auth 0\nsecrets ${dir}/secrets\n`, { mode: 0o600 })
  t.teardown(
    async () => {
      await run('umount', ['-l', join(dir, 'mnt')])
      // davfs2 caches files there, and does not let root choose another folder.
      for (const name of existsSync(CACHE) ? readdirSync(CACHE) : [])
        if (name.includes(basename(dir))) rmSync(join(CACHE, name), { recursive: true, force: true })
    },
    { order: 0, force: true },
  )
  await must('mount.davfs', [`http://${node.server.address}/`, join(dir, 'mnt'), '-o', `conf=${dir}/conf`])
  await must(
    'sh',
    [
      '-euc',
      'cp -r src mnt/copy; mv mnt/copy/d/big mnt/copy/moved; rmdir mnt/copy/d; cmp src/d/big mnt/copy/moved; umount mnt',
    ],
    { cwd: dir },
  )
  t.alike(await namesIn(node, '/copy'), ['moved', 'ü'])
  t.is((await readFile(node.drive, '/copy/moved')).length, 3_000_000)
  t.alike(node.faults, [])
})

test('file managers find what they need', async (t) => {
  const node = await davNode(t)
  await node.drive.mkdir('/photos')
  await writeFile(node.drive, '/photos/a&b<c>.jpg', 'x')
  // Explorer gives up if this needs a login.
  const options = await node.ask('OPTIONS', '/', {
    headers: { host: node.server.address, 'user-agent': 'Microsoft-WebDAV-MiniRedir/10.0.19045', translate: 'f' },
  })
  t.alike([options.status, options.headers.dav, options.headers['ms-author-via']], [200, '1, 2', 'DAV'])
  const found = (await node.ask('PROPFIND', '/photos', { headers: { depth: '1' } })).body.toString()
  t.ok(
    found.includes('<D:href>/photos/</D:href>') &&
      found.includes('<D:href>/photos/a%26b%3Cc%3E.jpg</D:href>') &&
      found.includes('<D:displayname>a&amp;b&lt;c&gt;.jpg'),
  )
  const quota = (
    await node.ask('PROPFIND', '/', {
      headers: { depth: '0' },
      body: '<propfind xmlns="DAV:"><prop><quota-available-bytes/><quota-used-bytes/></prop></propfind>',
    })
  ).body.toString()
  t.ok(/<D:quota-available-bytes>\d+</.test(quota) && !quota.includes('HTTP/1.1 404'), quota)

  // Finder takes a lock, sends a body of unknown length, and adds a file with its own attributes.
  const lock = await node.ask('LOCK', '/photos/new', {
    headers: { depth: '0', timeout: 'Second-600' },
    body: '<?xml version="1.0"?><D:lockinfo xmlns:D="DAV:"><D:lockscope><D:exclusive/></D:lockscope><D:locktype><D:write/></D:locktype><D:owner><D:href>me</D:href></D:owner></D:lockinfo>',
  })
  t.is(lock.status, 201)
  const token = String(lock.headers['lock-token'])
  t.is((await node.ask('PUT', '/photos/new', { body: 'other' })).status, 423)
  t.is(
    (
      await node.ask('PUT', '/photos/new', {
        headers: { if: `(${token})`, 'transfer-encoding': 'chunked', 'x-expected-entity-length': '7' },
        body: Readable.from([Buffer.from('con'), Buffer.from('tent')]),
      })
    ).status,
    204,
  )
  t.is((await node.ask('PUT', '/photos/._new', { body: 'attributes' })).status, 201)
  t.is((await node.ask('UNLOCK', '/photos/new', { headers: { 'lock-token': token } })).status, 204)
  t.is((await readFile(node.drive, '/photos/new')).toString(), 'content')

  // Explorer sends timestamps as properties.
  const times =
    '<D:propertyupdate xmlns:D="DAV:" xmlns:Z="urn:schemas-microsoft-com:"><D:set><D:prop><Z:Win32LastModifiedTime>Sat, 01 Jan 2022 10:00:00 GMT</Z:Win32LastModifiedTime><Z:Win32FileAttributes>00000020</Z:Win32FileAttributes></D:prop></D:set></D:propertyupdate>'
  t.ok((await node.ask('PROPPATCH', '/photos/new', { body: times })).body.toString().includes('200 OK'))
  t.is((await node.drive.stat('/photos/new')).mtimeMs, Date.UTC(2022, 0, 1, 10))
  await node.ask('PUT', '/photos/new', { body: 'newer' })
  t.ok(
    (await node.ask('PROPFIND', '/photos/new', { headers: { depth: '0' } })).body.toString().includes('00000020'),
    'another content keeps them',
  )
  t.alike(node.faults, [])
})

test('a file is refused where it cannot be, small or large, and comes as it is at that moment', async (t) => {
  const node = await davNode(t)
  const { ask } = node
  await node.drive.mkdir('/folder')
  for (const body of [Buffer.alloc(4096, 'a'), randomBytes(300_000)]) {
    const put = async (path: string, headers = {}): Promise<number> =>
      (await ask('PUT', path, { body, headers: { 'content-length': String(body.length), ...headers } })).status
    const name = `/f${body.length}`
    t.is(await put(name), 201)
    t.is(await put(`${name}/below`), 409)
    t.is(await put('/none/f'), 409)
    t.is(await put('/folder'), 405)
    t.is(await put(name, { 'if-none-match': '*' }), 412)
    t.is(await put(name, { 'if-match': '"other"' }), 412)
    const { headers } = await ask('PUT', name, { body, headers: { 'content-length': String(body.length) } })
    t.is(headers.etag, (await ask('HEAD', name)).headers.etag)
    t.is(await put(name, { 'if-match': String(headers.etag) }), 204)
    t.ok((await ask('GET', name)).body.equals(body))
    for (const letter of ['b', 'c']) {
      const changed = Buffer.alloc(body.length, letter)
      const file = await node.drive.open(name, 'r+')
      await file.write(0, changed)
      await file.close()
      for (let i = 0; i < 3; i++) t.ok((await ask('GET', name)).body.equals(changed), 'of the same size')
    }
  }
  t.alike(node.faults, [])
})

test('a token is the password, and holds for its folder', async (t) => {
  const node = await davNode(t)
  for (const path of ['/a/in', '/a/out', '/b']) await node.drive.mkdir(path, { recursive: true })
  const { secret } = createToken(node.access, { folder: '/a/in' })
  const ask = async (method: string, path: string, headers = {}): Promise<number> =>
    (await node.ask(method, path, { headers: { authorization: basic(secret), ...headers } })).status
  t.is(
    (await node.ask('GET', '/', { headers: { authorization: basic('wrong') } })).headers['www-authenticate'],
    'Basic realm="dfs", charset="UTF-8"',
  )
  const root = (await node.ask('PROPFIND', '/', { headers: { authorization: basic(secret) } })).body.toString()
  t.alike(
    [...root.matchAll(/<D:response><D:href>([^<]*)/g)].map(([, href]) => href),
    ['/', '/a/', '/a/in/'],
    'the way there, and nothing beside it',
  )
  t.is(await ask('PROPFIND', '/a/in', { depth: '1' }), 207)
  for (const [method, path] of [
    ['PROPFIND', '/a/out'],
    ['PROPFIND', '/b'],
    ['GET', '/a'],
    ['PUT', '/a/in/x'],
    ['MKCOL', '/a/in/x'],
    ['LOCK', '/a/in/x'],
    ['DELETE', '/a/in'],
  ])
    t.is(await ask(method, path), 403, `${method} ${path}`)
})

test('XML beyond its bounds is refused at once', async (t) => {
  const node = await davNode(t)
  const find = async (body: string): Promise<number> =>
    (await node.ask('PROPFIND', '/', { headers: { depth: '0' }, body })).status
  t.is(
    await find(
      '<!DOCTYPE a [<!ENTITY b SYSTEM "file:///etc/passwd">]><propfind xmlns="DAV:"><prop><a>&b;</a></prop></propfind>',
    ),
    400,
  )
  t.is(await find('<a>'.repeat(100)), 400)
  t.is(await find(`<propfind xmlns="DAV:"><prop>${' '.repeat(2 << 20)}</prop></propfind>`), 413)
  t.is(await find('<propfind xmlns="DAV:"><allprop/></propfind>'), 207)
  t.alike(node.faults, [])
})

test('locks end with their time, and shared ones stand side by side', (t) => {
  let nowMs = 0
  const locks = new Locks(() => nowMs)
  const wish = { path: '/a', isDeep: true, isShared: true, owner: '', timeoutS: 10 }
  locks.add(wish)
  t.is(locks.conflicts(wish).length, 0)
  t.is(locks.conflicts({ ...wish, path: '/a/b', isShared: false }).length, 1)
  t.is(locks.conflicts({ ...wish, path: '/ab', isShared: false }).length, 0)
  t.is(locks.conflicts({ ...wish, path: '/', isShared: false }).length, 1)
  nowMs = 10_000
  t.is(locks.conflicts({ ...wish, isShared: false }).length, 0)
})
