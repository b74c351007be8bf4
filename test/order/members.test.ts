/** Devices that cannot reach the cluster, or may not write, follow the shared log by fetching it from other devices. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { EtcdCluster, HAS_ETCD, orderedPair } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { until } from '../helpers/until.js'

test('a sync waits for copies of the content on other devices', { skip: !HAS_ETCD }, async (t) => {
  const { a, b } = await orderedPair(t)
  writeFileSync(a.path('large'), Buffer.alloc(300_000, 'x'))
  await a.ok('sync', '--acks', '1')
  await b.unmount()
  writeFileSync(a.path('larger'), Buffer.alloc(400_000, 'y'))
  const { code, stderr } = await a.dfs(['sync', '--acks', '1', '--timeout', '2'])
  t.is(code, 1, stderr)
  t.ok((await a.status()).log.entries > 2, 'the shared log is shown')
})

/** Takes two minutes because of its waits. Run it with npm run test:long -- order/. */
test('one with the read-only key, and one that only stores', { skip: !HAS_ETCD || !IS_LONG }, async (t) => {
  const cluster = await EtcdCluster.start(t)
  const [a, reader, keeper, late] = ['anna', 'bert', 'carl', 'dora'].map((name) => new TestDevice(t, name)) as [
    TestDevice,
    TestDevice,
    TestDevice,
    TestDevice,
  ]
  await a.ok('create', '--order', `etcd://${cluster.endpoints}/family`)
  await a.mount()
  writeFileSync(a.path('early'), 'before they came')
  await joinDrive(a, reader, 'read-only')
  await reader.mount()
  await joinDrive(a, keeper, 'storage')
  const served = keeper.start('serve', '--no-fork')
  const large = randomBytes(500_000)
  writeFileSync(a.path('large'), large)
  mkdirSync(a.path('folder'))
  t.ok(
    await until(
      'the reader has it',
      () => readFileSync(reader.path('large')).equals(large) && readdirSync(reader.dir).includes('folder'),
    ),
  )
  t.is(readFileSync(reader.path('early'), 'utf8'), 'before they came')
  let refusal = ''
  try {
    mkdirSync(reader.path('mine'))
  } catch (e) {
    refusal = (e as NodeJS.ErrnoException).code!
  }
  t.is(refusal, 'EROFS')

  await until('it keeps a snapshot', async () => (await keeper.status()).snapshot)
  mkdirSync(a.path('after the snapshot'))
  // The storage device must have everything that it will serve before its only source is unmounted.
  await until('the storage device has all', async () => {
    const { chunks, log } = await keeper.status()
    return chunks.owed === 0 && chunks.hereBytes > large.length && log.entries > 0
  })
  const address = await keeper.address()
  const key = await a.ok('key')
  await a.unmount()
  await reader.unmount()
  const { code, stderr } = await late.dfs(['join', '-', '--peer', address], { input: key })
  t.is(code, 0, stderr)
  await late.mount()
  t.ok(await until('it has the files', () => readFileSync(late.path('large')).equals(large)))
  mkdirSync(late.path('by dora'))
  await a.mount()
  t.ok(await until('and writes', () => readdirSync(a.dir).includes('by dora')))
  served.child.kill()
  await served.ended
})
