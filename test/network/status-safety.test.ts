/** The status, the metrics and the web page report data as safe only when it is. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import type { Verdict } from '../../lib/api.js'
import { turn } from '../../lib/clock.js'
import { Drive } from '../../lib/drive.js'
import { Metrics } from '../../lib/gateway/metrics.js'
import { Household } from '../helpers/household.js'
import { scratchDir } from '../helpers/scratch.js'
import { read, write, type Device } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

/** These devices have no daemon, so show their connections to the status as a daemon would. */
async function verdictOf({ drive, swarm }: Device): Promise<Verdict> {
  const network = {
    peers: () => swarm.peers(),
    indirect: () => [],
    status: async () => undefined,
    close: async () => {},
  }
  drive.network ??= network as unknown as Drive['network']
  return (await drive.status()).verdict!
}

const safe = (device: Device): Promise<Verdict> =>
  until('all is safe', async () => {
    const verdict = await verdictOf(device)
    return verdict.level === 'safe' && verdict
  })

test('when no byte is unsafe, a crash takes nothing, also if a flush ends during the call', async (t) => {
  const scratch = scratchDir(t)
  const drive = await Drive.create(join(scratch, 'store'))
  t.teardown(() => drive.close())
  const content = randomBytes(100_000)
  const file = await drive.open('/file', 'w')
  await file.write(0, content)
  // After it has committed, `status` waits for the quorum's voters and for the network.
  let flushed = false
  drive.network = {
    peers: () => [],
    indirect: () => [],
    close: async () => {},
    status: async () => {
      if (!flushed) await drive.files.flushAll()
      flushed = true
    },
  } as unknown as Drive['network']
  while ((await drive.status()).dirtyBytes > 0) await turn()
  cpSync(drive.dir, join(scratch, 'crashed'), { recursive: true })
  await file.close()
  const crashed = await Drive.open(join(scratch, 'crashed'))
  t.teardown(() => crashed.close())
  t.alike(await read(crashed, '/file'), content)
})

test('a change without content is unsafe, too, until the disk has confirmed it', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  await write(drive, '/file', randomBytes(1000))
  const file = await drive.open('/file', 'r+')
  await file.truncate(10)
  t.ok((await drive.status()).dirtyBytes > 0, 'a truncation that is not flushed')
  await file.close()
  await drive.sync()
  t.is((await drive.status()).dirtyBytes, 0)

  const syncWal = drive.db.syncWal.bind(drive.db)
  let confirm = (): void => {}
  const confirmed = new Promise<void>((resolve) => {
    confirm = resolve
  })
  drive.db.syncWal = () => confirmed.then(syncWal)
  await drive.rename('/file', '/renamed')
  t.ok((await drive.status()).dirtyBytes > 0, 'a rename while the disk hangs')
  confirm()
  await until('it is safe', async () => (await drive.status()).dirtyBytes === 0)
})

test('a file written a moment after everything was safe counts as only here', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const box = await home.add('box')
  await write(desk.drive, '/old', randomBytes(50_000))
  t.is((await safe(desk)).text, 'Up to date. All files are on 2 devices.')
  await home.leave(box)
  await safe(desk)
  await write(desk.drive, '/new', randomBytes(50_000))
  const { onlyHere, copies } = await desk.drive.status()
  t.not(onlyHere?.files, 0)
  t.is(copies, 1)
  t.not((await verdictOf(desk)).level, 'safe')
})

test('a cache is no second copy, and the page counts the copies that exist', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const lap = await home.add('lap', 64 << 20)
  await write(desk.drive, '/photo', randomBytes(50_000))
  await until('the laptop knows where it is', async () => {
    const { files, copies, onlyHere } = await lap.drive.status()
    return files === 1 && copies === 1 && onlyHere?.changes === 0
  })
  t.not((await verdictOf(lap)).level, 'safe')
  t.ok(/^dfs_known_copies 1$/m.test(await new Metrics().text(await lap.drive.status())))
  await home.add('box')
  t.is((await safe(lap)).text, 'Up to date. All files are on 2 devices.', 'not three')
})

test('waiting covers a device whose offer of space is delayed', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const box = await home.add('box')
  const { fleet } = box.drive
  const tick = fleet.tick.bind(fleet)
  fleet.tick = () => {}
  await desk.drive.setConfig('replication', '2')
  await write(desk.drive, '/photo', randomBytes(500_000))
  let rounds = 0
  await desk.drive.waitPlaced(() => {
    // The box has had time to report by now.
    if (++rounds === 20) fleet.tick = tick
  })
  t.ok(rounds >= 20, 'it did not end before the offer')
  t.is((await box.drive.locality('/photo')).bytesElsewhere, 0)
})

test('a factor that cannot be met is not safe, and a doubted device holds no copy', async (t) => {
  const home = new Household(t)
  const desk = await home.add('desk')
  const box = await home.add('box')
  await desk.drive.setConfig('replication', '3')
  await write(desk.drive, '/photo', randomBytes(500_000))
  await desk.drive.waitPlaced()
  t.is((await box.drive.locality('/photo')).bytesElsewhere, 0, 'waiting covers a device that had not made its offer')
  await until('no copy is owed', async () => (await desk.drive.status()).placement?.copiesOwed === 0)
  t.is((await verdictOf(desk)).level, 'danger')
  await desk.drive.setConfig('replication', '2')
  await safe(desk)
  desk.drive.fleet.doubt(box.drive.device.publicKey)
  const { onlyHere, copies } = await desk.drive.status()
  t.not(onlyHere?.files, 0)
  t.ok(copies! < 2)
})
