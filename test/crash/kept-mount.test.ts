/** A mount outlives its daemon, and programs carry on. */
import test from 'brittle'
import { chownSync, existsSync, promises as fs, readdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { StateFile } from '../../lib/client/daemon-state.js'
import { Drive } from '../../lib/drive.js'
import { readNote } from '../../lib/util/note-file.js'
import { mountAt } from '../../mount/table.js'
import { TestDevice } from '../helpers/devices.js'
import { FaultyDevice, keptDown, killed, mountedWith, restarted } from '../helpers/faulty.js'
import { longTest } from '../helpers/long-test.js'
import { asNobody } from '../helpers/memmount.js'
import { DFS, isAlive, processesOf } from '../helpers/mount.js'
import { errnoOf } from '../helpers/refused.js'
import { must, run } from '../helpers/run.js'
import { programIn } from '../helpers/running-program.js'
import { until } from '../helpers/until.js'

const IS_ROOT = process.geteuid!() === 0
const NOBODY = 65534
const DEAD = ['ECONNABORTED', 'ENOTCONN']

test('working directories, open files, mappings, watches and bind mounts carry on', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  await a.ok('local', 'add', 'cache')
  const volume = join(a.scratch, 'volume')
  const p = await programIn(t, a.path('app'))
  if (IS_ROOT) {
    await fs.mkdir(volume)
    await must('mount', ['--bind', a.path('app'), volume])
    t.teardown(() => run('umount', ['-l', volume]), { force: true })
  }
  await p.must(
    "mkdir('cache')",
    "files = [open(name, O_RDWR | O_CREAT | O_APPEND) for name in ['log', 'unlinked', 'cache/log', 'cache/unlinked']]",
    "unlink('unlinked'); unlink('cache/unlinked')",
    "files.append(open('.', O_RDWR | O_TMPFILE))",
    "fd = open('mapped', O_RDWR | O_CREAT); ftruncate(fd, 4096); mapping = mmap.mmap(fd, 4096)",
    "libc = ctypes.CDLL(None); watch = libc.inotify_init(); libc.inotify_add_watch(watch, b'.', 0x100)",
  )
  const { id } = (await mountAt(a.dir))!
  const deaths = {
    kill: async () => restarted(a, await killed(a)),
    exception: async () => restarted(a, await a.failNow('throw')),
    async 'bug in a request'() {
      const { faults } = await a.status()
      a.inject('mkdir')
      await errnoOf(fs.mkdir(a.path('poison')))
      await mountedWith(a, 'the store is reopened', (now) => now.faults!.restarts > faults!.restarts)
    },
    restart: () => a.ok('restart'),
  }
  let written = ''
  for (const [i, [how, die]] of Object.entries(deaths).entries()) {
    await p.must(`fchmod(files[4], 0o60${i})`, `for one in files: write(one, b'${i}<')`, `mapping[${i}] = ${0x30 + i}`)
    await die()
    await p.must(`for one in files: write(one, b'>')`, 'mapping.flush()')
    written += `${i}<>`
    t.alike(await p.do('[pread(one, 99, 0).decode() for one in files]'), Array(5).fill(written), how)
    t.is(await a.ok('cat', '/app/log'), written)
    t.ok((await a.ok('cat', '/app/mapped')).startsWith('0123'.slice(0, i + 1)))
    t.is(await p.do('fstat(files[4]).st_mode & 0o777'), 0o600 + i)
    await a.ok('mkdir', `/app/new${i}`)
    t.is(await p.do(`b'new${i}' in read(watch, 4096)`), true, 'the watch reports a change from elsewhere')
    t.alike(await p.do(`[getcwd(), path.isdir('new${i}')]`), [a.path('app'), true])
    if (IS_ROOT) t.is(await fs.readFile(join(volume, 'log'), 'utf8'), written)
  }
  t.is((await mountAt(a.dir))!.id, id, 'it is still the first mount')
  t.is((await a.status()).faults!.recent.length, 3, 'a restart is no fault')
  await p.must('mapping.close()', 'for one in [*files, fd, watch]: close(one)', "chdir('/')")
  if (IS_ROOT) await must('umount', [volume])
  await a.unmount()
  t.alike(readdirSync(a.dir), [])
})

