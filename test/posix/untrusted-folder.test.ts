/** Other members can put any file into a drive. A command that runs there takes no settings or programs from it. */
import test from 'brittle'
import { mkdirSync, promises as fs, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { deliver } from '../../lib/alerts/channels.js'
import { supervised } from '../../lib/client/supervisor.js'
import { loadConfig } from '../../lib/config.js'
import { awsCredentials } from '../../lib/store/backends/aws-credentials.js'
import { DFS, makeCli } from '../helpers/cli.js'
import { need } from '../helpers/programs.js'
import { must, run } from '../helpers/run.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

const IS_ROOT = process.geteuid!() === 0

test('files in a drive configure neither dfs nor the programs that it starts', async (t) => {
  const cli = makeCli(t)
  const [mount, outside, ran] = ['drive', 'outside', 'ran'].map((name) => join(cli.dir, name))
  const cwd = join(mount, 'project')
  await cli.ok('create')
  await cli.serve()
  await cli.dfs(['mount', mount])
  await fs.mkdir(cwd)
  mkdirSync(outside)
  const isIgnored = (folder: string): boolean => {
    const { storeFrom, notices } = loadConfig({ env: { HOME: cli.dir }, cwd: folder })
    return storeFrom === 'default' && /\.env: ignored because it is in a drive/.test(notices.join())
  }

  t.alike(loadConfig({ env: {}, cwd }).notices, [], 'there is no notice without a file')
  await fs.writeFile(join(cwd, '.env'), 'DFS_STORE=.cache\nNODE_PORT=invalid\n')
  const listed = await cli.dfs(['ls', '/'], { cwd })
  t.alike([listed.code, listed.stdout], [0, 'project\n'])
  t.ok(/^dfs: .*\.env: ignored[^\n]*\n$/.test(listed.stderr), listed.stderr)
  symlinkSync(cwd, join(cli.dir, 'link'))
  t.ok(isIgnored(join(cli.dir, 'link')), 'through a link to the folder')
  symlinkSync(join(cwd, '.env'), join(outside, '.env'))
  t.ok(isIgnored(outside), 'through a link to the file')
  writeFileSync(join(cli.dir, 'other.env'), 'DFS_STORE=.cache\n')
  await fs.symlink(join(cli.dir, 'other.env'), join(mount, '.env'))
  t.ok(isIgnored(mount), 'a link that leads out of the drive')
  if (IS_ROOT) {
    await must('mount', ['--bind', cwd, outside])
    const folder = await fs.open(outside)
    try {
      t.ok(isIgnored(outside), 'through a bind mount')
    } finally {
      await must('umount', ['--lazy', outside])
    }
    t.ok(isIgnored(`/proc/self/fd/${folder.fd}`), 'on a mount that has been detached')
    await folder.close()
  }

  const refusals: [string[], NodeJS.ProcessEnv][] = [
    [['create'], { DFS_STORE: '.cache' }],
    [['doctor'], { DFS_STORE: join(cli.dir, 'link/.cache') }],
    [['service', 'install'], { DFS_STORE: '', XDG_DATA_HOME: cwd }],
    [['status'], { DFS_KEY_FILE: 'drive.key' }],
    [['status'], { DFS_PASSPHRASE_FILE: 'passphrase' }],
    [['cluster', 'up', '--dir', 'cluster'], {}],
  ]
  for (const [args, env] of refusals) {
    const { code, stderr } = await cli.dfs(['--quiet', ...args], { cwd, env })
    t.ok(code === 2 && /in(to)? a drive/.test(stderr), stderr)
  }
  t.is(await codeOf(() => awsCredentials({ AWS_CONFIG_FILE: `${'../'.repeat(32)}${cwd}/config` })), 'USAGE')

  const store = join(cwd, '.cache')
  t.ok(/no drive/.test((await cli.dfs(['--store', '.cache', 'ls'], { cwd })).stderr), '--store may name it')
  await fs.mkdir(store, { recursive: true })
  await fs.writeFile(join(store, 'alerts.json'), JSON.stringify({ command: ['touch', ran] }))
  const alert = { state: 'begun', code: 'test', level: 'warning', title: '', text: '', atMs: 0 } as const
  t.ok(/store is in a drive/.test(String(await deliver(alert, 'command', { store, device: '' }))))

  // Each program that runs leaves its name and its folder.
  const note = (name: string): string => `echo "${name} $(pwd -P)" >>${ran}`
  for (const name of ['fusermount3', 'chattr', 'gsettings', 'systemctl', 'sleep', 'planted'])
    await fs.writeFile(join(cwd, name), `#!/bin/sh\n${note(name)}\n`, { mode: 0o755 })
  const preload = join(cli.dir, 'preload.cjs')
  const script = `require('fs').appendFileSync('${ran}', 'daemon ' + process.cwd() + ' ' + process.env.PATH + '\\n')`
  writeFileSync(preload, `if (process.argv[1]?.endsWith('daemon.js')) ${script}`)
  const env = {
    DFS_STORE: join(cli.dir, 'second'),
    PATH: ':.:../project:/usr/bin:/bin:',
    NODE_OPTIONS: `--require ${preload}`,
    DFS_PASSPHRASE_COMMAND: `planted; ${note('passphrase')}; echo secret`,
  }
  const mounted = await cli.dfs(['mount', join(cli.dir, 'second-drive')], { cwd, env })
  await cli.dfs(['stop'], { cwd, env })
  t.is(mounted.code, 0, mounted.stderr)
  t.is(readFileSync(ran, 'utf8'), 'passphrase /\ndaemon / /usr/bin:/bin\n')
})

test('options that bash takes from the environment do not reveal the order of the daemon', async (t) => {
  const store = scratchDir(t)
  symlinkSync('/bin/bash', join(store, 'sh'))
  const { command, env } = supervised(store, ['env'])
  const { code, stdout, stderr } = await run(join(store, 'sh'), command.slice(1), {
    env: { PATH: process.env.PATH, SHELLOPTS: 'xtrace:allexport:verbose', ...env },
    input: 'passphrase\n',
  })
  t.is(code, 0)
  t.ok(stdout.includes('DFS_SUPERVISED_BY'))
  t.absent(`${stdout}${stderr}`.includes('passphrase'))
})

test('a key that is redirected into a file is private, or a warning says that it is not', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  const save = (path: string, ...args: string[]) =>
    run('sh', ['-c', 'umask 022; exec "$@" >"$0"', path, process.execPath, DFS, '--store', cli.store, 'key', ...args])
  for (const args of [[], ['--print']]) {
    const path = join(cli.dir, `key${args.join()}`)
    t.is((await save(path, ...args)).stderr, '')
    t.is(statSync(path).mode & 0o777, 0o600)
  }
  need('bindfs', 'fusermount3')
  const [disk, usb] = [scratchDir(t), scratchDir(t)]
  await must('bindfs', ['--no-allow-other', '--chmod-ignore', disk, usb])
  const { code, stderr } = await save(join(usb, 'key')).finally(() => must('fusermount3', ['-uz', usb]))
  t.ok(code === 0 && /other users may be able to read/.test(stderr), stderr)
  t.is(readFileSync(join(disk, 'key'), 'utf8'), await cli.ok('key'))
})
