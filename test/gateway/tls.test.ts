/** The three servers with built-in TLS. */
import test, { type Assert } from 'brittle'
import { createHash, X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { request } from 'node:https'
import { connect as connectTcp, createServer, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { connect } from '../../lib/client/connect.js'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { serveS3 } from '../../lib/gateway/s3/server.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { CERTIFICATE_FILE } from '../../lib/gateway/tls.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { makeCli } from '../helpers/cli.js'
import { httpNode, tokenOf, type Node, writerOf } from '../helpers/http.js'
import { need } from '../helpers/programs.js'
import { makeCertificate } from '../helpers/proxies.js'
import { must } from '../helpers/run.js'
import { keysFor, presigned } from '../helpers/s3-gateway.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const MARKER = 'plaintext marker'
const portOf = (address: string): number => Number(address.split(':')[1])
const optionsOf = ({ drive, access, faults }: Node) => {
  return {
    host: { drive, status: () => drive.status() },
    access,
    address: '127.0.0.1:0',
    onFault: (_: string, error: unknown) => faults.push(error),
  }
}

/** Forwards connections to a port, and records the traffic in both directions. */
async function relay(t: Assert, port: number): Promise<{ url: string; seen: () => Buffer }> {
  const parts: Buffer[] = []
  const server = createServer((near) => {
    const far = connectTcp(port, '127.0.0.1')
    for (const [from, to] of [
      [near, far],
      [far, near],
    ])
      from
        .on('data', (part: Buffer) => parts.push(part))
        .on('error', () => to.destroy())
        .pipe(to)
  })
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.teardown(() => void server.close(), { force: true })
  return { url: `https://127.0.0.1:${(server.address() as AddressInfo).port}`, seen: () => Buffer.concat(parts) }
}

/** Returns the response status and the fingerprint of the server's certificate. */
function get(address: string, path: string, headers = {}): Promise<{ status: number; fingerprint: string }> {
  return new Promise((resolve, reject) => {
    request(`https://${address}${path}`, { agent: false, rejectUnauthorized: false, headers }, (answer) => {
      const { fingerprint256 } = (answer.socket as import('node:tls').TLSSocket).getPeerCertificate()
      resolve({ status: answer.resume().statusCode!, fingerprint: fingerprint256 })
    })
      .on('error', reject)
      .end()
  })
}

test('a relay sees no plaintext of a download of 40 MiB', async (t) => {
  need('curl')
  const node = await httpNode(t, [], { tls: 'own' })
  const options = { ...optionsOf(node), tls: 'own' as const }
  const [s3, dav] = [await serveS3(options), await serveWebDav(options)]
  t.teardown(() => Promise.all([s3.close(), dav.close()]), { order: 1, force: true })
  const content = Buffer.alloc(40 << 20, MARKER)
  await node.drive.mkdir('/bucket')
  await writeFile(node.drive, '/bucket/film', content)
  await node.drive.sync()
  const { secret } = createToken(node.access, {})
  const token = ['-H', `Authorization: Bearer ${secret}`]
  const argsOf = {
    http: (url: string) => [...token, `${url}/files/bucket/film`],
    s3: (url: string) => [presigned('GET', url, '/bucket/film', keysFor(node.access, {}))],
    dav: (url: string) => [...token, `${url}/bucket/film`],
  }
  const copy = join(scratchDir(t), 'copy')
  const digest = (bytes: Buffer) => createHash('sha256').update(bytes).digest('hex')
  for (const [name, server] of [
    ['http', node.server],
    ['s3', s3],
    ['dav', dav],
  ] as const) {
    const { url, seen } = await relay(t, portOf(server.address))
    await must('curl', ['-sSf', '--cacert', join(node.store, CERTIFICATE_FILE), '-o', copy, ...argsOf[name](url)])
    t.is(digest(readFileSync(copy)), digest(content), name)
    const bytes = seen()
    t.ok(bytes.length > content.length && !bytes.includes(MARKER) && !bytes.includes(secret))
    t.is(server.fingerprint, node.server.fingerprint, 'the servers share the certificate')
  }
  const { url, seen } = await relay(t, portOf(node.server.address))
  const drive = await connect(url, { token: secret, fingerprint: node.server.fingerprint! })
  t.ok((await readFile(drive, '/bucket/film').finally(() => drive.close())).equals(content), 'connect()')
  t.absent(seen().includes(MARKER))
  t.alike(node.faults, [])
})

test('a client accepts only the certificate that it was given', async (t) => {
  const node = await httpNode(t, [], { tls: 'own' })
  const { address, fingerprint } = node.server
  const url = `https://${address}`
  t.is(await codeOf(() => connect(url, { fingerprint: 'ab'.repeat(32) })), 'EACCES')
  t.is(await codeOf(() => connect(url, { fingerprint: 'ab' })), 'USAGE')
  t.is(await codeOf(() => connect(`http://${address}`, { fingerprint: fingerprint! })), 'USAGE')
  await node.drive.mkdir('/there')
  const cli = makeCli(t)
  t.ok((await cli.fails('--node', url, 'ls'))[1].includes('DFS_FINGERPRINT'))
  t.is(
    (await cli.dfs(['--node', url, 'ls'], { env: { DFS_FINGERPRINT: fingerprint, DFS_TOKEN: tokenOf(node.access) } }))
      .stdout,
    'there\n',
  )
  t.is(
    (await get(address, '/files/', { ...writerOf(node.access), connection: 'upgrade', upgrade: 'h2c' })).status,
    200,
    'another upgrade is declined',
  )
  t.is(
    (await node.ask('GET', '/files/', { headers: { connection: 'upgrade', upgrade: 'h2c' } })).status,
    200,
    'the socket has no TLS',
  )

  const silent = connectTcp(portOf(address), '127.0.0.1').on('error', () => {})
  await get(address, '/')
  await node.server.close()
  silent.destroy()
  for (const [allowHosts, isSame] of [
    [[], true],
    [['nas.example'], false],
  ] as const) {
    const again = await serveHttp({ ...optionsOf(node), tls: 'own', allowHosts: [...allowHosts] })
    await again.close()
    t.is(again.fingerprint === fingerprint, isSame, isSame ? 'the certificate is kept' : 'unless it lacks a name')
  }
  t.is(new X509Certificate(readFileSync(join(node.store, CERTIFICATE_FILE))).checkHost('nas.example'), 'nas.example')
})

test('certificate files are read again when they change', async (t) => {
  const dir = scratchDir(t)
  const files = await makeCertificate(dir)
  const node = await httpNode(t, [], { tls: files })
  const shown = async () => (await get(node.server.address, '/')).fingerprint
  const before = await shown()
  writeFileSync(files.cert, '')
  t.alike([await shown(), await shown()], [before, before], 'files that cannot be used change nothing')
  t.is(node.faults.length, 1)
  t.is(await codeOf(() => serveHttp({ ...optionsOf(node), tls: files })), 'USAGE')
  await makeCertificate(dir)
  t.is(await shown(), new X509Certificate(readFileSync(files.cert)).fingerprint256)
  t.is(node.server.fingerprint, await shown())
})

test('running servers replace their own certificate before it expires, and go on sharing it', async (t) => {
  const node = await httpNode(t, [], { tls: 'own' })
  const dav = await serveWebDav({ ...optionsOf(node), tls: 'own' })
  t.teardown(() => dav.close())
  const shown = async () =>
    Promise.all([node.server, dav].map(async ({ address }) => (await get(address, '/')).fingerprint))
  const [before] = await shown()
  const { now } = Date
  t.teardown(() => void (Date.now = now), { force: true })
  Date.now = () => now() + 780 * 86_400_000
  await until('both have renewed it', async () => !(await shown()).includes(before))
  const { fingerprint256 } = new X509Certificate(readFileSync(join(node.access.store, CERTIFICATE_FILE)))
  t.alike([...(await shown()), dav.fingerprint], [fingerprint256, fingerprint256, fingerprint256])
  t.alike(node.faults, [])
})
