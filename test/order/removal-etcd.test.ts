/** Removal on a drive that an etcd cluster orders, which the removed device can still reach. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { Drive } from '../../lib/drive.js'
import { isDfsError } from '../../lib/errors.js'
import type { Epoch } from '../../lib/keys/epochs.js'
import { entryAad, headerIn } from '../../lib/log/entry.js'
import { CallKeys } from '../../lib/order/quorum/call-keys.js'
import { Cluster } from '../../lib/order/quorum/cluster.js'
import { encodeCall, nameOf, parseName } from '../../lib/order/quorum/call.js'
import { QUORUM_LOG } from '../../lib/order/quorum/identity.js'
import { logEpochIn, type LogEpoch } from '../../lib/order/quorum/log-epoch.js'
import type { Named } from '../../lib/order/quorum/sequencer.js'
import { encodeKeyChange } from '../../lib/order-services/key-changes.js'
import { openRandom } from '../../lib/seal/random-nonce.js'
import type { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { restored } from '../helpers/backups.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { TestQuorum } from '../helpers/quorum.js'
import { sleep } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { Device, joined, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }
const LONG = { ...WITH_ETCD, skip: !HAS_ETCD || !IS_LONG }
const CALLS = 'family/op/'

const base64 = (bytes: string | Buffer) => Buffer.from(bytes).toString('base64')
const idOf = async ({ drive }: Device) => (await drive.status()).device
const makes = ({ drive }: Device, path: string) =>
  until(`${path} is made`, () => drive.mkdir(path, { recursive: true }).then(() => true))
const shows = ({ drive }: Device, path: string) => until(`${path} is shown`, () => drive.stat(path))
const says = ({ drive }: Device, text: string) =>
  until(`it says "${text}"`, async () => (await drive.status()).warnings?.some((warning) => warning.includes(text)))
const headOf = ({ log }: Pick<Drive, 'log'>) => log.head(log.find(QUORUM_LOG))
const entriesAfter = ({ log }: Drive, seq: number) => log.stored(log.find(QUORUM_LOG), seq + 1, Infinity)
const sameLog = (...devices: { drive: Pick<Drive, 'log'> }[]) =>
  until(
    'all have the same log',
    () => new Set(devices.map(({ drive }) => headOf(drive).hash.toString('hex'))).size === 1,
  )

async function family(t: Assert, count: number): Promise<{ cluster: EtcdCluster; devices: Device[] }> {
  const cluster = await EtcdCluster.start(t)
  const dir = scratchDir(t)
  await (await Drive.create(dir, { order: `etcd://${cluster.endpoints}/family` })).close()
  const devices = [await new Device(t, dir).start()]
  while (devices.length < count) devices.push(await joined(t, devices[0]))
  for (const [i, device] of devices.entries()) await makes(device, `/${i}`)
  await sameLog(...devices)
  await until('all know each other', () => devices.every(({ drive }) => drive.members.all().length === count))
  return { cluster, devices }
}

/** Enrolls a read-only device and a storage device. */
async function followers(t: Assert, first: Device): Promise<{ reader: Device; box: Device<StoragePeer> }> {
  const { drive } = first
  const reader = await joined(t, first, await drive.key('read-only'))
  const box = await storing(t, await drive.key('storage'), [first.address])
  await drive.addDevice(await idOf(reader), 'read-only', 'reader')
  await drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  return { reader, box }
}

async function lock({ drive }: Device, path: string, waits = false): Promise<string> {
  const { ino } = await drive.stat(path)
  const request = { ino, owner: '0'.repeat(16), isFlock: true, start: 0, end: Infinity, pid: 1 }
  return drive.order.strictLocks!.lock(request, 'write', waits)
}

/** On a slow machine, a key change may take longer than a change waits. A refused change has not happened. */
async function unlessRefused<T>(change: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await change()
    } catch (error) {
      if (!isDfsError(error, 'EROFS')) throw error
      await sleep(10)
    }
  }
}

async function countIn({ drive }: Device, folder: string): Promise<number> {
  const names = new Set<string>()
  for await (const { name } of drive.opendir(folder)) names.add(String(name))
  return names.size
}

async function callsIn(cluster: EtcdCluster): Promise<Named[]> {
  const range = { key: base64(CALLS), range_end: base64('family/op0') }
  const { kvs } = await cluster.api<{ kvs: { key: string; value: string }[] }>('/v3/kv/range', range)
  return kvs.map(({ key, value }) => ({
    name: Buffer.from(key, 'base64').toString().slice(CALLS.length),
    value: Buffer.from(value, 'base64'),
  }))
}

