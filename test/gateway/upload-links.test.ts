/** Upload links add files to a folder. They overwrite nothing, reveal nothing, and keep to their limit. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { PassThrough } from 'node:stream'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { createToken, revokeToken } from '../../lib/gateway/tokens.js'
import { makeCli } from '../helpers/cli.js'
import { namesIn, served, type Answer, type Node } from '../helpers/http.js'
import { redAndBlue } from '../helpers/photos.js'
import { freePort } from '../helpers/ports.js'
import { need } from '../helpers/programs.js'
import { must } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

interface Inbox {
  node: Node
  id: string
  address: string
  put(name: string, content: string | Buffer): Promise<Answer>
  /** Starts an upload of `size` bytes, which goes on until the caller ends `body`. */
  begin(name: string, size: number): Promise<{ body: PassThrough; answer: Promise<Answer | Error> }>
  leftBytes(): Promise<number>
}

async function inbox(t: Assert, options: object = {}, store?: string): Promise<Inbox> {
  const node = await served(t, serveHttp, store)
  await node.drive.mkdir('/inbox')
  const made = await node.ask('POST', '/shares', { body: { path: '/inbox', upload: true, ...options } })
  const { id, address } = made.json<{ id: string; address: string }>()
  const leftBytes = async (): Promise<number> =>
    (await node.ask('GET', `${address}/about`)).json<{ leftBytes: number }>().leftBytes
  const send = (name: string, body: Buffer | string | PassThrough, size: number): Promise<Answer> =>
    node.ask('PUT', `${address}/files/${name}`, { body, headers: { 'content-length': String(size) } })
  return {
    node,
    id,
    address,
    leftBytes,
    put: (name, content) => send(name, content, Buffer.byteLength(content)),
    begin: async (name, size) => {
      const before = await leftBytes()
      const body = new PassThrough()
      body.write('x')
      const answer = send(name, body, size).catch((error: Error) => error)
      await until('the upload has begun', async () => (await leftBytes()) < before)
      return { body, answer }
    },
  }
}

test('an upload overwrites nothing, and its answer is the same whether or not the name was taken', async (t) => {
  const { node, put } = await inbox(t)
  const { drive } = node
  const long = `${'n'.repeat(226)}.txt`
  await writeFile(drive, '/outside', 'private')
  for (const name of ['file.txt', 'same.txt', long])
    await writeFile(drive, `/inbox/${name}`, name === 'same.txt' ? 'new' : 'old')
  await drive.mkdir('/inbox/folder')
  await drive.symlink('/outside', '/inbox/link')
  await drive.symlink('/nowhere', '/inbox/broken')
  const seen = ({ status, headers: { date: _, ...headers }, body }: Answer): object => ({ status, headers, body })
  const free = seen(await put('free.txt', 'new'))
  t.is((free as Answer).status, 204)
  for (const name of ['file.txt', 'same.txt', 'folder', 'link', 'broken', long]) {
    t.alike(seen(await put(name, 'new')), free, name.slice(0, 10))
    t.is((await readFile(drive, `/inbox/${name.replace(/(\.txt)?$/, ' (1)$1')}`)).toString(), 'new')
  }
  t.is((await readFile(drive, '/inbox/file.txt')).toString(), 'old')
  t.is((await readFile(drive, '/outside')).toString(), 'private')
  t.alike(await namesIn(node), ['inbox', 'outside'])

  const before = (await namesIn(node, '/inbox')).length
  const answers = await Promise.all(Array.from({ length: 30 }, (_, i) => put('image.jpg', `photo ${i}`)))
  t.ok(answers.every(({ status }) => status === 204))
  t.is((await namesIn(node, '/inbox')).length, before + 30, 'simultaneous uploads of one name are all kept')
  t.alike(node.faults, [])
})

test('an upload link cannot read, and accepts only plain names', async (t) => {
  const { node, address, put } = await inbox(t)
  await node.drive.mkdir('/inbox/sub')
  await writeFile(node.drive, '/inbox/there.txt', 'private')
  for (const path of ['', '/files/', '/archive', '/files/there.txt', '/files/absent.txt', '/archive?path=/there.txt']) {
    const { status, body } = await node.ask('GET', address + path)
    t.is(status, 403, path)
    t.ok(body.includes('only accepts uploads'))
  }
  t.alike(Object.keys((await node.ask('GET', `${address}/about`)).json<object>()).sort(), [
    'expiresMs',
    'isLocked',
    'leftBytes',
    'type',
  ])
  for (const name of ['', 'sub/a', 'absent/a', '..%2Fa', '%2E%2E', '.envrc', 'a%0Ab', 'a%00b', 'n'.repeat(231)])
    t.is((await put(name, 'x')).status, 400, name.slice(0, 10))
  for (const method of ['DELETE', 'MOVE', 'POST'])
    t.ok((await node.ask(method, `${address}/files/there.txt`)).status >= 400, method)
  t.alike(await namesIn(node, '/inbox'), ['sub', 'there.txt'])

  const reading = (await node.ask('POST', '/shares', { body: { path: '/inbox' } })).json<{ address: string }>()
  t.is(
    (await node.ask('PUT', `${reading.address}/files/a`, { body: 'x' })).status,
    404,
    'a link for reading takes no files',
  )
})

