/** A backup that release 1.2 began, and that has later sets of format 3, stays usable as a whole. */
import test, { type Assert } from 'brittle'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { DAY_MS, describe, flipByte, FolderTarget, MovableClock, restored, restoredTree } from '../helpers/backups.js'
import { longTest } from '../helpers/long-test.js'
import { unpacked } from '../helpers/released.js'

interface Fixture {
  target: FolderTarget
  key: string
  /** The descriptions of the first and the last set. */
  first: string
  third: string
}

async function fixture(t: Assert): Promise<Fixture> {
  const dir = await unpacked(t, 'backup-3', 'backup.tar.xz')
  const [key, first, third] = ['key', 'first', 'third'].map((name) => readFileSync(join(dir, `${name}.txt`), 'utf8'))
  return { target: Object.assign(new FolderTarget(t), { dir: join(dir, 'usb') }), key: key.trim(), first, third }
}

test('a set of format 3 is restored', async (t) => {
  const { target, key, third } = await fixture(t)
  t.is(await restoredTree(t, key, { address: target.address }), third)
})

longTest('a backup with sets of formats 1 and 3 is checked, continued and pruned', async (t) => {
  const { target, key, first } = await fixture(t)
  const { address } = target
  const { copy, set } = await restored(t, key, { address })
  await copy.close()
  const clock = new MovableClock()
  clock.advance(Math.max(0, set.timeMs - Date.now()))
  const drive = await Drive.open(copy.dir, { clock })
  t.teardown(() => drive.close(), { force: true })
  const runTwice = async (keepDaily: number): Promise<void> => {
    await drive.addBackup('usb', { address, takeOver: true, keepDaily, keepWeekly: 0, keepMonthly: 0 })
    for (let run = 0; run < 2; run++) {
      clock.advance(2 * DAY_MS)
      await drive.fs.appendFile('/later', 'more')
      await drive.runBackup('usb')
    }
  }

  await runTwice(30)
  const { sets, problems } = await drive.checkBackup('usb', { data: true })
  t.alike(problems, [])
  t.is(await restoredTree(t, key, { address, setId: sets[0].id }), first)
  const [oldPart] = target.objects('metadata')
  await runTwice(1)
  t.alike([(await drive.backupSets('usb')).sets.length, target.objects('metadata').includes(oldPart)], [1, false])
  t.is(await restoredTree(t, key, { address }), await describe(drive))
})

longTest('damage to the metadata of a set of format 1 is found', async (t) => {
  const { target, key } = await fixture(t)
  const { copy } = await restored(t, key, { address: target.address })
  await copy.addBackup('usb', { address: target.address, takeOver: true })
  const [part] = target.objects('metadata')
  flipByte(part, 100)
  const { sets, problems } = await copy.checkBackup('usb', { data: true })
  t.alike(
    [problems.map(({ object }) => join(target.dir, object)), sets.map(({ isDamaged }) => isDamaged)],
    [[part], [true, false, false]],
  )
})