const put = (cluster: EtcdCluster, { name, value }: Named) =>
  cluster.api('/v3/kv/put', { key: base64(CALLS + name), value: base64(value) })

/** A key change to an epoch that nobody has. */
const deadEnd = (keys: CallKeys) =>
  keys.keyChange(encodeKeyChange({ device: randomBytes(32), clockMs: 1, epoch: randomBytes(8), records: [] }))

/** Makes folders, and appends to a file, until the returned function is called. That returns the number of folders. */
function keepWriting({ drive }: Device, folder: string): () => Promise<number> {
  let [count, isOver] = [0, false]
  const writers = [0, 1, 2].map(async () => {
    while (!isOver) {
      const number = count++
      await unlessRefused(() => drive.mkdir(`${folder}/${number}`))
      const file = await unlessRefused(() => drive.open(`${folder}.log`, 'a'))
      await file.write(0, Buffer.from('.'))
      await file.close()
    }
  })
  const done = Promise.all(writers)
  done.catch(() => {})
  return async () => {
    isOver = true
    await done
    await drive.sync()
    return count
  }
}

test('two removals while all write: every change takes effect once, and all devices follow', WITH_ETCD, async (t) => {
  // A device without links can follow only while the cluster has all calls, so none is deleted.
  const { have } = Cluster.prototype
  Cluster.prototype.have = () => Promise.resolve()
  t.teardown(() => void (Cluster.prototype.have = have), { force: true })
  const { devices } = await family(t, 6)
  const [anna, bert, unlinked, off, first, second] = devices
  const { reader, box } = await followers(t, anna)
  await unlinked.swarm.close()
  await off.stop()
  t.is(await lock(bert, '/1'), '')

  const writing = [anna, bert, unlinked].map((device, i) => keepWriting(device, `/${i}`))
  await shows(anna, '/2/5')
  t.ok(
    (await anna.drive.planRemoval(await idOf(first))).notices.some((text) => text.includes('password or certificate')),
  )
  await anna.drive.removeDevice(await idOf(first))
  await until('bert has the removal', () => logEpochIn(bert.drive.tree).id)
  await bert.drive.removeDevice(await idOf(second))
  await makes(unlinked, '/after')
  const counts = await Promise.all(writing.map((stop) => stop()))
  t.is(await lock(anna, '/1'), 'EAGAIN', 'a member keeps its locks')

  off.peers = []
  await off.start()
  await off.swarm.close()
  await makes(off, '/back')
  const newcomer = await joined(t, anna)
  await write(newcomer.drive, '/new', Buffer.from('text'))
  await sameLog(anna, bert, unlinked, off, reader, box, newcomer)
  for (const [i, count] of counts.entries())
    t.alike([await countIn(reader, `/${i}`), (await reader.drive.stat(`/${i}.log`)).size], [count, count])
  t.is(String(await read(off.drive, '/new')), 'text')
  for (const removed of [first, second]) {
    await says(removed, 'has been removed')
    t.is(await codeOf(() => removed.drive.stat('/back')), 'ENOENT')
  }
  t.is(await codeOf(() => first.drive.mkdir('/late')), 'EROFS')
  t.is(await codeOf(() => first.drive.moveOrder({ force: true })), 'KEY_KIND')
})

test('voters can neither read, change, exchange nor replay a call', WITH_ETCD, async (t) => {
  const { cluster, devices } = await family(t, 1)
  const [{ drive }] = devices
  await write(drive, '/secret-name', Buffer.from('secret text'))
  await drive.mkdir('/removed')
  const calls = await callsIn(cluster)
  t.absent(calls.some(({ value }) => value.includes('secret')))
  await drive.rm('/removed', { recursive: true })
  for (const [i, { name, value }] of calls.entries()) {
    const changed = Buffer.from(value)
    changed[changed.length >> 1] ^= 1
    const { session, number } = parseName(name)!
    for (const other of [value, changed, calls.at(i - 1)!.value])
      for (const key of [nameOf(session, number), nameOf(session, number + 1000), nameOf(randomBytes(16), 1)])
        await put(cluster, { name: key, value: other })
  }
  await makes(devices[0], '/goes on')
  t.is(await codeOf(() => drive.stat('/removed')), 'ENOENT')
  t.is(String(await read(drive, '/secret-name')), 'secret text')
})

