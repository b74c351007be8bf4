/** dfs passphrase, dfs key --check and dfs discard, with real daemons and mounts. */
import { randomBytes } from 'node:crypto'
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type Assert } from 'brittle'
import { unitText } from '../../lib/service/systemd/unit-file.js'
import { joinDrive, TestDevice, twoDevices } from '../helpers/devices.js'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import { isMounted, processesOf } from '../helpers/mount.js'
import { onTerminal } from '../helpers/terminal.js'
import { until } from '../helpers/until.js'

function deviceNamed(t: Assert, name: string): TestDevice {
  const device = new TestDevice(t, name, { NODE_HOST: '127.0.0.1' })
  device.env.XDG_CONFIG_HOME = join(device.scratch, 'config')
  return device
}

/** Writes the unit of a user service, and returns its path. */
function writeService({ scratch, store }: TestDevice, environment = {}): string {
  const dir = join(scratch, 'config/systemd/user')
  mkdirSync(dir, { recursive: true })
  const text = unitText({ scope: 'user', store, kind: 'open', command: ['/bin/dfs'], environment, limits: {} })
  writeFileSync(join(dir, 'dfs.service'), text)
  return join(dir, 'dfs.service')
}

test('a person protects a mounted store, checks a paper key, and discards the device', async (t) => {
  const [a, b] = [deviceNamed(t, 'anna'), deviceNamed(t, 'bert')]
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  const isReminded = async (d: TestDevice) => (await d.status()).suggestions!.some((text) => text.includes('--check'))
  t.ok(await isReminded(b), 'joining with the key does not count as a check')

  const [first, second] = (await a.ok('key', '--print')).split('\n').filter((line) => /( \w{4}){8}$/.test(line))
  const checked = await onTerminal(
    b,
    ['key', '--check'],
    [
      ['Key', first],
      ['Next line', second],
    ],
  )
  t.ok(checked.code === 0 && checked.screen.includes('valid full key'), checked.screen)
  t.absent(checked.screen.includes('dfs1-'), 'the key is not echoed')
  await until('the reminder ends on the other device', async () => !(await isReminded(a)))

  const set = await onTerminal(
    a,
    ['passphrase'],
    [
      ['New passphrase', 'sesame'],
      ['Again', 'sesame'],
    ],
  )
  t.ok(set.code === 0 && !set.screen.includes('sesame'), set.screen)

  await b.unmount()
  const content = randomBytes(3 << 20)
  writeFileSync(a.path('thesis'), content)
  const discard = (...args: string[]) => a.dfs(['discard', '--passphrase-file', '-', ...args], { input: 'sesame' })
  t.is((await discard()).code, 2, 'a script has to pass --yes')
  const refused = await discard('--yes')
  t.ok(refused.code === 1 && refused.stderr.includes('/thesis'), refused.stderr)
  t.ok(isMounted(a.dir), 'the drive stays mounted')

  await b.mount()
  await until('they are connected', async () => (await a.status()).peers.length > 0)
  const done = await discard('--yes', '--json')
  t.is(done.code, 0, done.stderr)
  t.alike((JSON.parse(done.stdout) as { told: string[] }).told, ['bert'])
  t.absent(existsSync(a.store) || isMounted(a.dir) || processesOf(a.store).length > 0)
  t.ok(readFileSync(b.path('thesis')).equals(content))
  t.ok(/anna +full +discarded/.test(await b.ok('devices')))
  t.absent((await b.ok('status')).includes('anna'))
})

test('the only device is discarded only by force, and other files in its folder stay', async (t) => {
  const a = deviceNamed(t, 'anna')
  await a.ok('create')
  writeFileSync(join(a.store, 'notes.txt'), 'mine')
  await a.ok('put', join(a.store, 'notes.txt'), '/notes')
  const refused = await a.dfs(['discard', '--yes'])
  t.ok(refused.code === 1 && /only device.*\/notes.*--force/.test(refused.stderr), refused.stderr)
  const declined = await onTerminal(a, ['discard', '--force'], [['[y/N]', 'n']])
  t.ok(declined.code !== 0 && existsSync(join(a.store, 'keys')) && declined.screen.includes('/notes'), declined.screen)
  const unit = existsSync('/run/systemd/system') ? undefined : writeService(a)
  await a.ok('discard', '--yes', '--force')
  t.alike(readdirSync(a.store), ['notes.txt'])
  t.absent(unit && existsSync(unit), 'the service is removed')
})

test('a discard that was killed while deleting is finished by the next one', async (t) => {
  const a = deviceNamed(t, 'anna')
  await a.ok('create')
  renameSync(join(a.store, 'keys'), join(a.store, 'discarded'))
  await a.ok('discard', '--yes')
  t.absent(existsSync(a.store))
})

test('a script changes and removes a passphrase, and hears about the service', { skip: !IS_LONG }, async (t) => {
  const a = deviceNamed(t, 'anna')
  const file = join(a.scratch, 'secret')
  writeFileSync(file, 'one\n')
  await a.ok('create')
  t.is((await a.dfs(['passphrase', '--passphrase-file', file])).code, 2, 'the option for the current passphrase')
  writeService(a, { DFS_PASSPHRASE_FILE: file })
  t.is((await a.dfs(['passphrase', '--new-passphrase-file', file])).stderr, '')
  const changed = await a.dfs(['passphrase', '--passphrase-file', file, '--new-passphrase-file', '-'], { input: 'two' })
  t.ok(changed.code === 0 && changed.stderr.includes(`put the new passphrase in ${file}`), changed.stderr)
  t.is((await a.dfs(['passphrase', '--remove', '--passphrase-file', file])).code, 6)
  t.is((await a.dfs(['passphrase', '--remove', '--passphrase-file', '-'], { input: 'two' })).code, 0)
  await a.ok('ls')
})

test('removing the checked key issues a new one, although a key that nobody has saved stays', async (t) => {
  const [a, b] = await twoDevices(t)
  await a.ok('devices', 'remove', b.name, '--yes')
  const idsOfKeys = async () => (await a.json<{ keys: { id: string }[] }>('devices', '--keys')).keys.map(({ id }) => id)
  const remove = async (id: string) => (await a.json<{ key?: string }>('devices', 'remove', id, '--yes')).key
  const [unsaved] = await idsOfKeys()
  await a.dfs(['key', '--check'], { input: await a.ok('key') })
  const replacement = await remove((await idsOfKeys()).find((id) => id !== unsaved)!)
  t.is((await a.dfs(['key', '--check'], { input: replacement ?? '' })).code, 0)
  t.is(await remove(unsaved), undefined, 'no key is issued while a checked one stays')
})

longTest('a drive with a replication factor lists a discarded device', async (t) => {
  const [a, b] = await twoDevices(t)
  t.is((await a.dfs(['config', 'set', 'replication', '2'])).stderr, '')
  await b.ok('discard', '--yes')
  t.ok((await a.ok('devices')).includes('discarded'))
})
