/** A daemon that dies comes back by itself, and its mount point stays covered until then. */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { promises as fs, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { release } from 'node:os'
import { join } from 'node:path'
import { mountAt } from '../../mount/table.js'
import { sameTree, TestDevice, twoDevices } from '../helpers/devices.js'
import { FaultyDevice, mountedWith, restarted, save } from '../helpers/faulty.js'
import { longTest } from '../helpers/long-test.js'
import { IS_LONG } from '../helpers/long.js'
import { mountpoint } from '../helpers/memmount.js'
import { isAlive, isMounted, processesOf, supervisorOf } from '../helpers/mount.js'
import { mountpoints } from '../helpers/mounts.js'
import { errnoOf } from '../helpers/refused.js'
import { must, run, sleep } from '../helpers/run.js'
import { isTried, triedOf } from '../helpers/steps.js'
import { until } from '../helpers/until.js'
import { askOwn } from '../helpers/http.js'

const IS_ROOT = process.geteuid!() === 0
const CAN_MOUNT_BENEATH = IS_ROOT && release().localeCompare('6.5', 'en', { numeric: true }) >= 0

const allEnded = (device: TestDevice) => until('all processes have ended', () => processesOf(device.store).length === 0)

async function killDaemon(device: TestDevice, signal = 'SIGKILL'): Promise<number> {
  const { pid } = await device.status()
  process.kill(pid, signal)
  await until('the daemon is dead', () => !isAlive(pid))
  return pid
}

test('the drive comes back with its mounts, options and servers', async (t) => {
  const a = new FaultyDevice(t)
  const second = await mountpoint(t)
  writeFileSync(a.path('hidden.txt'), '')
  await a.mount('-o', 'noatime')
  await a.ok('mount', '-o', 'ro,noexec', second)
  if (IS_ROOT) await a.mount('-o', 'remount,noexec')
  for (const kind of ['http', 's3', 'webdav']) await a.ok(kind, 'on', '127.0.0.1:0')
  await a.ok('s3', 'off')
  const { servers, network } = await a.status()
  const options = () => Promise.all([a.dir, second].map(async (dir) => (await mountAt(dir))!.options))
  const before = await options()
  const deaths = { bug: () => a.failNow('throw'), crash: () => killDaemon(a, 'SIGSEGV'), killed: () => killDaemon(a) }
  const tried = triedOf(Object.entries(deaths))
  for (const [cause, die] of tried) {
    await save(a.path(cause), cause)
    await restarted(a, await die())
    // Kept mounts are served before the network and the servers start.
    const status = await mountedWith(a, 'the servers are back', (now) => Boolean(now.http && now.webdav))
    t.is(status.mountpoints.length, 2)
    t.is(await fs.readFile(join(second, cause), 'utf8'), cause)
    t.alike([status.servers, status.network!.port, await options()], [servers, network!.port, before])
    t.is(status.faults!.recent.at(-1)!.cause, cause)
    t.is(/bug in dfs/.test(status.warnings!.join()), cause !== 'killed')
    t.ok(/hidden\.txt/.test(status.warnings!.join()))
  }
  const metrics = (await askOwn(a.store, 'GET', '/metrics')).body.toString()
  t.ok(metrics.split('\n').includes(`dfs_restarts ${tried.length}`))
  t.is(mountpoints().filter((dir) => dir === a.dir).length, 1)
  await a.ok('stop')
  await allEnded(a)
  t.absent(isMounted(a.dir) || isMounted(second))
})

test('a program that writes all the time never reaches the folder below', { skip: !CAN_MOUNT_BENEATH }, async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  const stop = join(a.scratch, 'stop')
  const writer = run('sh', ['-c', 'until [ -e "$1" ]; do true >"$0"; done 2>/dev/null', a.path('file'), stop], {
    timeoutMs: 200_000,
  })
  try {
    for (let i = 0; i < (IS_LONG ? 3 : 1); i++) {
      // Without this file, the mount is replaced instead of kept.
      await fs.rm(join(a.store, 'mounts.kept'))
      await restarted(a, await killDaemon(a))
    }
  } finally {
    writeFileSync(stop, '')
    await writer
  }
  await a.unmount()
  t.alike(readdirSync(a.dir), [])
})

