/** A first mount that fails creates no drive, or says that it did. */
import test from 'brittle'
import { once } from 'node:events'
import { chmodSync, chownSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { DFS, makeCli } from '../helpers/cli.js'
import { need } from '../helpers/programs.js'
import { run } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const NOBODY = 65534
const isRoot = process.geteuid!() === 0

function isDaemonAlive(store: string): boolean {
  const file = join(store, 'lock.pid')
  return existsSync(file) && existsSync(`/proc/${readFileSync(file, 'utf8').trim()}/exe`)
}

test('an unusable mount point or option is refused before a drive is created', async (t) => {
  const cli = makeCli(t)
  writeFileSync(join(cli.dir, 'file'), '')
  for (const [args, code, message] of [
    [['no/such/folder'], 3, /mkdir -p/],
    [['file'], 4, /file/],
    [['-o', 'nonsense', 'drive'], 2, /nonsense/],
  ] as const) {
    const [exitCode, text] = await cli.fails('mount', ...args)
    t.is(exitCode, code)
    t.ok(message.test(text), text)
    t.absent(existsSync(cli.store) || existsSync(join(cli.dir, 'drive')), 'nothing is left behind')
  }
})

test('an ordinary user is told to choose a folder of their own', { skip: !isRoot }, async (t) => {
  const cli = makeCli(t)
  const [home, mnt] = [join(cli.dir, 'home'), join(cli.dir, 'mnt')]
  chmodSync(cli.dir, 0o755)
  for (const dir of [home, mnt]) mkdirSync(dir, { mode: 0o755 })
  chownSync(home, NOBODY, NOBODY)
  const env = { HOME: home, DFS_STORE: join(home, 'store') }
  const asUser = { uid: NOBODY, gid: NOBODY, env }
  for (const dir of [join(mnt, 'dfs'), mnt]) {
    const { stderr } = await cli.dfs(['mount', dir], asUser)
    t.ok(stderr.includes('no write permission') && stderr.includes('~/drive'), stderr)
    t.absent(existsSync(env.DFS_STORE))
  }
})

test('root in a container without CAP_SYS_ADMIN gets no drive', { skip: !isRoot }, async (t) => {
  need('setpriv')
  const cli = makeCli(t)
  const command = [process.execPath, DFS, '--store', cli.store, 'mount', join(cli.dir, 'drive')]
  const env = { PATH: process.env.PATH, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1' }
  const { stderr } = await run('setpriv', ['--bounding-set=-sys_admin', '--inh-caps=-sys_admin', ...command], { env })
  t.ok(stderr.includes('CAP_SYS_ADMIN'), stderr)
  t.absent(existsSync(cli.store))
})

test('a failure after the drive was created says so, and mentions the key', async (t) => {
  const cli = makeCli(t)
  const taken = createServer().listen(0, '127.0.0.1')
  t.teardown(() => void taken.close())
  await once(taken, 'listening')
  const args = ['mount', '--port', String((taken.address() as AddressInfo).port), 'drive']
  const options = { env: { NODE_HOST: '127.0.0.1' } }
  const first = await cli.dfs(args, options)
  t.not(first.code, 0)
  t.ok(
    first.stderr.includes(`a new drive was created in ${cli.store}`) && first.stderr.includes('dfs key'),
    first.stderr,
  )
  t.absent((await cli.dfs(args, options)).stderr.includes('new drive'), 'only the first time')
  await until('the failed daemon to exit', () => !isDaemonAlive(cli.store))
})
