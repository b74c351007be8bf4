/** `dfs devices remove` and recovery from paper, with real daemons and mounts. */
import test, { type Assert } from 'brittle'
import {
  appendFileSync,
  chmodSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import type { DriveStatus, MemberName } from '../../lib/api.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { longTest } from '../helpers/long-test.js'
import { freePorts } from '../helpers/ports.js'
import { until } from '../helpers/until.js'

const LOOPBACK = { NODE_HOST: '127.0.0.1' }

interface Removed {
  removed: MemberName[]
  key?: string
  uninformed: string[]
}

const hasFile = (device: TestDevice, name: string, text: string) =>
  until(`${device.name} has ${name}`, () => readFileSync(device.path(name), 'utf8') === text)
const statusOf = (device: TestDevice, what: string, test: (status: DriveStatus) => unknown) =>
  until(`${device.name} ${what}`, async () => test(await device.status()))

async function joinWith(key: string, device: TestDevice, ...args: string[]): Promise<void> {
  const { code, stderr } = await device.dfs(['join', '-', ...args], { input: key })
  if (code !== 0) throw new Error(`dfs join: ${stderr}`)
}

async function mounted(t: Assert, first: TestDevice, name: string): Promise<TestDevice> {
  const device = new TestDevice(t, name, LOOPBACK)
  await joinDrive(first, device)
  await device.mount()
  return device
}

test('a device that was away drops what the thief sent it, and keeps its own work', async (t) => {
  const anna = new TestDevice(t, 'anna', LOOPBACK)
  await anna.mount()
  const [bert, thief] = [await mounted(t, anna, 'bert'), await mounted(t, anna, 'thief')]
  for (const name of ['kept', 'changed', 'log']) writeFileSync(thief.path(name), name === 'log' ? 'first\n' : name)
  await sameTree(anna, bert, thief)
  await anna.unmount()

  writeFileSync(bert.path('work'), 'only on bert')
  await hasFile(thief, 'work', 'only on bert')
  for (const name of ['kept', 'work']) rmSync(thief.path(name))
  for (const name of ['changed', 'ransom']) writeFileSync(thief.path(name), 'pay')
  appendFileSync(thief.path('log'), 'late\n')
  await hasFile(bert, 'log', 'first\nlate\n')
  appendFileSync(bert.path('log'), 'own\n')
  chmodSync(thief.path('ransom'), 0o4755)
  await sameTree(bert, thief)
  await until('bert has the mode', () => statSync(bert.path('ransom')).mode & 0o4000)

  const refused = await anna.dfs(['devices', 'remove', 'thief'])
  t.ok(
    refused.code === 2 &&
      /original full key.*bert: not connected.*bert: may have changes.*folder named recovered.*add --yes/s.test(
        refused.stderr,
      ),
    refused.stderr,
  )
  const { removed, key, uninformed } = await anna.json<Removed>('devices', 'remove', 'thief', '--yes')
  t.alike([removed.map(({ isKey }) => isKey), key?.length, uninformed.length], [[false, true, true, true], 109, 1])
  await anna.mount()
  writeFileSync(anna.path('secret'), 'new')
  await hasFile(bert, 'secret', 'new')
  await hasFile(anna, 'work', 'only on bert')
  await sameTree(anna, bert)
  const [recovered] = readdirSync(bert.dir).filter((name) => name.startsWith('recovered (conflict, bert'))
  t.alike(readdirSync(bert.dir).sort(), ['changed', 'kept', 'log', recovered, 'secret', 'work'])
  t.alike(readdirSync(anna.path(recovered)).sort(), ['changed', 'log', 'ransom'])
  t.alike(
    ['log', `${recovered}/log`].map((path) => readFileSync(anna.path(path), 'utf8')),
    ['first\nown\n', 'first\nlate\nown\n'],
  )
  t.alike(
    [recovered, `${recovered}/ransom`].map((path) => statSync(anna.path(path)).mode & 0o7777),
    [0o700, 0o755],
  )
  t.is(readFileSync(bert.path('changed'), 'utf8'), 'changed')
  await statusOf(bert, 'is up to date', ({ verdict }) => verdict?.code === 'up-to-date')

  await statusOf(thief, 'knows of its removal', ({ verdict }) =>
    verdict?.text.startsWith('anna has removed this device'),
  )
  t.alike([existsSync(thief.path('secret')), (await thief.status()).peers], [false, []])
  writeFileSync(thief.path('unsent'), 'unsent')
  for (const command of ['invite --no-wait', 'sync --wait', 'doctor', 'peers']) {
    const { code, stdout, stderr } = await thief.dfs(command.split(' '))
    t.ok((code !== 0 || command === 'peers') && /removed/.test(stdout + stderr) && !/firewall/.test(stdout), command)
  }
})

longTest('the remover says whose changes wait for a resync that a storage device cannot serve', async (t) => {
  const [anna, box] = ['anna', 'box'].map((name) => new TestDevice(t, name, LOOPBACK))
  await anna.mount()
  const [bert, thief] = [await mounted(t, anna, 'bert'), await mounted(t, anna, 'thief')]
  await joinDrive(anna, box, 'storage')
  box.start('serve', '--peer', await bert.address())
  await until('the box is a guest', async () => (await anna.devices()).some(({ name }) => name === 'box'))
  await anna.ok('devices', 'add', (await box.status()).device, '--role', 'storage')
  await anna.ok('sync', '--wait')
  await anna.unmount()
  writeFileSync(thief.path('ransom'), 'pay')
  await hasFile(bert, 'ransom', 'pay')
  await thief.unmount()
  writeFileSync(bert.path('work'), 'work')
  await bert.ok('sync', '--acks', '1')
  await bert.unmount()
  await anna.ok('devices', 'remove', 'thief', '--yes')
  await anna.mount('--peer', await box.address())
  await statusOf(anna, 'names bert', ({ verdict }) =>
    [verdict!, ...verdict!.others].some(({ text }) =>
      text.includes('changes of bert build on those of a removed device'),
    ),
  )
  t.absent(existsSync(anna.path('ransom')))
})

test('after a removal, paper keys of each role work through a storage device alone', async (t) => {
  const [anna, box] = [new TestDevice(t, 'anna', LOOPBACK), new TestDevice(t, 'box', LOOPBACK)]
  await anna.mount()
  const oldKey = await anna.ok('key')
  await joinDrive(anna, box, 'storage')
  box.start('serve')
  await statusOf(box, 'is serving', ({ network }) => network)
  await anna.ok('devices', 'add', (await box.status()).device, '--role', 'storage', '--name', 'box')
  const thief = await mounted(t, anna, 'thief')
  writeFileSync(thief.path('old'), 'old')
  await thief.ok('sync', '--wait')
  await thief.crash()
  t.alike((await anna.json<Removed>('devices', 'remove', 'thief', '--yes')).uninformed, [])
  t.ok((await anna.dfs(['key', '--check'], { input: oldKey })).stderr.includes('has been removed'))
  const [paper, readOnly, storage] = [
    await anna.ok('key', '--print'),
    await anna.ok('key', '--read-only'),
    await anna.ok('key', '--storage'),
  ]
  t.is((await anna.dfs(['key', '--check'], { input: paper })).code, 0)
  writeFileSync(anna.path('new'), 'new')
  await anna.ok('sync', '--wait')
  await anna.crash()

  const peer = ['--peer', await box.address()]
  const [stale, fresh, tv, cellar] = ['stale', 'fresh', 'tv', 'cellar'].map((name) => new TestDevice(t, name, LOOPBACK))
  await joinWith(oldKey, stale, ...peer)
  const attempt = await stale.dfs(['mount', stale.dir])
  t.ok(attempt.code === 6 && attempt.stderr.includes('this key is no longer valid'), attempt.stderr)
  await Promise.all([
    joinWith(paper, fresh, ...peer),
    joinWith(readOnly, tv, ...peer),
    joinWith(storage, cellar, ...peer),
  ])
  cellar.start('serve')
  await Promise.all([fresh.mount(), tv.mount()])
  await hasFile(fresh, 'old', 'old')
  await hasFile(fresh, 'new', 'new')
  t.absent(
    (await fresh.json<Removed>('devices', 'remove', 'anna', '--keep', 'all', '--yes')).key,
    'the paper stays valid',
  )
  writeFileSync(fresh.path('newer'), 'newer')
  await hasFile(tv, 'newer', 'newer')
  await statusOf(cellar, 'has all chunks', ({ chunks }) => chunks.here >= 3 && chunks.owed === 0)

  await fresh.ok(
    'devices',
    'remove',
    (await fresh.json<{ keys: MemberName[] }>('devices', '--keys')).keys.find(({ role }) => role === 'read-only')!.id,
    '--yes',
  )
  await statusOf(tv, 'knows that its key was removed', ({ membership }) => membership?.removed)
})

longTest('after a removal, invitations work for each role, and a device that never came can be removed', async (t) => {
  const anna = new TestDevice(t, 'anna', LOOPBACK)
  await anna.mount()
  await anna.ok('devices', 'remove', 'original full key', '--yes')
  writeFileSync(anna.path('file'), 'content')
  const [bert, tv, box, absent] = ['bert', 'tv', 'box', 'absent'].map((name) => new TestDevice(t, name, LOOPBACK))
  const invitations = [[bert], [tv, '--read-only'], [box, '--storage'], [absent]] as const
  for (const [device, ...role] of invitations) {
    const words = (await anna.ok('invite', ...role)).trim().split(' ')
    await device.ok('join', ...words, '--peer', await anna.address())
  }
  box.start('serve')
  await Promise.all([bert.mount(), tv.mount()])
  await hasFile(tv, 'file', 'content')
  const { removed } = await bert.json<Removed>('devices', 'remove', 'absent', '--yes')
  t.alike(
    removed.map(({ name }) => name),
    ['absent'],
  )
  writeFileSync(bert.path('later'), 'later')
  await hasFile(tv, 'later', 'later')
  await statusOf(box, 'has both files', ({ chunks }) => chunks.here === 2)
  t.alike((await anna.devices()).map(({ role }) => role).sort(), ['full', 'full', 'read-only', 'storage'])
  t.ok((await absent.dfs(['mount', absent.dir])).stderr.includes('no longer valid'))
})

longTest('on the DHT, members find a device that was away and answer no removed one', async (t) => {
  const [port] = await freePorts(4)
  const env = { ...LOOPBACK, DFS_DISCOVERY: 'dht', DFS_BOOTSTRAP: `127.0.0.1:${port}` }
  const [anna, bert, thief, fresh] = ['anna', 'bert', 'thief', 'fresh'].map((name) => new TestDevice(t, name, env))
  const dht = new TestDevice(t, 'dht', env).start('bootstrap', '--host', '127.0.0.1', '--port', String(port))
  await until('the DHT is there', () => dht.said().includes('DFS_BOOTSTRAP='))
  await anna.mount()
  const oldKey = await anna.ok('key')
  await Promise.all([joinWith(oldKey, bert), joinWith(oldKey, thief)])
  await Promise.all([bert.mount(), thief.mount()])
  await until('anna knows both', async () => (await anna.devices()).length === 3)
  await Promise.all([bert.unmount(), thief.unmount()])
  const { key } = await anna.json<Removed>('devices', 'remove', 'thief', '--yes')
  await anna.unmount()
  // The owner has moved, so the others know no address of it.
  await anna.mount('--port', String((await freePorts(1))[0]))
  writeFileSync(anna.path('new'), 'new')
  // Anna still dials the thief's former TCP address (docs/internals/threat-model.md), which would bypass the DHT.
  await thief.mount('--port', String((await freePorts(1))[0]))
  await statusOf(anna, 'has refused the thief', ({ network }) => network!.refused['not a member'])
  t.absent((await thief.status()).membership)
  await thief.unmount()

  await bert.mount()
  await hasFile(bert, 'new', 'new')
  await joinWith(key!, fresh)
  await fresh.mount()
  await hasFile(fresh, 'new', 'new')
})