test(
  "an ordinary user's mount is kept, and its folder stays protected until the end",
  { skip: !IS_ROOT },
  async (t) => {
    const a = new TestDevice(t, 'anna')
    for (const path of [a.scratch, a.dir]) chownSync(path, NOBODY, NOBODY)
    const { mode } = statSync(a.dir)
    const [enter, ...nobody] = await asNobody(t)
    const dfs = (...args: string[]) => must(enter, [...nobody, process.execPath, DFS, '--store', a.store, ...args])
    await dfs('mount', a.dir)
    const p = await programIn(t, a.dir, [enter, ...nobody])
    await p.must("fd = open('log', O_WRONLY | O_CREAT)", "write(fd, b'one ')")
    await killed(a)
    await p.must("write(fd, b'two ')")
    await dfs('restart')
    await p.must("write(fd, b'three')", 'close(fd)', "chdir('/')")
    t.is(await dfs('cat', '/log'), 'one two three')
    t.not(statSync(a.dir).mode, mode)
    await dfs('unmount', a.dir)
    await until('the daemon ends', () => processesOf(a.store).length === 0)
    t.is(statSync(a.dir).mode, mode)
  },
)

longTest('a mount from fstab is kept', { skip: !IS_ROOT }, async (t) => {
  const a = new TestDevice(t, 'anna')
  const [fstab, program] = [join(a.scratch, 'fstab'), join(a.scratch, 'dfs')]
  const env = `HOME=${a.scratch} DFS_DISCOVERY=none NODE_HOST=127.0.0.1`
  writeFileSync(program, `#!/bin/sh\n${env} exec ${process.execPath} ${DFS} "$@"\n`, { mode: 0o700 })
  writeFileSync(fstab, `${program}#${a.store} ${a.dir} fuse nofail,noatime 0 0\n`)
  await must('mount', ['--fstab', fstab, a.dir])
  const before = await mountAt(a.dir)
  const p = await programIn(t, a.dir)
  await p.must("fd = open('log', O_WRONLY | O_CREAT)", "write(fd, b'one ')")
  await killed(a)
  await p.must("write(fd, b'two ')")
  await a.ok('restart')
  await p.must("write(fd, b'three')", 'close(fd)', "chdir('/')")
  t.is(await a.ok('cat', '/log'), 'one two three')
  t.alike(await mountAt(a.dir), before)
  await must('umount', [a.dir])
  await until('the daemon ends', () => processesOf(a.store).length === 0)
})

longTest('the mount is replaced if the replay has skipped a change', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  const p = await programIn(t, a.dir)
  await p.must("fd = open('log', O_WRONLY | O_CREAT)", "write(fd, b'before')")
  const { pid } = await a.status()
  a.inject('reply', 'kill-once')
  // The daemon dies before it can commit the change.
  const resume = await keptDown(t, a, () => errnoOf(fs.mkdir(a.path('poison'))))
  a.inject('op')
  resume()
  t.ok(DEAD.includes((await p.do("write(fd, b'after')")) as string))
  t.ok(/could not recover.*poison/.test((await restarted(a, pid)).warnings!.join()))
  t.alike(await fs.readdir(a.dir), ['log'])
  t.is(await fs.readFile(a.path('log'), 'utf8'), 'before')
})

longTest('a change of a name whose reply was lost is visible afterwards', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  t.is(await errnoOf(fs.stat(a.path('poison'))), 'ENOENT', 'the kernel caches that')
  a.inject('reply', 'kill-once')
  t.is(await errnoOf(fs.mkdir(a.path('poison'))), 'ECONNABORTED')
  t.ok(await until('the folder is there', async () => (await fs.stat(a.path('poison'))).isDirectory()))
})

