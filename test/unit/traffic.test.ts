/** Pauses and bandwidth limits on one device: the settings, the buckets, back ends and backups. */
import test from 'brittle'
import type { NetworkInterfaceInfo } from 'node:os'
import { Drive } from '../../lib/drive.js'
import type { Backend } from '../../lib/store/backends/backend.js'
import { Throttle } from '../../lib/store/backends/throttle.js'
import { ChunkExchange, type ExchangeEffect } from '../../lib/swarm/chunks/chunk-exchange.js'
import { isOnLan } from '../../lib/swarm/net/address.js'
import { Bucket } from '../../lib/traffic/bucket.js'
import { backedUpDrive, describe, FolderTarget, restoredTree, writeRandom } from '../helpers/backups.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const KIB = 1024
const MIB = KIB * KIB
const HOUR_MS = 3_600_000

/** Records what is taken, and never makes anybody wait. */
class CountingBucket extends Bucket {
  readonly taken: number[] = []

  override take(bytes: number): number {
    this.taken.push(bytes)
    return 0
  }
}

test('limits change one at a time, are checked, and survive a restart', async (t) => {
  const dir = scratchDir(t)
  let drive = await Drive.create(dir)
  t.teardown(() => drive.close(), { force: true })
  await drive.setLimits({ upBytesPerS: 500 * KIB, downBytesPerS: 5 * MIB })
  await drive.setLimits({ downBytesPerS: null, limitsLan: false })
  for (const downBytesPerS of [0, 500, 2 ** 32, NaN])
    t.is(await codeOf(() => drive.setLimits({ upBytesPerS: MIB, downBytesPerS })), 'EINVAL')
  for (const forMs of [0, -1, NaN, 1e15]) t.is(await codeOf(() => drive.pause({ forMs })), 'EINVAL')
  await drive.close()
  drive = await Drive.open(dir)
  t.alike(await drive.traffic(), {
    pausedBy: null,
    pausedUntilMs: null,
    upBytesPerS: 500 * KIB,
    downBytesPerS: null,
    limitsLan: false,
    metered: 'ignore',
    isMetered: null,
  })
  const { up } = drive.trafficRules
  t.alike([up.covers(() => true), up.covers(() => false)], [false, true])
})

test('buckets on the same memory share their debt, which is bounded, and forgiven with a new limit', (t) => {
  const one = new Bucket({ maxDebt: { ms: 100 * HOUR_MS, bytes: 0 } })
  const other = new Bucket({ memory: one.memory, maxDebt: { ms: 100 * HOUR_MS, bytes: 0 } })
  t.is(one.take(MIB), 0, 'unlimited')
  one.bytesPerS = 1000
  const hours = (ms: number): number => Math.round(ms / HOUR_MS)
  t.is(hours(one.take(2 * HOUR_MS)), 2)
  t.is(hours(other.take(3 * HOUR_MS)), 5)
  t.is(hours(one.take(-HOUR_MS)), 4)
  t.is(hours(one.take(1000 * HOUR_MS)), 100)
  other.bytesPerS = 2000
  t.is(one.debtMs, 0)
})

test('a pause takes requests back, and resuming repeats them without waiting for the next search', (t) => {
  let isPaused = false
  const missing = [[{ id: Buffer.alloc(32, 1), sealedBytes: 1000 }]]
  const exchange = new ChunkExchange({
    nextMissing: () => missing.pop() ?? [],
    likelyHolders: () => [],
    traffic: { excludes: () => isPaused, mayAsk: () => true, asked: () => {}, isSlowed: () => false },
  })
  const sent = (effects: ExchangeEffect[]): string[] =>
    effects.map((e) => (e.type === 'send' ? e.message.type : e.type))
  t.alike(sent(exchange.peerUp(0, 'desk', true)), ['wantChunks'])
  isPaused = true
  t.alike(sent(exchange.pauseChanged(1)), ['cancelChunks'])
  t.alike(sent(exchange.tick(HOUR_MS)), [])
  isPaused = false
  t.alike(sent(exchange.pauseChanged(HOUR_MS)), ['wantChunks'])
})

