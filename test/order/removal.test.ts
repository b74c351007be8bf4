/** `dfs devices remove` with real daemons and mounts, on drives with raft, etcd or a chain. */
import test, { type Assert } from 'brittle'
import { existsSync, readdirSync, writeFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import type { QuorumStatus } from '../../lib/api.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD } from '../helpers/etcd.js'
import { IS_LONG } from '../helpers/long.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }
const LONG = { skip: !HAS_ETCD || !IS_LONG }
const LOOPBACK = { NODE_HOST: '127.0.0.1' }

const makes = (device: TestDevice, name: string) =>
  until(`${device.name} makes ${name}`, () => mkdir(device.path(name), { recursive: true }).then(() => true))
const shows = (device: TestDevice, name: string) =>
  until(`${device.name} shows ${name}`, () => existsSync(device.path(name)))
const says = (device: TestDevice, text: string) =>
  until(`${device.name} says "${text}"`, async () => (await device.status()).warnings?.some((w) => w.includes(text)))
const votersOf = async (device: TestDevice) =>
  (await device.json<QuorumStatus>('quorum')).voters.map(({ name }) => name).sort()

async function mounted(t: Assert, first: TestDevice, name: string, program?: string): Promise<TestDevice> {
  const device = new TestDevice(t, name, LOOPBACK, program)
  await joinDrive(first, device)
  await device.mount()
  return device
}

async function created(t: Assert, ...options: string[]): Promise<TestDevice> {
  const anna = new TestDevice(t, 'anna', LOOPBACK)
  await anna.ok('create', ...options)
  await anna.mount()
  return anna
}

/** Makes folders until the returned function is called. That returns those that were made, and the errors. */
function keepWriting(device: TestDevice): () => Promise<{ made: string[]; errors: Set<string | undefined> }> {
  const [made, errors] = [[] as string[], new Set<string | undefined>()]
  let isOver = false
  const writing = (async () => {
    for (let i = 0; !isOver; i++)
      await mkdir(device.path(device.name, String(i))).then(
        () => made.push(String(i)),
        (error: NodeJS.ErrnoException) => errors.add(error.code),
      )
  })()
  return async () => {
    isOver = true
    await writing
    return { made: made.sort(), errors }
  }
}

test('raft: a voter is removed while the others write', WITH_ETCD, async (t) => {
  const anna = await created(t, '--order', 'raft')
  const [bert, thief] = [await mounted(t, anna, 'bert'), await mounted(t, anna, 'thief')]
  await anna.ok('quorum', 'anna', 'bert', 'thief')
  for (const device of [anna, bert]) await makes(device, device.name)
  const writing = [anna, bert].map(keepWriting)
  const { code, stderr } = await anna.dfs(['devices', 'remove', 'thief', '--yes'])
  t.ok(code === 0 && /stops voting/.test(stderr), stderr)
  await makes(bert, 'secret')
  const results = await Promise.all(writing.map((stop) => stop()))
  await sameTree(anna, bert)
  for (const [i, { made, errors }] of results.entries()) {
    t.alike(readdirSync(anna.path([anna, bert][i].name)).sort(), made)
    // On a slow machine, the voters may take longer to connect again than a change waits.
    t.alike(
      [...errors].filter((error) => error !== 'EROFS'),
      [],
    )
  }
  t.alike(await votersOf(bert), ['anna', 'bert'])
  t.absent(existsSync(thief.path('secret')))
})

test('raft: the leader and another device are removed in a row, while one is off', LONG, async (t) => {
  const anna = await created(t, '--order', 'raft')
  const [bert, off] = [await mounted(t, anna, 'bert'), await mounted(t, anna, 'off')]
  await mounted(t, anna, 'thief')
  const [reader, box] = [new TestDevice(t, 'reader', LOOPBACK), new TestDevice(t, 'box', LOOPBACK)]
  await joinDrive(bert, reader, 'read-only')
  await reader.mount()
  await joinDrive(bert, box, 'storage')
  box.start('serve', '--peer', await anna.address())
  for (const [name, role] of [
    ['reader', 'read-only'],
    ['box', 'storage'],
  ]) {
    const { device } = await until(`${name} is connected`, async () =>
      (await bert.devices()).find((one) => one.name === name),
    )
    await bert.ok('devices', 'add', device, '--role', role)
  }
  await until('anna meets the box', async () =>
    (await anna.devices()).some(({ name, isConnected }) => name === 'box' && isConnected),
  )
  await anna.ok('quorum', 'anna', 'bert', 'box')
  await off.unmount()
  await makes(bert, 'bert')
  const stop = keepWriting(bert)
  await bert.ok('devices', 'remove', 'anna', '--yes')
  await bert.ok('devices', 'remove', 'thief', '--yes')
  const { made } = await stop()
  await off.mount('--peer', await bert.address())
  await makes(off, 'back')
  await makes(await mounted(t, bert, 'dora'), 'new')
  await shows(reader, 'new')
  await sameTree(bert, off, reader)
  t.alike([readdirSync(reader.path('bert')).sort(), await votersOf(bert)], [made, ['bert', 'box']])
})

test('raft: without a majority, a removal needs --force, and the quorum is repaired afterward', LONG, async (t) => {
  const anna = await created(t, '--order', 'raft')
  const [bert, carl, thief] = [
    await mounted(t, anna, 'bert'),
    await mounted(t, anna, 'carl'),
    await mounted(t, anna, 'thief'),
  ]
  await makes(bert, 'early')
  const alone = await bert.dfs(['devices', 'remove', 'anna', '--yes'])
  t.ok(alone.code !== 0 && /no voter would be left/.test(alone.stderr), alone.stderr)
  await anna.ok('quorum', 'anna', 'bert', 'thief')
  await bert.unmount()
  await until('bert is away', async () => (await anna.status()).quorum?.mayLose === 0)
  const refused = await anna.dfs(['devices', 'remove', 'thief', '--yes'])
  t.ok(refused.code !== 0 && /no majority; connect bert first/.test(refused.stderr), refused.stderr)
  t.alike([await votersOf(anna), (await anna.status()).membership], [['anna', 'bert', 'thief'], undefined])

  await anna.ok('devices', 'remove', 'thief', '--yes', '--force')
  await says(anna, 'read-only')
  await bert.mount()
  await makes(carl, 'second')
  await until('the thief no longer votes', async () => (await votersOf(anna)).join() === 'anna,bert')
  t.absent(existsSync(thief.path('second')))

  await bert.crash()
  await says(anna, 'read-only')
  const lost = await anna.dfs(['devices', 'remove', 'bert', '--yes'])
  t.ok(lost.code !== 0 && /requires the drive's quorum.*quorum rebuild/.test(lost.stderr), lost.stderr)
  await anna.ok('devices', 'remove', 'bert', '--yes', '--force')
  await anna.ok('quorum', 'rebuild', '--force')
  await makes(carl, 'third')
  await makes(await mounted(t, anna, 'dora'), 'fourth')
  await shows(carl, 'fourth')
  t.alike(readdirSync(carl.dir).sort(), ['early', 'fourth', 'second', 'third'])
})

test('chain: proofs from before and after a removal verify', { skip: !IS_LONG }, async (t) => {
  const stranger = new TestDevice(t, 'eve')
  const settings = join(stranger.scratch, 'chain.json')
  writeFileSync(settings, JSON.stringify({ GenOpBlockTimeout: 300, PowPerOpBlock: 1, PowPerNoOpBlock: 2 }))
  const anna = await created(t, '--order', 'chain', '--chain', settings)
  const [bert, thief] = [await mounted(t, anna, 'bert'), await mounted(t, anna, 'thief')]
  const proved = async (device: TestDevice, name: string) => {
    const proof = join(stranger.scratch, `${name}.${device.name}`)
    await shows(device, name)
    await until('there is a proof', () => device.ok('log', `/${name}`, '--proof', proof))
    return () => stranger.ok('verify', anna.path(name), proof)
  }
  writeFileSync(thief.path('old'), 'by the thief')
  await sameTree(anna, bert, thief)
  const earlier = await proved(anna, 'old')

  // The thief goes on writing and mining with a device that has not heard of the removal.
  await anna.unmount()
  writeFileSync(thief.path('forged'), 'too late')
  writeFileSync(bert.path('work'), 'by bert')
  await proved(bert, 'forged')
  await anna.ok('devices', 'remove', 'thief', '--yes')
  await anna.mount()
  writeFileSync(anna.path('new'), 'secret')
  await Promise.all([shows(anna, 'work'), shows(bert, 'new')])
  const recovered = await until('bert has put the late file aside', () =>
    readdirSync(bert.dir).find((name) => name.startsWith('recovered (conflict, bert')),
  )
  await sameTree(anna, bert)
  t.alike(readdirSync(bert.dir).sort(), ['new', 'old', recovered, 'work'])
  t.alike(readdirSync(anna.path(recovered)), ['forged'])
  t.ok(/thief wrote the file/.test(await earlier()))
  t.ok(/thief wrote the file/.test(await (await proved(bert, 'old'))()))
  t.ok(/anna wrote the file/.test(await (await proved(bert, 'new'))()))
  t.ok(/bert wrote the file/.test(await (await proved(anna, 'work'))()))
})