longTest('a daemon that cannot exit, because a notification waits for a program, is replaced', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  const p = await programIn(t, a.dir)
  await p.must("stat('.')")
  const pid = await a.failNow('die notifying')
  await until('the daemon reads no requests', () => !existsSync(join(a.scratch, 'signal')))
  const made = p.do("mkdir('folder')", "listdir('.')")
  await until('the program waits', () => readNote(`/proc/${p.pid}/wchan`).includes('request_wait_answer'))
  a.inject('program waits')
  t.alike(await made, ['folder'])
  await until('the thread has ended', () => !isAlive(pid))
})

test('programs get errors if the daemon does not come back in time, until it does', async (t) => {
  const a = new TestDevice(t, 'anna', { DFS_KEEP_SECONDS: '1' })
  await a.mount()
  const { pid } = await a.status()
  const resume = await keptDown(t, a)
  t.ok(DEAD.includes(await errnoOf(fs.writeFile(a.path('secret'), 'secret'))))
  t.is(await errnoOf(fs.writeFile(a.path('secret'), 'secret')), 'ENOTCONN')
  resume()
  await restarted(a, pid)
  await fs.writeFile(a.path('secret'), 'secret')
  await a.unmount()
  t.alike(readdirSync(a.dir), [])
})

longTest('the mount is replaced if another program has opened the store meanwhile', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  const p = await programIn(t, a.dir)
  await p.must("fd = open('old', O_RDWR | O_CREAT)")
  const { pid } = await a.status()
  const resume = await keptDown(t, a)
  const drive = await Drive.open(a.store)
  await drive.rename('/old', '/new').finally(() => drive.close())
  resume()
  t.ok(DEAD.includes((await p.do("write(fd, b'text')")) as string))
  await restarted(a, pid)
  t.alike(await fs.readdir(a.dir), ['new'])
})

test('old handles of a locked file fail, and nobody gets its lock until they are closed', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  const [holder, rival] = [await programIn(t, a.dir), await programIn(t, a.dir)]
  await holder.must(
    "locked, ranged, unlocked = [open(name, O_RDWR | O_CREAT) for name in ['locked', 'ranged', 'unlocked']]",
    "write(locked, b'text'); lock(locked); fcntl.lockf(ranged, fcntl.LOCK_SH, 1)",
    'lock(unlocked); fcntl.flock(unlocked, fcntl.LOCK_UN)',
    "db = sqlite3.connect('db', timeout=0, isolation_level=None); db.execute('PRAGMA journal_mode=WAL')",
    "db.execute('CREATE TABLE t AS SELECT 1')",
  )
  const count = ["other = sqlite3.connect('db', timeout=0)", "other.execute('SELECT count(*) FROM t').fetchone()"]
  for (const round of ['first', 'second']) {
    await restarted(a, await killed(a))
    t.is(await rival.do("fd = open('locked', O_RDWR)", 'lock(fd)'), 'EAGAIN', `after the ${round} kill`)
    t.is(await rival.do("fcntl.lockf(open('ranged', O_RDWR), fcntl.LOCK_SH | fcntl.LOCK_NB, 1, 9)"), 'EAGAIN')
    t.is(await rival.do(...count), 'database is locked')
    for (const call of ["write(locked, b'x')", 'fsync(locked)', 'ftruncate(locked, 0)', 'lock(locked)'])
      t.is(await holder.do(call), 'EIO', call)
    t.is(await holder.do('pread(locked, 4, 0)'), 'EIO')
    t.is(await holder.do("write(unlocked, b'x')"), 1)
  }
  // SQLite retries for ten seconds, and reads its mapping each time.
  t.is(await holder.do("db.execute('INSERT INTO t VALUES (2)')"), 'locking protocol')
  const waiting = rival.do('fcntl.flock(fd, fcntl.LOCK_EX)', 'pread(fd, 9, 0)')
  await holder.must('close(locked)', 'db.close()')
  t.is(await waiting, 'text')
  t.ok(await until('the database is free', async () => String(await rival.do(...count)) === '1'))
})

