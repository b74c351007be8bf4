/** Without the native addon or /proc, everything but mounting works, and mounting says why it does not. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { cpSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Client } from '../../lib/client/client.js'
import { freePorts } from '../helpers/ports.js'
import { must, REPOSITORY, run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const WITHOUT_PROC = { NODE_OPTIONS: `--import=${new URL('../helpers/bare-system.js', import.meta.url).href}` }
const OTHER_SYSTEM = { ...WITHOUT_PROC, TEST_PLATFORM: 'darwin' }

/** Copies the built program without the addon, and returns the path of its command. */
function installWithoutAddon(dir: string): string {
  const app = join(dir, 'app')
  mkdirSync(app)
  for (const part of ['package.json', 'dist/bin/dfs.js', 'dist/bin/daemon.js', 'dist/bin/program.js', 'dist/packed'])
    cpSync(join(REPOSITORY, part), join(app, part), { recursive: true })
  symlinkSync(join(REPOSITORY, 'node_modules'), join(app, 'node_modules'))
  return join(app, 'dist/bin/dfs.js')
}

function environment(dir: string, system: NodeJS.ProcessEnv): NodeJS.ProcessEnv {
  const { PATH, TEST_RUN } = process.env
  return { PATH, TEST_RUN, HOME: dir, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', ...system }
}

test('mounting names what is missing, points to WebDAV, and creates nothing', async (t) => {
  const dir = scratchDir(t)
  const dfs = installWithoutAddon(dir)
  for (const [system, reason] of [
    [{}, /requires the native addon.*npm run build:addon/],
    [WITHOUT_PROC, /requires \/proc/],
    [OTHER_SYSTEM, /requires Linux/],
  ] as const) {
    const env = environment(dir, system)
    const { code, stderr } = await run(process.execPath, [dfs, 'mount', 'drive'], { cwd: dir, env })
    t.is(code, 1)
    t.ok(reason.test(stderr) && /^dfs: .*dfs webdav on.*\n$/.test(stderr), stderr)
    t.absent(existsSync(join(dir, '.local')) || existsSync(join(dir, 'drive')))
  }
})

async function serve(t: Assert, command: string[], store: string, env: NodeJS.ProcessEnv): Promise<Client> {
  const child = spawn(process.execPath, [...command, '--store', store], { env, stdio: 'ignore' })
  const ended = once(child, 'exit')
  t.teardown(() => (child.kill('SIGTERM'), ended), { force: true })
  const client = await until('the daemon', () => Client.connect(store))
  t.teardown(() => client.close(), { force: true, order: -1 })
  return client
}

test('commands, the daemon, a second device, HTTP and WebDAV work', async (t) => {
  const dir = scratchDir(t)
  const dfs = installWithoutAddon(dir)
  const env = environment(dir, OTHER_SYSTEM)
  const [a, b] = [join(dir, 'a'), join(dir, 'b')]
  const on = (store: string, ...args: string[]): Promise<string> =>
    must(process.execPath, [dfs, '--store', store, ...args], { cwd: dir, env })
  const [peer, http, webdav] = (await freePorts(3)).map((port) => `127.0.0.1:${port}`)
  const content = randomBytes(3_000_000)
  writeFileSync(join(dir, 'photo'), content)

  await on(a, 'create')
  await on(a, 'put', 'photo', '/')
  await serve(t, [dfs, 'serve', '--port', peer.split(':')[1], '--http', http, '--webdav', webdav], a, env)
  const [token] = /dfst_[\w-]+/.exec(await on(a, 'token', 'create', 'test', '--write'))!
  const headers = { authorization: `Bearer ${token}` }

  for (const url of [`http://${http}/files/photo`, `http://${webdav}/photo`]) {
    const anonymous = await until(url, () => fetch(url))
    t.is(anonymous.status, 401, 'a token is required')
    t.ok(content.equals(Buffer.from(await (await fetch(url, { headers })).arrayBuffer())), url)
  }
  t.is((await fetch(`http://${webdav}/copy`, { method: 'PUT', headers, body: content })).status, 201)

  await on(b, 'join', (await on(a, 'key')).trim(), '--peer', peer)
  const second = await serve(t, [dfs, 'serve'], b, env)
  await until('the copy on the second device', async () => (await second.stat('/copy')).size === content.length)
  await on(b, 'get', '/copy', 'got')
  t.ok(content.equals(readFileSync(join(dir, 'got'))))
  await on(a, 'fsck', '--data')
  await t.exception(second.mount({ dir, driver: 'kernel', options: [] }), /requires Linux/)
})
