/** Other machines get TLS unless the user has declined it. The machines are network namespaces. */
import test, { type Assert } from 'brittle'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { CERTIFICATE_FILE } from '../../lib/gateway/tls.js'
import { tlsOf, type Endpoint } from '../../lib/gateway/transport.js'
import { makeCli } from '../helpers/cli.js'
import { TestDevice } from '../helpers/devices.js'
import { form, httpNode, namesIn, writerOf } from '../helpers/http.js'
import { DFS } from '../helpers/mount.js'
import { Lan } from '../helpers/namespaces.js'
import { need } from '../helpers/programs.js'
import { releasedDfs } from '../helpers/released.js'
import { run, type Ran } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const AS_ROOT = { skip: process.geteuid!() !== 0 }

interface Network {
  /** The address of the machine `nas`, on which `device` runs. */
  host: string
  device: TestDevice
  /** Runs a command on `nas`. Throws if it fails. */
  dfs(args: string, options?: { program?: string; env?: NodeJS.ProcessEnv }): Promise<Ran>
  /** Returns the body, followed by the status and the target of a redirect. */
  curl(from: 'nas' | 'phone', ...args: string[]): Promise<string>
}

async function network(t: Assert): Promise<Network> {
  need('curl')
  const lan = await Lan.make()
  const device = new TestDevice(t, 'nas')
  t.teardown(() => lan.close(), { order: Infinity, force: true })
  const host = await lan.host('nas')
  await lan.host('phone')
  const on = (name: string, command: string[], env = {}): Promise<Ran> => {
    const [program, ...args] = [...lan.prefix(name), ...command]
    const { PATH, TEST_RUN } = process.env
    return run(program, args, {
      cwd: device.scratch,
      env: { PATH, TEST_RUN, HOME: device.scratch, DFS_DISCOVERY: 'none', ...env },
    })
  }
  return {
    host,
    device,
    async dfs(args, { program = DFS, env } = {}) {
      // The other commands only talk to the daemon, and are cheaper outside its namespace.
      const ran = /^(mount|serve|share)\b/.test(args)
        ? await on('nas', [process.execPath, program, '--store', device.store, ...args.split(' ')], env)
        : await device.with(program).dfs(args.split(' '), { env: env ?? {} })
      if (ran.code !== 0) throw new Error(`dfs ${args}: ${ran.stderr}`)
      return ran
    },
    async curl(from, ...args) {
      const trust = args.some((arg) => arg.startsWith('https:'))
        ? ['--cacert', join(device.store, CERTIFICATE_FILE)]
        : []
      const { stdout } = await on(from, ['curl', '-s', ...trust, '-w', ' %{http_code} %{redirect_url}', ...args])
      return stdout.trim()
    },
  }
}

test('a network address has TLS, unless the user declines it or names a proxy', (t) => {
  const files = { cert: '/c', key: '/k' }
  for (const host of ['127.0.0.1', '127.8.0.1', 'localhost', '[::1]', '[::ffff:127.0.0.1]'])
    t.is(tlsOf({ address: `${host}:1` }), undefined, host)
  for (const host of ['0.0.0.0', '[::]', '192.0.2.1', 'nas.local', '127.example'])
    t.is(tlsOf({ address: `${host}:1` }), 'own', host)
  const cases: [Omit<Endpoint, 'address'>, unknown][] = [
    [{ tls: 'off' }, undefined],
    [{ publicUrl: 'https://nas.example' }, undefined],
    [{ publicUrl: 'https://nas.example', tls: 'own' }, 'own'],
    [{ allowHosts: ['nas.example'] }, 'own'],
    [{ tls: files }, files],
  ]
  for (const [settings, expected] of cases) t.is(tlsOf({ ...settings, address: '0.0.0.0:1' }), expected)
})

test('a server with TLS explains itself to plain HTTP, and only a node serves that on loopback', async (t) => {
  const [device, node] = [await httpNode(t, [], { tls: 'own' }), await httpNode(t, [], { tls: 'own', isNode: true })]
  const body = Buffer.alloc(5 << 20, 'large')
  const refused = await device.visit('PUT', '/files/a', { body, headers: writerOf(device.access) })
  t.is(refused.status, 403)
  t.ok(refused.json<{ message: string }>().message.includes('https://'))
  t.alike(await namesIn(device), [])
  const browser = { accept: 'text/html' }
  const { status, headers } = await device.visit('GET', '//s/x?y', { headers: browser })
  t.alike([status, headers.location], [307, `https://${device.server.address}//s/x?y`])
  for (const more of [writerOf(device.access), { host: 'no name' }])
    t.is((await device.visit('GET', '/', { headers: { ...browser, ...more } })).status, 403, 'no redirect')
  const [, message] = await makeCli(t).fails('--node', `http://${device.server.address}`, 'ls')
  t.ok(message.includes('connect with https://'), message)

  t.is((await node.visit('POST', '/upload', form([{ name: 'a', data: body }]))).status, 201)
  t.ok((await node.visit('GET', '/files/a', { headers: writerOf(node.access) })).body.equals(body))
  t.is((await node.visit('GET', '/files/a')).status, 401)
  t.alike([...device.faults, ...node.faults], [])
})

test('a client that sends nothing, or half a plain request, does not hold its connection', async (t) => {
  const { server } = await httpNode(t, [], { tls: 'own', idleMs: 200 })
  const port = Number(server.address.split(':')[1])
  const [silent, slow] = [connect(port, '127.0.0.1'), connect(port, '127.0.0.1')]
  const [silentEnd, slowEnd] = [silent, slow].map(
    (socket) =>
      new Promise((resolve) =>
        socket
          .on('error', () => {})
          .on('close', resolve)
          .resume(),
      ),
  )
  slow.write('GET / HT')
  await silentEnd
  await server.close()
  await slowEnd
  t.is(silent.bytesRead + slow.bytesRead, 0)
})

