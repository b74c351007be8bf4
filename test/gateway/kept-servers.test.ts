/** Which servers a new daemon starts. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { KeptServers } from '../../bin/kept-servers.js'
import type { DriveStatus } from '../../lib/api.js'
import { SERVERS, type HttpRequest } from '../../lib/client/http-request.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { createToken, type TokenOptions } from '../../lib/gateway/tokens.js'
import { TestDevice } from '../helpers/devices.js'
import { freePorts } from '../helpers/ports.js'
import { scratchDir } from '../helpers/scratch.js'

const ALL: HttpRequest[] = SERVERS.map((kind) => ({ kind, address: '127.0.0.1:1' }))

function keptServers(t: Assert, ordered: HttpRequest[] = []): { access: AccessFile; kept: KeptServers } {
  const access = new AccessFile(scratchDir(t), randomBytes(32))
  access.update((records) => (records.http = { address: '127.0.0.1:1', isOn: true }))
  return { access, kept: new KeptServers(access, ordered, (what) => t.fail(what)) }
}

test('a server comes back only if somebody can log in to it', (t) => {
  const cases: [TokenOptions, string[]][] = [
    [{}, ['http', 'webdav']],
    [{ kind: 's3' }, ['s3']],
    [{ kind: 'session' }, ['http']],
    [{ kind: 'session', isLocal: true }, ['http']],
    [{ kind: 'login' }, []],
    [{ expiresMs: 1 }, []],
  ]
  for (const [token, expected] of cases) {
    const { access, kept } = keptServers(t)
    createToken(access, token)
    t.alike(kept.needed(), [], 'no command has turned it on')
    for (const request of ALL) kept.turnedOn(request)
    t.alike(
      kept.needed().map(({ kind }) => kind),
      expected,
    )
  }
})

test('a server of the options that was turned off stays off until the user asks for it again', (t) => {
  const { kept } = keptServers(t, ALL)
  kept.turnedOff('http')
  kept.turnedOff('s3')
  t.alike(kept.ordered(true), ALL.slice(2))
  kept.turnedOn(ALL[1])
  t.alike(kept.ordered(true), ALL.slice(1))
  t.alike(kept.ordered(false), ALL)
  t.alike(kept.ordered(true), ALL)
})

test('a server that was turned off is not opened to the network again by a local one', (t) => {
  for (const outer of [{ address: '0.0.0.0:1' }, { ...ALL[0], publicUrl: 'https://drive.example' }]) {
    const { kept } = keptServers(t, [outer])
    kept.turnedOff('http')
    kept.turnedOn(ALL[0])
    t.alike(kept.ordered(true), [])
  }
})

test('servers return with their settings after the daemon has stopped, except one that was turned off', async (t) => {
  const device = new TestDevice(t, 'desk')
  const servers = async (): Promise<DriveStatus['servers']> => (await device.status()).servers
  const [http, s3, webdav] = (await freePorts(3)).map(String)
  await device.mount()
  await device.ok('http', 'on', http, '--tls')
  await device.ok('s3', 'on', s3)
  await device.ok('webdav', 'on', webdav, '--public-url', 'https://dav.example')
  await device.ok('token', 'create', 'phone')
  await device.ok('token', 'create', 'backup', '--s3')
  await device.ok('s3', 'off')
  const before = await servers()
  t.alike(Object.keys(before!), ['http', 'webdav'])
  await device.ok('stop')
  await device.mount()
  t.alike(await servers(), before)
})
