/**
 * A device that is about to leave hands over the data that only it holds, as far as others can take it, and reports the
 * rest. The drives run in this process, on real sockets.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { OnlyHere } from '../../lib/api.js'
import type { Drive } from '../../lib/drive.js'
import { first, joined, read, storing, write, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const NOTHING = { files: 0, bytes: 0, paths: [], changes: 0 }
/** Generous enough for a busy machine. */
const PATIENT = { stallMs: 60_000 }
/** Longer than a test file may run, so a hand-over that returns cannot have waited for either limit. */
const ENDLESS = { stallMs: 3_600_000, limitMs: 3_600_000 }

const paths = (left: OnlyHere) => left.paths.map(String)

async function timed(
  drive: Drive,
  options?: Parameters<Drive['handOver']>[0],
): Promise<{ left: OnlyHere; ms: number }> {
  const start = performance.now()
  const left = await drive.handOver({ ...ENDLESS, ...options })
  return { left, ms: performance.now() - start }
}

const linked = (...devices: Device[]) =>
  until('they are connected', () => devices.every((d) => d.swarm.peers().length === devices.length - 1))

test('what was written last is on the others when the device goes, and nothing is said of what they have', async (t) => {
  const a = await first(t)
  t.alike((await timed(a.drive)).left, { ...NOTHING, connected: 0 }, 'alone')
  await write(a.drive, '/old', randomBytes(2_000_000))
  const b = await joined(t, a)
  await linked(a, b)
  await until('b has reported its copy', async () => (await a.drive.status()).onlyHere?.files === 0)
  const film = randomBytes(40_000_000)
  await write(b.drive, '/film', film)
  const f = await b.drive.open('/open', 'w')
  await f.write(0, Buffer.from('not flushed yet'))
  const seen: number[] = []
  const left = await b.drive.handOver(PATIENT, ({ done, total }) => {
    seen.push(done / total)
  })
  t.alike(left, { ...NOTHING, connected: 1 })
  t.ok(seen.length > 2 && seen.every((part, i) => part <= 1 && part >= (seen[i - 1] ?? 0)), 'how far it is')
  await f.close()
  const again = await timed(b.drive)
  t.alike(again.left, { ...NOTHING, connected: 1 })
  await b.stop()
  t.ok((await read(a.drive, '/film')).equals(film))
  t.is((await read(a.drive, '/open')).toString(), 'not flushed yet')
  await a.drive.handOver(PATIENT)
  const alone = await timed(a.drive)
  t.alike(alone.left, { ...NOTHING, connected: 0 }, 'the other has it, though it is not there')
})

test('with nobody there who could keep it, it is told at once what is only here; not what was removed', async (t) => {
  const a = await first(t)
  await write(a.drive, '/shared', randomBytes(300_000))
  const b = await joined(t, a)
  await linked(a, b)
  await until('it has all', async () => (await b.drive.status()).chunks.owed === 0)
  await a.drive.handOver(PATIENT)
  await b.stop()
  await a.drive.mkdir('/new')
  await write(a.drive, '/new/one', randomBytes(100_000))
  await write(a.drive, '/new/two', randomBytes(200_000))
  await write(a.drive, '/gone', randomBytes(400_000))
  await a.drive.rm('/gone')
  const { left } = await timed(a.drive)
  t.alike([left.files, left.bytes, left.connected, paths(left).sort()], [2, 300_000, 0, ['/new/one', '/new/two']])
  t.ok(left.changes > 0)
  const status = await until('dfs status knows', async () => (await a.drive.status()).onlyHere)
  t.is(status.bytes, 300_000)

  // Neither copy counts: a cache may evict content at any time, and a guest is not a member of the drive.
  const cache = await joined(t, a)
  await cache.drive.setCache(64 << 20)
  await linked(a, cache)
  t.ok((await read(cache.drive, '/new/one')).length === 100_000)
  const store = await storing(t, await a.drive.key('storage'), [a.address])
  await until('the guest is there', () => a.swarm.peers().length === 2)
  await sleep(1000)
  const seen = await timed(a.drive)
  t.alike([seen.left.files, seen.left.changes, seen.left.connected], [2, 0, 1])

  // Once enrolled, the storage peer counts as a holder.
  const { device } = (await a.drive.devices()).find((d) => d.role === 'guest') ?? {
    device: a.swarm.peers().find((p) => p.role === 'guest')!.device,
  }
  await a.drive.addDevice(device, 'storage', 'store')
  t.alike(await a.drive.handOver(PATIENT), { ...NOTHING, connected: 2 })
  await store.stop()
})

test('one that stands still, or goes in the middle, or has no room, holds nobody up for long', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await linked(a, b)
  await a.drive.handOver(PATIENT)
  // The other device receives all entries, but stores no content.
  b.drive.arrivals.keep = () => Promise.resolve(false)
  await write(a.drive, '/film', randomBytes(3_000_000))
  const still = await timed(a.drive, { stallMs: 700 })
  t.ok(still.ms >= 700, `${still.ms} ms`)
  t.alike([still.left.files, still.left.bytes, still.left.connected, paths(still.left)], [1, 3_000_000, 1, ['/film']])
  const bound = await timed(a.drive, { limitMs: 300 })
  t.ok(bound.ms >= 300, `${bound.ms} ms`)
  const stopped = new AbortController()
  setTimeout(() => stopped.abort(), 200)
  const ended = await timed(a.drive, { signal: stopped.signal })
  t.is(ended.left.files, 1)
  setTimeout(() => void b.stop(), 200)
  const left = await timed(a.drive)
  t.alike([left.left.files, left.left.connected], [1, 0])
})

test('thousands of small files go over, and are known to be there', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await linked(a, b)
  const count = Number(process.env['LEAVING_FILES'] ?? 3000)
  for (let i = 0; i < count; i++) {
    const f = await a.drive.open(`/${i}`, 'w')
    await f.write(0, Buffer.from(`content ${i}`))
    await f.close()
  }
  const { left, ms } = await timed(a.drive, PATIENT)
  t.alike(left, { ...NOTHING, connected: 1 })
  t.comment(`${count} files: ${Math.round(ms)} ms`)
  await a.stop()
  t.is((await b.drive.status()).chunks.owed, 0)
  t.is((await read(b.drive, `/${count - 1}`)).toString(), `content ${count - 1}`)
})

test('what a device has only stated about itself is not reported as a change', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await linked(a, b)
  await b.drive.handOver(PATIENT)
  await a.stop()
  await until('it is alone', () => b.swarm.peers().length === 0)
  b.drive.settings.setOfDevice(b.drive.device.publicKey, 'disk', '1G')
  t.is((await b.drive.handOver(PATIENT)).changes, 0)
  await b.drive.mkdir('/new')
  t.is((await b.drive.handOver(PATIENT)).changes, 1)
})

test('a storage device that is still receiving the snapshot is waited for', async (t) => {
  const a = await first(t)
  await write(a.drive, '/film', randomBytes(300_000))
  const store = await storing(t, await a.drive.key('storage'), [a.address])
  let hasSnapshot = false
  for (const host of [store.drive.swarmHost, store.drive.swarmHost.cache])
    Object.defineProperty(host, 'keepsEverything', { get: () => hasSnapshot })
  await until('the guest has spoken', () => a.drive.receipts.peers.length === 1)
  await a.drive.addDevice(a.swarm.peers()[0].device, 'storage', 'store')
  await until('it has all entries', () => a.drive.soles.changes() === 0)
  const left = await a.drive.handOver(PATIENT, () => void (hasSnapshot = true))
  t.alike(left, { ...NOTHING, connected: 1 })
})