test('the limit counts finished and running uploads, but not failed ones', async (t) => {
  const { node, put, begin, leftBytes } = await inbox(t, { limitBytes: 100_000 })
  t.is((await put('large', Buffer.alloc(100_001))).status, 413)
  const running = await begin('running', 60_000)
  t.is((await put('second', Buffer.alloc(60_000))).status, 413)
  running.body.destroy(new Error('the connection is lost'))
  await running.answer
  await until('its space is free again', async () => (await leftBytes()) === 100_000)
  t.is((await put('second', Buffer.alloc(95_000))).status, 204)
  t.is((await put('empty', '')).status, 204)
  t.is((await put('another', '')).status, 413, 'an empty file counts as 4096 bytes')
  t.alike(await namesIn(node, '/inbox'), ['empty', 'second'])
  const [{ upload }] = (await node.ask('GET', '/shares')).json<{ upload: object }[]>()
  t.alike(upload, { limitBytes: 100_000, usedBytes: 99_096 })
})

test('on a full disk, an upload fails without a trace, and thumbnails still work', async (t) => {
  const started: Node[] = []
  const disk = await smallDisk(t, 'tmpfs', 64, () => started[0]?.drive.close())
  const { node, put, leftBytes } = await inbox(t, {}, join(disk, 'store'))
  started.push(node)
  t.is((await put('photo.jpg', await redAndBlue())).status, 204)
  const kept = new Map<string, Buffer>()
  for (let n = 0; ; n++) {
    const [name, content, before] = [`file${n}`, randomBytes(4 << 20), await leftBytes()]
    const answer = await put(name, content)
    if (answer.status === 204) {
      kept.set(name, content)
      continue
    }
    t.alike([answer.status, answer.json<Error>().message], [507, 'cannot store the file (ENOSPC)'])
    t.is(await leftBytes(), before, 'the refused file does not count against the limit')
    break
  }
  t.ok(kept.size > 0)
  t.alike(await namesIn(node, '/inbox'), [...kept.keys(), 'photo.jpg'].sort())
  for (const [name, content] of kept) t.ok(content.equals(await readFile(node.drive, `/inbox/${name}`)), name)
  t.is((await node.ask('GET', '/files/inbox/photo.jpg?thumbnail=small')).status, 200)
  t.alike(node.faults, [])
})

test('revoking a link stops an upload that is running', async (t) => {
  const { node, id, begin } = await inbox(t)
  const { body, answer } = await begin('late', 2)
  await node.ask('DELETE', `/shares/${id}`)
  body.end('y')
  t.is(((await answer) as Answer).status, 404)
  t.alike(await namesIn(node, '/inbox'), [])
})

test('an upload link needs its password, a folder, and a maker who may write', async (t) => {
  const { node, address, put } = await inbox(t, { password: 'so secret' })
  t.is((await put('a', 'x')).status, 403)
  const [cookie] = (await node.ask('POST', address, { body: { password: 'so secret' } })).headers['set-cookie']!
  const headers = { cookie: cookie.split(';')[0], 'content-length': '1' }
  t.is((await node.ask('PUT', `${address}/files/a?mtimeMs=1556668800000`, { headers, body: 'x' })).status, 204)
  t.is((await node.drive.stat('/inbox/a')).mtimeMs, 1556668800000)

  const make = (body: object, secret?: string): Promise<Answer> =>
    node.ask('POST', '/shares', { body, headers: secret ? { authorization: `Bearer ${secret}` } : {} })
  for (const body of [
    { path: '/inbox/a', upload: true },
    { path: '/inbox', limitBytes: 5000 },
    { path: '/inbox', upload: true, limitBytes: 0 },
  ])
    t.ok([400, 404, 409].includes((await make(body)).status), JSON.stringify(body))
  const wish = { path: '/inbox', upload: true }
  t.is((await make(wish, createToken(node.access, {}).secret)).status, 403)
  const writer = createToken(node.access, { mayWrite: true, folder: '/inbox' })
  const theirs = (await make(wish, writer.secret)).json<{ address: string }>().address
  revokeToken(node.access, writer.token.id)
  t.is((await node.ask('PUT', `${theirs}/files/b`, { body: 'x' })).status, 404, 'the link ends with its token')
})

test('dfs share --upload makes a link for curl, whose usage survives a restart of the server', async (t) => {
  need('curl')
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.serve()
  const listen = ['http', 'on', `127.0.0.1:${await freePort()}`]
  await cli.ok('http', 'off')
  await cli.ok('mkdir', '/inbox')
  for (const args of [['/missing'], ['--upload', '--limit', '1', '/inbox']]) await cli.fails('share', ...args)
  t.absent((JSON.parse(await cli.ok('status', '--json')) as { http?: string }).http, 'a failure leaves HTTP off')
  await cli.ok(...listen)
  const url = (await cli.dfs(['share', '--upload', '--limit', '1M', '/inbox'])).stdout.trim()
  const file = join(scratchDir(t), 'my photo.jpg')
  writeFileSync(file, Buffer.alloc(600 << 10))
  const send = (): Promise<string> =>
    must('curl', ['-s', '--noproxy', '*', '-o', '/dev/null', '-w', '%{http_code}', '-T', file, `${url}/files/`])
  t.is(await send(), '204')
  t.ok((await cli.ok('ls', '/inbox')).includes('my photo.jpg'))
  await cli.ok('http', 'off')
  await cli.ok(...listen)
  t.is(await send(), '413')
  t.ok(/uploads: 600 KiB of 1(\.0)? MiB/.test(await cli.ok('share', '--list')))
  t.is((await cli.fails('share', '--limit', '1M', '/inbox'))[0], 2)
  t.is((await cli.fails('share', '--upload', '--limit', 'much', '/inbox'))[0], 2)
})
