/** A lookup by SHA-256 never returns other content, however the files change. No hash is stored in plaintext. */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { FileChunks } from '../../lib/api.js'
import { writeFile } from '../../lib/client/whole-file.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { form, httpNode, type Node } from '../helpers/http.js'

const sha256 = (data: Buffer | string): string => createHash('sha256').update(data).digest('hex')

async function upload(
  node: Node,
  name: string,
  data: Buffer | string,
  query = '',
): Promise<{ hash: string; hashUrl: string; path: string }> {
  return (await node.ask('POST', `/upload${query}`, form([{ name, data }]))).json()
}

test('an upload is had by its hash, with the headers and ranges of its path', async (t) => {
  const node = await httpNode(t)
  const data = randomBytes(2_000_003)
  const { hash, hashUrl } = await upload(node, 'a photo.jpg', data)
  t.is(hash, sha256(data))
  t.is(hashUrl, `http://${node.server.address}/hash/${hash}`)
  const byHash = await node.ask('GET', `/hash/${hash}`)
  const byPath = await node.ask('GET', '/files/a%20photo.jpg')
  t.is(byHash.status, 200)
  t.ok(byHash.body.equals(data))
  const plain = ({ headers: { etag: _, date: __, ...rest } }: typeof byHash): object => rest
  t.alike(plain(byHash), plain(byPath))
  const part = await node.ask('GET', `/hash/${hash}`, { headers: { range: 'bytes=5-9' } })
  t.alike([part.status, part.body], [206, data.subarray(5, 10)])
  t.is((await node.ask('GET', `/hash/${hash}`, { headers: { 'if-none-match': byHash.headers.etag! } })).status, 304)
  t.is((await node.ask('HEAD', `/hash/${hash.toUpperCase()}`)).headers['content-length'], String(data.length))
  const put = (await node.ask('PUT', '/files/b', { body: '' })).json<{ hashUrl: string }>()
  t.is((await node.ask('GET', put.hashUrl)).status, 200, 'an empty one, too')
  t.is((await node.ask('GET', `/hash/${sha256('never seen')}`)).status, 404)
  t.is((await node.ask('GET', '/hash/abc')).status, 400)
  t.alike(node.faults, [])
})

test('a hash follows its file, and ends with its content', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  const get = async (hash: string): Promise<string | number> => {
    const { status, body } = await node.ask('GET', `/hash/${hash}`)
    return status === 200 ? body.toString() : status
  }
  const { hash } = await upload(node, 'a', 'first')
  t.is(await get(hash), 'first')
  await drive.mkdir('/d')
  await drive.rename('/a', '/d/b')
  t.is(await get(hash), 'first', 'after a rename')
  await drive.rename('/d', '/e')
  t.is(await get(hash), 'first', 'after its folder was renamed')
  await drive.link('/e/b', '/c')
  await drive.rm('/c')
  await drive.chmod('/e/b', 0o600)
  t.is(await get(hash), 'first', 'after a name came and went')

  const file = await drive.open('/e/b', 'r+')
  await file.write(0, Buffer.from('F'))
  t.is(await get(hash), 404, 'what is written and not flushed counts')
  await file.close()
  await drive.sync()
  t.is(await get(hash), 404)
  // Change the content, but keep the size and timestamps.
  const { atimeMs, mtimeMs } = await drive.stat('/e/b')
  await writeFile(drive, '/e/b', 'other')
  await drive.utimes('/e/b', atimeMs, mtimeMs)
  t.is(await get(hash), 404)

  await upload(node, 'again', 'first')
  await upload(node, 'twice', 'first')
  await drive.rm('/again')
  t.is(await get(hash), 'first', 'another file has it')
  await drive.rm('/twice')
  t.is(await get(hash), 404)
  t.alike(node.faults, [])
})

test('a file that changes while it is sent breaks off', async (t) => {
  const { drive } = await httpNode(t)
  const data = randomBytes(300_000)
  await writeFile(drive, '/a', data)
  await drive.keepHash('/a', sha256(data))
  for await (const { open } of drive.withHash(sha256(data))) {
    const file = await open()
    t.ok((await file.read(0, 1000)).equals(data.subarray(0, 1000)))
    await writeFile(drive, '/a', randomBytes(300_000))
    await t.exception(file.read(1000, 1000), /changed/)
    await file.close()
    await t.exception(open(), /no longer has this hash/)
  }
})