test('the plain servers of 1.2 come back with TLS, and stay plain once it is declined', AS_ROOT, async (t) => {
  const { host, device, dfs, curl } = await network(t)
  const old = { program: await releasedDfs(t, 'a25054bb') }
  await dfs(`mount ${device.dir}`, old)
  writeFileSync(device.path('diary'), 'private')
  const token = ['-H', `Authorization: Bearer ${(await dfs('token create phone', old)).stdout.trim()}`]
  await dfs('token create backup --s3', old)
  for (const server of ['http on 0.0.0.0:4000', 's3 on 0.0.0.0:4001', `webdav on ${host}:4002`]) await dfs(server, old)
  const link = (await dfs('share /diary', old)).stdout.trim()
  t.is(await curl('phone', link), 'private 200')
  await dfs('stop', old)

  await dfs(`mount ${device.dir}`)
  for (const path of ['4000/files/diary', '4002/diary']) {
    t.is(await curl('phone', ...token, `https://${host}:${path}`), 'private 200')
    t.ok(/this server uses TLS.* 403$/.test(await curl('phone', ...token, `http://${host}:${path}`)))
  }
  t.ok(/<Message>this server uses TLS.* 403$/s.test(await curl('phone', `http://${host}:4001/`)))
  t.ok(/<Code>AccessDenied.* 403$/s.test(await curl('phone', `https://${host}:4001/`)))
  const secure = link.replace('http:', 'https:')
  t.ok((await curl('phone', '-H', 'Accept: text/html', link)).endsWith(` 307 ${secure}`), 'a browser follows the link')
  t.is(await curl('phone', secure), 'private 200')
  t.ok((await dfs('share --list')).stdout.includes(secure))

  t.ok((await dfs('http on 0.0.0.0:4000 --no-tls')).stderr.includes('unencrypted'))
  await dfs('stop')
  await dfs(`mount ${device.dir}`)
  t.is(await curl('phone', link), 'private 200')
  const { stdout } = await dfs('http on 0.0.0.0:4000')
  t.ok(stdout.includes('https://0.0.0.0:4000') && stdout.includes('fingerprint'), stdout)
  await dfs('stop')
})

test("a node's shared port serves other machines only if TLS is declined", AS_ROOT, async (t) => {
  const { host, device, dfs, curl } = await network(t)
  writeFileSync(join(device.scratch, '.env'), 'NODE_ID=nas\nNODE_PORT=4000\nNODE_HOST=0.0.0.0\n')
  const serving = dfs('serve')
  const upload = (from: 'nas' | 'phone', origin: string): Promise<string> =>
    curl(from, '-F', 'file=private;filename=diary', `${origin}/upload`)
  await until('it takes an upload', async () => (await upload('nas', 'http://localhost:4000')).endsWith(' 201'))
  const token = ['-H', `Authorization: Bearer ${(await dfs('token create phone')).stdout.trim()}`]
  const read = (from: 'nas' | 'phone', origin: string): Promise<string> => curl(from, ...token, `${origin}/files/diary`)
  const shared = await dfs('share /diary')
  t.ok(shared.stdout.startsWith('http://localhost:4000/') && shared.stderr.includes('0.0.0.0:4443'))
  t.is(await read('nas', 'http://localhost:4000'), 'private 200')
  for (const args of [
    [...token, `http://${host}:4000/files/diary`],
    [...token, '-H', 'Connection: Upgrade', '-H', 'Upgrade: dfs', `http://${host}:4000/control`],
    [shared.stdout.trim().replace('localhost', host)],
  ])
    t.ok(/DFS_TLS=off.* 403$/.test(await curl('phone', ...args)), args.at(-1))

  await dfs('http on', { env: { DFS_TLS: 'off' } })
  t.is(await read('phone', `http://${host}:4000`), 'private 200')
  t.ok((await upload('phone', `http://${host}:4000`)).endsWith(' 401'))

  await dfs('http on 0.0.0.0:4443')
  t.is(await read('phone', `https://${host}:4443`), 'private 200')
  t.ok((await read('phone', `http://${host}:4443`)).endsWith(' 403'))
  t.ok((await upload('nas', 'http://localhost:4443')).endsWith(' 201'))
  await dfs('stop')
  t.ok((await serving).stderr.includes('refuses HTTP from other machines'))
})

test('a service keeps the choice to decline TLS, and contradicting options are refused', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  const install = ['service', 'install', '--print', '--user']
  const tlsOptions = async (env: NodeJS.ProcessEnv, ...args: string[]): Promise<unknown> => {
    const { code, stdout } = await cli.dfs([...install, ...args], { env })
    return code === 0 ? [...(stdout.match(/--\S*tls\b/g) ?? [])] : code
  }
  t.alike(await tlsOptions({}, '--s3'), [])
  t.alike(await tlsOptions({}, '--s3', '--no-tls'), ['--no-tls'])
  t.alike(await tlsOptions({ DFS_TLS: 'off' }, '--s3'), ['--no-tls'])
  t.alike(await tlsOptions({ DFS_TLS: 'off' }, '--http', '--tls'), ['--tls'])
  t.alike(await tlsOptions({ DFS_TLS: 'off' }), [])
  t.is(await tlsOptions({ DFS_TLS: 'no' }, '--s3'), 2)
  t.is(await tlsOptions({}, '--s3', '--no-tls', '--tls-cert', 'c', '--tls-key', 'k'), 2)
})
