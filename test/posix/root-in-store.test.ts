/** Root uses the store of an ordinary user, as through /etc/fstab or `sudo -E`. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import * as fs from 'node:fs'
import { join } from 'node:path'
import type { Check } from '../../bin/doctor/checks.js'
import { deliver } from '../../lib/alerts/channels.js'
import { changeSettings } from '../../lib/alerts/settings.js'
import { StateFile } from '../../lib/client/daemon-state.js'
import { makeCli } from '../helpers/cli.js'
import { mountpoints } from '../helpers/mounts.js'
import { need } from '../helpers/programs.js'
import { must, run, type Ran } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const NOBODY = 65534
const skip = process.geteuid!() !== 0

function machine(t: Assert) {
  const cli = makeCli(t)
  const home = join(cli.dir, 'home')
  const [store, drive] = [join(home, '.local/share/dfs'), join(home, 'drive')]
  fs.chmodSync(cli.dir, 0o755)
  fs.mkdirSync(home)
  fs.chownSync(home, NOBODY, NOBODY)
  const env = { HOME: home, DFS_STORE: '', XDG_STATE_HOME: '' }
  const user = (...args: string[]): Promise<Ran> => cli.dfs(args, { uid: NOBODY, gid: NOBODY, env })
  const root = async (...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cli.dfs(args, { env })
    if (code !== 0) throw new Error(`dfs ${args.join(' ')}: ${stderr}`)
    return stdout
  }
  t.teardown(
    async () => {
      for (const HOME of [home, cli.dir]) await cli.dfs(['stop', '--lazy'], { env: { ...env, HOME } })
      if (mountpoints().includes(drive)) await run('umount', ['-l', drive])
    },
    { force: true },
  )
  const names = (): string[] => fs.readdirSync(join(home, '.local'), { recursive: true, encoding: 'utf8' })
  const rootsFiles = (): string[] =>
    names().filter((name) => fs.lstatSync(join(home, '.local', name), { throwIfNoEntry: false })?.uid === 0)
  const check = async (name: string, ran: Promise<Ran | string>): Promise<Check> => {
    const result = await ran
    const { checks } = JSON.parse(typeof result === 'string' ? result : result.stdout) as { checks: Check[] }
    return checks.find((one) => one.name === name)!
  }
  return { cli, home, store, drive, env, user, root, rootsFiles, check }
}

test('after a busy session of root and a crash, the whole store belongs to its owner', { skip }, async (t) => {
  const { cli, home, store, drive, user, root, rootsFiles } = machine(t)
  const photo = randomBytes(3 << 20)
  fs.writeFileSync(join(cli.dir, 'photo'), photo)
  await user('create')
  await root('put', join(cli.dir, 'photo'), '/direct')
  await root('mount', drive)
  fs.writeFileSync(join(drive, 'photo'), photo.subarray(1))
  fs.mkdirSync(join(drive, 'build'))
  fs.writeFileSync(join(drive, 'build/object'), photo.subarray(2))
  await root('local', 'make', '/build', '--yes')
  await root('http', 'on', '127.0.0.1:0', '--tls')
  await root('token', 'create', 'phone')
  await root('backup', 'add', 'usb', join(cli.dir, 'backup'))
  await root('backup', 'run')
  await root('gc')
  t.alike(rootsFiles(), ['share/dfs/control.sock', 'share/dfs/http.sock'])
  t.ok((await user('status')).stderr.includes('sudo dfs --store'))

  const first = new StateFile(store).read()!
  process.kill(first.pid, 'SIGKILL')
  await until(
    'the restart',
    () => new StateFile(store).read()?.pid !== first.pid && fs.existsSync(join(drive, 'photo')),
  )
  const path = join(store, 'daemon.state')
  const { keeper, pid, mounts } = new StateFile(store).read()!
  t.is(mounts.length, 1)
  fs.writeFileSync(path, fs.readFileSync(path, 'utf8').replace(drive, join(home, 'other')))
  t.alike(new StateFile(store).read()?.mounts, [], 'the owner cannot choose where root mounts')

  for (const one of [keeper as number, pid]) process.kill(one, 'SIGKILL')
  await until('the end of the daemon', () => !fs.existsSync(`/proc/${pid}/exe`))
  t.alike(rootsFiles(), ['share/dfs/control.sock', 'share/dfs/http.sock'])
  const { code, stderr } = await user('fsck')
  t.is(code, 0, stderr)
})

test('a drive that sudo -E creates is the user’s, with the data of etcd', { skip }, async (t) => {
  need('etcd')
  const { store, drive, root, rootsFiles } = machine(t)
  await root('create', '--order', 'raft')
  await root('mount', drive)
  fs.writeFileSync(join(drive, 'note'), 'note')
  await root('stop')
  t.ok(fs.existsSync(join(store, 'quorum/data/member')))
  t.alike(rootsFiles(), [])
})

test('root runs the alert command of a user as that user', { skip }, async (t) => {
  const { home } = machine(t)
  changeSettings(home, { command: ['touch', join(home, 'ran')] })
  const alert = { state: 'begun', code: 'failed', level: 'danger', title: '', text: '', atMs: 0 } as const
  t.is(await deliver(alert, 'command', { store: home, device: 'a' }), null)
  t.is(fs.statSync(join(home, 'ran')).uid, NOBODY)
})

test('doctor finds the files of root, and its command repairs the store', { skip }, async (t) => {
  const { cli, store, user, check } = machine(t)
  await user('create')
  for (const name of ['index.db', 'segments']) fs.chownSync(join(store, name), 0, 0)
  fs.writeFileSync(join(cli.dir, 'secret'), '')
  fs.linkSync(join(cli.dir, 'secret'), join(store, 'planted'))
  const { stderr } = await user('ls')
  t.ok(stderr.includes('dfs doctor'), stderr)
  const { result, fix } = await check('store', user('doctor', '--json'))
  t.is(result, 'failed')
  await must('sh', ['-c', /`sudo (.*)`/.exec(fix!)![1]], { cwd: store })
  t.is((await user('ls')).code, 0)
  t.not((await check('store', user('doctor', '--json'))).result, 'failed')
  t.is(fs.statSync(join(cli.dir, 'secret')).uid, 0)
})

test('after sudo dfs mount, the messages give the way out', { skip }, async (t) => {
  const { cli, drive, env, user, check } = machine(t)
  fs.writeFileSync(join(cli.dir, 'passphrase'), 'a long passphrase', { mode: 0o600 })
  const sudo = { env: { ...env, HOME: cli.dir, SUDO_UID: String(NOBODY), XDG_CURRENT_DESKTOP: 'KDE' } }
  const mounted = await cli.dfs(['--passphrase-file', join(cli.dir, 'passphrase'), 'mount', drive], sudo)
  for (const { stderr } of [mounted, await user('status'), await user('mount', drive), await user('unmount', drive)])
    t.ok(stderr.includes(`sudo umount ${drive}`), stderr)
  t.ok((await check('copies', cli.dfs(['doctor', '--json'], sudo))).text.includes('KDE'))
  await must('umount', [drive])
  t.is(fs.statSync(drive).uid, NOBODY, 'the user can mount on the folder')
})
