/** Remote access to a drive: the whole API through /control, and the permissions of each kind of token. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { DriveApi, Path } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { connect } from '../../lib/client/connect.js'
import { readFile, writeFile } from '../../lib/client/whole-file.js'
import { isDfsError } from '../../lib/errors.js'
import { createToken, revokeToken, type TokenOptions } from '../../lib/gateway/tokens.js'
import { ask, httpNode, type Node, writerOf } from '../helpers/http.js'
import { codeOf } from '../helpers/scratch.js'

/** Connects with a token or, without `options`, as a program of the same user. */
async function reach(
  t: { teardown(close: () => Promise<void>): void },
  { server, access }: Node,
  options: TokenOptions = { mayWrite: true },
): Promise<Client> {
  const drive = await connect(`http://${server.address}`, { token: createToken(access, options).secret })
  t.teardown(() => drive.close())
  return drive as Client
}

async function names(drive: DriveApi, path: Path): Promise<string[]> {
  const all: string[] = []
  for await (const { name } of drive.opendir(path)) all.push(name.toString())
  return all.sort()
}

test('connect() takes the address of a node, and gives the whole drive', async (t) => {
  const node = await httpNode(t)
  const drive = await reach(t, node, { mayWrite: true })
  const content = randomBytes(3 << 20)
  await drive.mkdir('/a/b', { recursive: true })
  await writeFile(drive, '/a/b/large', content)
  await drive.symlink('b/large', '/a/link')
  await drive.rename('/a/b/large', '/a/b/moved')
  t.ok((await readFile(node.drive, '/a/b/moved')).equals(content), 'written there')
  t.ok((await readFile(drive, '/a/b/moved')).equals(content), 'and read from there')
  t.alike(await names(drive, '/a'), ['b', 'link'])
  t.is((await drive.readlink('/a/link')).toString(), 'b/large')
  t.is((await drive.status()).drive, (await node.drive.status()).drive)
  t.is((await drive.fsck({})).problems.length, 0)
  t.is(await codeOf(() => drive.stat('/none')), 'ENOENT')
  const name = Buffer.from([0x2f, 0xff, 0xfe])
  await writeFile(drive, name, 'bytes')
  t.is((await readFile(node.drive, name)).toString(), 'bytes', 'a name that is not UTF-8')
  t.alike(node.faults, [])
})

test('what a client had open goes with its connection, and the connection with the server', async (t) => {
  const node = await httpNode(t)
  const drive = await reach(t, node, { mayWrite: true })
  const temporary = await drive.temporary('/copy')
  await writeFile(drive, temporary, 'half')
  t.is((await names(node.drive, '/')).length, 1)
  await drive.close()
  for (let i = 0; i < 200 && (await names(node.drive, '/')).length > 0; i++)
    await new Promise((resolve) => setTimeout(resolve, 10))
  t.alike(await names(node.drive, '/'), [], 'what it was building is gone')
  const other = await reach(t, node)
  await node.server.close()
  await other.closed
  t.is(await codeOf(() => other.stat('/')), 'DAEMON_UNREACHABLE')
  t.is(await codeOf(() => connect(`http://${node.server.address}`)), 'DAEMON_UNREACHABLE', 'nobody listens')
})

test('the daemon itself and the key of the drive are not for others, whatever the token', async (t) => {
  const node = await httpNode(t)
  for (const drive of [await reach(t, node, { mayWrite: true }), await reach(t, node)]) {
    const calls: Record<string, () => Promise<unknown>> = {
      key: () => drive.key('full'),
      storageKey: () => drive.key('storage'),
      mount: () => drive.mount({ dir: '/nowhere', driver: 'kernel', options: [] }),
      unmount: () => drive.unmount('/nowhere'),
      unmounted: () => drive.unmounted('/nowhere'),
      http: () => drive.http({ address: null }),
      stop: () => drive.stop(),
    }
    for (const [name, call] of Object.entries(calls)) t.is(await codeOf(call), 'EACCES', name)
  }
})

