/** A device leaves its drive only once devices that stay have proven that they have its data. */
import { randomBytes } from 'node:crypto'
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import { remainingCopies } from '../../lib/placement/remaining-copies.js'
import { leaveDrive, type LeaveDriveOptions } from '../../lib/service/discard/leave-drive.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { IS_LONG } from '../helpers/long.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { Device, first, HOST, joined, keepsAll, LOCAL, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

type AnyDevice = Device<Drive | StoragePeer>

const content = randomBytes(1 << 20)
const keyOf = ({ drive }: AnyDevice) => drive.device.publicKey
/** For a discard that is expected to fail. */
const IMPATIENT = { stallMs: 1500 }

async function discard(device: AnyDevice, others: AnyDevice[], options: Partial<LeaveDriveOptions> = {}) {
  await device.stop()
  return leaveDrive(device.dir, {
    network: { host: HOST, discovery: [], peers: others.map(({ address }) => address) },
    passphrase: () => Promise.reject(new Error('the store has no passphrase')),
    isForced: false,
    stallMs: 60_000,
    signal: new AbortController().signal,
    onProgress() {},
    onNotice() {},
    ...options,
  })
}

/** Writes a file while the device is disconnected. */
async function writeAlone(device: Device, path: string): Promise<void> {
  await device.swarm.close()
  await write(device.drive, path, content)
}

async function enroll(full: Device, device: AnyDevice, role: 'read-only' | 'storage'): Promise<void> {
  await full.drive.addDevice(encodeZ32(keyOf(device)), role, role)
  full.swarm.announce(full.drive.members.bytesOf(keyOf(device))!)
  await until('the device is enrolled', () => device.drive.members.get(keyOf(device)))
}

async function storageOf(t: Assert, full: Device): Promise<Device<StoragePeer>> {
  const device = await storing(t, await full.drive.key('storage'), [full.address])
  await enroll(full, device, 'storage')
  return device
}

async function withCache(t: Assert, full: Device): Promise<Device> {
  const dir = scratchDir(t)
  await prepareJoin(dir, await full.drive.key('full'), { cacheBytes: 16 << 20 })
  await finishJoin(dir, { network: { ...LOCAL, peers: [full.address] } })
  return new Device(t, dir, [full.address]).start()
}

async function isDiscardedOn({ drive }: AnyDevice, device: AnyDevice): Promise<boolean> {
  return (await drive.devices()).some((d) => d.device === encodeZ32(keyOf(device)) && d.isDiscarded && d.isAway)
}

test('a full device hands over through a storage device, and is no longer waited for', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  const box = await storageOf(t, a)
  await until('the storage device knows both', () => box.drive.members.get(keyOf(b)))
  await b.stop()
  await writeAlone(a, '/thesis')
  t.alike((await discard(a, [box])).told, ['storage'])
  t.ok(await isDiscardedOn(box, a))

  b.peers = [box.address]
  await b.start()
  await until('the device is set aside', () => b.drive.replica.fencing.isGone(keyOf(a)))
  t.ok((await read(b.drive, '/thesis')).equals(content))
  t.ok(await isDiscardedOn(b, a))
  await until('the drive is up to date', async () => (await b.drive.status()).copies === 2)
})

test('a device that has joined through a storage device stays until a full device has accepted it', async (t) => {
  const a = await first(t)
  const box = await storageOf(t, a)
  const dir = scratchDir(t)
  await prepareJoin(dir, await a.drive.key('full'))
  await until('the storage device has the metadata', async () => (await box.drive.status()).snapshot)
  await writeAlone(a, '/meanwhile')
  await a.stop()
  await finishJoin(dir, { network: { ...LOCAL, peers: [box.address] } })
  const b = await new Device(t, dir, [box.address]).start()
  await write(b.drive, '/thesis', content)
  const verdict = (await b.drive.status()).verdict!
  t.ok([verdict, ...verdict.others].some(({ code }) => code === 'resyncing'))
  await t.exception(discard(b, [box], { stallMs: 5000 }), /has accepted the changes/)
  a.peers = [box.address]
  await a.start()
  await discard(b, [box, a])
  // The storage device may be the only one that has the change so far.
  t.ok((await until('the file arrives', () => read(a.drive, '/thesis'))).equals(content))
})

test('a cache does not count, and a refused device is no longer drained', async (t) => {
  const a = await first(t)
  const b = await withCache(t, a)
  await write(a.drive, '/thesis', content)
  await until('the cache has the file', async () => (await read(b.drive, '/thesis')).equals(content))
  await t.exception(discard(a, [b], { stallMs: 4000 }), /1 file \(\/thesis\)/)
  await a.start()
  b.swarm.net.addPeer(a.address)
  await until('the drain is undone', () => b.drive.settings.ofDevice(keyOf(a), 'discard')?.startsWith('staying'))
  t.is(b.drive.settings.ofDevice(keyOf(a), 'drained'), undefined)
})

