/** A mount that has outlived its daemon agrees with the other devices. */
import test, { type Assert } from 'brittle'
import { promises as fs } from 'node:fs'
import { joinDrive, sameTree, TestDevice } from '../helpers/devices.js'
import { FaultyDevice, killed, restarted, save } from '../helpers/faulty.js'
import { programIn } from '../helpers/running-program.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

async function pair(t: Assert): Promise<[FaultyDevice, TestDevice]> {
  const [a, b] = [new FaultyDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await a.mount()
  await joinDrive(a, b)
  await b.mount()
  await settled([a, b])
  return [a, b]
}

test("the kernel's caches are true after a kill that has lost their invalidations", async (t) => {
  const [a, b] = await pair(t)
  await fs.mkdir(b.path('folder'))
  for (const name of ['changed', 'removed', 'replaced', 'grown', 'folder/inside']) await save(b.path(name), 'old')
  await sameTree(a, b)
  const p = await programIn(t, a.dir)
  await p.must("log = open('grown', O_WRONLY | O_APPEND)")
  const names = ['changed', 'removed', 'replaced', 'created', 'folder/inside', 'moved/inside']
  const look = () =>
    p.do(`[text(name) if path.exists(name) else None for name in ${JSON.stringify(names)}] + sorted(listdir('.'))`)
  const before = await look()
  a.inject('notifications')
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

test('another device gets no lock of a program that has outlived its daemon', async (t) => {
  const [a, b] = await pair(t)
  for (const name of ['contested', 'quiet']) await save(a.path(name), '')
  await sameTree(a, b)
  const [holder, rival] = [await programIn(t, a.dir), await programIn(t, b.dir)]
  for (const p of [holder, rival]) await p.must("contested, quiet = open('contested', O_RDWR), open('quiet', O_RDWR)")
  await holder.must('lock(contested)', 'lock(quiet)')
  t.is(await rival.do('lock(contested)'), 'EAGAIN')
  const pid = await killed(a)
  const isLinked = async () => (await b.devices()).some((d) => !d.isThisDevice && d.isConnected)
  await until('the link is down', async () => !(await isLinked()))
  t.is(await rival.do('lock(contested)'), 'EAGAIN', 'while the daemon is down')
  await restarted(a, pid)
  await until('the link is back', isLinked)
  for (const fd of ['contested', 'quiet']) t.is(await rival.do(`lock(${fd})`), 'EAGAIN')
  await holder.must("write(open('data', O_WRONLY | O_CREAT), b'last words')", 'close(quiet)')
  t.is(await rival.do('fcntl.flock(quiet, fcntl.LOCK_EX)', "text('data')"), 'last words')
})

test('old handles of views fail, and their names lead to the right files', async (t) => {
  const [a, b] = await pair(t)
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
