/** What a new store starts with, and what its checklist counts. */
import test from 'brittle'
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import type { ChecklistItem } from '../../lib/api.js'
import { TestDevice } from '../helpers/devices.js'
import { DFS } from '../helpers/mount.js'
import { run, type Ran } from '../helpers/run.js'

async function isDone(device: TestDevice, code: ChecklistItem['code']): Promise<boolean | undefined> {
  return (await device.status()).checklist!.find((item) => item.code === code)?.isDone
}

test('a key that is saved inside the drive does not count', async (t) => {
  const device = new TestDevice(t, 'desk')
  await device.mount()
  symlinkSync(device.dir, join(device.scratch, 'Documents'))
  const key = (words: string): Promise<Ran> =>
    run('sh', ['-c', `"$@" key ${words}`, 'sh', process.execPath, DFS, '--store', device.store], {
      cwd: device.scratch,
    })
  t.ok((await key('> Documents/drive.key')).stderr.includes('inside the drive'))
  const { code, stderr } = await key('--check < Documents/drive.key')
  t.alike([code, stderr.includes('inside the drive'), await isDone(device, 'key')], [2, true, false])
  t.is((await key('> drive.key')).stderr, '')
  t.alike([(await key('--check < drive.key')).code, await isDone(device, 'key')], [0, true])
})
