/** The helpers that other tests rely on must be able to fail: the comparison of trees, and the wait for devices. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { assertSameTrees, checkAgreement } from '../helpers/agreement.js'
import { LinkedDrive } from '../helpers/linked-drive.js'
import { scratchDir } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const ONE_ATTEMPT = { limitMs: 0 }

test('the comparison of trees fails if they differ, and if it has compared nothing', async (t) => {
  const desk = await LinkedDrive.create(t)
  const laptop = await desk.join(t)
  const stores = [desk.dir, laptop.dir]
  await desk.write('/note', Buffer.from('text'))
  await settled([desk.drive, laptop.drive])
  await t.execution(assertSameTrees(stores))

  laptop.drive.db.sql.exec('UPDATE inode SET uid = uid + 1')
  laptop.drive.journal.touched()
  laptop.drive.journal.commit()
  await t.exception(assertSameTrees(stores), /different trees/)

  await t.exception(assertSameTrees([desk.dir, desk.dir]), /at least two stores/)
  await t.exception(assertSameTrees([desk.dir, scratchDir(t)], ONE_ATTEMPT), /only 0 of 1/, 'a store without a tree')
  await laptop.disconnect()
  await desk.drive.mkdir('/later')
  desk.drive.journal.commit()
  await t.exception(assertSameTrees(stores, ONE_ATTEMPT), /only 0 of 1/, 'a store with other entries')
})

test('the check of a teardown fails if a store cannot be read for an unexpected reason', async (t) => {
  const desk = await LinkedDrive.create(t)
  await desk.disconnect()
  await desk.drive.close()
  await writeFile(join(desk.dir, 'index.db'), randomBytes(4096))
  await t.exception(checkAgreement(desk.dir), /not a database/)
})

test('devices are in sync once they have the contents that they are meant to hold', async (t) => {
  const desk = await LinkedDrive.create(t)
  const [laptop, phone] = [await desk.join(t), await desk.join(t, { cacheBytes: 64 << 20 })]
  await desk.write('/photo', randomBytes(200_000))
  await settled([desk.drive, laptop.drive, phone.drive])
  t.is((await laptop.drive.locality('/photo')).bytesElsewhere, 0)
  await phone.drive.pin('/photo')
  await settled([desk.drive, phone.drive])
  t.is((await phone.drive.locality('/photo')).bytesElsewhere, 0)

  desk.serves = 'none'
  await desk.write('/film', randomBytes(200_000))
  await t.execution(settled([desk.drive, phone.drive]), 'a cache need not have a file that is not pinned')
  await laptop.hears(desk)
  await t.exception(settled([laptop.drive], ONE_ATTEMPT), /lacks contents/)

  await phone.drive.unpin('/photo')
  await desk.write('/photo', randomBytes(200_000))
  await phone.hears(desk)
  await desk.disconnect()
  await until('the phone shows the former photo', () => phone.drive.warnings.has('former'))
  await t.exception(settled([phone.drive], ONE_ATTEMPT), /shows a stand-in/)
})
