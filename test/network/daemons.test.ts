/** Real daemons of one drive on loopback: joining, both mounts alike, offline writes, conflicts, restarts, crashes. */
import test from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { existsSync, promises as fs, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { ConflictSide, DeviceStatus, NetworkStatus, PeerStatus } from '../../lib/api.js'
import { joinDrive, sameTree, TestDevice, twoDevices } from '../helpers/devices.js'
import { cachedPages, knowsExpiry } from '../helpers/kernel.js'
import { longTest } from '../helpers/long-test.js'
import { isMounted, processesOf } from '../helpers/mount.js'
import { freePorts } from '../helpers/ports.js'
import { errnoOf } from '../helpers/refused.js'
import { must } from '../helpers/run.js'
import { shared, stopShared } from '../helpers/shared.js'
import { until } from '../helpers/until.js'

interface Shown extends Omit<ConflictSide, 'path'> { path: string }
interface ConflictsJson { conflicts: (Shown & { with: Shown | null })[] }

/** Each test leaves both mounted and without conflicts. */
const pair = shared(twoDevices)
/** A device for others to join. */
const host = shared(async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  return a
})

test('join by key and mount: files both ways, a folder moved, a file followed, who is connected', async (t) => {
  const a = new TestDevice(t, 'anna')
  const made = await a.ok('mount', a.dir)
  t.ok(/dfs --store \S+ key/.test(made) && made.includes('invite'), 'mount says how to share')
  const big = randomBytes(3_000_000)
  await fs.mkdir(a.path('photos/2026'), { recursive: true })
  await fs.writeFile(a.path('photos/2026/big'), big)
  await fs.writeFile(a.path('note.txt'), 'hello')
  await fs.symlink('note.txt', a.path('link'))
  const b = new TestDevice(t, 'bert')
  await joinDrive(a, b)
  t.absent(existsSync(join(b.dir, 'note.txt')))
  await b.mount()
  t.alike(await fs.readdir(b.dir), await fs.readdir(a.dir), 'everything has its name as soon as it is mounted')
  t.ok((await fs.readFile(b.path('photos/2026/big'))).equals(big), 'read before it was all there')
  await sameTree(a, b)

  await fs.writeFile(b.path('photos/from b'), randomBytes(500_000))
  await fs.chmod(b.path('note.txt'), 0o600)
  /** Gives what the other kernel still has of what was read. */
  const move = async (from: string, to: string): Promise<number> => {
    await fs.readFile(b.path(from, 'big'))
    await fs.rename(a.path(from), a.path(to))
    await until(`${to} is on both`, () => existsSync(b.path(to, 'big')))
    return cachedPages(b.path(to, 'big'))
  }
  let kept = await move('photos/2026', '2026')
  // Its former name is dropped after two seconds, with all below unless it was found under the new one: a busy machine may take as long.
  for (let n = 0; n < 3 && kept <= 500; n++) {
    await move('2026', 'elsewhere')
    kept = await move('elsewhere', '2026')
  }
  if (knowsExpiry()) t.ok(kept > 500, 'what was read is kept over a move')
  await until('the new file is on both', () => existsSync(a.path('photos/from b')))
  const tree = await sameTree(a, b)
  t.ok(tree.includes('2026/big f') && !tree.includes('photos/2026'))

  // As tail -f does: open before there is anything.
  await fs.writeFile(a.path('log'), 'first\n')
  await until('the log is there', () => existsSync(b.path('log')))
  const tail = spawn('tail', ['-n', '+1', '-f', '-s', '0.1', b.path('log')], { stdio: ['ignore', 'pipe', 'ignore'] })
  t.teardown(() => tail.kill('SIGKILL'), { force: true })
  let seen = ''
  tail.stdout.on('data', (part: Buffer) => { seen += part.toString() })
  await until('tail shows the first line', () => seen === 'first\n')
  for (const line of ['second\n', 'third\n']) await fs.appendFile(a.path('log'), line)
  await until('tail shows what was appended on the other device', () => seen === 'first\nsecond\nthird\n')
  tail.kill()

  const { peers, network } = await b.json<{ peers: PeerStatus[]; network: NetworkStatus }>('peers')
  t.is(peers.length, 1)
  const [anna] = peers
  t.is(anna!.name, 'anna')
  t.is(anna!.role, 'full')
  t.is(anna!.via, 'lan')
  t.is(anna!.device, (await a.status()).device)
  t.ok(anna!.bytesIn > big.length && anna!.bytesOut > 500_000 && anna!.rttMs > 0, JSON.stringify(anna))
  t.absent(network.dht.isOn || network.lan.isOn, 'no test announces itself')
  t.ok((await b.ok('peers')).includes('anna'))

  for (const d of [a, b]) {
    const { devices } = await d.json<{ devices: DeviceStatus[] }>('devices')
    t.alike(devices.map(({ name, role, isThisDevice, isConnected }) => ({ name, role, isThisDevice, isConnected })), [
      { name: d.name, role: 'full', isThisDevice: true, isConnected: false },
      { name: d === a ? 'bert' : 'anna', role: 'full', isThisDevice: false, isConnected: true },
    ])
  }
  const status = await until('nothing is owed', async () => {
    const s = await b.status()
    return s.chunks.owed === 0 && s
  })
  t.is(status.chunks.owedBytes, 0)
  t.is(status.peers[0]!.name, 'anna')
  t.ok(status.network!.port > 0)
  t.ok((await b.ok('status', '--verbose')).includes('anna (TCP, local network)'))

  await a.unmount()
  await until('the other device sees it go', async () => (await b.status()).peers.length === 0)
  const { devices } = await b.json<{ devices: DeviceStatus[] }>('devices')
  t.ok(devices[1]!.lastSeenMs! > Date.now() - 3_600_000, 'when it was seen last')
  t.is((await a.json<{ daemon: boolean; peers: unknown[] }>('peers')).daemon, false, 'peers without a daemon')
})

