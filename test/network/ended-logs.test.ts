/** A storage device accepts entries past the end of a log, which no other device applies. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { Household } from '../helpers/household.js'
import { keepsAll, read, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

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
  const collect = () =>
    until('the box has collected garbage', () =>
      box.drive.gc().then(
        () => true,
        () => false,
      ),
    )
  await collect()
  t.alike((await box.drive.status()).chunks.owed, 0, 'the missing chunk is not waited for')
  t.is((await box.drive.status()).chunks.here, here, 'the others stay')

  await box.stop()
  await home.comeBack(lap, { resyncs: true })
  await until('the desktop has the file', async () =>
    (await read(desk.drive, '/kept').catch(() => undefined))?.equals(kept),
  )
  await box.start()
  await until(
    'the removed content is gone',
    async () => (await collect()) && (await box.drive.status()).chunks.here === here - 1,
  )
  t.pass()
})
