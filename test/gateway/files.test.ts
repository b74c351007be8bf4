/**
 * Reading, writing, listing, moving, copying and removing files over HTTP. Interrupted requests leave nothing behind.
 */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { form, httpNode, namesIn, tokenOf } from '../helpers/http.js'
import { spoil, spotsOf } from '../helpers/spoil.js'

const sha256 = (data: Buffer): string => createHash('sha256').update(data).digest('hex')

test('a file comes back as it was sent, whole and in ranges, and only if it has changed', async (t) => {
  const node = await httpNode(t)
  const data = randomBytes(3_000_001)
  const put = await node.ask('PUT', '/files/a/b.bin?parents=true', { body: data })
  t.is(put.status, 201)
  t.alike(put.json(), {
    path: '/a/b.bin',
    size: data.length,
    hash: sha256(data),
    url: '/files/a/b.bin',
    hashUrl: `/hash/${sha256(data)}`,
  })
  const whole = await node.ask('GET', '/files/a/b.bin')
  t.ok(whole.body.equals(data))
  const { etag } = whole.headers
  t.is(etag, put.headers.etag)
  const head = await node.ask('HEAD', '/files/a/b.bin')
  t.is(head.headers['content-length'], String(data.length))

  const range = async (value: string, headers = {}): Promise<[number, string | undefined, Buffer]> => {
    const answer = await node.ask('GET', '/files/a/b.bin', { headers: { range: value, ...headers } })
    return [answer.status, answer.headers['content-range'], answer.body]
  }
  t.alike(await range('bytes=5-9'), [206, `bytes 5-9/${data.length}`, data.subarray(5, 10)])
  t.alike(await range('bytes=-4'), [
    206,
    `bytes ${data.length - 4}-${data.length - 1}/${data.length}`,
    data.subarray(-4),
  ])
  t.alike((await range(`bytes=${data.length - 2}-`))[2], data.subarray(-2))
  t.is((await range(`bytes=${data.length}-`))[0], 416)
  t.is((await range('bytes=1-2,4-5'))[0], 200, 'of several ranges, all')
  t.is((await range('bytes=5-9', { 'if-range': '"older"' }))[0], 200)

  t.is((await node.ask('GET', '/files/a/b.bin', { headers: { 'if-none-match': etag! } })).status, 304)
  t.is((await node.ask('PUT', '/files/a/b.bin', { headers: { 'if-match': '"older"' }, body: 'x' })).status, 412)
  t.is((await node.ask('PUT', '/files/a/b.bin', { headers: { 'if-none-match': '*' }, body: 'x' })).status, 412)
  t.is((await node.ask('PUT', '/files/a/b.bin', { headers: { 'if-match': etag! }, body: 'x' })).status, 200)
  t.is((await node.ask('GET', '/files/a/b.bin', { headers: { 'if-none-match': etag! } })).body.toString(), 'x')
  t.is((await node.ask('GET', '/files/none')).status, 404)
  t.alike(node.faults, [])
})

test('the ETag of a PUT is not that of a write that follows while it is being synced', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  const syncNames = drive.syncNames.bind(drive)
  drive.syncNames = async () => {
    drive.syncNames = syncNames
    await writeFile(drive, '/a.txt', 'written by someone else')
    await syncNames()
  }
  const { headers } = await node.ask('PUT', '/files/a.txt', { body: 'first' })
  const second = await node.ask('PUT', '/files/a.txt', { body: 'second', headers: { 'if-match': headers.etag! } })
  t.is(second.status, 412)
})

test('a file that is replaced keeps its mode', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/run.sh', 'a')
  await node.drive.chmod('/run.sh', 0o755)
  t.is((await node.ask('PUT', '/files/run.sh', { body: 'b' })).status, 200)
  t.is((await node.drive.stat('/run.sh')).mode & 0o777, 0o755)
})

test('content that is not what its digest says, or breaks off, leaves what was there', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/a', 'before')
  const digest = (text: string): string => `sha-256=:${createHash('sha256').update(text).digest('base64')}:`
  t.is((await node.ask('PUT', '/files/a', { headers: { 'repr-digest': digest('other') }, body: 'after' })).status, 400)
  t.is(
    (await node.ask('PUT', '/files/a', { headers: { 'content-digest': 'md5=:AAAA:' }, body: 'after' })).status,
    400,
    'one that is not understood is not ignored',
  )
  t.is((await node.ask('PUT', '/files/a', { headers: { 'content-range': 'bytes 0-1/6' }, body: 'af' })).status, 400)

  const [host, port] = node.server.address.split(':')
  for (const head of ['PUT /files/a', 'PUT /files/new', 'POST /upload']) {
    const socket = connect(Number(port), host)
    socket.write(
      `${head} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${tokenOf(node.access)}\r\nContent-Type: multipart/form-data; boundary=b\r\nContent-Length: 1000000\r\n\r\n--b\r\nContent-Disposition: form-data; name="f"; filename="new"\r\n\r\n${'x'.repeat(300_000)}`,
    )
    await sleep(100)
    socket.destroy()
  }
  for (let i = 0; i < 50 && (await namesIn(node)).length > 1; i++) await sleep(20)
  t.alike(await namesIn(node), ['a'])
  t.is((await readFile(node.drive, '/a')).toString(), 'before')
  t.is((await node.ask('PUT', '/files/a', { headers: { 'repr-digest': digest('after') }, body: 'after' })).status, 200)
  t.is((await readFile(node.drive, '/a')).toString(), 'after')
})

