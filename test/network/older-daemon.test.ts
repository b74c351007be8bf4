/** dfs is upgraded while a daemon of release 1.2 runs, or while programs still have the library of that release. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type * as Library from '../../lib/client/index.js'
import { connect } from '../../lib/client/index.js'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { DFS, dfs, isMounted } from '../helpers/mount.js'
import { releasedDevice, releasedDfs } from '../helpers/released.js'
import { codeOf } from '../helpers/scratch.js'
import { settled } from '../helpers/settled.js'
import { until } from '../helpers/until.js'

const RELEASE = 'a25054bb'

test('commands and the library refuse a daemon of 1.2, and work once it has been restarted', async (t) => {
  const old = await releasedDevice(t, 'old', RELEASE)
  const upgraded = old.with(DFS)
  await old.mount()
  writeFileSync(old.path('file'), 'kept')
  const { pid } = await old.status()
  const node = /http:\/\/[^\s/]+/.exec(await old.ok('http', 'on', '127.0.0.1:0'))![0]
  const token = (await old.ok('token', 'create', 'phone')).trim()

  const refusal = `dfs: the daemon (process ${pid}) runs an older version of dfs; restart it with dfs `
  const commands = [
    ['ls'],
    ['status'],
    ['rm', '/file'],
    ['token', 'revoke', 'phone'],
    ['share', '/file'],
    ['mount', old.dir],
    ['unmount', old.dir],
    ['discard', '--force', '--yes'],
  ]
  for (const args of commands) {
    const { code, stderr } = await upgraded.dfs(args)
    t.ok(code === 1 && stderr.startsWith(refusal) && stderr.split('\n').length === 2, `${args[0]}: ${stderr}`)
  }
  const byPath = await dfs(['cat', old.path('file')], { cwd: old.scratch })
  t.ok(byPath.stderr.startsWith(refusal), `a path on its mount selects the drive: ${byPath.stderr}`)
  t.is(
    (await dfs(['--node', node, 'ls'], { env: { DFS_TOKEN: token } })).stderr,
    `dfs: the device at ${node} runs an older version of dfs; upgrade dfs there, and restart its daemon\n`,
  )
  t.ok(/Daemon +The daemon runs an older version of dfs/.test((await upgraded.dfs(['doctor'])).stdout))
  t.is(await codeOf(() => connect(old.store)), 'DAEMON_UNREACHABLE')

  t.is(await upgraded.ok('stop'), 'Stopped.\n')
  await upgraded.mount()
  t.is(await upgraded.ok('cat', '/file'), 'kept')
})

test('dfs stop lets a daemon of 1.2 hand over what only it has', async (t) => {
  const old = await releasedDevice(t, 'old', RELEASE)
  const other = new TestDevice(t, 'other', {}, old.program)
  await old.mount()
  await joinDrive(old, other)
  await other.mount()
  await settled([old, other])

  const { pid } = await other.status()
  const data = randomBytes(1 << 20)
  process.kill(pid, 'SIGSTOP')
  writeFileSync(old.path('last'), data)
  const stopping = old.with(DFS).ok('stop')
  await until('the daemon has unmounted the drive, and waits', () => !isMounted(old.dir))
  process.kill(pid, 'SIGCONT')
  t.is(await stopping, 'Stopped.\n')
  t.ok(readFileSync(other.path('last')).equals(data))

  writeFileSync(other.path('alone'), data)
  const said = await other.with(DFS).ok('stop')
  t.ok(/^Only this device has .*\/alone/m.test(said), said)
})

test('the library and the commands of 1.2 work with a daemon of this version', async (t) => {
  const device = new TestDevice(t, 'new')
  await device.mount()
  const program = await releasedDfs(t, RELEASE)
  const library = (await import(pathToFileURL(join(program, '../../lib/client/index.js')).href)) as typeof Library
  const drive = await library.connect(device.store)
  t.teardown(() => drive.close(), { force: true })

  const events = drive.fs.watch('/')[Symbol.asyncIterator]()
  const event = events.next()
  await drive.fs.writeFile('/a', 'from 1.2')
  t.alike((await event).value, { eventType: 'rename', filename: 'a' })
  await events.return!()
  await drive.rename('/a', '/b', { noReplace: true })
  t.is(readFileSync(device.path('b'), 'utf8'), 'from 1.2')
  t.ok((await drive.stat('/a').catch((error: unknown) => library.isDfsError(error, 'ENOENT'))) === true)
  t.is((await drive.status()).files, 1)

  const older = device.with(program)
  t.is(await older.ok('cat', '/b'), 'from 1.2')
  t.ok((await older.ok('status')).includes('different version of dfs'))
  await older.ok('stop')
  t.absent(isMounted(device.dir))
})
