/** dfs discard and dfs key --check in the other ordering modes. */
import { randomBytes } from 'node:crypto'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import test from 'brittle'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD, orderedPair } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { until } from '../helpers/until.js'

const LONG = { skip: !HAS_ETCD || !IS_LONG }
const content = randomBytes(1 << 20)
const votersOn = async (device: TestDevice) => (await device.status()).quorum?.voters.map(({ name }) => name).sort()

/** Discards `leaving` just after it has written a file. Returns whether `staying` can then read and write. */
async function handsOver(leaving: TestDevice, staying: TestDevice): Promise<boolean> {
  await until('they are connected', async () => (await leaving.status()).peers.length > 0)
  writeFileSync(leaving.path(leaving.name), content)
  await leaving.ok('discard', '--yes')
  await until('the drive can be changed', () => mkdirSync(staying.path(`after-${leaving.name}`), { recursive: true }))
  return readFileSync(staying.path(leaving.name)).equals(content)
}

test('the only voter passes its vote on', LONG, async (t) => {
  const [a, b] = ['anna', 'bert'].map((name) => new TestDevice(t, name))
  await a.ok('create', '--order', 'raft')
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  t.ok(await handsOver(a, b))
  t.alike(await votersOn(b), ['bert'])
})

test('a storage device and a full device leave three voters', LONG, async (t) => {
  const [a, b, box] = ['anna', 'bert', 'box'].map((name) => new TestDevice(t, name))
  await a.ok('create', '--order', 'raft')
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  await joinDrive(a, box, 'storage')
  box.start('serve', '--no-fork')
  const { device } = await until('the storage device connects', async () =>
    (await a.devices()).find((d) => d.name === 'box'),
  )
  await a.ok('devices', 'add', device, '--role', 'storage')
  await a.ok('quorum', 'anna', 'bert', 'box')
  await box.ok('discard', '--yes')
  t.alike(await votersOn(a), ['anna', 'bert'])
  t.ok(await handsOver(b, a))
  t.alike(await votersOn(a), ['anna'])
})

test('a device leaves a drive with an etcd cluster', LONG, async (t) => {
  const { a, b } = await orderedPair(t)
  t.ok(await handsOver(a, b))
})

test('a device leaves a drive with a chain', { ...LONG, skip: !IS_LONG }, async (t) => {
  const [a, b] = ['anna', 'bert'].map((name) => new TestDevice(t, name))
  await a.ok('create', '--order', 'chain')
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  t.ok(await handsOver(a, b))
  await until('the device is set aside', async () => (await b.devices()).some((d) => d.isDiscarded))
})

test('a key check without a daemon waits for the quorum', LONG, async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.ok('create', '--order', 'raft')
  const { stdout } = await a.dfs(['key', '--check', '--json'], { input: await a.ok('key') })
  t.alike(JSON.parse(stdout), { kind: 'full', isRecorded: true })
  t.absent((await a.ok('status')).includes('--check'))
})