longTest('written on both while apart: the same on both after, both versions there, and one is chosen', async (t) => {
  const [a, b] = await pair(t)
  for (const name of ['mine.txt', 'theirs.txt', 'both.txt', 'plain.txt', 'calm.txt']) await fs.writeFile(a.path(name), 'base')
  await sameTree(a, b)
  await b.unmount()
  await fs.writeFile(a.path('only anna'), 'anna')
  await fs.writeFile(a.path('calm.txt'), 'written by one alone')
  await a.unmount()
  await b.mount()
  await a.mount()
  t.ok((await sameTree(a, b)).includes('only anna'), 'what was written while the other was away has come')
  t.is((await a.json<ConflictsJson>('conflicts')).conflicts.length, 0, 'no conflict where only one wrote')

  await b.unmount()
  for (const name of ['mine.txt', 'theirs.txt', 'both.txt', 'plain.txt']) await fs.writeFile(a.path(name), `from anna: ${name}`)
  await a.unmount()
  await b.mount()
  for (const name of ['mine.txt', 'theirs.txt', 'both.txt', 'plain.txt']) await fs.writeFile(b.path(name), `and from bert: ${name}`)
  await fs.writeFile(b.path('only bert'), 'bert')
  await a.mount()
  const conflicted = await until('both versions of all four on both', async () => {
    const list = (await Promise.all([a, b].map(async (d) => (await d.json<ConflictsJson>('conflicts')).conflicts)))
    return list.every((l) => l.length === 4) && list[0]
  })
  await sameTree(a, b)
  t.alike((await fs.readdir(a.dir)).filter((n) => n.includes('(conflict, anna, ')).length, 4, 'the earlier stands aside, with its device')
  t.is(await fs.readFile(a.path('mine.txt'), 'utf8'), 'and from bert: mine.txt', 'the later has the name')
  const one = conflicted.find((c) => c.with?.path === '/mine.txt')!
  t.is(one.deviceName, 'anna')
  t.ok(one.isThisDevice)
  t.is(one.size, 'from anna: mine.txt'.length)
  t.is(one.with!.deviceName, 'bert')
  t.absent(one.with!.isThisDevice)
  t.is(await fs.readFile(a.path(one.path.slice(1)), 'utf8'), 'from anna: mine.txt')
  t.ok((await a.ok('conflicts')).includes('conflicts with /mine.txt'))

  t.is((await a.dfs(['conflicts', 'resolve', '/calm.txt', '--keep', 'mine'])).code, 3, 'no conflict there')
  t.is((await a.dfs(['conflicts', 'resolve', '/mine.txt'])).code, 2, 'no side named')
  await a.ok('conflicts', 'resolve', '/mine.txt', '--keep', 'mine')
  await a.ok('conflicts', 'resolve', conflicted.find((c) => c.with?.path === '/theirs.txt')!.path, '--keep', 'theirs')
  t.is(await a.ok('conflicts', 'resolve', '/both.txt', '--keep', 'both'), 'Resolved. Kept /both.txt and /both (2).txt\n')
  await fs.rm(a.path((await fs.readdir(a.dir)).find((n) => n.startsWith('plain (conflict'))!))
  await until('it is settled on both', async () => {
    const list = await Promise.all([a, b].map(async (d) => (await d.json<ConflictsJson>('conflicts')).conflicts.length))
    return list.every((n) => n === 0)
  })
  await sameTree(a, b)
  const text = (name: string) => readFileSync(b.path(name), 'utf8')
  t.is(text('mine.txt'), 'from anna: mine.txt')
  t.is(text('theirs.txt'), 'and from bert: theirs.txt')
  t.is(text('both.txt'), 'and from bert: both.txt')
  t.is(text('both (2).txt'), 'from anna: both.txt')
  t.is(text('plain.txt'), 'and from bert: plain.txt')
  t.alike((await fs.readdir(b.dir)).filter((n) => n.includes('conflict')), [])
})

