/** Devices notice that their trees differ, and a repair keeps both versions (docs/reference/recovery.md#comparing-devices). */
import { readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import test, { type Assert } from 'brittle'
import type { FsckReport } from '../../lib/api.js'
import type { Drive } from '../../lib/drive.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import { connect } from '../../lib/store/index/connect.js'
import { assertSameTrees, mayDiffer } from '../helpers/agreement.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { must } from '../helpers/run.js'
import { MountedDevices } from '../helpers/mounted-devices.js'
import { until } from '../helpers/until.js'

const FILES = `mkdir -p docs/deep; echo one >docs/a; echo two >docs/b; echo three >docs/deep/c; ln docs/a hard
  ln -s docs/a link; truncate -s 1G sparse; head -c 300000 /dev/urandom >large; mkfifo pipe`

async function pair(t: Assert, script = FILES) {
  const devices = await MountedDevices.start(t, ['desk', 'lap'])
  const [desk, lap] = devices.all
  await desk.sh(script)
  await devices.settle()
  return { devices, desk, lap }
}

const inodeAt = (drive: Drive, path: string) =>
  path
    .split('/')
    .reduce((dir, name) => drive.tree.get(drive.tree.lookup(dir, Buffer.from(name)))!, drive.tree.get(ROOT_INO)!)

/** Changes the index behind the log's back, as a faulty merge would. */
function tamper(drive: Drive, sql: string): void {
  mayDiffer(drive.dir)
  drive.journal.commit()
  drive.db.sql.exec(sql)
  drive.tree.rows.forget()
  drive.journal.touched()
  drive.journal.commit()
  drive.treeChecks.forgetDigest()
}

const compared = async (drive: Drive) => (await drive.fsck({ compare: true })).comparisons!

test('equal trees compare equal, whatever each device has read or holds open', async (t) => {
  const { devices, desk, lap } = await pair(t)
  await desk.drive.setXattr('/docs/a', Buffer.from('user.colour'), Buffer.from('red'))
  await desk.drive.createSnapshot('first')
  await devices.part()
  await desk.sh('echo desk >docs/b; mkdir both; echo 1 >>log')
  await lap.sh('echo lap >docs/b; mkdir both; echo 2 >>log; cat docs/a large >/dev/null')
  await (await lap.shell()).ask('exec 3<docs/deep/c; rm docs/deep/c')
  await devices.meet()
  for (const { drive } of devices.all) {
    const report = await drive.fsck({ compare: true })
    t.alike([report.problems, report.comparisons!.map(({ result }) => result)], [[], ['same']])
  }
  await devices.part()
  await t.exception(desk.drive.fsck({ compare: true }), /needs a connection/)
  await desk.connect([])
  t.alike(
    (await compared(desk.drive)).map(({ name, reason }) => [name, reason]),
    [['lap', 'it is not connected']],
  )
})

test('each kind of difference is found, and named on both devices', async (t) => {
  const { desk, lap } = await pair(t, `${FILES}; touch mode time owner attribute name`)
  await desk.drive.setXattr('/attribute', Buffer.from('user.colour'), Buffer.from('red'))
  await until('the attribute has arrived', async () => (await lap.drive.listXattrs('/attribute')).length > 0)
  const ino = (path: string) => inodeAt(lap.drive, path).ino
  tamper(
    lap.drive,
    `UPDATE inode SET mode = mode | 73 WHERE ino = ${ino('mode')};
    UPDATE inode SET mtime_ns = mtime_ns + 1 WHERE ino = ${ino('time')};
    UPDATE inode SET uid = uid + 1 WHERE ino IN (${ino('owner')}, ${ino('docs/deep')});
    UPDATE inode SET atime = 1, ctime = 1;
    DELETE FROM xattr WHERE ino = ${ino('attribute')};
    DELETE FROM dentry WHERE ino = ${ino('name')};
    UPDATE extent SET chunk = (SELECT chunk FROM extent WHERE ino = ${ino('docs/b')}) WHERE ino = ${ino('docs/a')}`,
  )
  const paths = ['/attribute', '/docs/a', '/docs/deep', '/hard', '/mode', '/name', '/owner', '/time']
  t.alike(
    (await compared(desk.drive)).map((one) => [one.result, one.paths, one.hasMore]),
    [['different', paths, false]],
  )
  await lap.stop()
  await lap.start()
  for (const { drive } of [desk, lap]) {
    const { verdict, treeDifferences } = await drive.status()
    t.is(verdict!.code, 'trees-differ')
    t.ok(verdict!.text.includes('/attribute'), verdict!.text)
    t.alike(treeDifferences![0].paths, paths)
  }
})

test('an offered repair changes nothing by itself, and lapses if other paths differ', async (t) => {
  const { devices, desk, lap } = await pair(t, 'echo 1111 >invoice; echo 6666 >scratch')
  const [invoice, scratch] = ['invoice', 'scratch'].map((path) => inodeAt(lap.drive, path).ino)
  tamper(lap.drive, `UPDATE inode SET mtime = 1 WHERE ino = ${invoice}`)
  const [{ result }] = (await lap.drive.fsck({ compare: true, repair: true })).comparisons!
  t.alike([result, desk.drive.treeChecks.repairSource], ['different', undefined])
  await devices.part()
  await desk.stop()
  await desk.start()
  await devices.meet()
  t.is((await desk.drive.status()).treeDifferences![0].isRepairOffered, true)
  tamper(lap.drive, `UPDATE inode SET mtime = 1 WHERE ino = ${scratch}`)
  await until('they have compared again', async () => (await compared(lap.drive))[0].paths.length === 2)
  await t.exception(desk.drive.acceptRepair(lap.drive.deviceName), /has offered a repair/)
  t.not(await desk.sh('stat -c %Y invoice'), '1')
})

test('devices compare by themselves, and list only the first of many differences', async (t) => {
  const { devices, desk, lap } = await pair(t, 'seq 300 | xargs touch')
  await devices.part()
  tamper(lap.drive, 'UPDATE inode SET mtime = 1')
  // An entry that either device makes meanwhile spoils an attempt.
  Object.assign(desk.drive.treeChecks.schedule, { afterLinkMs: 0, retryMs: 0 })
  await devices.meet()
  await until('the status says so', async () => (await lap.drive.status()).treeDifferences !== undefined)
  const [{ name, paths, hasMore }] = (await lap.drive.status()).treeDifferences!
  t.alike([name, paths.length, hasMore], [desk.drive.deviceName, 100, true])
  t.is(await lap.sh('stat -c %Y 1'), '1', 'nothing is repaired')

  tamper(desk.drive, 'UPDATE inode SET mtime = 1')
  desk.drive.treeChecks.schedule.everyMs = 0
  await devices.part()
  await devices.meet()
  await until('the next comparison clears it', async () => (await lap.drive.status()).treeDifferences === undefined)
})

test('a repair gives all devices one tree, and both versions survive', async (t) => {
  const [anna, bert, cleo] = ['anna', 'bert', 'cleo'].map((name) => new TestDevice(t, name))
  await anna.mount()
  for (const device of [bert, cleo]) await joinDrive(anna, device).then(() => device.mount())
  const files = 'mkdir -p docs/empty; echo 12345 >docs/both; echo 1234 >on-anna; echo 123 >docs/on-bert; echo 1 >same'
  await must('sh', ['-ec', files], { cwd: anna.dir })
  await sameTree(anna, bert, cleo)
  const corrupt = async (device: TestDevice, sql: string) => {
    await device.unmount()
    const index = connect(join(device.store, 'index.db'))
    index.exec(sql)
    index.close()
    await device.mount()
  }
  const sized = (size: number) => `ino IN (SELECT ino FROM inode WHERE size = ${size} AND mode & 61440 = 32768)`
  const drop = (size: number) =>
    `UPDATE chunk SET refs = refs - 1 WHERE num IN (SELECT chunk FROM extent WHERE ${sized(size)});
    ${['dentry', 'extent', 'inode'].map((table) => `DELETE FROM ${table} WHERE ${sized(size)}`).join(';')}`
  for (const device of [anna, cleo]) await corrupt(device, drop(4))
  await corrupt(
    bert,
    `${drop(5)}; UPDATE extent SET len = 2 WHERE ${sized(6)}; UPDATE inode SET size = 2, bytes = 2 WHERE size = 6`,
  )
  await t.exception(assertSameTrees([anna.store, bert.store]), /different trees/, 'the guard of all tests notices')
  await until('all are connected', async () => (await anna.status()).peers.length === 2)

  const found = await anna.dfs(['fsck', '--compare'])
  t.is(found.code, 5)
  t.ok(/\/docs\/both: differs on bert.*cleo has the same tree/s.test(found.stdout), found.stdout)
  t.ok(
    (await bert.dfs(['fsck', '--accept-repair', 'anna'])).stderr.includes('has offered'),
    'no repair without an offer',
  )
  const { comparisons } = JSON.parse((await anna.dfs(['fsck', '--compare', '--repair', '--json'])).stdout) as FsckReport
  t.alike(comparisons!.map(({ name, result, paths }) => [name, result, paths]).sort(), [
    ['bert', 'different', ['/docs/both', '/docs/on-bert', '/on-anna']],
    ['cleo', 'same', []],
  ])
  const [command, id] = /fsck --accept-repair (\w+)/.exec(comparisons!.find(({ reason }) => reason)!.reason!)!
  t.ok((await bert.dfs(['status'])).stdout.replace(/\s+/g, ' ').includes(command))
  t.is((await bert.dfs(['fsck', '--accept-repair', id])).code, 0)
  // The command returns before the resync begins. Until then, the devices have the same entries and different trees.
  const saved = await until('the repair has happened', () =>
    readdirSync(cleo.dir).find((name) => name.startsWith('recovered (conflict, bert')),
  )
  await sameTree(anna, bert, cleo)
  const contents = (dir: string) =>
    readdirSync(dir, { recursive: true, encoding: 'utf8' })
      .filter((path) => statSync(join(dir, path)).isFile())
      .map((path) => `${path.replace(saved, 'saved')} ${readFileSync(join(dir, path), 'utf8').trim()}`)
  t.alike(contents(cleo.dir).sort(), [
    'docs/both 12345',
    'on-anna 1234',
    'same 1',
    'saved/docs/both 12',
    'saved/docs/on-bert 123',
  ])
  for (const device of [anna, bert, cleo]) {
    t.is((await device.dfs(['fsck', '--compare'])).code, 0)
    t.is((await device.status()).treeDifferences, undefined)
  }
})

test('a damaged device repairs no other, and is itself repaired', async (t) => {
  const [anna, bert] = ['anna', 'bert'].map((name) => new TestDevice(t, name))
  await anna.mount()
  await joinDrive(anna, bert)
  await bert.mount()
  await must('sh', ['-ec', 'mkdir thesis; echo one >thesis/intro; ln -s thesis link; echo 123456 >file'], {
    cwd: anna.dir,
  })
  const tree = await sameTree(anna, bert)
  await anna.unmount()
  mayDiffer(anna.store)
  const index = connect(join(anna.store, 'index.db'))
  index.exec(`DELETE FROM dentry WHERE ino IN (SELECT ino FROM inode WHERE mode & 61440 = 16384); DELETE FROM symlink;
    DELETE FROM chunk WHERE len = 7`)
  index.close()
  await anna.mount()
  await until('both are connected', async () => (await anna.status()).peers.length === 1)

  const refused = await anna.dfs(['fsck', '--compare', '--repair'])
  t.ok(refused.code === 5 && refused.stdout.includes('own index is damaged'), refused.stdout)
  t.is(await bert.tree(), tree)
  await bert.dfs(['fsck', '--compare', '--repair'])
  t.is((await anna.dfs(['fsck', '--accept-repair', 'bert'])).code, 0)
  await until('the repair has arrived', () => readFileSync(anna.path('link/intro'), 'utf8'))
  await sameTree(anna, bert)
  t.alike([readFileSync(anna.path('link/intro'), 'utf8'), (await anna.dfs(['fsck'])).code], ['one\n', 0])
})
