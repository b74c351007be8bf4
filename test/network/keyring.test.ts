/** Stores that a real Secret Service seals (helpers/keyring.ts). */
import { copyFileSync, chmodSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type Assert } from 'brittle'
import { Drive } from '../../lib/drive.js'
import { sealWithKeyring } from '../../lib/keys/keyring-seal.js'
import { openKeyFile, sealOf } from '../../lib/keys/keyfile.js'
import { recoveryKeysAmong } from '../../lib/membership/recovery-keys.js'
import { isStoreInFstab } from '../../lib/service/systemd/autostart.js'
import { Desktop } from '../helpers/keyring.js'
import { longTest } from '../helpers/long-test.js'
import { NO_BUS } from '../helpers/no-session.js'
import { releasedDfs } from '../helpers/released.js'
import { must, REPOSITORY } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const say = (text: string) => async () => Buffer.from(text)
const hasPlainKey = (store: string) => readFileSync(join(store, 'keys'), 'utf8').includes('dfs1-')
const NO_SESSION = { env: { DBUS_SESSION_BUS_ADDRESS: NO_BUS } }

/** A session that this process is in, for the library. */
async function ownDesktop(t: Assert): Promise<Desktop> {
  const desktop = await Desktop.start(t, { asRoot: true })
  process.env.DBUS_SESSION_BUS_ADDRESS = desktop.env.DBUS_SESSION_BUS_ADDRESS
  t.teardown(() => void (process.env.DBUS_SESSION_BUS_ADDRESS = NO_BUS), { force: true })
  return desktop
}

test('a new store is sealed once the key is checked, and the key opens it if the keyring is locked or lost', async (t) => {
  const desktop = await Desktop.start(t)
  const { store } = desktop
  t.ok((await desktop.ok(['create'])).includes('seals the store with your keyring'))
  const key = await desktop.ok(['key'])
  await desktop.ok(['key', '--check'], { input: await desktop.ok(['key', '--read-only']) })
  t.ok(hasPlainKey(store), 'a key that could not open the store does not count')
  t.ok((await desktop.ok(['key', '--check'], { input: key })).includes('Sealed the store with your keyring'))
  t.absent(hasPlainKey(store))
  t.is((await desktop.dfs(['ls'], NO_SESSION)).code, 6, 'a copy does not open elsewhere')

  await desktop.logIn('unlocked')
  await desktop.ok(['mkdir', '/unsynced'])
  await desktop.logIn('locked')
  const locked = await desktop.dfs(['ls'])
  t.ok(locked.code === 6 && locked.stderr.includes('the keyring is locked'), locked.stderr)
  const { screen } = await desktop.overSsh(['ls'], [['Key (not shown)', key.trim()]])
  t.ok(/enter the key of the drive.*unsynced/s.test(screen), screen)

  await desktop.logIn('lost')
  const lost = await desktop.dfs(['ls'])
  t.ok(lost.code === 6 && lost.stderr.includes('dfs passphrase --keyring'), lost.stderr)
  await desktop.ok(['passphrase', '--keyring', '--passphrase-file', '-'], { input: key })
  t.ok((await desktop.ok(['ls'])).includes('unsynced'))
})

test('an existing store moves only on request, after a check, and to a keyring that works', async (t) => {
  const desktop = await Desktop.start(t)
  await desktop.ok(['create'], NO_SESSION)
  t.ok((await desktop.dfs(['passphrase', '--keyring'])).stderr.includes('dfs key --check first'))
  await desktop.ok(['key', '--check'], { input: await desktop.ok(['key']) })
  await desktop.logIn('locked')
  t.ok((await desktop.dfs(['passphrase', '--keyring'])).stderr.includes('cannot use the keyring'))
  t.ok(hasPlainKey(desktop.store))
  await desktop.logIn('unlocked')
  await desktop.ok(['passphrase', '--keyring'])
  t.absent(hasPlainKey(desktop.store))
  await desktop.ok(['passphrase', '--remove'])
  const { version, ...rest } = JSON.parse(readFileSync(join(desktop.store, 'keys'), 'utf8')) as { version: number }
  t.alike([version, Object.keys(rest)], [4, ['format', 'incarnation', 'secrets', 'checksum']])
})

/** Creates a store with release 1.2, and returns the key of its drive. */
async function createWithRelease(t: Assert, desktop: Desktop, ...options: string[]): Promise<string> {
  const program = await releasedDfs(t)
  const release = (...args: string[]) => must(process.execPath, [program, ...args, ...options], { env: desktop.env })
  await release('create')
  await release('mkdir', '/older')
  return release('key')
}

longTest('the steps in the changelog seal a store of release 1.2', async (t) => {
  const desktop = await Desktop.start(t, { asRoot: true })
  const key = await createWithRelease(t, desktop)
  await desktop.ok(['key', '--check'], { input: key })
  await desktop.ok(['passphrase', '--keyring'])
  t.absent(hasPlainKey(desktop.store))
  t.ok((await desktop.ok(['ls'])).includes('older'))
})