test('joined with a key for reading: sees all, changes nothing, and is enrolled by another', async (t) => {
  const a = await host(t)
  await fs.writeFile(a.path('file'), 'content')
  const b = new TestDevice(t, 'tv')
  await joinDrive(a, b, 'read-only')
  await b.mount()
  t.is(await fs.readFile(b.path('file'), 'utf8'), 'content')
  t.is(await errnoOf(fs.writeFile(b.path('file'), 'x')), 'EROFS')
  t.is(await errnoOf(fs.mkdir(b.path('dir'))), 'EROFS')
  t.is(await errnoOf(fs.rm(b.path('file'))), 'EROFS')
  t.is((await b.dfs(['key'])).code, 6, 'it cannot give away what it does not have')
  await fs.writeFile(a.path('file'), 'changed')
  await until('changes come', async () => (await fs.readFile(b.path('file'), 'utf8')) === 'changed')

  const role = async (d: TestDevice) => (await d.json<{ devices: DeviceStatus[] }>('devices')).devices.find((o) => o.name === 'tv' || o.name === 'living room')
  t.is((await role(a))?.role, 'guest')
  const { device } = await b.status()
  t.is((await b.dfs(['devices', 'add', device, '--role', 'read-only'])).code, 6, 'not by itself')
  t.is((await a.dfs(['devices', 'add', device])).code, 2, 'a role is wanted')
  t.is((await a.dfs(['devices', 'add', 'yyyyyyyy', '--role', 'read-only'])).code, 3)
  await a.ok('devices', 'add', device.slice(0, 10), '--role', 'read-only', '--name', 'living room')
  t.is((await role(a))?.role, 'read-only')
  await until('it hears of it', async () => (await role(b))?.name === 'living room')
  t.is((await a.dfs(['devices', 'add', device, '--role', 'read-only'])).code, 1, 'once')
})

test('nobody there: it says what it waits for, ctrl-C leaves nothing, and later it works; a wrong key says so', async (t) => {
  const a = new TestDevice(t, 'anna')
  await a.mount()
  await fs.writeFile(a.path('file'), 'content')
  const b = new TestDevice(t, 'bert')
  await joinDrive(a, b)
  await a.unmount()
  t.is((await b.dfs(['ls'])).code, 7, 'files of a drive that has not come yet')
  for (const command of [['mount', b.dir], ['serve']]) {
    const waiting = b.start(...command)
    await until('it says so', () => waiting.said().includes('waiting for another device of this drive; make sure that one is running'))
    t.ok(waiting.said().includes('ECONNREFUSED'), waiting.said())
    waiting.child.kill('SIGINT')
    t.is(await waiting.ended, 130)
    t.ok(waiting.said().trim().endsWith('dfs: interrupted'), waiting.said())
    t.absent(isMounted(b.dir))
    t.alike(processesOf(b.store), [])
  }
  const waiting = b.start('mount', b.dir)
  await until('it waits', () => waiting.said().includes('waiting'))
  await a.mount()
  t.is(await waiting.ended, 0, waiting.said())
  t.is(await fs.readFile(b.path('file'), 'utf8'), 'content')
  t.ok((await b.dfs(['join', '-'], { input: await a.ok('key') })).stderr.includes('a drive already exists'))

  const c = new TestDevice(t, 'carl')
  t.is((await c.dfs(['join', 'dfs1-nonsense'])).code, 6)
  t.is((await c.dfs(['join', '-'], { input: '\n' })).code, 6)
  t.is((await c.dfs(['join', '-', '--peer', 'nowhere'], { input: await a.ok('key') })).code, 2)
  t.absent(existsSync(c.store), 'nothing was made')
  const d = new TestDevice(t, 'dora')
  await d.ok('create')
  const joined = await c.dfs(['join', '-', '--peer', await a.address()], { input: await d.ok('key') })
  t.is(joined.code, 0, 'the key of another drive is a key')
  const wrong = c.start('mount', c.dir)
  await until('it says so', () => wrong.said().includes('waiting for another device of this drive'))
  t.ok(wrong.said().includes('the key may belong to a different drive'), wrong.said())
  wrong.child.kill('SIGINT')
  t.is(await wrong.ended, 130)
})

