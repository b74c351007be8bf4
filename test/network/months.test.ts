/** Three months of `npm run soak -- years`, with work on every sixth day. */
import { longTest } from '../helpers/long-test.js'
import { neededBytes } from '../helpers/repacking.js'
import { live, setUp, verify } from '../soak/years/day.js'
import { Family } from '../soak/years/family.js'

const WORKING_DAYS = 15
const IDLE_MS = 5 * 86_400_000

longTest('a drive that is used for months keeps its files, and little else', async (t) => {
  const family = await Family.start(t)
  const { desk, laptop } = family
  await setUp(desk)
  await family.settle()
  for (let day = 1; day <= WORKING_DAYS; day++) {
    await live(day % 3 ? desk : laptop, day)
    await family.settle()
    await desk.drive.runBackup('usb')
    family.clock.advance(IDLE_MS)
    await family.passNight()
    if (day % 5 === 0) await family.visitAttic()
  }
  t.is(await verify(desk, WORKING_DAYS), await verify(laptop, WORKING_DAYS))
  t.alike(await desk.drive.conflicts(), [])
  t.alike((await desk.drive.checkBackup('usb')).problems, [])
  t.ok(neededBytes(desk.drive) < 2 * (await desk.drive.status()).logicalBytes)
})
