/** Files do not land in a new drive or below the mount unnoticed. */
import test from 'brittle'
import {
  chownSync,
  existsSync,
  promises as fs,
  mkdirSync,
  readdirSync,
  renameSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import type { AlertsReport } from '../../lib/alerts/alert.js'
import { TestDevice } from '../helpers/devices.js'
import { asNobody } from '../helpers/memmount.js'
import { DFS, dfs, processesOf } from '../helpers/mount.js'
import { must, run } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const NOBODY = 65534

async function findingOf(device: TestDevice) {
  const { verdict } = await device.status()
  return [verdict!, ...verdict!.others].find(({ code }) => code === 'below-mount')
}

test('/etc/fstab says that a drive is new, and replaces a missing one only if asked to', async (t) => {
  const a = new TestDevice(t, 'anna')
  const env = { XDG_STATE_HOME: join(a.scratch, 'state') }
  const mount = (options: string) => dfs([a.store, a.dir, '-o', options], { env })
  const first = await mount('rw,nofail')
  t.ok(first.code === 0 && /created a new, empty drive/.test(first.stderr), first.stderr)
  t.is((await mount('rw,create')).stderr, '', 'an existing drive is used')
  await a.unmount()
  renameSync(a.store, `${a.store}.away`)
  const refused = await mount('rw,nofail')
  t.ok(refused.code === 32 && /is missing; check that its disk/.test(refused.stderr), refused.stderr)
  t.absent(existsSync(a.store))
  const asked = await mount('rw,create')
  t.ok(asked.code === 0 && /created a new, empty drive/.test(asked.stderr), asked.stderr)
})

test('files below the mount are a danger and an alert, and the advised command moves them in', async (t) => {
  const a = new TestDevice(t, 'anna')
  mkdirSync(a.path('app'))
  writeFileSync(a.path('app/old'), 'old')
  const below = await fs.open(a.dir)
  t.teardown(() => below.close())
  await a.mount('-o', 'noexec')
  t.absent(await findingOf(a), 'files from before the first mount are only hidden')
  await fs.mkdir(a.path('app'))
  await fs.writeFile(a.path('app/log'), 'inside')
  const { level, advice } = await until('the file is reported', () => {
    writeFileSync(`/proc/self/fd/${below.fd}/app/log`, 'outside')
    return findingOf(a)
  })
  t.is(level, 'danger')
  t.ok((await a.json<AlertsReport>('alerts')).conditions.some(({ code }) => code === 'below-mount'))

  t.is((await a.dfs(['key', '--check'], { input: await a.ok('key') })).code, 0)
  const command = advice!.split('`')[1]
  await must('sh', ['-c', `node=$0 dfs=$1; dfs() { "$node" "$dfs" "$@"; }; ${command}`, process.execPath, DFS])
  t.ok(command.includes('-o noexec'))
  t.is(await fs.readFile(a.path(/\/found-[\w-]+/.exec(command)![0], 'app/log'), 'utf8'), 'outside')
  t.is(await fs.readFile(a.path('app/log'), 'utf8'), 'inside')
  t.absent(await findingOf(a))
})

test(
  "a user's mount point stays write-protected after SIGTERM, until it is unmounted",
  { skip: process.geteuid!() !== 0 },
  async (t) => {
    const a = new TestDevice(t, 'anna')
    for (const path of [a.scratch, a.dir]) chownSync(path, NOBODY, NOBODY)
    const { mode } = statSync(a.dir)
    const [enter, ...nobody] = await asNobody(t)
    const asUser = (...command: string[]) =>
      must(enter, [...nobody, process.execPath, DFS, '--store', a.store, ...command, a.dir])
    const ended = () => until('the daemon ends', () => processesOf(a.store).length === 0)
    const below = await fs.open(a.dir)
    t.teardown(() => below.close())
    await asUser('mount', '-o', 'noprotect')
    t.is((await below.stat()).mode, mode, 'noprotect leaves the folder writable')
    await asUser('unmount')
    await ended()
    await asUser('mount')
    process.kill((await a.status()).pid, 'SIGTERM')
    await ended()
    t.not((await run(enter, [...nobody, 'touch', a.path('file')])).code, 0)
    t.alike(readdirSync(a.dir), [])
    writeFileSync(a.path('by root'), 'text')
    await asUser('mount')
    t.ok(await until('the file of root is reported', () => findingOf(a)))
    await asUser('unmount')
    await ended()
    t.is(statSync(a.dir).mode, mode)
  },
)
