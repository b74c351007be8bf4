/** On a terminal, commands say how many sets, snapshots or versions they drop, and ask. */
import test, { type Assert } from 'brittle'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { BackupStatus } from '../../lib/api.js'
import { Drive } from '../../lib/drive.js'
import { DAY_MS, MovableClock, writeRandom } from '../helpers/backups.js'
import { TestDevice } from '../helpers/devices.js'
import { IS_LONG } from '../helpers/long.js'
import { onTerminal } from '../helpers/terminal.js'

/** A device on which `work` was done ten days ago. */
async function deviceAfter(
  t: Assert,
  work: (drive: Drive, clock: MovableClock, usb: string) => Promise<unknown>,
): Promise<TestDevice> {
  const device = new TestDevice(t, 'anna')
  const clock = new MovableClock()
  clock.advance(-10 * DAY_MS)
  await (await Drive.create(device.store)).close()
  const drive = await Drive.open(device.store, { clock })
  await work(drive, clock, join(device.scratch, 'usb')).finally(() => drive.close())
  return device
}

async function declines(t: Assert, device: TestDevice, args: string[], amount: RegExp): Promise<void> {
  const { code, screen } = await onTerminal(device, args, [['[y/N]', 'n']])
  t.ok(code !== 0 && amount.test(screen) && screen.includes('nothing was changed'), JSON.stringify(screen))
}

test('history stays if the user declines a shorter retention, a purge or a smaller cache', async (t) => {
  const anna = await deviceAfter(t, async (drive) => {
    await writeRandom(drive, '/photo', 2 << 20)
    await drive.sync()
    await drive.rm('/photo')
  })
  await declines(t, anna, ['config', 'set', 'retention', '1d'], /older than 1d.* 1 deleted file \(2/)
  if (IS_LONG) {
    await declines(t, anna, ['config', 'set', 'retention', '0'], /whole history.* 1 deleted file/)
    await declines(t, anna, ['gc', '--history'], /whole history.* 1 deleted file/)
    await declines(t, anna, ['serve', '--cache', '0'], /drops up to 2/)
    await declines(t, anna, ['discard', '--force'], /not handed over.* takes 2/)
  }
  t.ok((await anna.ok('trash')).includes('/photo'))
  if (!IS_LONG) return
  t.is((await onTerminal(anna, ['config', 'set', 'retention', '0', '--yes'], [['[y/N]', 'n']])).code, 0)
  t.is((await anna.ok('config', 'get', 'retention')).trim(), '0')
})

test('a lower capacity asks before it drops history', async (t) => {
  const anna = await deviceAfter(t, async (drive) => {
    await drive.setConfig('replication', '1')
    await writeRandom(drive, '/photo', 2 << 20)
    await drive.sync()
    await drive.rm('/photo')
  })
  await declines(t, anna, ['devices', 'set', (await anna.status()).device, '--capacity', '0'], /drops up to 2/)
})

test('a snapshot is removed only if the user agrees', async (t) => {
  const anna = await deviceAfter(t, async (drive) => {
    await writeRandom(drive, '/thesis', 100)
    await drive.createSnapshot('submitted')
  })
  await declines(t, anna, ['snapshot', 'remove', 'submitted'], /has 1 file \(100/)
  t.ok((await anna.ok('snapshot', 'list')).includes('submitted'))
  if (!IS_LONG) return
  t.is((await onTerminal(anna, ['snapshot', 'remove', 'submitted'], [['[y/N]', 'y']])).code, 0)
  t.alike(await anna.json('snapshot', 'list'), { snapshots: [] })
})

test('a run warns of sets with changes that the store lacks, and releasing them asks', async (t) => {
  const anna = await deviceAfter(t, (drive, _, usb) => drive.addBackup('usb', { address: pathToFileURL(usb).href }))
  const later = join(anna.scratch, 'later')
  cpSync(anna.store, later, { recursive: true })
  const drive = await Drive.open(later)
  await writeRandom(drive, '/thesis', 100)
  const { set } = await drive.runBackup('usb').finally(() => drive.close())
  const { code, stderr } = await anna.dfs(['backup', 'run'])
  t.alike([code, stderr.includes(`--set ${set.id}`)], [0, true])
  await declines(t, anna, ['backup', 'release', 'usb'], /in 1 set/)
  t.ok((await anna.ok('backup', 'list', 'usb')).includes('has changes that this device lacks'))
  await anna.ok('backup', 'release', 'usb')
  t.absent((await anna.json<BackupStatus[]>('backup', 'list'))[0].aheadSets)
})

test('keeping fewer sets asks on a terminal, and tells a script', async (t) => {
  const anna = await deviceAfter(t, async (drive, clock, usb) => {
    await drive.addBackup('usb', { address: pathToFileURL(usb).href, keepAll: true })
    for (let i = 0; i < 3; i++) {
      clock.advance(2 * DAY_MS)
      await writeRandom(drive, '/file', 100)
      await drive.runBackup('usb')
    }
  })
  const args = [
    'backup',
    'add',
    'usb',
    join(anna.scratch, 'usb'),
    '--keep-daily=2',
    '--keep-weekly=0',
    '--keep-monthly=0',
  ]
  await declines(t, anna, args, /deletes 2 of 3 sets/)
  t.is((await anna.json<BackupStatus[]>('backup', 'list'))[0].keep, null)
  const { code, stderr } = await anna.dfs(args)
  t.alike([code, stderr.includes('deletes 2 of 3 sets')], [0, true])
})