test('a folder is listed in pages, and names that are not UTF-8 are told in full', async (t) => {
  const node = await httpNode(t)
  const odd = Buffer.from([0x2f, 0x64, 0x2f, 0xff, 0xfe])
  await node.drive.mkdir('/d')
  for (let i = 0; i < 25; i++) await writeFile(node.drive, `/d/${i}`, String(i))
  await writeFile(node.drive, odd, 'odd')
  const found: { name: string; nameBase64?: string; url: string }[] = []
  for (let next: number | null = 0; next !== null;) {
    const page: { entries: typeof found; next: number | null } = (
      await node.ask('GET', `/files/d?limit=10&after=${next}`)
    ).json()
    t.ok(page.entries.length <= 10)
    found.push(...page.entries)
    next = page.next
  }
  t.is(new Set(found.map(({ url }) => url)).size, 26)
  const entry = found.find(({ nameBase64 }) => nameBase64)!
  t.is(entry.nameBase64, odd.subarray(3).toString('base64'))
  t.is((await node.ask('GET', entry.url)).body.toString(), 'odd')
  t.is((await node.ask('GET', '/files/d?limt=10')).status, 400, 'what is not known is not ignored')
})

test('files and folders are made, moved, copied and removed', async (t) => {
  const node = await httpNode(t)
  t.is((await node.ask('PUT', '/files/d/')).status, 201)
  t.is((await node.ask('PUT', '/files/no/a', { body: 'x' })).status, 404, 'its folder is not there')
  t.is((await node.ask('PUT', '/files/d/a', { body: 'x' })).status, 201)
  t.is((await node.ask('PUT', '/files/d', { body: 'x' })).status, 409)
  t.is(
    (await node.ask('COPY', '/files/d', { headers: { destination: `http://${node.server.address}/files/e` } })).status,
    201,
  )
  t.is((await node.ask('COPY', '/files/d', { headers: { destination: '/files/d/in' } })).status, 400)
  t.is((await node.ask('MOVE', '/files/d/a', { headers: { destination: '/files/e/b' } })).status, 201)
  t.is((await node.ask('MOVE', '/files/e/a', { headers: { destination: '/files/e/b', overwrite: 'F' } })).status, 412)
  t.alike(await namesIn(node, '/e'), ['a', 'b'])
  t.is((await node.ask('DELETE', '/files/e')).status, 409)
  t.is((await node.ask('DELETE', '/files/e?recursive=true')).status, 204)
  t.is((await node.ask('DELETE', '/files/')).status, 409)
  t.alike(await namesIn(node), ['d'])
  t.alike(node.faults, [])
})

test('an upload gets a free name where other content has its own, unless it is to replace that', async (t) => {
  const node = await httpNode(t)
  const upload = async (data: string, query = '', name = 'photo.jpg'): Promise<string> =>
    (await node.ask('POST', `/upload${query}`, form([{ name, data }]))).json<{ path: string }>().path
  t.is(await upload('one'), '/photo.jpg')
  t.is(await upload('one'), '/photo.jpg', 'the same is there already')
  t.is(await upload('two'), '/photo (1).jpg')
  t.is(await upload('two'), '/photo (1).jpg')
  t.is(await upload('three', '?replace=true'), '/photo.jpg')
  t.is((await readFile(node.drive, '/photo.jpg')).toString(), 'three')
  t.is(await upload('x', '', '../../etc/passwd'), '/passwd', 'folders in a name are not followed')
  await node.drive.mkdir('/a b')
  t.is(await upload('x', '?to=/a%20b'), '/a b/photo.jpg')
  const several = await node.ask(
    'POST',
    '/upload',
    form([
      { name: 'x', data: '1' },
      { name: 'y', data: '2' },
    ]),
  )
  t.is(several.json<unknown[]>().length, 2)
  t.is((await node.ask('POST', '/upload', { body: 'x', headers: { 'content-type': 'text/plain' } })).status, 400)
  t.is((await node.ask('POST', '/upload', form([]))).status, 400)
  t.is((await node.ask('POST', '/upload?to=/none', form([{ name: 'x', data: '1' }]))).status, 404)
  t.alike(node.faults, [])
})

test('a file that cannot be read is answered with why', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/a', randomBytes(1_000_000))
  await node.drive.sync()
  await node.drive.journal.settle()
  const spots = spotsOf(node.store)
  spoil(spots)
  // The corrupted bit is in the middle of each chunk.
  const from = (spots[0].length >> 1) - 4096
  for (const range of [`bytes=${from}-`, `bytes=${from}-${from + 8192}`]) {
    const { status, headers, json } = await node.ask('GET', '/files/a', { headers: { range } })
    t.is(status, 500, range)
    t.is(json<{ code: string }>().code, 'EIO')
    t.absent(headers.etag)
  }
})

test('a body of unknown length is stored as it comes', async (t) => {
  const node = await httpNode(t)
  const parts = Array.from({ length: 40 }, () => randomBytes(100_000))
  t.is(
    (await node.ask('PUT', '/files/s', { body: Readable.from(parts) })).json<{ hash: string }>().hash,
    sha256(Buffer.concat(parts)),
  )
})
