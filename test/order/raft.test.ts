/** Drives whose quorum dfs runs itself, tested with real daemons and their etcd members. */
import test from 'brittle'
import { mkdirSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import type { QuorumStatus } from '../../lib/api.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { HAS_ETCD, membersOf } from '../helpers/etcd.js'
import { until } from '../helpers/until.js'

test(
  'a drive with one voter; the member ends with its daemon, also when that is killed',
  { skip: !HAS_ETCD },
  async (t) => {
    const a = new TestDevice(t, 'anna')
    await a.ok('create', '--order', 'raft')
    t.alike(membersOf(a.store), [], 'none is left by the command')
    await a.mount()
    mkdirSync(a.path('one'))
    t.ok(membersOf(a.store).length > 0)
    const folder = join(a.store, 'quorum')
    t.is(statSync(folder).mode & 0o777, 0o700)
    await a.crash()
    await until('the member has gone with its daemon', () => membersOf(a.store).length === 0)
    await a.mount()
    await until('the member is back', () => {
      mkdirSync(a.path('two'))
      return true
    })
    t.alike(readdirSync(a.dir), ['one', 'two'])
    await a.unmount()
    t.alike(membersOf(a.store), [])
  },
)

test(
  'three voters: one is lost, and changes go on; two are lost, and only reading does',
  { skip: !HAS_ETCD },
  async (t) => {
    const devices = ['anna', 'bert', 'carl'].map((name) => new TestDevice(t, name))
    const [a, b, c] = devices
    await a.ok('create', '--order', 'raft')
    await a.mount()
    for (const device of [b, c]) {
      await joinDrive(a, device)
      await device.mount()
    }
    // The second device is a client of the only voter.
    await until('the second device changes something', () => {
      mkdirSync(b.path('early'))
      return true
    })
    const { voters, mayLose } = await a.json<QuorumStatus>('quorum', 'anna', 'bert', 'carl')
    t.alike(voters.map((v) => v.name).sort(), ['anna', 'bert', 'carl'])
    t.is(mayLose, 1)

    // In /proc/net/unix, state 03 means connected.
    const forwarded = new RegExp(` 03 +\\d+ .*/client\\.(${voters.map((v) => v.device).join('|')}):1$`, 'm')
    await until('each voter asks its own member', () => !forwarded.test(readFileSync('/proc/net/unix', 'utf8')))

    const { name } = await until('one leads', async () => (await a.status()).quorum?.voters.find((v) => v.isLeader))
    const leader = devices.find((d) => d.name === name)!
    const [left, last] = devices.filter((d) => d !== leader)
    await leader.crash()
    await until('another leads', () => {
      mkdirSync(left.path('after the first'))
      return true
    })
    await until('all show it', () => readdirSync(last.dir).includes('after the first'))
    await until('the member of the dead one has gone', () => membersOf(leader.store).length === 0)

    await until('the status warns', async () => {
      const { verdict } = await last.status()
      return [verdict!, ...verdict!.others].some(({ code }) => code === 'no-spare-voter')
    })

    await left.crash()
    // A change that is sent before the lost link is noticed has an unknown outcome, and fails with EIO.
    await until(
      'the loss is noticed',
      async () => (await last.status()).quorum?.voters.filter((v) => v.isConnected).length === 1,
    )
    const code = await until('a change is refused', () => {
      try {
        mkdirSync(last.path(`late ${performance.now()}`))
      } catch (e) {
        return (e as NodeJS.ErrnoException).code
      }
    })
    t.is(code, 'EROFS')
    t.ok(readdirSync(last.dir).includes('after the first'), 'it can still be read')
    t.is((await last.status()).quorum?.mayLose, null)
  },
)

test('a connected voter whose member does not run is no spare', { skip: !HAS_ETCD }, async (t) => {
  const [a, b, c] = ['anna', 'bert', 'carl'].map((name) => new TestDevice(t, name))
  await a.ok('create', '--order', 'raft')
  await a.mount()
  for (const device of [b, c]) {
    await joinDrive(a, device)
    await device.mount()
  }
  await until('all are connected', async () => (await a.status()).peers.filter((p) => p.role === 'full').length === 2)
  await a.ok('quorum', 'anna', 'bert', 'carl')
  await until('one may fail', async () => (await a.status()).quorum?.mayLose === 1)
  await c.unmount()
  for (const name of readdirSync(join(c.store, 'quorum'), { withFileTypes: true }))
    if (name.isDirectory()) rmSync(join(c.store, 'quorum', name.name), { recursive: true })
  await c.mount()
  for (const device of [a, c])
    await until(`${device.name} warns`, async () => {
      const { quorum, verdict } = await device.status()
      const carl = quorum?.voters.find(({ name }) => name === 'carl')
      const codes = [verdict!, ...verdict!.others].map(({ code }) => code)
      return carl?.isConnected && carl.hasFailed && quorum?.mayLose === 0 && codes.includes('no-spare-voter')
    })
  t.ok((await a.ok('quorum')).includes('etcd not running'))
})

test('without etcd it says which package has it', async (t) => {
  const a = new TestDevice(t, 'anna', { DFS_ETCD: '/nowhere/etcd' })
  const { code, stderr } = await a.dfs(['create', '--order', 'raft'])
  t.is(code, 2)
  t.ok(stderr.includes('the etcd-server package'), stderr)
})