test('a private address behind a tunnel is not on the local network', (t) => {
  const at = (cidr: string, mac: string): NetworkInterfaceInfo[] => [
    { cidr, mac, address: cidr.split('/')[0], netmask: '', family: 'IPv4', internal: false },
  ]
  const interfaces = () => ({
    wlan0: at('192.0.2.7/24', '02:00:00:00:00:07'),
    wg0: at('10.99.0.2/16', '00:00:00:00:00:00'),
  })
  t.alike(
    ['192.0.2.9', '10.99.0.1', '192.168.77.1'].map((host) => isOnLan(host, interfaces)),
    [true, false, false],
  )
})

test('every byte of a back end is charged once, whether or not it paces its uploads', async (t) => {
  const { signal } = new AbortController()
  const sum = (list: number[]): number => list.reduce((a, b) => a + b, 0)
  const content = Buffer.alloc(MIB, 'abc')
  for (const usesPace of [true, false]) {
    const limits = { up: new CountingBucket(), down: new CountingBucket() }
    limits.up.bytesPerS = limits.down.bytesPerS = 100 * KIB
    const throttle = new Throttle(limits, 's3://bucket')
    await throttle.put({ usesPace } as Backend, MIB, signal, async (pace) => {
      if (!usesPace) return t.is(sum(limits.up.taken), MIB, 'paid in advance')
      const sent: Buffer[] = []
      for await (const slice of pace.send(new Blob([content]).stream() as AsyncIterable<Buffer>)) sent.push(slice)
      t.ok(Buffer.concat(sent).equals(content))
    })
    t.is(sum(limits.up.taken), MIB)
    t.ok(Math.max(...limits.up.taken) < 10 * KIB)
    const read = await throttle.read(5, MIB - 5, signal, async (at, length) => content.subarray(at, at + length))
    t.ok(read.equals(content.subarray(5)))
    t.is(sum(limits.down.taken), MIB - 5)
  }
})

test('a pause interrupts a backup without a failure, and ends by the wall clock', async (t) => {
  const { drive, key, clock, target } = await backedUpDrive(t)
  await writeRandom(drive, '/file', 4 * MIB)
  await drive.setLimits({ upBytesPerS: 10 * KIB })
  const running = codeOf(() => drive.runBackup('usb'))
  await until('the backup waits for the limit', () => drive.trafficRules.up.debtMs > 0)
  await drive.pause({ forMs: 2 * HOUR_MS })
  t.is(await running, 'EBUSY')
  t.is(await codeOf(() => drive.runBackup('usb')), 'EBUSY')
  t.is(await codeOf(() => drive.checkBackup('usb')), 'EBUSY')
  t.is((await drive.backups())[0].failure, null)
  t.alike(target.objects('packs'), [])

  clock.advance(2 * HOUR_MS)
  await until('the pause ends', () => !drive.trafficRules.isPaused)
  const again = drive.runBackup('usb')
  await until('the backup waits for the limit', () => drive.trafficRules.up.debtMs > 0)
  await drive.setLimits({ upBytesPerS: 50 * MIB, downBytesPerS: 50 * MIB })
  await again
  t.alike((await drive.checkBackup('usb', { data: true })).problems, [])
  t.is(await restoredTree(t, key, { address: target.address }), await describe(drive))
})

test('a pause stops the moves of a back end, while programs can still read from it', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close(), { force: true })
  const backend = async () => (await drive.status()).backend!
  const content = await writeRandom(drive, '/file', 4 * MIB)
  await drive.setLimits({ upBytesPerS: 10 * KIB })
  await drive.setBackend({ address: new FolderTarget(t).address, cacheBytes: 0 })
  const moving = codeOf(() => drive.moveSegments())
  await until('the upload waits for the limit', () => drive.trafficRules.up.debtMs > 0)
  await drive.pause()
  t.is(await moving, 'EBUSY')
  const { storedBytes, trouble } = await backend()
  t.alike([storedBytes, trouble], [0, null])

  await drive.setLimits({ upBytesPerS: 50 * MIB, downBytesPerS: 50 * MIB })
  await drive.resume()
  await until('the upload continues by itself', async () => (await backend()).storedBytes > 4 * MIB)
  await until('the local copy is gone', async () => (await backend()).copyBytes === 0)
  await drive.pause()
  t.ok((await drive.fs.readFile('/file')).equals(content))
  await drive.setBackend({ address: null })
  t.is(await codeOf(() => drive.moveSegments()), 'EBUSY')
  await drive.resume()
  await drive.moveSegments()
  t.alike((await drive.fsck({ data: true })).problems, [])
})