test('a file is found once its hash was asked for, and so is a copy', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.mkdir('/d')
  const data = Buffer.concat([randomBytes(300_000), Buffer.alloc(400_000), randomBytes(5), Buffer.alloc(200_000)])
  await writeFile(drive, '/d/a', data)
  const hash = sha256(data)
  t.is((await node.ask('GET', `/hash/${hash}`)).status, 404, 'nobody has hashed it')
  t.is((await node.ask('GET', '/api/chunks?path=/d/a')).json<FileChunks>().hash, hash)
  t.ok((await node.ask('GET', `/hash/${hash}`)).body.equals(data))
  t.is((await node.ask('COPY', '/files/d', { headers: { destination: '/files/e' } })).status, 201)
  await drive.rm('/d', { recursive: true })
  t.ok((await node.ask('GET', `/hash/${hash}`)).body.equals(data), 'the copy')

  const digest = `sha-256=:${Buffer.from(hash, 'hex').toString('base64')}:`
  for (const path of ['/files/e/a', `/hash/${hash}`]) {
    t.absent((await node.ask('HEAD', path)).headers['repr-digest'])
    const wanted = await node.ask('GET', path, {
      headers: { 'want-repr-digest': 'sha-512=3, sha-256=10', range: 'bytes=0-9' },
    })
    t.alike([wanted.headers['repr-digest'], wanted.body.length], [digest, 10])
  }
  await writeFile(drive, '/new', 'x')
  const wanted = await node.ask('HEAD', '/files/new', { headers: { 'want-repr-digest': 'sha-256=1' } })
  t.is(wanted.headers['repr-digest'], `sha-256=:${Buffer.from(sha256('x'), 'hex').toString('base64')}:`)
  t.is((await node.ask('GET', `/hash/${sha256('x')}`)).body.toString(), 'x')
  const no = await node.ask('HEAD', '/files/new', { headers: { 'want-repr-digest': 'sha-256=0' } })
  t.absent(no.headers['repr-digest'])
  t.alike(node.faults, [])
})

test('a token for one folder gets the hashes of its files alone', async (t) => {
  const node = await httpNode(t)
  await node.drive.mkdir('/in')
  const inside = await upload(node, 'a', 'inside', '?to=/in')
  const outside = await upload(node, 'b', 'outside')
  const { secret } = createToken(node.access, { folder: '/in' })
  const headers = { authorization: `Bearer ${secret}` }
  t.is((await node.ask('GET', `/hash/${inside.hash}`, { headers })).body.toString(), 'inside')
  t.is((await node.ask('GET', `/hash/${outside.hash}`, { headers })).status, 404, 'as if there were none')
  await upload(node, 'c', 'outside', '?to=/in')
  t.is((await node.ask('GET', `/hash/${outside.hash}`, { headers })).status, 200, 'its own copy')
  t.is((await node.ask('GET', `/hash/${inside.hash}`, { headers: { origin: 'http://elsewhere.example' } })).status, 403)
})

test('small pieces that are put together later keep the hash of their file', async (t) => {
  const { drive } = await httpNode(t)
  const parts = Array.from({ length: 40 }, () => randomBytes(2000))
  const file = await drive.open('/a', 'w')
  for (const [i, part] of parts.entries()) {
    // After a size change, fsync flushes the content to the tree.
    await file.truncate(i * 2000)
    await file.write(i * 2000, part)
    await file.sync()
  }
  await file.close()
  const hash = sha256(Buffer.concat(parts))
  await drive.keepHash('/a', hash)
  const before = (await drive.chunksOf('/a')).chunks.length
  await drive.gc(undefined, { keepHistory: false })
  const { chunks, hash: kept } = await drive.chunksOf('/a')
  t.ok(chunks.length < before, `${before} chunks became ${chunks.length}`)
  t.is(kept, hash)
  let found = 0
  for await (const { path } of drive.withHash(hash)) if (path.toString() === '/a') found++
  t.is(found, 1)
})

test('the store holds neither names nor hashes in the clear', async (t) => {
  const node = await httpNode(t)
  const { hash } = await upload(node, 'a-telling-name.txt', 'secret')
  t.is((await node.ask('GET', `/hash/${hash}`)).status, 200)
  t.alike(await node.drive.listXattrs('/a-telling-name.txt'), [], 'nor do programs see it')
  await node.drive.sync()
  const bytes = readdirSync(node.store, { recursive: true, withFileTypes: true })
    .filter((e) => e.isFile())
    .map((e) => readFileSync(join(e.parentPath, e.name)))
  t.ok(bytes.some((b) => b.length > 10_000))
  for (const what of [
    Buffer.from(hash),
    Buffer.from(hash, 'hex'),
    Buffer.from(hash, 'hex').subarray(0, 6),
    Buffer.from('a-telling-name'),
  ])
    t.absent(
      bytes.some((b) => b.includes(what)),
      what.toString('hex'),
    )
})

test('the chunks of a file come in pages, without gaps or repetition', async (t) => {
  const node = await httpNode(t)
  const file = await node.drive.open('/a', 'w')
  // Pieces with holes between them.
  const pieces = 5000
  for (let i = 0; i < pieces; i++) await file.write(i * 8192, Buffer.from(String(i)))
  await file.close()
  const offsets: number[] = []
  let pages = 0
  for (let next: number | null = 0; next !== null; pages++) {
    const page: FileChunks = (await node.ask('GET', `/api/chunks?path=/a&from=${next}`)).json()
    t.is(page.hash !== undefined, next === 0, 'the hash comes once')
    offsets.push(...page.chunks.map(({ offset }) => offset))
    next = page.next
  }
  t.is(pages, 5)
  t.alike(
    offsets,
    Array.from({ length: pieces }, (_, i) => i * 8192),
  )
  t.is((await node.ask('GET', '/api/chunks?path=/')).status, 409)
  t.is((await node.ask('GET', '/api/chunks?path=/none')).status, 404)
  t.is((await node.ask('GET', '/api/chunks?path=/a&limit=0')).status, 400)
  t.alike(node.faults, [])
})
