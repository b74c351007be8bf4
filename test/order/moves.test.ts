/** A cluster that is restored or replaced, and `dfs quorum move`. */
import test from 'brittle'
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { EtcdCluster, HAS_ETCD, orderedPair } from '../helpers/etcd.js'
import { sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }

const makes = (device: TestDevice, name: string) =>
  until(`${device.name} makes ${name}`, () => mkdir(device.path(name), { recursive: true }).then(() => true))
const says = (device: TestDevice, text: string) =>
  until(`${device.name} says "${text}"`, async () => (await device.status()).warnings?.some((w) => w.includes(text)))
const shows = (device: TestDevice, name: string) =>
  until(`${device.name} shows ${name}`, () => existsSync(device.path(name)))

test(
  'a restore is noticed although the revision has passed the old one, and a move ends the trouble',
  WITH_ETCD,
  async (t) => {
    const { cluster, a, b } = await orderedPair(t)
    await makes(b, 'first')
    // A change of the settings makes the device state its features now. After the restore, that would fork the log.
    await b.ok('config', 'set', 'retention', '0')
    await makes(b, 'early')
    const restore = await cluster.backUp()
    await b.unmount()
    await makes(a, 'late')
    writeFileSync(a.path('late/file'), 'only anna has this')
    await a.unmount()
    await restore()
    await cluster.advance(30)

    await b.mount()
    await a.mount('--peer', await b.address())
    // The second device notices the restore only when it receives the first device's entries.
    await Promise.all([says(a, 'restored from a backup'), says(b, 'restored from a backup')])
    await t.exception(() => mkdirSync(b.path('refused')), /EROFS/)
    t.is((await b.dfs(['quorum', 'move'])).code, 2, 'not without --force')
    await b.ok('quorum', 'move', '--force')
    await Promise.all([makes(a, 'by anna'), makes(b, 'by bert')])
    await Promise.all([shows(a, 'by bert'), shows(b, 'by anna')])
    t.is(readFileSync(b.path('late/file'), 'utf8'), 'only anna has this')
    t.alike(await a.json('quorum', 'move'), { order: `etcd://${cluster.endpoints}/family`, isMoved: false })
  },
)

test(
  'a drive moves to another cluster while it is in use, and nothing that succeeded is lost',
  WITH_ETCD,
  async (t) => {
    const { cluster: old, a, b } = await orderedPair(t)
    const order = `etcd://${(await EtcdCluster.start(t)).endpoints}/moved`
    t.is(
      (await a.dfs(['quorum', 'move', 'etcd://127.0.0.1:1/moved'])).code,
      1,
      'an address that does not answer changes nothing',
    )
    await makes(b, 'made')
    const made: string[] = []
    let isMoved = false
    const working = (async () => {
      for (let i = 0; !isMoved; i++)
        await mkdir(b.path('made', String(i))).then(
          () => made.push(String(i)),
          () => sleep(5),
        )
    })()
    await a.ok('quorum', 'move', order)
    await until('the other device follows', async () => (await b.status()).order === order)
    isMoved = true
    await working
    await old.kill(0)
    await makes(b, 'after')
    await shows(a, 'after')
    t.alike(readdirSync(a.path('made')).sort(), made.sort())

    await a.unmount()
    await a.mount()
    t.ok(await makes(a, 'after a restart'))
    const c = new TestDevice(t, 'carl')
    await joinDrive(a, c)
    await c.mount()
    t.ok(await makes(c, 'by a new device'))
  },
)

test('devices that went on differently after a restore both keep what they have', WITH_ETCD, async (t) => {
  const { cluster, a, b } = await orderedPair(t)
  await makes(b, 'early')
  await b.unmount()
  const restore = await cluster.backUp()
  await makes(a, 'of anna')
  writeFileSync(a.path('of anna/file'), 'only here')
  await a.unmount()
  await restore()
  await b.mount()
  await makes(b, 'of bert')
  // This log is the longer one, so its reports seem to cover the other.
  for (let n = 0; n < 10; n++) await makes(b, `of bert/${n}`)
  await a.mount('--peer', await b.address())
  await Promise.all([says(a, 'have diverged'), says(b, 'have diverged')])
  t.is((await b.status()).verdict?.code, 'diverged')
  const isOnlyHere = async () => (await a.status()).onlyHere?.files === 1
  await until('the file is known to be only on anna', isOnlyHere)
  await a.ok('quorum', 'move', '--force')
  await makes(a, 'after')
  await says(b, 'being moved')
  const { code, stderr } = await b.dfs(['quorum', 'move', '--force'])
  t.is(code, 2, 'the other device cannot take the cluster back')
  t.ok(stderr.includes('another name'), stderr)
  await b.ok('quorum', 'move', `etcd://${cluster.endpoints}/another`, '--force')
  await makes(b, 'of bert/after')
  t.ok(await isOnlyHere())
  t.alike(
    [readdirSync(a.dir).sort(), readdirSync(b.dir).sort()],
    [
      ['after', 'early', 'of anna'],
      ['early', 'of bert'],
    ],
  )
})
