/** A mount that has outlived its daemon agrees with the other devices. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { promises as fs, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { FaultyDevice, keptDown, killed, restarted, save } from '../helpers/faulty.js'
import { longTest } from '../helpers/long-test.js'
import { programIn } from '../helpers/running-program.js'
import { settled } from '../helpers/settled.js'
import { tell } from '../helpers/tell.js'
import { until } from '../helpers/until.js'

async function pair<A extends TestDevice>(t: Assert, a: A): Promise<[A, TestDevice]> {
  const b = new TestDevice(t, 'bert')
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  await settled([a, b])
  return [a, b]
}

test("the kernel's caches are true after a kill that has lost their invalidations", async (t) => {
  const [a, b] = await pair(t, new FaultyDevice(t, 'anna'))
  await fs.mkdir(b.path('folder'))
  for (const name of ['changed', 'removed', 'replaced', 'grown', 'folder/inside']) await save(b.path(name), 'old')
  await sameTree(a, b)
  const p = await programIn(t, a.dir)
  await p.must("log = open('grown', O_WRONLY | O_APPEND)")
  const names = ['changed', 'removed', 'replaced', 'created', 'folder/inside', 'moved/inside']
  const look = () =>
    p.do(`[text(name) if path.exists(name) else None for name in ${JSON.stringify(names)}] + sorted(listdir('.'))`)
  // A repeated notification would drop the listing that the kernel is about to cache.
  a.inject('notifications')
  // After an uncached listing, the kernel asks for the folder's times again, and a new mtime would drop the listing.
  await look()
  const before = await look()
  for (const name of ['changed', 'created', 'next']) await save(b.path(name), 'newer')
  await fs.appendFile(b.path('grown'), ' bert')
  await fs.unlink(b.path('removed'))
  await fs.rename(b.path('next'), b.path('replaced'))
  await fs.rename(b.path('folder'), b.path('moved'))
  await settled([a, b])
  await a.ok('sync')
  t.alike(await look(), before, 'the kernel has not been told')
  await b.ok('stop')
  const pid = await killed(a)
  a.cure('notifications')
  await p.must("write(log, b' anna')")
  await restarted(a, pid)
  const now = ['newer', null, 'newer', 'newer', null, 'old', 'changed', 'created', 'grown', 'moved', 'replaced']
  await until('the kernel shows the changes', async () => JSON.stringify(await look()) === JSON.stringify(now))
  t.is(await a.ok('cat', '/grown'), 'old bert anna')
})

test('programs keep their own versions of a whole folder through a kill', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  await fs.mkdir(a.path('db/tables'), { recursive: true })
  for (const name of ['.dfs-whole', 'log']) await save(a.path(`db/${name}`), '')
  await sameTree(a, b)
  const begin = async (device: TestDevice) => {
    const p = await programIn(t, device.path('db/tables'))
    await p.must("log = open('../log', O_WRONLY | O_APPEND)")
    const work = (n: number) =>
      p.must(
        `write(log, b'${device.name}${n} '); fsync(log)`,
        `mkdir('${device.name}${n}'); mkdir('${device.path(`db/tables/${device.name}${n}/by path`)}')`,
      )
    return { device, p, work }
  }
  const [anna, bert] = [await begin(a), await begin(b)]
  // Each works while the other is down.
  const resumeAnna = await keptDown(t, a)
  await bert.work(1)
  const resumeBert = await keptDown(t, b)
  resumeAnna()
  await anna.work(1)
  resumeBert()
  const versions = async (device: TestDevice) =>
    (await fs.readdir(device.dir)).filter((name) => !name.includes('mixed'))
  await until('both have saved', async () => (await versions(a)).length === 2 && (await versions(b)).length === 2)
  for (const { device, p, work } of [anna, bert]) {
    await work(2)
    const lockFile = `open('../lock of ${device.name}', O_RDWR | O_CREAT)`
    await p.must(`held = ${lockFile}`, 'lock(held)')
    await restarted(device, await killed(device))
    await work(3)
    t.is(await p.do(`again = ${lockFile}`, 'lock(again)'), 'EAGAIN')
    await p.must('close(log)', 'close(again)', 'import time; time.sleep(0.5)')
    t.is(await p.do(`path.isdir('${device.path(`db/tables/${device.name}1`)}')`), true, 'the lock alone keeps it there')
    await p.must('closerange(held, held + 1)', "chdir('/')")
  }
  await sameTree(a, b)
  const contents = (await versions(a)).map(async (name) => {
    const tables = await fs.readdir(a.path(`${name}/tables`))
    return `${await fs.readFile(a.path(`${name}/log`), 'utf8')}/ ${tables.sort().join(' ')}`
  })
  t.alike((await Promise.all(contents)).sort(), [
    'anna1 anna2 anna3 / anna1 anna2 anna3',
    'bert1 bert2 bert3 / bert1 bert2 bert3',
  ])
})

test('another device gets no lock of a program that has outlived its daemon', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  const names = ['first', 'second', 'unlocked']
  for (const name of names) await save(a.path(name), '')
  await sameTree(a, b)
  const [holder, rival] = [await programIn(t, a.dir), await programIn(t, b.dir)]
  for (const p of [holder, rival]) await p.must(...names.map((name) => `${name} = open('${name}', O_RDWR)`))
  await holder.must('lock(first)', 'lock(second)')
  const isLinked = async () => (await b.devices()).some((d) => !d.isThisDevice && d.isConnected)
  // After the first kill, the locks are only reserved.
  for (const fd of ['first', 'second']) {
    const resume = await keptDown(t, a)
    await until('the link is down', async () => !(await isLinked()))
    t.is(await rival.do(`lock(${fd})`), 'EAGAIN', 'while the daemon is down')
    t.is(await rival.do('lock(unlocked)'), null)
    resume()
    await until('the link is back', isLinked)
    t.is(await rival.do('lock(first)'), 'EAGAIN', 'when it is back')
  }
  await holder.must("write(open('data', O_WRONLY | O_CREAT), b'last words')", 'close(first)')
  t.is(await rival.do('fcntl.flock(first, fcntl.LOCK_EX)', "text('data')"), 'last words')
})

test('devices keep syncing while a program that has outlived its daemon has a database open', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  const [holder, rival] = [await programIn(t, a.dir), await programIn(t, b.dir)]
  await holder.must(
    'import sqlite3',
    "db = sqlite3.connect('app.db')",
    "db.executescript('PRAGMA journal_mode=WAL; CREATE TABLE t(x)') and None",
  )
  await a.ok('sync', '--wait')
  await restarted(a, await killed(a))
  await save(a.path('later'), 'text')
  await until('the file has arrived', async () => (await fs.readFile(b.path('later'), 'utf8')) === 'text')
  t.is(await rival.do("lock(open('app.db', O_RDWR))"), 'EAGAIN')
})

longTest('dfs restart gives no lock away in either direction, and dfs stop frees them at once', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  for (const name of ['annas', 'berts']) await save(a.path(name), '')
  await sameTree(a, b)
  const [anna, bert] = [await programIn(t, a.dir), await programIn(t, b.dir)]
  for (const p of [anna, bert]) await p.must("annas, berts = open('annas', O_RDWR), open('berts', O_RDWR)")
  await anna.must('lock(annas)')
  await bert.must('lock(berts)')
  const stop = join(a.scratch, 'stop')
  const trying = (fd: string) =>
    `import time\nwhile not path.exists('${stop}'):\n  try: lock(${fd}); break\n  except OSError: time.sleep(0.01)`
  const tries = [anna.do(trying('berts'), `path.exists('${stop}')`), bert.do(trying('annas'), `path.exists('${stop}')`)]
  await a.ok('restart', '--force').finally(() => writeFileSync(stop, ''))
  t.alike(await Promise.all(tries), [true, true])
  await anna.must('close(annas)', 'close(berts)', "chdir('/')")
  await a.ok('stop')
  t.is(await bert.do('lock(annas)'), null)
})

longTest('dfs restart does not interrupt a program that waits for a lock on another device', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  await save(a.path('file'), '')
  await sameTree(a, b)
  const [waiter, holder] = [await programIn(t, a.dir), await programIn(t, b.dir)]
  await holder.must("fd = open('file', O_RDWR)", 'lock(fd)')
  const waiting = waiter.do("fcntl.flock(open('file', O_RDWR), fcntl.LOCK_EX)")
  const { code, stderr } = await a.dfs(['restart'])
  t.ok(code === 4 && stderr.includes('is still waiting'), stderr)
  await holder.must('close(fd)')
  t.is(await waiting, null)
})

longTest('an old handle of a stand-in fails, and a new one reads it again', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  const old = 'old '.repeat(50_000)
  for (const name of ['replaced', 'other']) await save(a.path(name), old)
  await save(b.path('from bert'), '')
  await sameTree(a, b)
  for (const device of [a, b]) await device.unmount()
  const [anna, bert] = [await Drive.open(a.store), await Drive.open(b.store)]
  try {
    await bert.fs.writeFile('/replaced', randomBytes(300_000))
    await tell(bert, anna)
    await until('there is a stand-in', () => anna.db.sql.prepare('SELECT count(*) FROM former').pluck().get() === 1)
  } finally {
    await Promise.all([anna.close(), bert.close()])
  }
  await a.ok('mount', a.dir)
  await until('the stand-in is shown', async () => (await fs.stat(a.path('replaced'))).size === old.length)
  const p = await programIn(t, a.dir)
  await p.must("replaced, other = open('replaced', O_RDONLY), open('other', O_RDONLY)")
  t.is(await p.do('pread(replaced, 4, 0)'), 'old ')
  await restarted(a, await killed(a))
  t.is(await p.do('pread(replaced, 4, 100_000)'), 'EIO')
  t.is(await p.do('pread(other, 4, 0)'), 'old ')
  await until('it is shown again', async () => (await fs.stat(a.path('replaced'))).size === old.length)
  t.is(await p.do("text('replaced')[:4]"), 'old ')
})

longTest('old handles of views fail, and their names lead to the right files', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  const names = ['frozen', 'published', 'removed']
  for (const name of names) await save(a.path(name), 'first')
  await sameTree(a, b)
  const p = await programIn(t, a.dir)
  await p.must(
    `frozen, published, removed = [open(name, O_RDWR) for name in ${JSON.stringify(names)}]`,
    'lock(frozen); lock(published)',
  )
  for (const name of ['frozen', 'published']) await save(b.path(name), "bert's")
  await fs.unlink(b.path('removed'))
  await settled([a, b])
  await p.must("pwrite(published, b'anna', 0); fsync(published)", 'fcntl.flock(published, fcntl.LOCK_UN)')
  await settled([a, b])
  t.alike(await p.do("[text('frozen'), text('published')]"), ['first', 'annat'])
  await restarted(a, await killed(a))
  for (const name of names) t.is(await p.do(`write(${name}, b'x')`), 'EIO', name)
  await sameTree(a, b)
  t.alike(await p.do("[text('frozen'), text('published')]"), ["bert's", 'annat'])
  t.is(await p.do("lock(open('frozen', O_RDWR))"), 'EAGAIN')
})

longTest('dfs restart refuses while a program writes to a file that another device has removed', async (t) => {
  const [a, b] = await pair(t, new TestDevice(t, 'anna'))
  await save(a.path('log'), 'one')
  const p = await programIn(t, a.dir)
  await p.must("log = open('log', O_WRONLY | O_APPEND)")
  await sameTree(a, b)
  await fs.unlink(b.path('log'))
  await settled([a, b])
  const { code, stderr } = await a.dfs(['restart'])
  t.ok(code === 4 && stderr.includes('log is open, and another device has changed or removed it'), stderr)
  t.is(await p.do("write(log, b'two')"), 3)
})
