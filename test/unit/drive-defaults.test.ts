/** Unsetting a setting returns it to the default that the drive was created with. */
import test from 'brittle'
import { driveDefaults } from '../../bin/drive-defaults.js'
import { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { scratchDir } from '../helpers/scratch.js'

async function settingOf(drive: Drive, name: string): Promise<[value: string | null, byDefault: string]> {
  const setting = (await drive.config()).find((one) => one.name === name)!
  return [setting.value, setting.default]
}

test('unsetting every setting gives those of a new drive, also if it was created with other values', async (t) => {
  const fresh = await Drive.create(scratchDir(t), await driveDefaults())
  t.teardown(() => fresh.close())
  const drive = await Drive.create(scratchDir(t), { ...(await driveDefaults()), retention: '90d', locks: 'local' })
  t.teardown(() => drive.close())
  t.alike(await settingOf(drive, 'retention'), ['90d', 'auto'])
  for (const { name } of await drive.config()) await drive.setConfig(name, null)
  t.alike(await drive.config(), await fresh.config())
  t.is(drive.settings.get('locks'), 'connected', 'the value is written, so older devices see it')
})

test('a setting that an older device has removed is reported with the value that applies', async (t) => {
  const drive = await Drive.create(scratchDir(t), await driveDefaults())
  t.teardown(() => drive.close())
  await drive.engine.submit({
    type: 'xattr',
    ino: ROOT_INO,
    name: Buffer.from('dfs.retention'),
    value: null,
    ctime: { sec: 1, nsec: 0 },
  })
  t.alike(await settingOf(drive, 'retention'), ['0', 'auto'])
})

test('on a drive without recorded defaults, unsetting removes the setting', async (t) => {
  const drive = await Drive.create(scratchDir(t), { retention: 'auto' })
  t.teardown(() => drive.close())
  await drive.setConfig('retention', null)
  t.alike(await settingOf(drive, 'retention'), [null, '0'])
})
