/** S3 and the mount agree. The path API stands in for the mount: both change the drive by the same calls. */
import test from 'brittle'
import { createHash } from 'node:crypto'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { NOTE } from '../../lib/gateway/s3/notes.js'
import { namesIn } from '../helpers/http.js'
import { outcomeOf, s3Node, textsOf, uploadParts, type S3Node } from '../helpers/s3-gateway.js'

const UPLOADED = {
  'content-type': 'text/own',
  'content-encoding': 'gzip',
  'x-amz-meta-mtime': '1',
  'x-amz-checksum-algorithm': 'CRC32',
}
const OF_CONTENT = ['content-encoding', 'x-amz-meta-mtime', 'x-amz-checksum-crc32']

async function factsOf(node: S3Node, path: string): Promise<Record<string, unknown>> {
  const { headers } = await node.s3('HEAD', path, { headers: { 'x-amz-checksum-mode': 'ENABLED' } })
  const listing = await node.ok('GET', `/bucket?prefix=${path.slice('/bucket/'.length)}`)
  return {
    etag: headers.etag,
    isListedSo: textsOf(listing, 'ETag')[0].replaceAll('&quot;', '"') === headers.etag,
    type: headers['content-type'],
    ofContent: OF_CONTENT.filter((name) => name in headers).length,
  }
}

test('an edit ends the ETag, checksum and metadata of an upload, even if it keeps size and time', async (t) => {
  const node = await s3Node(t)
  const { drive } = node
  await node.ok('PUT', '/bucket')
  const uploads: Record<string, (path: string) => Promise<unknown>> = {
    small: (path) => node.ok('PUT', path, { body: 'content', headers: UPLOADED }),
    large: (path) => node.ok('PUT', path, { body: Buffer.alloc(200_000, 1), headers: UPLOADED }),
    parts: async (path) => (await uploadParts(node, path, ['one', 'two'], { headers: UPLOADED }))(),
  }
  for (const [name, upload] of Object.entries(uploads)) {
    for (const keepsTime of [false, true]) {
      const path = `/bucket/${name}`
      await upload(path)
      await drive.sync()
      const before = await factsOf(node, path)
      t.is(before.ofContent, 3, name)
      const { atimeMs, mtimeMs } = await drive.stat(path)
      const file = await drive.open(path, 'r+')
      await file.write(0, Buffer.from('X'))
      await file.close()
      if (keepsTime) await drive.utimes(path, atimeMs, mtimeMs)
      for (const moment of ['at once', 'flushed']) {
        const { etag, ...rest } = await factsOf(node, path)
        t.not(etag, before.etag, `${name}, ${moment}`)
        t.alike(rest, { isListedSo: true, type: 'text/own', ofContent: 0 })
        await drive.sync()
      }
    }
  }
})

test('a rename, a chmod and a copy with its attributes keep the metadata, as do notes without a stamp', async (t) => {
  const node = await s3Node(t)
  const { drive } = node
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/a', { body: 'content', headers: UPLOADED })
  const before = await factsOf(node, '/bucket/a')
  await drive.rename('/bucket/a', '/bucket/b')
  await drive.chmod('/bucket/b', 0o600)
  t.alike(await factsOf(node, '/bucket/b'), before)
  const { mtimeMs } = await drive.stat('/bucket/b')
  await writeFile(drive, '/bucket/c', 'content')
  await drive.utimes('/bucket/c', mtimeMs, mtimeMs)
  await drive.setXattr('/bucket/c', NOTE, await drive.getXattr('/bucket/b', NOTE))
  const copy = await factsOf(node, '/bucket/c')
  t.alike(copy, { ...before, etag: copy.etag, ofContent: 2 }, 'all but the ETag and the checksum')
  const file = await drive.open('/bucket/c', 'r+')
  await file.write(0, Buffer.from('X'))
  await file.close()
  await drive.utimes('/bucket/c', mtimeMs, mtimeMs)
  const etags = [before.etag, copy.etag, (await factsOf(node, '/bucket/c')).etag]
  t.is(new Set(etags).size, 3, 'an edit of the copy shows, although it keeps size and time')
  const etag = createHash('md5').update('content').digest('hex')
  await drive.setXattr('/bucket/b', NOTE, Buffer.from(JSON.stringify({ headers: UPLOADED, etag, size: 7, mtimeMs })))
  t.alike(await factsOf(node, '/bucket/b'), { ...before, ofContent: 2 })
})

