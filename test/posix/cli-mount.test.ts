import test, { type Assert } from 'brittle'
import { spawn, type ChildProcess } from 'node:child_process'
import { chmodSync, chownSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DFS, makeCli, type Cli } from '../helpers/cli.js'
import { clearAway } from '../helpers/cleared.js'
import { asNobody } from '../helpers/memmount.js'
import { daemonOf, isAlive, processesOf } from '../helpers/mount.js'
import { mountpoints } from '../helpers/mounts.js'
import { need } from '../helpers/programs.js'
import { run, sleep } from '../helpers/run.js'
import { Skipped } from '../helpers/skipped.js'
import { until } from '../helpers/until.js'

/** As asNobody. */
const NOBODY = 65534

/** A CLI whose mounts are gone after the test, whatever happened. */
function setUp(t: Assert): Cli & { mnt: string; isMounted(dir?: string): boolean; pid(): Promise<number> } {
  const cli = makeCli(t)
  const mnt = join(cli.dir, 'mnt')
  const isMounted = (dir = mnt) => readFileSync('/proc/self/mountinfo', 'utf8').includes(` ${dir} `)
  t.teardown(async () => {
    await clearAway(cli.store, ...mountpoints().filter((path) => path.startsWith(`${cli.dir}/`)))
    await until('the processes are gone', () => processesOf(cli.store).length === 0)
  }, { force: true, order: 1 })
  mkdirSync(mnt)
  return { ...cli, mnt, isMounted, pid: () => daemonOf(cli.store) }
}

/** Runs until it is killed; its exit code comes from `ended`. */
function start(cli: Cli, args: string[]): { child: ChildProcess; ended: Promise<number | null> } {
  const child = spawn(process.execPath, [DFS, ...args], { env: { PATH: process.env.PATH, HOME: cli.dir, DFS_STORE: cli.store }, stdio: ['ignore', 'pipe', 'ignore'] })
  child.stdout.resume()
  return { child, ended: new Promise((resolve) => child.once('exit', resolve)) }
}

test('mount makes the drive, says where it is and how to share it; again is no error', async (t) => {
  const { ok, mnt, store, isMounted, pid } = setUp(t)
  const said = await ok('mount', mnt)
  for (const word of [mnt, store, 'dfs key', `dfs unmount ${mnt}`]) t.ok(said.includes(word), word)
  t.ok(isMounted())
  t.alike(JSON.parse(await ok('mount', '--json', mnt)), { dir: mnt, driver: 'kernel', store, created: false, already: true })
  const status = JSON.parse(await ok('status', '--json')) as Record<string, unknown>
  t.alike([status.daemon, status.mountpoints], [true, [{ dir: mnt, driver: 'kernel' }]])
  t.ok(readFileSync(`/proc/${await pid()}/environ`, 'latin1').includes('UV_THREADPOOL_SIZE=8'))
  writeFileSync(join(mnt, 'f'), 'through the mount')
  t.is(await ok('cat', '/f'), 'through the mount')
  await ok('mkdir', '/d')
  t.ok(statSync(join(mnt, 'd')).isDirectory(), 'the command line and the mount see one drive')
  const daemon = await pid()
  await ok('unmount', mnt)
  t.absent(isMounted())
  await until('the daemon has ended', () => !isAlive(daemon))
  t.is(await ok('cat', '/f'), 'through the mount')
})

test('a missing folder is made; another drive does not take its mount away; nothing starts for an option that is none', async (t) => {
  const { fails, ok, dir, store } = setUp(t)
  const made = join(dir, 'made')
  await ok('create')
  t.is((await fails('mount', '-o', 'spin=x', made))[0], 2)
  t.is((await fails('status', '/none'))[0], 3)
  t.is((JSON.parse(await ok('status', '--json')) as { daemon: boolean }).daemon, false)
  await ok('mount', made)
  t.is((await fails('--store', `${store}2`, 'unmount', made))[0], 3)
  await ok('unmount', made)
})

