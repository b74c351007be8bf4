/** The daemon never waits for its own mount. If it does anyway, it is replaced. */
import test from 'brittle'
import { promises as fs, mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { TestDevice } from '../helpers/devices.js'
import { FaultyDevice, restarted } from '../helpers/faulty.js'
import { longTest } from '../helpers/long-test.js'
import { run, sleep } from '../helpers/run.js'
import { triedOf } from '../helpers/steps.js'

test('the environment and the files that users name may lead into the drive', async (t) => {
  const a = new TestDevice(t, 'anna')
  const link = join(a.scratch, 'link')
  symlinkSync(a.dir, link)
  const env = {
    PATH: `${link}/bin:${process.env.PATH}`,
    LD_LIBRARY_PATH: `${a.dir}/lib`,
    NODE_PATH: link,
    TMPDIR: link,
  }
  t.is((await a.dfs(['mount', a.dir], { env: { ...env, HOME: a.dir, OPENSSL_CONF: `${link}/ssl` } })).code, 0)
  const { pid } = await a.status()
  const variables = (await fs.readFile(`/proc/${pid}/environ`, 'utf8')).split('\0')
  t.alike(
    variables.filter((one) => Object.keys(env).includes(one.split('=')[0])),
    [`PATH=${process.env.PATH}`],
  )

  // These load further packages.
  for (const server of ['http', 's3', 'webdav']) await a.ok(server, 'on', '127.0.0.1:0')
  await a.ok('http', 'off')
  for (const name of ['cert', 'key']) await fs.writeFile(a.path(name), '')
  const tls = await a.dfs(['http', 'on', '127.0.0.1:0', '--tls-cert', `${link}/cert`, '--tls-key', `${link}/key`])
  t.ok(tls.stderr.includes('its own daemon cannot read it'), tls.stderr)

  const [tools, ran] = [join(a.scratch, 'tools'), join(a.scratch, 'ran')]
  mkdirSync(tools)
  await fs.writeFile(join(tools, 'alert'), `#!/bin/sh\ntouch ${ran}\n`, { mode: 0o755 })
  await a.ok('alerts', 'command', join(tools, 'alert'))
  await run('sh', ['-ec', 'mv "$1" "$2"; ln -s "$2/tools" "$1"', 'sh', tools, a.dir])
  const alert = await a.dfs(['alerts', 'test'])
  t.ok(/is in a drive/.test(alert.stdout + alert.stderr), alert.stdout + alert.stderr)
  await t.exception(fs.stat(ran), /ENOENT/)

  const backups = join(a.scratch, 'backups')
  mkdirSync(backups)
  await a.ok('backup', 'add', 'disk', join(backups, 'dfs'))
  await a.dfs(['backup', 'run'])
  await run('sh', ['-ec', 'mv "$1" "$2"; ln -s "$2/backups" "$1"', 'sh', backups, a.dir])
  t.ok((await a.dfs(['backup', 'run'])).stderr.includes('inside the drive itself'))
  t.is((await a.status()).pid, pid)

  await fs.rename(join(a.store, 'daemon.log'), join(a.scratch, 'log'))
  symlinkSync(a.path('log'), join(a.store, 'daemon.log'))
  process.kill(pid, 'SIGKILL')
  await restarted(a, pid)
})

test('a running daemon does not mount over its libraries, and its programs skip a later mount', async (t) => {
  const a = new TestDevice(t, 'anna')
  const libraries = join(a.scratch, 'libraries')
  mkdirSync(libraries)
  const env = { LD_LIBRARY_PATH: `${libraries}/lib`, PATH: `${a.dir}/bin:${libraries}:${process.env.PATH}` }
  const first = join(a.scratch, 'first')
  mkdirSync(first)
  t.is((await a.dfs(['mount', first], { env })).code, 0)
  t.ok((await a.dfs(['mount', libraries])).stderr.includes('LD_LIBRARY_PATH'))
  await a.ok('mount', a.dir)
  await fs.mkdir(a.path('bin'))
  await fs.writeFile(a.path('bin/notify-send'), `#!/bin/sh\ntouch ${a.scratch}/ran\n`, { mode: 0o755 })
  symlinkSync(a.path('bin/notify-send'), join(libraries, 'notify-send'))
  await a.dfs(['alerts', 'desktop', 'on'])
  await a.dfs(['alerts', 'test'])
  await t.exception(fs.stat(join(a.scratch, 'ran')), /ENOENT/)
  await a.ok('stop')
})

for (const how of triedOf(['search on its mount', 'call on its mount'])) {
  test(`a daemon that is frozen in a ${how} is replaced`, async (t) => {
    const a = new FaultyDevice(t, 'anna', { DFS_FREEZE_SECONDS: '2' })
    await a.mount()
    const pid = await a.failNow(how)
    await sleep(500)
    await t.execution(fs.mkdir(a.path('waiting')), 'a program that waits is served by the next daemon')
    t.is((await restarted(a, pid)).faults!.recent[0].cause, 'freeze')
  })
}

longTest('a daemon is not ended while it waits for a disk that is mounted with FUSE', async (t) => {
  const [a, disk] = [new FaultyDevice(t, 'anna', { DFS_FREEZE_SECONDS: '2' }), new TestDevice(t, 'disk')]
  await disk.mount()
  Object.assign(a, { store: disk.path('store') })
  await a.mount()
  const [{ pid }, { pid: diskPid }] = [await a.status(), await disk.status()]
  a.inject('signal', 'call on its store')
  process.kill(diskPid, 'SIGSTOP')
  process.kill(pid, 'SIGUSR2')
  await sleep(8000)
  process.kill(diskPid, 'SIGCONT')
  t.is((await a.status()).pid, pid)
  await a.ok('stop')
})