test('the keys of a removed device open nothing new, and nothing that they seal counts', WITH_ETCD, async (t) => {
  const { cluster, devices } = await family(t, 4)
  const [anna, bert, earlier, thief] = devices
  await anna.drive.removeDevice(await idOf(earlier))
  await until('the thief has a later epoch', () => logEpochIn(thief.drive.tree).id)
  const stolenEpoch = logEpochIn(thief.drive.tree)
  const thiefId = await idOf(thief)
  await anna.drive.removeDevice(thiefId)
  await says(thief, 'has been removed')
  await sameLog(anna, bert)
  const [before, { seq }] = [await callsIn(cluster), headOf(anna.drive)]
  await write(bert.drive, '/secret', Buffer.from('secret'))
  await sameLog(anna, bert)

  const { keys } = thief.drive
  const logEpoch = logEpochIn(anna.drive.tree)
  const stolen = [keys.epochs.first, ...keys.epochs.later]
  const fresh = (await callsIn(cluster)).filter(({ name }) => !before.some((call) => call.name === name))
  const opensCall = (epoch: Epoch, { name, value }: Named) => {
    const epochs = Object.create(keys.epochs, { find: { value: () => epoch } }) as typeof keys.epochs
    return new CallKeys({ driveId: keys.driveId, epochs }, () => logEpoch).open(parseName(name)!, value) !== undefined
  }
  const opensEntry = (epoch: Epoch, { signed, sealed }: { signed: Buffer; sealed: Buffer }) => {
    try {
      return !!openRandom(epoch.key('log'), sealed, entryAad(keys.driveId, QUORUM_LOG, headerIn(signed).seq))
    } catch {
      return false
    }
  }
  const opened = (epoch: Epoch) => [
    fresh.some((call) => opensCall(epoch, call)),
    entriesAfter(anna.drive, seq).some((entry) => opensEntry(epoch, entry)),
  ]
  t.alike(opened(anna.drive.keys.epochs.current), [true, true])
  t.alike(stolen.flatMap(opened), [false, false, false, false])

  const table = { incarnationId: () => Buffer.alloc(16), index: () => 0 }
  const op = { type: 'setattr', ino: ROOT_INO, mode: 0o001, ctime: { sec: 1, nsec: 0 } } as const
  const forgedCall = (callKeys: CallKeys) => {
    const call = {
      session: randomBytes(16),
      number: 1,
      device: anna.drive.device.publicKey,
      clockMs: 1,
      ops: [op],
      chunks: [],
    }
    return callKeys.call(call, encodeCall(call, table))
  }
  const claimed: LogEpoch[] = [{ id: undefined, since: 0 }, stolenEpoch, { ...stolenEpoch, since: logEpoch.since }]
  for (const callKeys of claimed.map((epoch) => new CallKeys(keys, () => epoch)))
    for (const call of [forgedCall(callKeys), callKeys.eraSeal(), deadEnd(callKeys)]) await put(cluster, call)
  const last = parseName(fresh.at(-1)!.name)!
  for (const kind of [1, 2, 3, 4]) {
    const value = Buffer.concat([Buffer.of(kind), logEpoch.id!, randomBytes(100)])
    await put(cluster, { name: nameOf(randomBytes(16), 1), value })
    await put(cluster, { name: nameOf(last.session, last.number + kind), value })
  }
  for (const { name, value } of [...before, ...fresh])
    await put(cluster, { name: `${name.slice(0, 45)}-${'0'.repeat(16)}`, value })
  await bert.drive.mkdir('/goes on')
  await shows(anna, '/goes on')
  t.not((await anna.drive.stat('/')).mode & 0o777, 0o001)
  await put(cluster, forgedCall(new CallKeys(anna.drive.keys, () => logEpoch)))
  t.ok(await until('a member can make that call', async () => ((await bert.drive.stat('/')).mode & 0o777) === 0o001))

  await anna.drive.moveOrder({ address: `etcd://${cluster.endpoints}/moved` })
  await makes(bert, '/moved')
  t.ok(await shows(anna, '/moved'), 'the drive can still be moved')
})

