/**
 * Chunk locations on three devices with two copies of each chunk. A device's chunks are still listed after it stops,
 * and every device can serve the file by its hash.
 */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { FileChunk, FileChunks } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { fixPlan } from '../helpers/fixed-plan.js'
import { askOwn, form } from '../helpers/http.js'
import { until } from '../helpers/until.js'

interface Shown {
  path: string
  size: number
  hash: string | null
  chunks: FileChunk[]
}

test('each chunk of a file is listed with the two devices that have it, also when one has ended', async (t) => {
  const env = { DFS_EVICT_AFTER_MS: '3000' }
  const a = new TestDevice(t, 'anna', { ...env, REPLICATION_FACTOR: '2' })
  const [b, c] = [new TestDevice(t, 'bert', env), new TestDevice(t, 'carl', env)]
  await a.mount()
  for (const [other, from] of [
    [b, [a]],
    [c, [a, b]],
  ] as const) {
    await joinDrive(a, other)
    await other.mount(...(await Promise.all(from.map((d) => d.address()))).flatMap((address) => ['--peer', address]))
  }
  const ids = new Map(await Promise.all([a, b, c].map(async (d) => [d.name, (await d.status()).device] as const)))
  await fixPlan([a, b, c])

  const data = randomBytes(6_000_000)
  const hash = createHash('sha256').update(data).digest('hex')
  await a.ok('http', 'on', '127.0.0.1:0')
  const uploaded = await askOwn(a.store, 'POST', '/upload', form([{ name: 'photo.jpg', data }]))
  t.is(uploaded.json<{ hash: string }>().hash, hash)
  await a.ok('sync', '--wait')

  const shown = (d: TestDevice): Promise<Shown> => d.json('status', '/photo.jpg', '--chunks')
  const namesOf = ({ chunks }: Pick<Shown, 'chunks'>): string[][] =>
    chunks.map(({ holders }) => holders.map(({ name }) => name).sort())
  // Ask another device: the writer holds more than its share, and only the writer knows that.
  const where = await until('all copies are where they are to be', async () => {
    const now = await shown(b)
    return (
      now.chunks.length > 10 &&
      now.chunks.every(({ holders, planned }) => holders.length === 2 && planned.length === 0) &&
      now
    )
  })
  t.alike([where.path, where.size, where.hash], ['/photo.jpg', data.length, hash])
  let at = 0
  for (const { offset, length } of where.chunks) {
    t.is(offset, at)
    at += length
  }
  t.is(at, data.length)
  t.alike([...new Set(namesOf(where).flat())].sort(), ['anna', 'bert', 'carl'])
  t.ok(where.chunks.every(({ holders }) => holders.every(({ device, name }) => ids.get(name) === device)))
  const withAnna = namesOf(where).map((names) => [...new Set(['anna', ...names])])
  for (const [d, wanted] of [
    [a, withAnna],
    [c, namesOf(where)],
  ] as const) {
    await until(`it is known to ${d.name}, too`, async () => {
      const found = namesOf(await shown(d))
      const wrong = wanted.flatMap((names, i) =>
        names.join() === found[i]?.join() ? [] : `${found[i]?.join()} instead of ${names.join()}`,
      )
      if (wrong.length === 0 && found.length === wanted.length) return true
      const { placement, peers } = await d.status()
      const state = `${peers.length} peers, ${JSON.stringify(placement)}`
      throw new Error(`${wrong.length} of ${found.length} chunks differ: ${[...new Set(wrong)].join('; ')}\n${state}`)
    })
  }
  for (const d of [b, c]) {
    const { bytesHere } = await d.json<{ bytesHere: number }>('status', '/photo.jpg')
    t.is(
      where.chunks
        .filter(({ holders }) => holders.some(({ name }) => name === d.name))
        .reduce((sum, { length }) => sum + length, 0),
      bytesHere,
      `${d.name} has ${bytesHere} bytes`,
    )
  }

  await c.crash()
  await until('it is gone', async () => (await b.status()).peers.length === 1)
  t.alike(namesOf(await shown(b)), namesOf(where), 'the same devices have it')
  writeFileSync(a.path('later'), randomBytes(1_000_000))
  await a.ok('sync')
  const later = await until('the other one has what is written now', async () => {
    const { chunks } = await a.json<Shown>('status', '/later', '--chunks')
    return (
      chunks.every(
        ({ holders, planned }) => [...holders, ...planned].some(({ name }) => name === 'carl') || holders.length === 2,
      ) && chunks
    )
  })
  t.ok(
    later.every(({ holders }) => holders.every(({ name }) => name !== 'carl')),
    'who has ended has nothing of what came later',
  )
  t.ok(
    later.some(({ planned }) => planned.some(({ name }) => name === 'carl')),
    'it is to have some of it',
  )
  t.alike(namesOf(await shown(b)), namesOf(where), 'and what it had counts still')
  const text = await b.ok('status', '/photo.jpg', '--chunks')
  t.ok(text.includes(hash) && text.includes('anna, carl'), text.split('\n').slice(0, 9).join('\n'))

  // Download by hash from a device other than the uploader, which has to fetch the missing chunks.
  await b.ok('http', 'on', '127.0.0.1:0')
  t.ok((await askOwn(b.store, 'GET', `/hash/${hash}`)).body.equals(data))
  const page = (await askOwn(b.store, 'GET', '/api/chunks?path=/photo.jpg&limit=3')).json<FileChunks>()
  t.alike(
    page.chunks.map(({ id }) => id),
    where.chunks.slice(0, 3).map(({ id }) => id),
  )
  t.is(page.next, where.chunks[3].offset)
})

test('a hash that needs content from elsewhere is told when that may be fetched', async (t) => {
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await a.mount()
  const data = randomBytes(3_000_000)
  writeFileSync(join(a.dir, 'film'), data)
  await a.ok('sync')
  await joinDrive(a, b)
  await b.mount('--cache', '16M', '--peer', await a.address())
  const shown = (...args: string[]): Promise<Shown> => b.json('status', '/film', '--chunks', ...args)
  const before = await until('it is known who has it', async () => {
    const now = await shown()
    return now.chunks.every(({ holders }) => holders.map(({ name }) => name).join() === 'anna') && now
  })
  t.is(before.hash, null)
  t.ok((await b.ok('status', '/film', '--chunks')).includes('add --fetch to download it'))
  t.is((await shown('--fetch')).hash, createHash('sha256').update(data).digest('hex'))
})
