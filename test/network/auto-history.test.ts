/** `retention auto` on several devices: it causes no traffic, and a storage device keeps it for those that have it. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Drive } from '../../lib/drive.js'
import { certify } from '../../lib/keys/certificate.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { codeOf } from '../helpers/scratch.js'
import { first, joined, keepsAll, read, storing, write, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** Devices hurry to make the deletion of so much final. */
const BYTES = 1_200_000

async function withHistory(t: Assert): Promise<Device> {
  const desk = await first(t)
  await desk.drive.setConfig('retention', 'auto')
  return desk
}

async function storageOf(t: Assert, desk: Device, others: Device[] = []): Promise<Device<StoragePeer>> {
  const peers = [desk, ...others].map(({ address }) => address)
  const box = await storing(t, await desk.drive.key('storage'), peers, { graceMs: 1 })
  await until('the box is connected', () => box.swarm.peers().length === peers.length)
  desk.swarm.announce(certify(desk.drive.keys, { device: box.drive.device.publicKey, role: 'storage', name: 'box' }))
  return box
}

/** Deletes a file, waits until that is final on `devices`, and returns a time at which the file existed. */
async function remove(path: string, ...devices: Device[]): Promise<number> {
  await sleep(5)
  const atMs = Date.now()
  await sleep(5)
  await devices[0].drive.rm(path)
  for (const { drive } of devices) {
    await until('the deletion is final', async () => {
      const isGone = (await codeOf(() => drive.stat(path))) === 'ENOENT'
      drive.tree.rows.flush()
      const { bytes, elsewhere } = drive.chunks.spare.totals
      return isGone && bytes + elsewhere > 0
    })
  }
  return atMs
}

const storedBytes = async (drive: Drive | StoragePeer): Promise<number> => (await drive.status()).chunks.hereBytes
const collect = (box: Device<StoragePeer>): Promise<string> =>
  codeOf(() => box.drive.gc(undefined, { keepHistory: true }))

for (const replication of ['all', '2']) {
  test(`replication ${replication}: a new device fetches no history, and can restore from it`, async (t) => {
    const desk = await withHistory(t)
    await desk.drive.setConfig('replication', replication)
    const photo = randomBytes(BYTES)
    await write(desk.drive, '/photo', photo)
    await write(desk.drive, '/kept', randomBytes(BYTES))
    const atMs = await remove('/photo', desk)
    const laptop = await joined(t, desk)
    for (const { drive } of [desk, laptop]) {
      await drive.waitPlaced()
      await until('all is known to be on both', async () => {
        const { copies, onlyHere, placement } = await drive.status()
        return copies === 2 && onlyHere?.files === 0 && !placement?.copiesOwed && !placement?.lacking
      })
    }
    t.is(await storedBytes(laptop.drive), BYTES)
    await laptop.drive.restore('/photo', { atMs })
    await laptop.drive.waitPlaced()
    t.is(await storedBytes(laptop.drive), 2 * BYTES, 'a restored file is replicated again')
    t.ok((await read(laptop.drive, '/photo')).equals(photo))
    for (const { drive } of [desk, laptop]) t.alike((await drive.fsck()).problems, [])
  })
}

test('history that no device has any more is not lost data, and is not restored', async (t) => {
  const desk = await withHistory(t)
  await write(desk.drive, '/photo', randomBytes(BYTES))
  const atMs = await remove('/photo', desk)
  const laptop = await joined(t, desk)
  await desk.drive.gc(undefined, { keepHistory: false })
  await laptop.drive.waitPlaced()
  const { lost, chunks } = await laptop.drive.status()
  t.alike([lost?.files ?? 0, chunks.owed], [0, 0])
  t.is(await codeOf(() => laptop.drive.restore('/photo', { atMs })), 'EIO')
  t.is(await codeOf(() => laptop.drive.stat('/photo')), 'ENOENT')
})

for (const replication of ['all', '2']) {
  test(`replication ${replication}: a fixed retention does not wait for history that no device has`, async (t) => {
    const desk = await withHistory(t)
    await desk.drive.setConfig('replication', replication)
    for (const path of ['/photo', '/letter', '/letter']) {
      await write(desk.drive, path, randomBytes(BYTES))
      // Quicker writes count as one version.
      await sleep(600)
    }
    const atMs = await remove('/photo', desk)
    const laptop = await joined(t, desk)
    await desk.drive.gc(undefined, { keepHistory: false })
    await desk.drive.setConfig('retention', '90d')
    const owedBytes = async (): Promise<number> => (await laptop.drive.status()).chunks.owedBytes
    await until('the laptop waits for the history', async () => (await owedBytes()) === 2 * BYTES)
    await until('it has given up', async () => (await owedBytes()) === 0)
    for (const { drive } of [desk, laptop]) {
      await drive.waitPlaced()
      await until('all is known to be on both', async () => (await drive.status()).copies === 2)
    }
    t.is(await codeOf(() => laptop.drive.restore('/photo', { atMs })), 'EIO')

    await laptop.stop()
    await write(desk.drive, '/later', randomBytes(BYTES))
    await desk.drive.rm('/later')
    await laptop.start()
    await laptop.drive.waitPlaced()
    await until('later history is replicated', async () => (await storedBytes(laptop.drive)) === 2 * BYTES)
    t.is(await owedBytes(), 0)
    t.alike((await laptop.drive.fsck()).problems, [])
    await laptop.drive.gc(undefined, { purgeHistory: true })
    t.alike((await laptop.drive.fsck()).problems, [])
    t.is(laptop.drive.db.sql.prepare('SELECT count(*) FROM retired').pluck().get(), 0)
  })
}

test('a storage device keeps history until the device with the longest has given it up', async (t) => {
  const desk = await withHistory(t)
  const laptop = await joined(t, desk)
  const box = await storageOf(t, desk, [laptop])
  await write(desk.drive, '/photo', randomBytes(BYTES))
  await keepsAll(box, desk)
  await remove('/photo', desk, laptop)
  await desk.drive.gc(undefined, { keepHistory: false })
  t.is(await storedBytes(desk.drive), 0)
  await until('the box has asked', async () => (await collect(box)) === 'none')
  t.is(await storedBytes(box.drive), BYTES)
  await laptop.stop()
  await box.stop()
  await box.start()
  await until('the box is connected', () => box.swarm.peers().length === 1)
  await collect(box)
  t.is(await storedBytes(box.drive), BYTES, 'also while that device is away')
  await until('gc on the box frees its own history', async () => {
    await box.drive.gc(undefined, { keepHistory: false })
    return (await storedBytes(box.drive)) === 0
  })
})

test('a purge reaches all devices, also one that is away and a storage device', async (t) => {
  const desk = await withHistory(t)
  const laptop = await joined(t, desk)
  const box = await storageOf(t, desk, [laptop])
  await write(desk.drive, '/secret', randomBytes(BYTES))
  await desk.drive.waitPlaced()
  const atMs = await remove('/secret', desk, laptop)
  await laptop.stop()
  await desk.drive.gc(undefined, { purgeHistory: true })
  t.is(await storedBytes(desk.drive), 0)
  await laptop.start()
  await until('the laptop has dropped it', async () => {
    await laptop.drive.gc(undefined, { keepHistory: true })
    return (await storedBytes(laptop.drive)) === 0
  })
  t.is(await codeOf(() => laptop.drive.openThen('/secret', atMs)), 'ENOENT')
  await until('the box has dropped it', async () => (await collect(box)) && (await storedBytes(box.drive)) === 0)
})