test('a log that a removed device has continued is refused, before and after the key change', WITH_ETCD, async (t) => {
  const [anna, thief] = (await family(t, 2)).devices
  const { reader, box } = await followers(t, anna)
  const thiefId = await idOf(thief)
  await anna.drive.setConfig('retention', '0')
  await sameLog(anna, thief, reader, box)
  await Promise.all([thief.stop(), reader.swarm.close(), box.swarm.close()])
  const { seq } = headOf(reader.drive)
  await anna.drive.removeDevice(thiefId)

  const copy = await Drive.open(thief.dir, { sequencer: new TestQuorum().sequencer })
  t.teardown(() => copy.close(), { force: true })
  await copy.mkdir('/forged')
  const log = { incarnation: QUORUM_LOG, device: copy.log.deviceOf(copy.log.find(QUORUM_LOG)) }
  const forged = entriesAfter(copy, seq)
  const genuine = entriesAfter(anna.drive, seq)
  for (const { drive } of [reader, box]) {
    drive.membership.merge(anna.drive.membership.records.map(({ bytes }) => bytes))
    t.alike(await drive.inbox.deliver(log, seq + 1, forged), { accepted: seq, then: 'later' })
    t.alike(await drive.inbox.deliver(log, seq + 1, genuine), { accepted: seq + genuine.length })
  }

  const { epochs } = reader.drive.keys
  const [forgedEntry] = forged
  t.absent(reader.drive.engine.entryCheck!(epochs)(forgedEntry.sealed, []), 'an entry in the old epoch')
})

test('a backup from after a removal restores the drive, whose lost device is then removed', LONG, async (t) => {
  const { cluster, devices } = await family(t, 2)
  const [anna, thief] = devices
  await anna.drive.removeDevice(await idOf(thief))
  await write(anna.drive, '/kept', Buffer.from('kept'))
  const [key, lost, address] = [await anna.drive.key('full'), await idOf(anna), `file:${scratchDir(t)}`]
  await anna.drive.addBackup('usb', { address })
  await anna.drive.runBackup('usb')
  await anna.stop()
  await cluster.kill(0)
  const { copy } = await restored(t, key, { address })
  await copy.moveOrder({ address: `etcd://${(await EtcdCluster.start(t)).endpoints}/family`, force: true })
  await copy.removeDevice(lost)
  await write(copy, '/later', Buffer.from('later'))
  t.is(String(await read(copy, '/kept')), 'kept')
  t.ok(logEpochIn(copy.tree).id!.equals(copy.keys.epochs.current.id))
})

test('two devices remove two others at once', LONG, async (t) => {
  const [anna, bert, first, second] = (await family(t, 4)).devices
  const ids = [await idOf(first), await idOf(second)]
  await Promise.all([anna.swarm.close(), bert.swarm.close()])
  await Promise.all([anna.drive.removeDevice(ids[0]), bert.drive.removeDevice(ids[1])])
  await Promise.all([makes(anna, '/anna'), makes(bert, '/bert')])
  await sameLog(anna, bert)
  for (const removed of [first, second]) {
    await says(removed, 'read-only on this device')
    t.absent(removed.drive.keys.epochs.find(logEpochIn(anna.drive.tree).id!, 0))
  }
})

test('a device that has blocked the drive is removed by force, and a move frees the drive', LONG, async (t) => {
  const { cluster, devices } = await family(t, 3)
  const [anna, bert, thief] = devices
  await put(cluster, deadEnd(thief.drive.order.follower!.callKeys))
  await says(anna, 'does not have the new ones')
  const id = await idOf(thief)
  t.is(await codeOf(() => anna.drive.removeDevice(id)), 'EBUSY')
  t.absent(anna.drive.membership.digest, 'nothing has changed')
  await anna.drive.removeDevice(id, { isForced: true })
  await anna.drive.moveOrder({ force: true })
  await makes(bert, '/free')
  await sameLog(anna, bert)
  t.ok(logEpochIn(bert.drive.tree).id!.equals(anna.drive.keys.epochs.current.id))
})

test('the locks of a removed device are released, although it sends heartbeats', LONG, async (t) => {
  const { cluster, devices } = await family(t, 3)
  const [anna, bert, thief] = devices
  t.alike([await lock(thief, '/0'), await lock(bert, '/1')], ['', ''])
  const key = base64(`family/session/${thief.drive.log.incarnationId(thief.drive.journal.incarnation).toString('hex')}`)
  const beating = setInterval(() => void cluster.api('/v3/kv/put', { key }).catch(() => {}), 500)
  t.teardown(() => clearInterval(beating), { force: true })
  await anna.drive.removeDevice(await idOf(thief))
  t.alike([await lock(anna, '/0', true), await lock(anna, '/1')], ['', 'EAGAIN'])
})