const ENDINGS: Record<string, (a: TestDevice, pid: number) => unknown> = {
  umount: (a) => must('fusermount3', ['-u', a.dir]),
  'SIGTERM to the daemon': (_, pid) => process.kill(pid, 'SIGTERM'),
  'SIGTERM to the supervisor': (_, pid) => process.kill(supervisorOf(pid)!, 'SIGTERM'),
  'dfs stop while the daemon is down': (a) => killDaemon(a).then(() => a.ok('stop')),
  'dfs discard while the daemon is down': (a) => killDaemon(a).then(() => a.dfs(['discard', '--yes', '--force'])),
  'umount while the daemon is down': (a) => killDaemon(a).then(() => must('fusermount3', ['-uz', a.dir])),
}
for (const [i, [how, end]] of Object.entries(ENDINGS).entries()) {
  const declare = isTried(i) ? test : longTest
  declare(`${how} ends everything`, async (t) => {
    const a = new TestDevice(t, 'anna')
    await a.mount()
    await end(a, (await a.status()).pid)
    await allEnded(a)
    t.absent(isMounted(a.dir))
  })
}

test('a command that mounts the drive first takes over from the supervisor', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  await a.ok('webdav', 'on', '127.0.0.1:0')
  const { pid, servers } = await a.status()
  const supervisor = supervisorOf(pid)!
  process.kill(supervisor, 'SIGSTOP')
  await killDaemon(a)
  await a.mount()
  await until('the former supervisor is dismissed', () => !isAlive(supervisor))
  await restarted(a, await killDaemon(a))
  t.alike((await mountedWith(a, 'the server is back', ({ webdav }) => Boolean(webdav))).servers, servers)
})

test('without a supervisor, the daemon exits and the mount point stays covered', async (t) => {
  const a = new FaultyDevice(t)
  for (const args of triedOf([
    ['mount', '--no-supervise'],
    ['mount', '--foreground'],
    ['serve', '--mount'],
  ])) {
    const { ended, said } = a.start(...args, a.dir)
    await until('the daemon has started', () => /Mounted on|is running/.test(said()))
    if (args.includes('--no-supervise')) await ended
    await a.failNow('throw')
    t.is(await ended, args.includes('--no-supervise') ? 0 : 1)
    await allEnded(a)
    t.is(await errnoOf(save(a.path('secret'), 'secret')), 'ENOTCONN')
  }
  await a.ok('unmount', a.dir)
  t.alike(readdirSync(a.dir), [])
})

