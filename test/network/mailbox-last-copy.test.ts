/** A mailbox keeps a pack that may have the last copy of a file, and a device promises only what the mailbox has. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import { bytesOf, put } from '../helpers/saving.js'
import { scratchDir } from '../helpers/scratch.js'
import { spoil, spotsOf } from '../helpers/spoil.js'

const CONTENT = randomBytes(300_000)
const CACHE_BYTES = 16 << 20

async function stores(drive: Drive, path: string): Promise<boolean> {
  return (await drive.locality(path)).bytesElsewhere === 0 && (await bytesOf(drive, path)).equals(CONTENT)
}

/** Gives the drive a cache that has no room. */
async function fillCache(drive: Drive): Promise<void> {
  await drive.setCache(CACHE_BYTES)
  drive.cache.mayKeep = () => false
}

async function damage(drive: Drive): Promise<void> {
  await drive.sync()
  await drive.journal.settle()
  spoil(spotsOf(drive.dir))
}

test('the pack of a removed device stays while its files are unknown or it cannot be read', async (t) => {
  const {
    drives: [small, big, lost],
    objects,
  } = await withMailbox(t, { devices: ['small', 'big', 'lost'] })
  await fillCache(small)
  await put(lost, '/f', CONTENT)
  await turns(lost, small)
  await small.removeDevice((await lost.status()).device)
  await turns(small)
  const [path] = objects(/pack/)
  const intact = readFileSync(path)
  const spoilAt = (at: number): void => writeFileSync(path, Buffer.from(intact).fill(0, at, at + 20))
  for (const bundle of objects(/entries/)) rmSync(bundle)
  spoilAt(intact.length - 50)
  await big.handOver()
  await turns(big)
  t.alike(objects(/pack/), [path], 'its list is unreadable')
  spoilAt(100)
  await turns(big)
  t.alike(objects(/pack/), [path], 'the entries have not arrived')
  await turns(small, big)
  t.alike(objects(/pack/), [path], 'a chunk is unreadable')
  writeFileSync(path, intact)
  await turns(big)
  t.ok(await stores(big, '/f'))
  t.absent(objects(/pack/).includes(path))
})

test('a file that a removed device has deleted can be restored from its packs', async (t) => {
  const [a, lost] = (await withMailbox(t)).drives
  await a.setConfig('retention', 'auto')
  await put(lost, '/f', CONTENT)
  await turns(a, lost)
  await lost.rm('/f')
  await a.holdDownloads(600_000)
  await turns(lost, a)
  await a.removeDevice((await lost.status()).device)
  await turns(a, a)
  await a.holdDownloads(0)
  await turns(a)
  await a.undelete('/f')
  t.ok(await stores(a, '/f'))
})

test('a report from before a removal does not release the packs of the removed device', async (t) => {
  const {
    drives: [small, alsoLost, lost],
    objects,
  } = await withMailbox(t, { devices: ['small', 'desk', 'lost'] })
  await fillCache(small)
  await put(lost, '/f', CONTENT)
  await turns(lost, alsoLost)
  await alsoLost.removeMailbox('box')
  await turns(small)
  await small.removeDevice((await lost.status()).device)
  await turns(small, small)
  t.is(objects(/pack/).length, 1)
  t.ok((await bytesOf(small, '/f')).equals(CONTENT))
})

test('a device keeps its pack if its own copy is damaged and only a cache has confirmed the file', async (t) => {
  const {
    drives: [a, b],
    objects,
  } = await withMailbox(t)
  await fillCache(b)
  await put(a, '/f', CONTENT)
  await turns(a, b)
  await a.holdDownloads(600_000)
  await damage(a)
  for (const { num } of spotsOf(a.dir)) a.chunks.bad.add(num)
  await turns(a)
  t.is(objects(/pack/).length, 1)
  t.alike(await a.removeMailbox('box'), { isCleared: false })
  t.is(objects(/pack/).length, 1)
})

test('a restored store that removes its mailbox leaves the changes that it no longer has', async (t) => {
  const [a, b] = (await withMailbox(t)).drives
  const backup = join(scratchDir(t), 'store')
  await a.close()
  cpSync(a.dir, backup, { recursive: true })
  const later = await Drive.open(a.dir)
  t.teardown(() => later.close())
  await put(later, '/f', CONTENT)
  await turns(later)
  await later.close()
  const restored = await Drive.open(backup)
  t.teardown(() => restored.close())
  t.alike(await restored.removeMailbox('box'), { isCleared: false })
  await turns(b)
  t.ok(await stores(b, '/f'))
})

test('a stopping device names a mailbox only while it has the files that exist nowhere else', async (t) => {
  const {
    drives: [a, b],
  } = await withMailbox(t)
  await fillCache(b)
  await put(a, '/f', CONTENT)
  t.alike((await a.handOver()).postedTo, ['box'])
  await turns(b, a)
  const { files, postedTo } = await a.handOver()
  t.alike({ files, postedTo }, { files: 1, postedTo: [] }, 'the cache has taken only the name')
  await a.rm('/f')
  await put(a, '/unreadable', randomBytes(300_000))
  await damage(a)
  t.alike((await a.handOver()).postedTo, [], 'a file could not be read')
})
