/** Repacking among several devices: what travels, and when the old chunks go. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync, rmSync } from 'node:fs'
import type { Drive } from '../../lib/drive.js'
import { isStoring } from '../../lib/placement/report.js'
import { ELSEWHERE } from '../../lib/store/chunk-table.js'
import { Group } from '../helpers/group.js'
import { Household } from '../helpers/household.js'
import { turns, withMailbox } from '../helpers/mailbox.js'
import {
  DATABASE_BYTES,
  extentCount,
  hurry,
  neededBytes,
  overwritePages,
  released,
  repack,
  wornFile,
} from '../helpers/repacking.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { first, keepsAll, storing } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const CACHE_BYTES = 64 << 20

const holds = async (drive: Drive, content: Buffer, path = '/db') => content.equals(await drive.fs.readFile(path))
const isLean = (drive: Drive): boolean => neededBytes(drive) < 1.05 * DATABASE_BYTES

function awaits(drive: Drive, devices: number): Promise<unknown> {
  return until('the repacks wait', async () => (await hurry([drive]), drive.pendingRepacks.awaited.length === devices))
}

async function patch(drive: Drive, content: Buffer): Promise<void> {
  const file = await drive.open('/db', 'r+')
  await file.write(70_000, content.fill('patch', 70_000, 80_000).subarray(70_000, 80_000)).finally(() => file.close())
  await drive.sync()
}

test('a full device builds the new chunks itself, and programs there notice nothing', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  const content = await wornFile(a)
  await group.settled()
  const [stat, [{ bytesIn }]] = [await b.stat('/db'), await b.peers()]
  b.inbox.applied.on((_arrived, changes) => changes.inodes.has(stat.ino) && t.fail('the file counts as changed'))
  await repack(a)
  await group.settled()
  await released([a, b])
  t.ok((await b.peers())[0].bytesIn - bytesIn < DATABASE_BYTES / 20)
  t.alike(await b.stat('/db'), { ...stat, hasXattrs: true })
  await group.apart()
  for (const drive of [a, b]) {
    await drive.gc(undefined, { keepHistory: false })
    t.ok(isLean(drive) && (await holds(drive, content)))
    t.alike((await drive.fsck({ data: true })).problems, [])
  }
})

test('a file that is repacked offline does not count as only here', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a] = group.drives
  await wornFile(a)
  await group.settled()
  await until('bert has reported', async () => (await a.soles.find()).bytes === 0)
  await group.apart()
  await repack(a)
  t.ok(a.tree.rows.repacks.size > 0)
  t.is((await a.soles.find()).bytes, 0)
})

test('a repack meets a write, a removal and a real conflict', async (t) => {
  const group = await Group.of(t, ['anna', 'bert'])
  const [a, b] = group.drives
  const [content, , disputed] = [await wornFile(a), await wornFile(a, '/gone'), await wornFile(a, '/disputed')]
  const sides: Buffer[] = []
  await group.write(
    async () => {
      sides.push(await overwritePages(a, '/disputed', disputed, 3))
      await repack(a)
    },
    async () => {
      await patch(b, content)
      await b.fs.unlink('/gone')
      sides.push(await overwritePages(b, '/disputed', disputed, 2))
    },
  )
  await released([a, b])
  for (const drive of [a, b]) {
    await drive.gc(undefined, { keepHistory: false })
    const [conflict, ...more] = await drive.conflicts()
    t.alike([more, (await drive.fs.readdir('/')).length], [[], 3])
    t.ok(await holds(drive, content))
    t.ok((await holds(drive, sides[0], conflict.aside.path.toString())) && (await holds(drive, sides[1], '/disputed')))
  }
})

test('the old chunks stay until a storage device has the new ones, and stand in for them if they are lost', async (t) => {
  const a = await first(t)
  const box = await storing(t, await a.drive.key('storage'), [a.address])
  await a.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  const content = await wornFile(a.drive)
  await keepsAll(box, a)
  // Its first report is from before it was enrolled, and says that it stores nothing.
  await until('the box has reported what it stores', () => {
    const report = a.drive.reports.of(box.drive.device.publicKey.toString('hex'))
    return report !== undefined && isStoring(report)
  })
  await box.stop()
  await repack(a.drive)
  await awaits(a.drive, 1)
  t.absent(isLean(a.drive))
  for (const { num } of a.drive.chunks.scan(0, 10_000)) a.drive.chunks.move(num, ELSEWHERE, 0)
  a.drive.journal.touched()
  await a.stop()
  await a.start()
  box.peers = [a.address]
  await box.start()
  t.ok(await holds(a.drive, content), 'only the old chunks on the storage device were left')
  await released([a.drive])
  t.is((await box.drive.status()).chunks.owed, 0)
  t.ok(isLean(a.drive))
})

test('a cache keeps a pinned file readable, and downloads nothing for another one', async (t) => {
  const home = new Household(t)
  const [a, cache] = [await home.add('desk'), await home.add('laptop', CACHE_BYTES)]
  const [content] = [await wornFile(a.drive), await wornFile(a.drive, '/other')]
  await settled([a.drive, cache.drive])
  await cache.drive.pin('/db')
  await settled([a.drive, cache.drive])
  await repack(a.drive)
  const newcomer = await home.add('attic')
  const drives = [a.drive, cache.drive, newcomer.drive]
  await settled(drives)
  await released(drives)
  t.alike((await newcomer.drive.fsck({ data: true })).problems, [])
  for (const device of [a, newcomer]) await device.stop()
  t.ok(await holds(cache.drive, content))
  t.is((await cache.drive.locality('/other')).bytesElsewhere, DATABASE_BYTES)
})

test('a cache that is full and paused builds the new chunks of a pinned file', async (t) => {
  const home = new Household(t)
  const [a, cache] = [await home.add('desk'), await home.add('laptop', 16 << 20)]
  const content = await wornFile(a.drive)
  await a.drive.fs.writeFile('/filler', randomBytes(16 << 20))
  await cache.drive.pin('/')
  await settled([a.drive, cache.drive])
  await until('all is here', async () => (await cache.drive.locality('/')).bytesElsewhere === 0)
  await cache.drive.pause()
  await repack(a.drive)
  await released([a.drive, cache.drive])
  await a.stop()
  t.is((await cache.drive.locality('/db')).bytesElsewhere, 0)
  t.ok(await holds(cache.drive, content))
})

test('a cache that was set aside keeps its version of a file that it never had in full', async (t) => {
  const home = new Household(t)
  const [a, cache] = [await home.add('desk'), await home.add('laptop', CACHE_BYTES)]
  const content = await wornFile(a.drive)
  await until('the cache has reported', () => a.drive.reports.of(cache.drive.device.publicKey.toString('hex')))
  await home.setAside(a, await home.leave(cache))
  await repack(a.drive)
  await awaits(a.drive, 1)
  await a.drive.fs.appendFile('/db', 'more')
  await a.drive.gc(undefined, { keepHistory: false })
  await a.stop()
  await cache.start()
  await patch(cache.drive, content)
  await cache.stop()
  await a.start()
  await home.comeBack(cache, { resyncs: true })
  await settled([a.drive, cache.drive])
  await released([a.drive, cache.drive])
  t.ok(await holds(a.drive, content, (await a.drive.conflicts())[0].aside.path.toString()))
})

test('a device that has set the only other one aside keeps the old chunks', async (t) => {
  const home = new Household(t)
  const [a, b] = [await home.add('desk'), await home.add('laptop')]
  await wornFile(a.drive)
  await settled([a.drive, b.drive])
  await home.setAside(a, await home.leave(b))
  await repack(a.drive)
  await awaits(a.drive, 1)
  await home.comeBack(b, { resyncs: true })
  await settled([a.drive, b.drive])
  await released([a.drive, b.drive])
  t.ok(isLean(a.drive))
})

test('a restored cache edits a file whose old chunks have gone', async (t) => {
  const home = new Household(t)
  const [a, cache] = [await home.add('desk'), await home.add('laptop', CACHE_BYTES)]
  const [content, saved] = [await wornFile(a.drive), scratchDir(t)]
  await home.leave(cache)
  cpSync(cache.dir, saved, { recursive: true })
  await home.comeBack(cache)
  await repack(a.drive)
  await settled([a.drive, cache.drive])
  await released([a.drive, cache.drive])
  await home.setAside(a, await home.leave(cache))
  await a.drive.gc(undefined, { keepHistory: false })
  await a.stop()
  rmSync(cache.dir, { recursive: true })
  cpSync(saved, cache.dir, { recursive: true })
  await cache.start()
  await patch(cache.drive, content)
  await cache.stop()
  await a.start()
  await home.comeBack(cache, { resyncs: true })
  await settled([a.drive, cache.drive])
  t.ok(await holds(a.drive, content))
})

test('devices that only share a mailbox free the old chunks', async (t) => {
  const { drives } = await withMailbox(t)
  const [a, b] = drives
  const content = await wornFile(a)
  await turns(a, b, a)
  await repack(a)
  await until('both are lean', async () => (await turns(a, b), await hurry(drives), drives.every(isLean)))
  t.is(await extentCount(b), await extentCount(a))
  t.ok(await holds(b, content))
})