test('joined under a passphrase: the first mount asks once, and standard input can hold it', async (t) => {
  const a = await host(t)
  const b = new TestDevice(t, 'bert')
  await fs.writeFile(join(b.scratch, 'secret'), 'of bert')
  const key = await a.ok('key')
  t.is((await b.dfs(['--passphrase-file', '-', 'join', '-'], { input: key })).code, 2, 'not both from there')
  t.is((await b.dfs(['--passphrase-file', 'secret', 'join', '-', '--peer', await a.address()], { input: key })).code, 0)
  t.is((await b.dfs(['mount', b.dir])).code, 6)
  const { code, stderr } = await b.dfs(['--passphrase-file', '-', 'mount', b.dir], { input: 'of bert\n' })
  t.is(code, 0, stderr)
  await until('it is connected', async () => (await b.status()).peers[0]?.name === 'anna')
})

longTest('both are restarted, in any order: they find each other where they were', async (t) => {
  const [a, b] = await pair(t)
  const address = await a.address()
  await a.unmount()
  await a.mount()
  t.is(await a.address(), address, 'it listens where it did')
  await fs.writeFile(a.path('1'), 'one')
  await until('it comes', () => existsSync(b.path('1')))
  await b.unmount()
  await fs.writeFile(a.path('2'), 'two')
  await b.mount()
  await fs.writeFile(b.path('3'), 'three')
  await until('both ways', () => existsSync(b.path('2')) && existsSync(a.path('3')))
  await a.unmount()
  await b.unmount()
  await b.mount()
  await fs.writeFile(b.path('4'), 'four')
  await a.mount()
  await until('it comes to who starts last', () => existsSync(a.path('4')))
  await sameTree(a, b)
  t.is((await a.json<{ problems: unknown[] }>('fsck', '--data')).problems.length, 0)
  t.is((await b.json<{ problems: unknown[] }>('fsck', '--data')).problems.length, 0)

  const other = await a.dfs(['mount', '--port', '1', a.dir])
  t.is(other.code, 2, 'what is settled at the start is not ignored')
  await a.ok('mount', '--peer', await b.address(), a.dir)
  t.alike((await a.status()).knownPeers, [await b.address()])
  await a.ok('peers', '--forget', await b.address())
  t.alike((await a.status()).knownPeers, [])
})

longTest('kill -9 of a device that writes and takes: it goes on, and both are the same', async (t) => {
  const [a, b] = await pair(t)
  const source = join(a.scratch, 'source')
  for (let i = 0; i < 20; i++) {
    await fs.mkdir(join(source, String(i)), { recursive: true })
    for (let j = 0; j < 20; j++) await fs.writeFile(join(source, String(i), `f${j}`), randomBytes(1 + Math.floor(Math.random() * 60_000)))
  }
  const copies = [must('cp', ['-r', source, a.path('from a')]), must('cp', ['-r', source, b.path('from b')]).catch(() => 'it was killed')]
  await until('things are under way both ways', () => existsSync(a.path('from b')) && existsSync(b.path('from a')))
  await fs.writeFile(b.path('promised'), 'durable', { flush: true } as object)
  await b.crash()
  await Promise.all(copies)
  await b.mount()
  t.is(await fs.readFile(b.path('promised'), 'utf8'), 'durable')
  await sameTree(a, b)
  t.is(await must('diff', ['-r', source, b.path('from a')]), '')
  for (const d of [a, b]) t.is((await d.json<{ problems: unknown[] }>('fsck', '--data')).problems.length, 0)
})

longTest('through a DHT of their own, without an address', async (t) => {
  const [port] = await freePorts(4)
  const env = { DFS_DISCOVERY: 'dht', DFS_BOOTSTRAP: `127.0.0.1:${port}` }
  const [a, b] = [new TestDevice(t, 'anna', env), new TestDevice(t, 'bert', env)]
  const dht = a.start('bootstrap', '--host', '127.0.0.1', '--port', String(port))
  await until('the DHT is there', () => dht.said().includes('DFS_BOOTSTRAP='))
  await a.mount()
  await fs.writeFile(a.path('file'), 'content')
  t.is((await b.dfs(['join', '-'], { input: await a.ok('key') })).code, 0)
  await b.mount()
  t.is(await fs.readFile(b.path('file'), 'utf8'), 'content')
  await fs.writeFile(b.path('back'), 'back')
  await until('both ways', () => existsSync(a.path('back')))
  t.ok((await b.ok('peers')).includes(`the private DHT at 127.0.0.1:${port}`))
  t.alike((await b.status()).knownPeers, [])
  dht.child.kill('SIGINT')
  t.is(await dht.ended, 0)
})

stopShared()