test('the copies that remain do not include caches', async (t) => {
  const a = await first(t)
  const [box] = [await storageOf(t, a), await withCache(t, a)]
  await write(a.drive, '/thesis', content)
  for (const { drive } of [a, box]) {
    const remaining = async () => remainingCopies(await drive.status(), await drive.devices())
    await t.execution(until('one copy remains', async () => (await remaining()).copies === 1))
  }
})

test('a device does not count on one that is leaving too', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await (await joined(t, a)).stop()
  await write(a.drive, '/thesis', content)
  await until('both have the file', async () => (await read(b.drive, '/thesis')).equals(content))
  b.drive.reports.setStage('leaving')
  t.is(await codeOf(() => discard(a, [b], IMPATIENT)), 'LAST_COPY')
})

test('a storage device returns the last copy of a file, and skips its garbage', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  const box = await storageOf(t, a)
  await b.stop()
  await write(a.drive, '/thesis', content)
  await write(a.drive, '/draft', randomBytes(1 << 20))
  await keepsAll(box, a)
  await a.drive.rm('/draft')
  await keepsAll(box, a)
  await a.stop()
  b.peers = []
  await b.start()
  await discard(box, [b])
  t.ok((await read(b.drive, '/thesis')).equals(content))
  t.ok(await isDiscardedOn(b, box))
  await until('the device is drained', () => b.drive.settings.ofDevice(keyOf(box), 'drained'))
})

test('read-only devices leave, whether they are enrolled or guests', { skip: !IS_LONG }, async (t) => {
  const a = await first(t)
  await write(a.drive, '/thesis', content)
  const key = await a.drive.key('read-only')
  const [tv, guest] = [await joined(t, a, key), await joined(t, a, key)]
  await enroll(a, tv, 'read-only')
  for (const device of [tv, guest]) t.ok((await read(device.drive, '/thesis')).equals(content))
  t.is((await tv.drive.checkKey(await a.drive.key('full'))).isRecorded, false)
  await Promise.all([discard(tv, [a]), discard(guest, [a])])
  t.ok(await isDiscardedOn(a, tv))
  t.is((await a.drive.status()).verdict!.code, 'lone')
})

test('with one copy of each chunk, the shares of discarded devices move', { skip: !IS_LONG }, async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  const [box, extra] = [await storageOf(t, a), await storageOf(t, a)]
  await a.drive.setDevice(encodeZ32(keyOf(box)), { capacity: '1T' })
  await a.drive.setConfig('replication', '1')
  const files = Array.from({ length: 12 }, (_, i) => [`/${i}`, randomBytes(200_000)] as const)
  for (const [path, bytes] of files) await write(a.drive, path, bytes)
  await a.drive.waitPlaced()
  await discard(a, [b, box, extra])
  await discard(extra, [b, box])
  await discard(box, [b])
  for (const [path, bytes] of files) t.ok((await read(b.drive, path)).equals(bytes))
})

test('a device that was set aside resyncs, and hands over what it wrote meanwhile', { skip: !IS_LONG }, async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await write(b.drive, '/early', content)
  await until('the file has arrived', () => read(a.drive, '/early'))
  await writeAlone(b, '/thesis')
  await b.stop()
  const id = encodeZ32(keyOf(b))
  await until('it is set aside', () => a.drive.setDevice(id, { isAside: true, isForced: true }).then(() => true))
  await discard(b, [a])
  t.ok((await read(a.drive, '/thesis')).equals(content))
})

test('a copy of a discarded store comes back as an ordinary device', { skip: !IS_LONG }, async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await discard(b, [a])
  await until('it is set aside', () => a.drive.replica.fencing.isAway(keyOf(b)))
  await b.start()
  await new Promise<void>((resolve) => (b.drive.onResync = resolve))
  await b.stop()
  await b.start()
  await write(b.drive, '/thesis', content)
  await until('it counts again', async () => (await a.drive.status()).copies === 2)
  t.absent(await isDiscardedOn(a, b))
  await until('its new file arrives', async () => (await read(a.drive, '/thesis')).equals(content))
})

test('a discard whose challenges keep failing gives up', async (t) => {
  const a = await first(t)
  const b = await joined(t, a)
  await a.drive.pause()
  await write(a.drive, '/large', randomBytes(32 << 20))
  t.is(await codeOf(() => discard(a, [b], { stallMs: 4000 })), 'LAST_COPY')
})