test('dfs restart waits for locks, names their holders, and can be forced', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  await a.ok('webdav', 'on', '127.0.0.1:0')
  const p = await programIn(t, a.dir)
  await p.must("fd = open('notes.db', O_RDWR | O_CREAT)", 'lock(fd)')
  const before = await a.status()
  const { code, stderr } = await a.dfs(['restart'])
  t.ok(code === 4 && stderr.includes(`notes.db is locked by python3 (process ${p.pid})`), stderr)
  t.is((await a.status()).pid, before.pid)
  const restart = a.json<{ pid: number }>('restart')
  await p.must('import time; time.sleep(1)', 'fcntl.flock(fd, fcntl.LOCK_UN)')
  const { pid } = await restart
  const after = await a.status()
  t.alike([pid !== before.pid, after.pid, after.servers], [true, pid, before.servers])
  t.is(await p.do('lock(fd)', "write(fd, b'x')"), 1)
  const forced = await a.dfs(['restart', '--force'])
  t.alike([forced.code, forced.stderr], [0, ''])
  t.is(await p.do("write(fd, b'x')"), 'EIO')
})

longTest('no call fails during dfs restart', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  const stop = join(a.scratch, 'stop')
  const p = await programIn(t, a.dir)
  await p.must("log = open('log', O_WRONLY | O_CREAT | O_APPEND); n = 0")
  const step = "fd = open('new', O_WRONLY | O_CREAT); write(fd, b'%d' % n); fsync(fd); close(fd); rename('new', 'last')"
  const working = p.do(`while not path.exists('${stop}'): n += 1; ${step}; write(log, b'.')`, 'n')
  await a.ok('restart').finally(() => writeFileSync(stop, ''))
  const count = await working
  t.alike([await a.ok('cat', '/last'), (await a.ok('cat', '/log')).length], [String(count), count])
})

longTest('dfs restart changes nothing if the daemon would not come back', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount('--no-supervise')
  t.ok(/no supervisor/.test((await a.dfs(['restart', '--force'])).stderr))
  await a.unmount()
  await a.mount()
  const passphrase = join(a.scratch, 'passphrase')
  writeFileSync(passphrase, 'a new passphrase', { mode: 0o600 })
  await a.ok('passphrase', '--new-passphrase-file', passphrase)
  const { pid } = await a.status()
  t.ok(/passphrase has changed/.test((await a.dfs(['restart', '--force'])).stderr))
  const supervisor = new StateFile(a.store).read()!.keeper as number
  process.kill(supervisor, 'SIGKILL')
  await until('the supervisor has ended', () => !isAlive(supervisor))
  t.ok(/no supervisor/.test((await a.dfs(['restart', '--force'])).stderr))
  t.is((await a.status()).pid, pid)
})

longTest('a mapping keeps the pages that were being written back when the daemon died', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  const p = await programIn(t, a.dir)
  await p.must('import threading, time', 'size = 24 << 20')
  for (const delay of [0.002, 0.01, 0.03]) {
    const { pid } = await a.status()
    await p.must(
      `fd = open('${delay}', O_RDWR | O_CREAT); ftruncate(fd, size)`,
      'mapped = mmap.mmap(fd, size); mapped[:] = data = urandom(size)',
      `threading.Timer(${delay}, kill, (${pid}, 9)).start()`,
      'ctypes.CDLL(None).sync_file_range(fd, ctypes.c_long(0), ctypes.c_long(0), 2)',
    )
    await restarted(a, pid)
    await p.do('mapped.flush()')
    t.is(await p.do('posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED)', 'mapped[:] == data == pread(fd, size, 0)'), true)
  }
})
