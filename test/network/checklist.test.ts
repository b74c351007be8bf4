/** What a new store starts with, and what its checklist counts. */
import test from 'brittle'
import { existsSync, mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ChecklistItem } from '../../lib/api.js'
import { readSettings } from '../../lib/alerts/settings.js'
import { wantsDesktopAlerts } from '../../lib/alerts/new-store.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { isBackedUpElsewhere, keepBackupNote } from '../../lib/service/backup-notes.js'
import { startsByItself } from '../../lib/service/systemd/autostart.js'
import { unitText } from '../../lib/service/systemd/unit-file.js'
import { DAY_MS, FolderTarget } from '../helpers/backups.js'
import { makeCli } from '../helpers/cli.js'
import { TestDevice } from '../helpers/devices.js'
import { Group } from '../helpers/group.js'
import { DFS } from '../helpers/mount.js'
import { run, type Ran } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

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

test('the backup of another device counts while it works and that device is around', async (t) => {
  const [desk, laptop] = (await Group.of(t, ['desk', 'laptop'])).drives
  const counts = async (change = {}): Promise<boolean> =>
    isBackedUpElsewhere(
      laptop,
      (await laptop.devices()).map((device) => ({ ...device, ...change })),
    )
  keepBackupNote(desk)
  await desk.addBackup('usb', { address: new FolderTarget(t, { isOtherDisk: true }).address })
  t.absent(await counts())
  await desk.runBackup('usb')
  await until('the laptop knows of the backup', counts)
  t.ok(await counts({ isConnected: false, lastSeenMs: Date.now() - 6 * DAY_MS }))
  t.absent(await counts({ isConnected: false, lastSeenMs: Date.now() - 8 * DAY_MS }))
  t.absent(await counts({ isAway: true }))
  await desk.removeBackup('usb')
  await until('the note is withdrawn', async () => !(await counts()))
})

test('a drive starts by itself only with an enabled unit that mounts it, or a line in fstab', (t) => {
  const store = realpathSync(scratchDir(t))
  const { XDG_CONFIG_HOME: former = '' } = process.env
  process.env.XDG_CONFIG_HOME = store
  t.teardown(() => void (process.env.XDG_CONFIG_HOME = former), { force: true })
  const [units, fstab] = [join(store, 'systemd/user'), join(store, 'fstab')]
  const starts = (...dirs: string[]): boolean => startsByItself(store, dirs, fstab)
  const writeUnit = (of: string, ...words: string[]): void =>
    writeFileSync(
      join(units, 'dfs.service'),
      unitText({ scope: 'user', store: of, command: ['/dfs', ...words], environment: {}, kind: 'open', limits: {} }),
    )
  mkdirSync(join(units, 'default.target.wants'), { recursive: true })
  writeUnit(store, '--mount=/my drive')
  t.absent(starts('/my drive'), 'not enabled')
  symlinkSync('../dfs.service', join(units, 'default.target.wants/dfs.service'))
  t.ok(starts('/my drive'))
  writeUnit(store)
  t.alike([starts(), starts('/my drive')], [true, false])
  writeUnit('/other', '--mount=/my drive')
  const lines = {
    'dfs /my\\040drive fuse.dfs nofail': true,
    'dfs /my\\040drive fuse.dfs noauto,x-systemd.automount': true,
    'dfs /my\\040drive fuse.dfs noauto': false,
    '#dfs /my\\040drive fuse.dfs nofail': false,
    'dfs /other fuse.dfs nofail': false,
  }
  for (const [line, expected] of Object.entries(lines)) {
    writeFileSync(fstab, `${line} 0 0\n`)
    t.is(starts('/my drive'), expected, line)
  }
})

test('a store that is created in a desktop session has notifications', async (t) => {
  const cli = makeCli(t)
  symlinkSync('/bin/true', join(cli.dir, 'notify-send'))
  const desktop = { PATH: cli.dir, DISPLAY: ':0' }
  const others = [{ DISPLAY: '' }, { DISPLAY: 'localhost:10.0' }, { SUDO_USER: 'anna' }, { PATH: '/none' }]
  for (const other of others) t.absent(wantsDesktopAlerts({ ...desktop, ...other }), JSON.stringify(other))
  const make = async (name: string, args: string[], DFS_ALERTS = ''): Promise<unknown[]> => {
    const store = join(cli.dir, name)
    await cli.dfs(['--store', store, ...args], { env: { ...desktop, DFS_ALERTS } })
    return [existsSync(join(store, 'keys')), readSettings(store).desktop]
  }
  t.alike(await make('created', ['create']), [true, true])
  t.alike(await make('joined', ['join', DriveKeys.create().capability()]), [true, true])
  t.alike(await make('quiet', ['create'], 'off'), [true, undefined])
  t.alike(await make('mistyped', ['create'], 'no'), [false, undefined])
})