/** Every call that modifies something. */
const CHANGES: Record<string, (drive: DriveApi, dir: string) => Promise<unknown>> = {
  'open w': (d, dir) => d.open(`${dir}/a`, 'w'),
  'open r+': (d, dir) => d.open(`${dir}/a`, 'r+'),
  'open a': (d, dir) => d.open(`${dir}/a`, 'a'),
  'open wx': (d, dir) => d.open(`${dir}/n`, 'wx'),
  mkdir: (d, dir) => d.mkdir(`${dir}/n`),
  rm: (d, dir) => d.rm(`${dir}/a`),
  rename: (d, dir) => d.rename(`${dir}/a`, `${dir}/n`),
  link: (d, dir) => d.link(`${dir}/a`, `${dir}/n`),
  symlink: (d, dir) => d.symlink('a', `${dir}/n`),
  chmod: (d, dir) => d.chmod(`${dir}/a`, 0o600),
  chown: (d, dir) => d.chown(`${dir}/a`, 1, 1),
  utimes: (d, dir) => d.utimes(`${dir}/a`, 1, 1),
  setXattr: (d, dir) => d.setXattr(`${dir}/a`, Buffer.from('user.x'), Buffer.from('1')),
  temporary: (d, dir) => d.temporary(`${dir}/n`),
  restore: (d, dir) => d.restore(`${dir}/a`, { atMs: 1 }),
  undelete: (d, dir) => d.undelete(`${dir}/a`),
  resolveConflict: (d, dir) => d.resolveConflict(`${dir}/a`, 'mine'),
  pin: (d, dir) => d.pin(`${dir}/a`),
  unpin: (d, dir) => d.unpin(`${dir}/a`),
  evict: (d, dir) => d.evict(`${dir}/a`),
}
/** The calls that affect the whole drive. */
const CARE: Record<string, (drive: DriveApi) => Promise<unknown>> = {
  setConfig: (d) => d.setConfig('retention', '30d'),
  setCache: (d) => d.setCache(null),
  addPeers: (d) => d.addPeers(['127.0.0.1:1']),
  forgetPeer: (d) => d.forgetPeer('127.0.0.1:1'),
  gc: (d) => d.gc(),
  createSnapshot: (d) => d.createSnapshot('one'),
  removeSnapshot: (d) => d.removeSnapshot('one'),
  runBackup: (d) => d.runBackup('usb'),
  checkBackup: (d) => d.checkBackup('usb'),
  fsck: (d) => d.fsck({ repair: true }),
  scrub: (d) => d.scrub({}),
  setScrubRate: (d) => d.setScrubRate(0),
  mend: (d) => d.mend(),
  setDevice: (d) => d.setDevice('x', { zone: 'y' }),
  addDevice: (d) => d.addDevice('x', 'storage', 'y'),
}

test('a token for reading changes nothing', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/a', 'content')
  await node.drive.mkdir('/in')
  await writeFile(node.drive, '/in/a', 'content')
  const before = JSON.stringify([await node.drive.stat('/a'), await names(node.drive, '/'), await node.drive.config()])
  const drive = await reach(t, node, {})
  for (const [name, call] of Object.entries({ ...CHANGES, ...CARE }))
    t.is(await codeOf(() => call(drive, '')), 'EACCES', name)
  const file = await drive.open('/a')
  t.is((await file.read(0, 100)).toString(), 'content')
  t.is(await codeOf(() => file.write(0, Buffer.from('x'))), 'EACCES', 'not through a file that is open, either')
  t.is(await codeOf(() => file.truncate(0)), 'EACCES')
  await file.close()
  t.is(JSON.stringify([await node.drive.stat('/a'), await names(node.drive, '/'), await node.drive.config()]), before)
})