test('listings and buckets follow the mount', async (t) => {
  const node = await s3Node(t)
  const { drive } = node
  const keysIn = async (bucket: string): Promise<string[]> => textsOf(await node.ok('GET', `/${bucket}`), 'Key')
  await node.ok('PUT', '/bucket')
  for (const key of ['a/b/1', 'c/2']) await node.ok('PUT', `/bucket/${key}`, { body: 'x' })
  t.alike(await keysIn('bucket'), ['a/b/1', 'c/2'])
  await drive.rm('/bucket/a/b/1')
  await drive.rename('/bucket/c', '/moved')
  t.alike(await keysIn('bucket'), ['a/b/'], 'the folder that keeps the bucket from being empty')
  t.alike(textsOf(await node.ok('GET', '/'), 'Name'), ['bucket', 'moved'])
  for (const path of ['/bucket/a/b/', '/bucket', '/moved/2', '/moved']) await node.ok('DELETE', path)
  t.alike(await namesIn(node), [])
})

test('S3 neither follows nor replaces a symlink', async (t) => {
  const node = await s3Node(t)
  const { drive } = node
  await node.ok('PUT', '/bucket')
  await node.ok('PUT', '/bucket/source', { body: 'source' })
  await drive.mkdir('/.private')
  await writeFile(drive, '/.private/file', 'secret')
  const links = { file: '/.private/file', folder: '/.private', dangling: '/.private/none' }
  for (const [name, target] of Object.entries(links)) await drive.symlink(target, `/bucket/${name}`)
  for (const key of [...Object.keys(links), 'folder/', 'folder/file', 'folder/new/file']) {
    const path = `/bucket/${key}`
    t.is(outcomeOf(await node.s3('GET', path)), 'NoSuchKey', key)
    t.is(outcomeOf(await node.s3('PUT', path)), 'InvalidRequest')
    t.is((await node.s3('PUT', path, { headers: { 'x-amz-copy-source': '/bucket/source' } })).status, 400)
    t.is(outcomeOf(await node.s3('PUT', '/bucket/copy', { headers: { 'x-amz-copy-source': path } })), 'NoSuchKey')
    if (!key.endsWith('/')) t.is(outcomeOf(await (await uploadParts(node, path, ['x']))()), 'InvalidRequest')
    await node.ok('DELETE', path)
  }
  for (const [name, target] of Object.entries(links)) t.is((await drive.readlink(`/bucket/${name}`)).toString(), target)
  t.alike(await namesIn(node, '/.private'), ['file'])
  t.is((await readFile(drive, '/.private/file')).toString(), 'secret')
  t.alike(node.faults, [])
})

test('no date, name or attribute of a file breaks a request', async (t) => {
  const node = await s3Node(t)
  const { drive } = node
  await node.ok('PUT', '/bucket')
  const notes = [
    'null',
    '{',
    '[]',
    '{"headers":null}',
    '{"headers":{"content-type":"a\\nb","x-amz-meta-\\n":"1"}}',
    '{"etag":{},"checksum":null,"stamp":null,"hasParts":true}',
    '{"checksum":{"algorithm":1}}',
  ]
  const times = [-1e15, -1, 0, 3e14, 9e15]
  for (const [i, note] of notes.entries()) {
    const path = Buffer.from(`/bucket/${i}\xff\x01`, 'latin1')
    await writeFile(drive, path, 'x')
    await drive.utimes(path, 0, times[i % times.length])
    await drive.setXattr(path, NOTE, Buffer.from(note))
    t.is(await node.ok('GET', `/bucket/${i}%FF%01?partNumber=1`), 'x', note)
  }
  const dates = textsOf(await node.ok('GET', '/bucket'), 'LastModified')
  t.is(dates.filter((date) => /^\d{4}-/.test(date)).length, notes.length)
  t.alike(node.faults, [])
})
