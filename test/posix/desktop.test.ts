/** dfs among the other things on a user's machine: further drives, a keyring, and a desktop search. */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { existsSync, promises as fs } from 'node:fs'
import { join } from 'node:path'
import { checkIndexers } from '../../bin/doctor/indexers.js'
import type { DriveStatus } from '../../lib/api.js'
import { makeCli } from '../helpers/cli.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { scratchDir } from '../helpers/scratch.js'
import { randomBytes } from 'node:crypto'
import { StateFile } from '../../lib/client/daemon-state.js'
import { until } from '../helpers/until.js'
import { must, run } from '../helpers/run.js'

test('a path on another mount selects that drive, unless a store was chosen', async (t) => {
  const [cli, work] = [makeCli(t), new TestDevice(t, 'work')]
  const byDefault = (args: string[], cwd = cli.dir) => cli.dfs(args, { cwd, env: { DFS_STORE: '' } })
  await byDefault(['create'])
  await work.mount()
  await fs.writeFile(work.path('plan'), 'the plan')
  t.is((await byDefault(['cat', work.path('plan')])).stdout, 'the plan')
  t.is((await byDefault(['cat', 'plan'], work.dir)).stdout, 'the plan')
  t.ok((await byDefault(['status'])).stdout.includes(work.dir))
  t.not((await byDefault(['mv', work.path('plan'), '/moved'])).code, 0, 'mixed paths are ambiguous')
  await cli.ok('create')
  t.not((await cli.dfs(['rm', work.path('plan')])).code, 0)
  t.alike(await fs.readdir(work.dir), ['plan'])
})

test('the passphrase comes from a command, but never from one in .env', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.ok('--passphrase-command', 'printf "open sesame\\nuser: anna\\n"', 'create')
  for (const command of ['echo wrong', 'echo open sesame; false'])
    t.is((await a.dfs(['--passphrase-command', command, 'ls'])).code, 6)
  await fs.writeFile(join(a.scratch, '.env'), 'DFS_PASSPHRASE_COMMAND="touch ran; echo open sesame"\n')
  t.is((await a.dfs(['ls'])).code, 6)
  t.absent(existsSync(join(a.scratch, 'ran')))
  a.env.DFS_PASSPHRASE_COMMAND = 'printf "open sesame"'
  await a.mount()
  t.alike(await fs.readdir(a.dir), [])
})

test('the doctor warns of a running indexer only if it would download files', async (t) => {
  const dir = scratchDir(t)
  process.env.RECOLL_CONFDIR = dir
  await fs.symlink('/bin/sleep', join(dir, 'recollindex'))
  const indexer = spawn(join(dir, 'recollindex'), ['60'])
  t.teardown(() => indexer.kill(), { force: true })
  const warns = async (limitBytes: number | null, config: string) => {
    await fs.writeFile(join(dir, 'recoll.conf'), config)
    const status = { cache: { limitBytes }, mountpoints: [{ dir: '/data/my drive' }] } as DriveStatus
    return JSON.stringify(await checkIndexers(status)).includes('skippedPaths')
  }
  t.ok(await warns(1 << 30, 'topdirs = /data'))
  t.absent(await warns(null, 'topdirs = /data'))
  t.absent(await warns(1 << 30, 'topdirs = /other'))
  t.absent(await warns(1 << 30, 'topdirs = /data\nskippedPaths = /tmp "/data/my drive"'))
})

test('a cache refuses previews, fails promptly once it is alone, and tells of its dead daemon', async (t) => {
  const [a, b] = [new TestDevice(t, 'anna'), new TestDevice(t, 'bert')]
  await a.mount()
  for (const name of ['seen', 'unseen'])
    await fs.mkdir(a.path(name)).then(() => fs.writeFile(a.path(`${name}/photo`), randomBytes(1 << 20)))
  await fs.writeFile(a.path('seen/other'), randomBytes(1 << 20))
  await a.ok('sync')
  await joinDrive(a, b)
  await b.mount('--cache', '64M', '-o', 'timeout=5')
  const thumbnailer = join(b.scratch, 'a-thumbnailer')
  await fs.copyFile('/usr/bin/cksum', thumbnailer)
  t.ok((await run(thumbnailer, [b.path('seen/photo')])).stderr.includes('Permission denied'))
  const nemo = join(b.scratch, 'nemo')
  await fs.copyFile('/bin/sh', nemo)
  const fallback = await run(nemo, [
    '-c',
    '"$0" "$1"; true < "$1" || echo refused; true < "$2" && echo other; (true < "$1") && echo copy',
    thumbnailer,
    b.path('seen/photo'),
    b.path('seen/other'),
  ])
  t.is(
    fallback.stdout,
    'refused\nother\ncopy\n',
    'Nemo cannot read the file in place of its thumbnailer, and nothing else is refused',
  )
  await until('another program can read it', () => fs.readFile(b.path('seen/photo')))
  await until('the thumbnailer can read it too', () => must(thumbnailer, [b.path('seen/photo')]))
  await b.ok('token', 'create', '--folder', b.path('seen'))
  t.ok(/ \/seen /.test(await b.ok('token', 'list')))
  process.kill((await a.status()).pid, 'SIGSTOP')
  await a.ok('stop')
  // With the full wait, these reads would outlast the test's limit.
  for (let i = 0; i < 100; i++)
    await fs.readFile(b.path('unseen/photo')).then(
      () => t.fail('it was downloaded'),
      () => {},
    )
  const { pid, keeper } = new StateFile(b.store).read()!
  for (const one of [keeper as number, pid]) process.kill(one, 'SIGKILL')
  await until('the status tells', async () => (await b.status()).verdict!.title === 'Daemon died')
  await b.mount()
  t.ok((await b.status()).warnings!.join().includes('interrupted'))
})

test('a passphrase file of several lines gets a warning, and also opens by its first line', async (t) => {
  const a = new TestDevice(t, 'anna')
  await fs.writeFile(join(a.scratch, 'secret'), 'open sesame\nuser: anna\n')
  await a.ok('--passphrase-command', 'cat secret', 'create')
  const { code, stderr } = await a.dfs(['--passphrase-file', 'secret', 'passphrase', '--new-passphrase-file', 'secret'])
  t.alike([code, stderr.includes('several lines')], [0, true])
})
