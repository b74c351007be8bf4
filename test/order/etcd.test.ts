/** Two daemons with mounts, and a real etcd member that decides the order of their drive. */
import test from 'brittle'
import { writeFile } from 'node:fs/promises'
import { mkdirSync, readdirSync, readFileSync, renameSync, rmdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { TestDevice } from '../helpers/devices.js'
import { EtcdCluster, HAS_ETCD, orderedPair, makeCertificates } from '../helpers/etcd.js'
import { longTest } from '../helpers/long-test.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

function errnoOf(action: () => unknown): string {
  try {
    action()
    return 'none'
  } catch (e) {
    return (e as NodeJS.ErrnoException).code ?? String(e)
  }
}

test('a name is taken once on two mounts, and a restarted daemon goes on', { skip: !HAS_ETCD }, async (t) => {
  const { cluster, a, b } = await orderedPair(t)

  mkdirSync(a.path('lock'))
  t.is(
    errnoOf(() => mkdirSync(b.path('lock'))),
    'EEXIST',
  )
  rmdirSync(b.path('lock'))
  // The kernel rejects the mkdir from its cache until it is notified that the name is gone.
  t.ok(await until('the name is free', () => errnoOf(() => mkdirSync(a.path('lock'))) === 'none'))

  writeFileSync(a.path('small'), 'a few words')
  writeFileSync(a.path('large'), Buffer.alloc(300_000, 'large '))
  t.is(await until('the small file is there', () => readFileSync(b.path('small'), 'utf8')), 'a few words')
  t.ok(await until('the large one, too', () => readFileSync(b.path('large')).equals(Buffer.alloc(300_000, 'large '))))

  await b.unmount()
  writeFileSync(a.path('small'), 'other words')
  renameSync(a.path('large'), a.path('larger'))
  await b.mount()
  t.is(await until('it has caught up', () => readFileSync(b.path('small'), 'utf8') === 'other words' && 'yes'), 'yes')
  t.alike(readdirSync(b.dir).sort(), ['larger', 'lock', 'small'])
  t.is(
    errnoOf(() => mkdirSync(b.path('lock'))),
    'EEXIST',
  )
  mkdirSync(b.path('by bert'))
  t.ok(await until('and writes', () => readdirSync(a.dir).includes('by bert')))
  const second = new TestDevice(t, 'carl')
  const { code, stderr } = await second.dfs(['create', '--order', `etcd://${cluster.endpoints}/family`])
  t.is(code, 1)
  t.ok(stderr.includes('another drive'), stderr)
})

test('a device that slept goes on, whatever the cluster has dropped meanwhile', { skip: !HAS_ETCD }, async (t) => {
  const { cluster, a, b } = await orderedPair(t)
  mkdirSync(b.path('first'))
  await b.unmount()

  for (let i = 0; i < 20; i++) writeFileSync(a.path(`file ${i}`), `text ${i}`)
  await a.ok('sync')
  const { header } = await cluster.api<{ header: { revision: string } }>('/v3/kv/range', { key: 'AA==' })
  await cluster.api('/v3/kv/compaction', { revision: header.revision, physical: true })
  await b.mount()
  t.is(await until('the last file is there', () => readFileSync(b.path('file 19'), 'utf8')), 'text 19')
  await b.unmount()

  // Trigger the cleanup that would run a minute later: calls that the devices have stored durably are deleted.
  const calls = async () =>
    Number(
      (
        await cluster.api<{ count?: string }>('/v3/kv/range', {
          key: base64('family/op/'),
          range_end: base64('family/op0'),
          count_only: true,
        })
      ).count ?? 0,
    )
  t.ok((await calls()) > 20)
  const drive = await openDrive(a)
  await drive.mkdir('/while nobody else is there')
  await drive.order.follower!.tellHave()
  t.is(await calls(), 0, 'the one device that has said something has all of it')
  await drive.mkdir('/and after')
  await drive.close()
  await a.mount()
  await b.mount('--peer', await a.address())
  t.ok(
    await until('what the cluster has no more comes from the other device', () =>
      readdirSync(b.dir).includes('and after'),
    ),
  )
  t.ok(readdirSync(b.dir).includes('while nobody else is there'))
  mkdirSync(b.path('goes on'))
  t.ok(await until('and others see it', () => readdirSync(a.dir).includes('goes on')))
})

test('members of the cluster die: changes go on, or fail, and reads never do', { skip: !HAS_ETCD }, async (t) => {
  const cluster = await EtcdCluster.start(t, 3)
  const a = new TestDevice(t, 'anna')
  await a.ok('create', '--order', `etcd://${cluster.endpoints}/family`)
  await a.mount()
  writeFileSync(a.path('note'), 'as it was')

  // Kill each member in turn, to cover both the leader and the member that the daemon uses.
  for (let i = 0; i < 3; i++) {
    await cluster.kill(i)
    const startMs = performance.now()
    await until('changes go on', () => errnoOf(() => mkdirSync(a.path(`without ${i}`))) === 'none')
    t.comment(`without member ${i} for ${Math.round(performance.now() - startMs)} ms`)
    cluster.run(i)
    await until('it is back', () => cluster.api('/v3/kv/range', { key: 'AA==' }, { to: cluster.members[i] }))
  }
  t.alike(readdirSync(a.dir).sort(), ['note', 'without 0', 'without 1', 'without 2'])

  await cluster.kill(0)
  await cluster.kill(1)
  await until('it says why', async () => (await a.ok('status')).includes('for now: the etcd cluster is not responding'))
  t.is(
    errnoOf(() => mkdirSync(a.path('new'))),
    'EROFS',
  )
  t.is(readFileSync(a.path('note'), 'utf8'), 'as it was')
  cluster.run(0)
  t.ok(await until('changes go on', () => errnoOf(() => mkdirSync(a.path('new'))) === 'none'))
  t.absent((await a.ok('status')).includes('read-only'))
})

test('a cluster that has forgotten the drive changes nothing in it', { skip: !HAS_ETCD }, async (t) => {
  const cluster = await EtcdCluster.start(t)
  const a = new TestDevice(t, 'anna')
  await a.ok('create', '--order', `etcd://${cluster.endpoints}/family`)
  await a.mount()
  writeFileSync(a.path('note'), 'as it was')
  await a.ok('sync')
  await cluster.kill(0)
  rmSync(join(cluster.dir, cluster.members[0].name), { recursive: true })
  cluster.run(0)
  await until('it says why', async () => (await a.ok('status')).includes('has no drive at "family"'))
  t.is(
    errnoOf(() => mkdirSync(a.path('new'))),
    'EROFS',
  )
  t.is(readFileSync(a.path('note'), 'utf8'), 'as it was')
})

test('what a killed daemon has told others of can be read', { skip: !HAS_ETCD }, async (t) => {
  const { a, b } = await orderedPair(t)
  const content = (n: number) => Buffer.alloc(60_000 + n, `content ${n} `)
  let n = 0
  for (let round = 0; round < 3; round++) {
    const { pid } = await a.status()
    // On a busy machine, a new daemon may need longer for its first file than it has until the kill.
    await until('the daemon writes', () => writeFile(a.path(`file ${++n}`), content(n)).then(() => true))
    let isDead = false
    setTimeout(
      () => {
        process.kill(pid, 'SIGKILL')
        isDead = true
      },
      300 + round * 150,
    )
    while (!isDead) {
      await writeFile(a.path(`file ${++n}`), content(n)).catch(() => {
        /* the daemon has been killed */
      })
    }
    // The supervisor may be faster. Either way, the daemon listens on its former port.
    await a.mount()
    for (const device of [a, b]) {
      await until('all that has a length has its content', () =>
        readdirSync(device.dir).every((name) => {
          const read = readFileSync(device.path(name))
          if (read.length > 0 && !read.equals(content(Number(name.slice(5)))))
            throw new Error(`${name} is not what was written`)
          return true
        }),
      )
    }
  }
  t.ok(n > 5, `${n} files`)
  t.alike(readdirSync(a.dir).sort(), readdirSync(b.dir).sort())
})

test('a cluster that asks for certificates', { skip: !HAS_ETCD }, async (t) => {
  const dir = scratchDir(t)
  await makeCertificates(dir)
  const file = (name: string) => join(dir, name)
  const cluster = await EtcdCluster.start(t, 1, [
    '--client-cert-auth',
    '--trusted-ca-file',
    file('ca.pem'),
    '--cert-file',
    file('cert.pem'),
    '--key-file',
    file('key.pem'),
  ])
  const a = new TestDevice(t, 'anna')
  const bare = await a.dfs(['create', '--order', `etcd://${cluster.endpoints}/family?cacert=${file('ca.pem')}`])
  t.is(bare.code, 1, bare.stderr)
  const access = `family?cacert=${file('ca.pem')}&cert=${file('cert.pem')}&key=${file('key.pem')}`
  const mapped = cluster.endpoints.replace('127.0.0.1', '[::ffff:7f00:1]')
  const misnamed = await a.dfs(['create', '--order', `etcd://${mapped}/${access}`])
  t.ok(/does not match certificate/.test(misnamed.stderr), misnamed.stderr)
  await a.ok('create', '--order', `etcd://${cluster.endpoints}/${access}`)
  await a.ok('mkdir', '/made')
  t.ok((await a.ok('ls')).includes('made'))
})

longTest('a cluster that asks for a password', { skip: !HAS_ETCD }, async (t) => {
  const cluster = await EtcdCluster.start(t)
  for (const [name, password] of [
    ['root', 'secret'],
    ['dfs', 'other'],
  ])
    await cluster.api('/v3/auth/user/add', { name, password })
  await cluster.api('/v3/auth/role/add', { name: 'family' })
  await cluster.api('/v3/auth/role/grant', {
    name: 'family',
    perm: { permType: 'READWRITE', key: base64('family/'), range_end: base64('family0') },
  })
  await cluster.api('/v3/auth/user/grant', { user: 'root', role: 'root' })
  await cluster.api('/v3/auth/user/grant', { user: 'dfs', role: 'family' })
  await cluster.api('/v3/auth/enable')
  const password = join(scratchDir(t), 'password')
  writeFileSync(password, 'wrong\n')
  const a = new TestDevice(t, 'anna')
  const order = `etcd://${cluster.endpoints}/family?user=dfs&password=${password}`
  t.is((await a.dfs(['create', '--order', order])).code, 1)
  writeFileSync(password, 'other\n')
  await a.ok('create', '--order', order)
  await a.mount()
  mkdirSync(a.path('made'))
  const { token } = await cluster.api<{ token: string }>('/v3/auth/authenticate', { name: 'root', password: 'secret' })
  // Changing the users invalidates all tokens.
  await cluster.api('/v3/auth/user/add', { name: 'new', password: 'x' }, { token })
  t.is(
    errnoOf(() => mkdirSync(a.path('made after'))),
    'none',
  )
})

const base64 = (text: string) => Buffer.from(text).toString('base64')

/** Stops a device's daemon and opens its store in this process. */
async function openDrive(device: TestDevice): Promise<Drive> {
  await device.unmount()
  return Drive.open(device.store)
}