longTest('the key replaces a passphrase of release 1.2 once the store has been opened with it', async (t) => {
  const desktop = await Desktop.start(t, { asRoot: true })
  const file = join(desktop.home, 'passphrase')
  writeFileSync(file, 'correct horse\n', { mode: 0o600 })
  const key = await createWithRelease(t, desktop, '--passphrase-file', file)
  const withKey = () => desktop.dfs(['ls', '--passphrase-file', '-'], { input: key })
  t.is((await withKey()).code, 6)
  await desktop.ok(['ls', '--passphrase-file', file])
  t.ok((await withKey()).stdout.includes('older'))
})

test('dfs does not seal for root by itself', { skip: process.geteuid!() !== 0 }, async (t) => {
  const desktop = await Desktop.start(t, { asRoot: true })
  await desktop.ok(['create'])
  await desktop.ok(['key', '--check'], { input: await desktop.ok(['key']) })
  t.ok(hasPlainKey(desktop.store))
})

test('nor for a node or a storage device', async (t) => {
  const desktop = await Desktop.start(t)
  const drive = await Drive.create(scratchDir(t))
  t.teardown(() => drive.close())
  writeFileSync(join(desktop.home, '.env'), 'NODE_ID=one\nNODE_PORT=4000\n', { mode: 0o644 })
  await desktop.ok(['create'])
  t.absent((await sealOf(join(desktop.store, 'keys'))).awaitsKeyring)
  const box = ['--store', join(desktop.home, 'box')]
  await desktop.ok([...box, 'join', '-'], { cwd: '/', input: await drive.key('storage') })
  await desktop.dfs([...box, 'key', '--check'], { cwd: '/', input: await drive.key('full') })
  t.ok(hasPlainKey(box[1]))
})

test('the library opens a sealed store, and a removed key works until a later one is checked', async (t) => {
  await ownDesktop(t)
  const created = await Drive.create(scratchDir(t))
  const [path, key] = [join(created.dir, 'keys'), await created.key('full')]
  await created.checkKey(key)
  t.alike(await sealOf(path), { isSealed: false, keyring: undefined, awaitsKeyring: false })
  await sealWithKeyring(path, { recoveryKeys: recoveryKeysAmong(await created.memberKeys(), 'full') })
  await created.close()

  const drive = await Drive.open(created.dir, { passphrase: () => Promise.reject(new Error('it has asked')) })
  t.teardown(() => drive.close())
  process.env.DBUS_SESSION_BUS_ADDRESS = NO_BUS
  const opens = (text: string) => openKeyFile(path, { passphrase: say(text) }).then(Boolean, () => false)
  await drive.removeDevice((await drive.memberKeys()).find(({ role }) => role === 'full')!.id)
  const later = await drive.key('full')
  await until('the later key opens the store', () => opens(later))
  t.ok(await opens(key))
  await drive.checkKey(later)
  await until('the removed key no longer does', async () => !(await opens(key)))
})

test('a key file of version 4 opens with its secret and with its key, and names nothing but an item', async (t) => {
  const desktop = await ownDesktop(t)
  const fixture = (name: string) => join(REPOSITORY, 'test/fixtures/key-file-4', name)
  const text = (name: string) => readFileSync(fixture(name), 'utf8').trim()
  const path = join(desktop.home, 'keys')
  copyFileSync(fixture('keyring.json'), path)
  chmodSync(path, 0o600)
  const device = async (options = {}) => (await openKeyFile(path, options)).device.publicKey.toString('hex')
  t.is(await codeOf(device), 'PASSPHRASE_NEEDED')
  t.is(await device({ passphrase: say(text('key.txt')) }), text('device.txt'))
  const file = JSON.parse(text('keyring.json')) as { keyring: string }
  await desktop.run('secret-tool', ['store', '--label=x', 'dfs-store', file.keyring], { input: text('secret.txt') })
  t.is(await device(), text('device.txt'))
  await desktop.run('secret-tool', ['store', '--label=x', 'dfs-store', file.keyring], { input: '0'.repeat(64) })
  t.is(await device({ passphrase: say(text('key.txt')) }), text('device.txt'), 'a changed item does not block the key')
  writeFileSync(path, JSON.stringify({ ...file, keyring: '--unlock' }))
  t.is(await codeOf(device), 'STORE_DAMAGED')
})

test('a store counts as started at boot if /etc/fstab names it', (t) => {
  const dir = scratchDir(t)
  writeFileSync(join(dir, 'fstab'), '/srv/a\\040b /mnt fuse.dfs nofail 0 0\n#/srv/c /m dfs x\n/srv/d /m none bind\n')
  const named = ['/srv/a b', '/srv/c', '/srv/d'].filter((store) => isStoreInFstab(store, join(dir, 'fstab')))
  t.alike(named, ['/srv/a b'])
})

test('no program that a test starts can find the session of the person who runs it', async (t) => {
  for (const env of [process.env, { PATH: process.env.PATH }]) {
    const script = 'echo "$DBUS_SESSION_BUS_ADDRESS,$XDG_RUNTIME_DIR$DISPLAY$WAYLAND_DISPLAY"'
    t.is(await must('sh', ['-c', script], { env }), `${NO_BUS},\n`)
  }
})
