/**
 * A device name that other devices would reject is refused on input. A store that already has such a name still works.
 */
import test from 'brittle'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { chosenDeviceName } from '../../lib/keys/device-name.js'
import { Database } from '../../lib/store/index/database.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const LONG = 'Домашний компьютер в рабочем кабинете'

test('device names: at most 64 bytes, said where it is given', async (t) => {
  t.is(chosenDeviceName('x'.repeat(64)), 'x'.repeat(64))
  t.is(await codeOf(() => chosenDeviceName('x'.repeat(65))), 'USAGE')
  t.is(await codeOf(() => chosenDeviceName(LONG)), 'USAGE')
  t.ok(chosenDeviceName('').length > 0, 'an empty one is none')
})

test('device names: a store with a longer one is shared under its beginning, in whole characters', async (t) => {
  const dir = join(scratchDir(t), 'store')
  await (await Drive.create(dir)).close()
  const db = Database.open(join(dir, 'index.db'))
  db.setMeta('device_name', LONG)
  db.close()
  const drive = await Drive.open(dir)
  t.teardown(() => drive.close())
  drive.share()
  const [own] = drive.members.all()
  t.ok(own && LONG.startsWith(own.name) && Buffer.byteLength(own.name) > 60, own?.name)
  t.is((await drive.status()).deviceName, own?.name)
})