test('a token for a folder sees only what is in it, and follows no symlinks', async (t) => {
  const node = await httpNode(t)
  const { drive } = node
  await drive.mkdir('/in/deep', { recursive: true })
  await drive.mkdir('/inside')
  for (const path of ['/in/a', '/inside/a', '/a']) await writeFile(drive, path, path)
  await drive.symlink('/', '/in/up')
  const writer = await reach(t, node, { folder: '/in', mayWrite: true })
  t.is((await readFile(writer, '/in/a')).toString(), '/in/a')
  t.alike(await names(writer, 'in/'), ['a', 'deep', 'up'])
  t.is((await writer.lstat('/in/up')).type, 'symlink', 'it is seen')
  for (const dir of ['', '/inside', '/in/up', '/in/..', '/in/../inside', '/in/deep/../..']) {
    for (const [name, call] of Object.entries(CHANGES))
      t.ok(['EACCES', 'EINVAL'].includes(await codeOf(() => call(writer, dir))), `${name} in ${dir || '/'}`)
    for (const call of ['stat', 'lstat', 'readlink', 'listXattrs', 'locality', 'versions'] as const)
      t.ok(['EACCES', 'EINVAL'].includes(await codeOf(() => writer[call](`${dir}/a`))), `${call} in ${dir || '/'}`)
    t.ok(['EACCES', 'EINVAL'].includes(await codeOf(() => names(writer, dir || '/'))), `listing ${dir || '/'}`)
    t.ok(['EACCES', 'EINVAL'].includes(await codeOf(() => readFile(writer, `${dir}/a`))), `reading in ${dir || '/'}`)
  }
  for (const [name, call] of Object.entries(CARE)) t.is(await codeOf(() => call(writer)), 'EACCES', name)
  for (const call of ['status', 'peers', 'devices', 'config', 'conflicts'] as const)
    t.is(await codeOf(() => writer[call]()), 'EACCES', call)
  t.is(await codeOf(() => writer.rename('/in/a', '/b')), 'EACCES', 'nothing is moved out')
  t.is(await codeOf(() => writer.link('/a', '/in/b')), 'EACCES', 'nor linked in')
  t.is(await codeOf(() => writer.rename('/in/up', '/in/other')), 'EACCES', 'nor is a symlink put elsewhere')
  t.is(await codeOf(() => writer.symlink('/', '/in/b')), 'EACCES', 'nor one made')
  t.is(await codeOf(() => writer.temporary('/in')), 'EACCES', 'what is beside the folder is not in it')
  t.alike(await names(drive, '/'), ['a', 'in', 'inside'])
  t.is((await readFile(drive, '/a')).toString(), '/a')

  const temporary = await writer.temporary('/in/new')
  await writeFile(writer, temporary, 'new')
  await writer.rename(temporary, '/in/new')
  await writer.sync()
  t.is((await readFile(drive, '/in/new')).toString(), 'new', 'in its folder it works as anywhere')
})

test('a token that is revoked ends at the next call', async (t) => {
  const node = await httpNode(t)
  const { token, secret } = createToken(node.access, {})
  const drive = await connect(`http://${node.server.address}`, { token: secret })
  t.teardown(() => drive.close())
  t.is((await drive.stat('/')).type, 'directory')
  revokeToken(node.access, token.id)
  t.is(await codeOf(() => drive.stat('/')), 'EACCES')
})

test('who is not let in hears why', async (t) => {
  const node = await httpNode(t)
  const url = `http://${node.server.address}`
  t.is(await codeOf(() => connect(url, { token: 'dfst_wrong' })), 'EACCES')
  for (const wrong of [`${url}/?token=x`, `http://user:secret@${node.server.address}`, `${url}/#x`])
    t.is(await codeOf(() => connect(wrong)), 'USAGE', wrong)
  t.is(await codeOf(() => connect(url, { token: 'two words' })), 'USAGE')
  t.is(await codeOf(() => connect(node.store, { token: 'x' })), 'USAGE', 'a store takes no token')
  const upgrade = { connection: 'Upgrade', upgrade: 'dfs' }
  t.is(
    (await ask(node.server.address, 'GET', '/control', { headers: { ...upgrade, host: 'evil.example' } })).status,
    421,
  )
  t.is(
    (await ask(node.server.address, 'GET', '/control', { headers: { ...upgrade, origin: 'http://localhost:4000' } }))
      .status,
    401,
    'a page has no business there without a token',
  )
  t.is((await node.ask('GET', '/control')).status, 426)

  const other = createServer((_, answer) => answer.end('hello'))
  await new Promise<void>((resolve) => other.listen(0, '127.0.0.1', resolve))
  t.teardown(() => new Promise((resolve) => other.close(resolve)))
  const error: unknown = await connect(`http://127.0.0.1:${(other.address() as AddressInfo).port}`).catch(
    (e: unknown) => e,
  )
  t.ok(
    isDfsError(error, 'DAEMON_UNREACHABLE') && error.message.includes('is not a compatible dfs device'),
    'another program',
  )
})

test('programs that offer HTTP/2 are answered as ever, with and without a body', async (t) => {
  const { server, drive, access } = await httpNode(t)
  const headers = {
    ...writerOf(access),
    connection: 'Upgrade, HTTP2-Settings',
    upgrade: 'h2c',
    'http2-settings': 'AAMAAABkAAQCAAAAAAIAAAAA',
  }
  t.is((await ask(server.address, 'PUT', '/files/a', { headers, body: randomBytes(1 << 20) })).status, 201)
  t.is((await drive.stat('/a')).size, 1 << 20)
  t.is((await ask(server.address, 'GET', '/files/a', { headers })).body.length, 1 << 20)
})
