/** `dfs doctor` without a daemon. status.test.ts runs it against daemons. */
import test, { type Assert } from 'brittle'
import { once } from 'node:events'
import { chmodSync, existsSync, readdirSync, statSync, writeFileSync } from 'node:fs'
import { createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import type { Check, CheckName } from '../../bin/doctor/checks.js'
import { Drive } from '../../lib/drive.js'
import { prepareJoin } from '../../lib/join/join.js'
import { Bootstrap } from '../../lib/swarm/net/bootstrap.js'
import { makeCli, type Cli } from '../helpers/cli.js'
import { freePort, freePorts } from '../helpers/ports.js'
import { scratchDir } from '../helpers/scratch.js'

/** Also checks what must hold for every run: the exit code, a fix for each problem, and no paths or keys. */
async function doctor(t: Assert, cli: Cli, env: NodeJS.ProcessEnv = {}): Promise<Record<CheckName, Check>> {
  const { code, stdout, stderr } = await cli.dfs(['doctor', '--json'], { env: { NODE_HOST: '127.0.0.1', ...env } })
  const { isOk, checks } = JSON.parse(stdout) as { isOk: boolean; checks: Check[] }
  const hasFailed = checks.some(({ result }) => result === 'failed')
  t.alike([code, isOk, stderr], [hasFailed ? 1 : 0, !hasFailed, ''])
  t.ok(checks.every(({ result, fix }) => (result === 'warning' || result === 'failed') === (fix !== undefined)))
  t.absent(stdout.includes(cli.dir) || stdout.includes('dfs1-'))
  return Object.fromEntries(checks.map((check) => [check.name, check])) as Record<CheckName, Check>
}

async function listening(t: Assert): Promise<number> {
  const server = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => server.close())
  return (server.address() as AddressInfo).port
}

function snapshot(dir: string): string[] {
  return ['.', ...readdirSync(dir, { recursive: true, encoding: 'utf8' })].map((name) => {
    const { size, ctimeMs } = statSync(join(dir, name))
    return `${name} ${size} ${ctimeMs}`
  })
}

test('without a drive it creates none, and finds a taken port and a store that is a file', async (t) => {
  const cli = makeCli(t)
  const { daemon, port, dht } = await doctor(t, cli)
  t.alike([daemon.result, port.result, dht.result], ['skipped', 'ok', 'skipped'])
  t.absent(existsSync(cli.store))
  writeFileSync(cli.store, '')
  const broken = await doctor(t, cli, { NODE_PORT: String(await listening(t)) })
  t.alike([broken.store.result, broken.port.result], ['failed', 'failed'])
})

test('a device that has joined: no passphrase is needed, and the store stays as it is', async (t) => {
  const drive = await Drive.create(scratchDir(t))
  const key = await drive.key('full').finally(() => drive.close())
  const cli = makeCli(t)
  const closed = `127.0.0.1:${await freePort()}`
  await prepareJoin(cli.store, key, { peers: [closed], passphrase: Buffer.from('secret') })
  const before = snapshot(cli.store)
  const { daemon, devices } = await doctor(t, cli)
  t.ok(daemon.text.includes('has not synced yet'))
  t.alike([devices.result, devices.text.includes(`${closed}: nothing is listening`)], ['failed', true])
  t.alike(snapshot(cli.store), before)
  const { stdout } = await cli.dfs(['--store', cli.store, 'doctor'], { env: { NODE_HOST: '127.0.0.1' } })
  t.ok(stdout.includes('dfs --store STORE mount DIR') && !stdout.includes(cli.store), 'advice names the option')
  chmodSync(join(cli.store, 'keys'), 0o644)
  const later = await doctor(t, cli, { DFS_PEERS: `127.0.0.1:${await listening(t)}` })
  t.alike([later.devices.result, later.store.result], ['ok', 'failed'])
})

test('a private DHT that answers, and one that does not', async (t) => {
  const bootstrap = await Bootstrap.start({ host: '127.0.0.1', port: (await freePorts(4))[0] })
  t.teardown(() => bootstrap.close())
  const cli = makeCli(t)
  const resultAt = async (address: string): Promise<string> =>
    (await doctor(t, cli, { DFS_DISCOVERY: 'dht', DFS_BOOTSTRAP: address })).dht.result
  const silent = `127.0.0.1:${await listening(t)}`
  t.alike(await Promise.all([resultAt(bootstrap.address), resultAt(silent)]), ['ok', 'warning'])
})
