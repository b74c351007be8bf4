/** A restored drive and the devices that its backup knew, with real daemons. */
import test, { type Assert } from 'brittle'
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { FolderTarget } from '../helpers/backups.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { longTest } from '../helpers/long-test.js'
import { until } from '../helpers/until.js'

const read = (device: TestDevice, name: string) => readFileSync(device.path(name), 'utf8')
const shows = (device: TestDevice, name: string, text: string) =>
  until(`${device.name} shows ${name}`, () => read(device, name) === text)
const hasChoice = (device: TestDevice) =>
  until('the status explains the choice', async () =>
    /sync with.* old.*devices rejoin/s.test(await device.ok('status')),
  )

/** `old` has ruined the files after their backup. `restored` has them, and both run. */
async function restoredBeside(t: Assert, program?: string) {
  const [old, restored] = [new TestDevice(t, 'old', {}, program), new TestDevice(t, 'restored')]
  const target = new FolderTarget(t)
  await old.mount()
  for (const name of ['thesis', 'photo', 'notes', 'untouched']) writeFileSync(old.path(name), name)
  await old.ok('backup', 'add', 'usb', target.dir, '--every', 'never')
  await old.ok('backup', 'run')
  writeFileSync(old.path('thesis'), 'ruined')
  rmSync(old.path('photo'))
  const from = ['--from', target.dir, '--peer', await old.address()]
  t.is((await restored.dfs(['join', '-', ...from], { input: await old.ok('key') })).code, 0)
  await restored.mount()
  await hasChoice(restored)
  return { old, restored, target }
}

/** The new device can reach `other` too. */
async function invited(t: Assert, by: TestDevice, other: TestDevice, name: string) {
  const device = new TestDevice(t, name)
  await device.ok('join', (await by.ok('invite')).trim(), '--peer', await by.address())
  await device.mount('--peer', await other.address())
  return device
}

test('a rejoin keeps the restored files, the new work, and the trash of the others', async (t) => {
  const { old, restored } = await restoredBeside(t)
  const companion = await invited(t, restored, old, 'companion')
  writeFileSync(companion.path('new'), 'new')
  writeFileSync(restored.path('notes'), 'edited')
  await shows(restored, 'new', 'new')
  await hasChoice(companion)
  t.is((await old.devices()).length, 1)

  const { snapshot } = await restored.json<{ snapshot: string }>('devices', 'rejoin')
  await shows(companion, 'thesis', 'ruined')
  await shows(old, 'notes', 'edited')
  await sameTree(old, restored, companion)
  t.alike(readdirSync(old.dir).sort(), ['new', 'notes', 'thesis', 'untouched'])
  for (const name of ['thesis', 'photo']) await shows(old, `.dfs/snapshots/${snapshot}/${name}`, name)
  t.alike(readdirSync(old.path('.dfs/snapshots')), [snapshot])
  t.ok((await old.ok('trash')).includes('photo'))
  t.absent(readFileSync(`${old.store}/daemon.log`, 'utf8').includes('downloading the drive metadata again'))
})

longTest('a rejoin of a drive that had one device lists exactly the files that both have edited', async (t) => {
  const { old, restored } = await restoredBeside(t)
  for (const name of ['thesis', 'notes', 'untouched']) writeFileSync(restored.path(name), 'edited')
  await restored.ok('devices', 'rejoin')
  for (const name of ['notes', 'untouched']) await shows(old, name, 'edited')
  await until('the conflict is listed', async () => (await old.status()).conflicts === 1)
  t.ok((await old.ok('conflicts')).includes('/thesis'))
})

test('removing the former members also locks out a device that the backup did not know', async (t) => {
  const { old, restored } = await restoredBeside(t)
  const later = await invited(t, old, restored, 'later')
  await shows(later, 'thesis', 'ruined')
  const companion = await invited(t, restored, old, 'companion')
  await shows(companion, 'thesis', 'thesis')
  await companion.unmount()
  const intruder = new TestDevice(t, 'intruder')
  await joinDrive(restored, intruder)
  await intruder.mount()
  await shows(intruder, 'thesis', 'thesis')

  const { key } = await restored.json<{ key: string }>('devices', 'remove', '--former', '--yes')
  t.ok(key.startsWith('dfs'))
  writeFileSync(restored.path('new'), 'new')
  await companion.mount('--peer', await old.address())
  await shows(companion, 'new', 'new')
  for (const device of [old, later, intruder])
    await until('it has heard', async () => (await device.status()).membership?.removed)
  t.alike([read(restored, 'thesis'), read(companion, 'photo')], ['thesis', 'photo'])
  t.not((await restored.dfs(['devices', 'rejoin'])).code, 0)
})

test('a restored drive gets the later changes from a storage device that has survived', async (t) => {
  const [desk, old, restored] = ['desk', 'old', 'restored'].map((name) => new TestDevice(t, name))
  const target = new FolderTarget(t)
  await desk.mount()
  await old.ok('join', (await desk.ok('invite', '--storage')).trim(), '--peer', await desk.address())
  old.start('serve')
  writeFileSync(desk.path('thesis'), 'draft')
  await desk.ok('backup', 'add', 'usb', target.dir, '--every', 'never')
  await desk.ok('backup', 'run')
  writeFileSync(desk.path('saved'), 'final')
  renameSync(desk.path('saved'), desk.path('thesis'))
  await desk.ok('sync', '--wait')
  const input = await desk.ok('key')
  await desk.unmount()
  await restored.dfs(['join', '-', '--from', target.dir, '--peer', await old.address()], { input })
  await restored.mount()
  await hasChoice(restored)
  await restored.ok('devices', 'rejoin')
  await shows(restored, 'thesis', 'final')
  t.alike(readdirSync(restored.dir), ['thesis'])
})

longTest('a second restore can rejoin the first, and brings back nothing that was purged there', async (t) => {
  const { old, restored, target } = await restoredBeside(t)
  await old.unmount()
  rmSync(restored.path('untouched'))
  await restored.ok('gc', '--history')
  const second = new TestDevice(t, 'second')
  await second.dfs(['join', '-', '--from', target.dir, '--peer', await restored.address()], {
    input: await restored.ok('key'),
  })
  await second.mount()
  writeFileSync(second.path('new'), 'new')
  await until('it can rejoin', () => second.ok('devices', 'rejoin'))
  await shows(restored, 'new', 'new')
  await sameTree(restored, second)
  t.alike(readdirSync(second.dir).sort(), ['new', 'notes', 'photo', 'thesis'])
})
