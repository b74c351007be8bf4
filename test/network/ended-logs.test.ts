/** A storage device accepts entries past the end of a log, which no other device applies. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { finishJoin, prepareJoin } from '../../lib/join/join.js'
import { clearedDir } from '../helpers/cleared.js'
import { Household } from '../helpers/household.js'
import { Device, keepsAll, LOCAL, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const collect = (box: Awaited<ReturnType<typeof storing>>) =>
  until('the box has collected garbage', () =>
    box.drive.gc(undefined, { keepHistory: false }).then(
      () => true,
      () => false,
    ),
  )

test('their content is not waited for, and stays only until its device has resynced', async (t) => {
  const home = new Household(t)
  const [desk, lap] = [await home.add('desk'), await home.add('lap')]
  await write(desk.drive, '/base', randomBytes(1000))
  await desk.drive.waitPlaced()
  const box = await storing(t, await desk.drive.key('storage'), [desk.address], { graceMs: 1 })
  await keepsAll(box, desk)
  await box.stop()
  await home.setAside(desk, await home.leave(lap))

  // The laptop connects only to the box, which receives the content of two of the laptop's three files.
  box.peers = []
  await box.start()
  lap.peers = [box.address]
  await lap.start()
  const kept = randomBytes(1000)
  await write(lap.drive, '/kept', kept)
  await write(lap.drive, '/removed', randomBytes(1000))
  await keepsAll(box, lap)
  const { here } = (await box.drive.status()).chunks
  lap.swarm.chunks.message = () => {}
  await write(lap.drive, '/unsent', randomBytes(1000))
  for (const path of ['/removed', '/unsent']) await lap.drive.rm(path)
  await lap.drive.journal.entered()
  await until('the box lacks a chunk', async () => (await box.drive.status()).chunks.owed === 1)
  await lap.stop()

  await box.stop()
  box.peers = [desk.address]
  await box.start()
  await collect(box)
  t.alike((await box.drive.status()).chunks.owed, 0, 'the missing chunk is not waited for')
  t.is((await box.drive.status()).chunks.here, here, 'the others stay')

  await box.stop()
  await home.comeBack(lap, { resyncs: true })
  await until('the desktop has the file', async () =>
    (await read(desk.drive, '/kept').catch(() => undefined))?.equals(kept),
  )
  await box.start()
  await until('the removed content is gone', async () => {
    // The resync has to be final, and an idle device acknowledges only once a minute.
    for (const { drive } of [desk, lap]) drive.replica.acknowledge()
    return (await collect(box)) && (await box.drive.status()).chunks.here === here - 1
  })
  t.pass()
})

test('nor is content waited for if its log was ended before the first entry', async (t) => {
  const desk = await new Household(t).add('desk')
  await write(desk.drive, '/base', randomBytes(1000))
  const box = await storing(t, await desk.drive.key('storage'), [desk.address], { graceMs: 1 })
  await keepsAll(box, desk)
  await box.stop()
  await write(desk.drive, '/unseen', randomBytes(1000))
  const key = await desk.drive.key('full')
  await desk.stop()

  // The laptop joins from the outdated box, so the desktop will refuse all of its log.
  box.peers = []
  await box.start()
  const dir = clearedDir(t, () => lap.stop())
  const lap: Device = new Device(t, dir, [box.address])
  await prepareJoin(dir, key, { deviceName: 'lap' })
  await finishJoin(dir, { network: { ...LOCAL, peers: [box.address] } })
  await lap.start()
  lap.swarm.chunks.message = () => {}
  await write(lap.drive, '/unsent', randomBytes(100_000))
  await lap.drive.journal.entered()
  const owed = async () => (await box.drive.status()).chunks.owed
  await until('the box lacks a chunk', async () => (await owed()) > 0)
  await lap.stop()

  desk.peers = [box.address]
  await desk.start()
  const { fencing } = desk.drive.replica
  await until('the log has ended', () => [...fencing.ended()].some((inc) => fencing.limit(inc) === 0))
  await collect(box)
  t.is(await owed(), 0)
})