test('a typed passphrase is kept in memory only; once it has changed, the drive stays covered', async (t) => {
  const a = new TestDevice(t, 'anna')
  const input = 'correct horse battery'
  t.is((await a.dfs(['--passphrase-file', '-', 'mount', a.dir], { input })).code, 0)
  const { pid } = await restarted(a, await killDaemon(a))
  const visible = [pid, supervisorOf(pid)].flatMap((one) => [`/proc/${one}/cmdline`, `/proc/${one}/environ`])
  t.is((await run('grep', ['-rlF', '-e', input, '-e', btoa(input), a.store, ...visible])).stdout, '')
  t.is(Number(readFileSync(`/proc/${pid}/coredump_filter`, 'latin1')), 0)

  const next = join(a.scratch, 'next')
  writeFileSync(next, 'another one', { mode: 0o600 })
  t.is((await a.dfs(['--passphrase-file', '-', 'passphrase', '--new-passphrase-file', next], { input })).code, 0)
  await killDaemon(a)
  await allEnded(a)
  t.is(await errnoOf(save(a.path('secret'), 'secret')), 'ENOTCONN')
  t.ok(/could not be restarted \(it needs the passphrase/.test((await a.dfs(['doctor'])).stdout))
})

for (const how of triedOf(['loop', 'deadlock'])) {
  test(`a daemon that is frozen in a ${how} is replaced, and programs stop hanging`, async (t) => {
    const a = new FaultyDevice(t, 'anna', { DFS_FREEZE_SECONDS: '2' })
    await a.mount()
    await save(a.path('kept'), 'kept')
    const { pid } = await a.status()
    a.inject('lookup', how)
    t.ok(['ECONNABORTED', 'ENOTCONN'].includes(await errnoOf(fs.stat(a.path('poison')))))
    t.alike(
      (await restarted(a, pid)).faults!.recent.map(({ cause }) => cause),
      ['freeze'],
    )
    t.is(await fs.readFile(a.path('kept'), 'utf8'), 'kept')
    if (how === 'loop')
      t.ok(/freeze.*spin \(test\/helpers\/inject-faults/.test(readFileSync(join(a.store, 'daemon.log'), 'utf8')))
  })
}

test('waiting for the system, being suspended and reopening the store are no freezes', async (t) => {
  const a = new FaultyDevice(t, 'anna', { DFS_FREEZE_SECONDS: '2' })
  await a.mount()
  const { pid } = await a.status()
  a.inject('lookup', 'wait')
  t.is(await errnoOf(fs.stat(a.path('poison'))), 'ENOENT')
  a.cure('lookup')
  process.kill(pid, 'SIGSTOP')
  await sleep(5000)
  process.kill(pid, 'SIGCONT')
  a.inject('reopen', 'work')
  a.inject('mkdir')
  await errnoOf(fs.mkdir(a.path('poison')))
  t.is((await mountedWith(a, 'the store is reopened', ({ faults }) => faults!.restarts > 0)).pid, pid)
})

test('a command waits for a long merge, and says so', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  const { pid } = await a.status()
  a.inject('signal', 'long-merge')
  process.kill(pid, 'SIGUSR2')
  const { code, stderr } = await a.dfs(['status'])
  t.is(code, 0)
  t.ok(stderr.includes('busy (receiving changes from other devices)'), stderr)
})

test('a disk that keeps failing is blamed, and the drive stays covered', async (t) => {
  const a = new FaultyDevice(t)
  await a.mount()
  a.inject('history', 'disk')
  await allEnded(a)
  t.is(await errnoOf(save(a.path('secret'), 'secret')), 'ENOTCONN')
  const said = await a.ok('status')
  t.ok(/I\/O error/.test(said) && !/bug in dfs/.test(said), said)
})

test(
  'a command waits for the restart, which keeps nested mounts, or does not happen if it would remove them',
  { skip: !IS_ROOT },
  async (t) => {
    const a = new TestDevice(t, 'anna')
    await a.mount()
    await fs.mkdir(a.path('nested'))
    await a.ok('sync')
    await must('mount', ['-t', 'tmpfs', 'none', a.path('nested')])
    const pid = await killDaemon(a)
    t.ok((await a.json<{ daemon: boolean }>('status')).daemon)
    await restarted(a, pid)
    t.ok(isMounted(a.path('nested')))
    // Without this file, the mount cannot be kept.
    await fs.rm(join(a.store, 'mounts.kept'))
    await killDaemon(a)
    await allEnded(a)
    t.ok(isMounted(a.path('nested')))
    t.ok(/inside its mount point/.test(await a.ok('status')))
  },
)

test('a program that retries through a restart does not get a lock that another device holds', async (t) => {
  const [a, b] = await twoDevices(t)
  await save(a.path('lock'), 'lock')
  await sameTree(a, b)
  const holder = spawn('flock', [a.path('lock'), 'sh', '-c', 'echo held; read line'])
  t.teardown(() => holder.stdin.end(), { force: true })
  await once(holder.stdout, 'data')
  await b.ok('sync')
  await killDaemon(b)
  const retrying = 'until true <"$0"; do :; done 2>/dev/null; flock --nonblock "$0" true'
  t.is((await run('sh', ['-c', retrying, b.path('lock')])).code, 1)
})