test('a passphrase is taken before the daemon starts, from a file or from standard input', async (t) => {
  const { ok, dfs, dir, mnt, isMounted } = setUp(t)
  writeFileSync(join(dir, 'right'), 'right')
  await ok('--passphrase-file', join(dir, 'right'), 'mount', mnt)
  await ok('unmount', mnt)
  t.is((await dfs(['--passphrase-file', '-', 'mount', mnt], { input: 'right\n' })).code, 0)
  t.ok(isMounted())
  await ok('unmount', mnt)
})

test('several mounts of one drive, also started at once, are one daemon', async (t) => {
  const { ok, dir, mnt, pid } = setUp(t)
  const second = join(dir, 'second')
  await Promise.all([ok('mount', mnt), ok('mount', second)])
  writeFileSync(join(mnt, 'f'), 'x')
  t.is(readFileSync(join(second, 'f'), 'utf8'), 'x')
  const daemon = await pid()
  await ok('unmount', mnt)
  t.ok(isAlive(daemon))
  t.is((await run('umount', [second])).code, 0, 'umount(8) takes the last')
  await until('the daemon has ended', () => !isAlive(daemon))
  t.is(await ok('cat', '/f'), 'x')
})

test('in the foreground with a daemon that runs: ctrl-C takes this mount alone', async (t) => {
  const cli = setUp(t)
  const other = join(cli.dir, 'other')
  await cli.ok('mount', other)
  const { child, ended } = start(cli, ['mount', '-f', cli.mnt])
  await until('it is mounted', () => cli.isMounted())
  await sleep(300)
  child.kill('SIGINT')
  t.is(await ended, 130)
  t.absent(cli.isMounted())
  t.ok(cli.isMounted(other))
  const again = start(cli, ['mount', '-f', cli.mnt])
  // The command fails if the mount is gone before it has seen it.
  await new Promise((resolve) => again.child.stdout!.once('data', resolve))
  await cli.ok('unmount', cli.mnt)
  t.is(await again.ended, 0, 'an unmount by another command ends it')
  await cli.ok('unmount', other)
})

test('dfs serve keeps its daemon when a mount goes', async (t) => {
  const cli = setUp(t)
  await cli.ok('create')
  await cli.serve()
  await cli.ok('mount', cli.mnt)
  await cli.ok('unmount', cli.mnt)
  t.is((JSON.parse(await cli.ok('status', '--json')) as { daemon: boolean }).daemon, true)
  await cli.ok('mount', cli.mnt)
  await cli.ok('stop')
  t.absent(cli.isMounted())
})

test('an ordinary user mounts with fusermount3, and has the folder alone', async (t) => {
  if (process.geteuid!() !== 0) throw new Skipped('only root can run commands as another user')
  need('fusermount3', 'unshare')
  const cli = setUp(t)
  const prefix = await asNobody(t)
  chmodSync(cli.dir, 0o755)
  const home = join(cli.dir, 'home'), mnt = join(home, 'mnt'), store = join(home, 'store')
  mkdirSync(home)
  chownSync(home, NOBODY, NOBODY)
  const asUser = (...command: string[]) => run(prefix[0]!, [...prefix.slice(1), ...command], { cwd: '/', env: { PATH: process.env.PATH, DFS_STORE: store, HOME: home } })
  const dfs = async (...args: string[]) => {
    const { code, stdout, stderr } = await asUser(process.execPath, DFS, ...args)
    if (code !== 0) throw new Error(`dfs ${args.join(' ')}: ${stderr}`)
    return stdout
  }
  t.teardown(() => asUser(process.execPath, DFS, 'stop', '--lazy'), { force: true })
  await dfs('mount', mnt)
  t.is((await asUser('sh', '-c', `echo theirs > ${mnt}/f && stat -c %u:%g ${mnt}/f`)).stdout, `${NOBODY}:${NOBODY}\n`)
  t.is(statSync(store).mode & 0o777, 0o700)
  await dfs('unmount', mnt)
  t.is((await asUser('ls', mnt)).stdout, '')
  t.is(await dfs('cat', '/f'), 'theirs\n')
})
