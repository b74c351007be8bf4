/** Backup targets and back ends on a file system that stops answering: bindfs, stopped by a signal. */
import test, { type Assert } from 'brittle'
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { faultOf } from '../../lib/store/backends/backend.js'
import { folderAccess } from '../../lib/store/backends/folder-process.js'
import { FolderBackend } from '../../lib/store/backends/folder.js'
import { backedUpDrive, describe, restoredTree, writeRandom } from '../helpers/backups.js'
import { makeCli, type Cli } from '../helpers/cli.js'
import { mountpoints } from '../helpers/mounts.js'
import { need } from '../helpers/programs.js'
import { run } from '../helpers/run.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const MIB = 1 << 20
const NO_ANSWER = /has not responded/
const { signal } = new AbortController()

interface Nas {
  dir: string
  address: string
  /** The names in a subfolder, read without the mount. */
  names(below: string): string[]
  hang(): void
  resume(): void
}

async function mountNas(t: Assert, ...options: string[]): Promise<Nas> {
  need('bindfs', 'fusermount3')
  const [disk, mount] = [scratchDir(t), scratchDir(t)]
  const server = spawn('bindfs', ['-f', '--no-allow-other', ...options, disk, mount], { stdio: 'ignore' })
  const exited = once(server, 'exit')
  const unmount = async (): Promise<void> => {
    server.kill('SIGKILL')
    await exited
    await run('fusermount3', ['-uz', mount])
  }
  t.teardown(unmount, { force: true })
  await until('bindfs has mounted', () => mountpoints().includes(mount))
  const dir = join(mount, 'dfs')
  return {
    dir,
    address: pathToFileURL(dir).href,
    names: (below) => readdirSync(join(disk, 'dfs', below)),
    hang: () => void server.kill('SIGSTOP'),
    resume: () => void server.kill('SIGCONT'),
  }
}

function shortenTimeout(t: Assert): void {
  const { timeoutMs } = folderAccess
  folderAccess.timeoutMs = 3000
  t.teardown(() => void (folderAccess.timeoutMs = timeoutMs), { force: true })
}

/** Empty once the process has ended. */
function commandOf(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, 'utf8')
  } catch {
    return ''
  }
}

const helpersOf = (dir: string): string[] =>
  readdirSync('/proc').filter((pid) => commandOf(pid).startsWith(`dfs folder ${dir}`))
const children = (): string[] => readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8').split(' ')
const daemonOf = (cli: Cli): string => readFileSync(join(cli.store, 'lock.pid'), 'utf8').trim()

test('a hung target times out, blocks nothing else, and works again when it returns', async (t) => {
  shortenTimeout(t)
  const nas = await mountNas(t)
  const { address } = nas
  const { drive, key } = await backedUpDrive(t)
  await drive.addBackup('nas', { address })
  nas.hang()
  const calls: Promise<unknown>[] = [
    drive.runBackup('nas'),
    drive.addBackup('other', { address: `${address}-other` }),
    restoredTree(t, key, { address }),
    ...Array.from({ length: 8 }, () => drive.backupSets('nas')),
  ]
  const failed = Promise.all(calls.map((call) => t.exception(call, NO_ANSWER)))
  await writeRandom(drive, '/file', MIB)
  await drive.runBackup('usb')
  await failed
  nas.resume()
  await until('the backup succeeds', () => drive.runBackup('nas'))
  t.is(await restoredTree(t, key, { address }), await describe(drive))
  await until('the idle helper has ended', () => helpersOf(nas.dir).length === 0)
})

test('a slow folder does not time out, and retries after a hang leave no processes or files', async (t) => {
  shortenTimeout(t)
  const nas = await mountNas(t, '--read-rate=1M', '--write-rate=1M')
  const before = children()
  const backend = new FolderBackend(nas.dir)
  const bytes = randomBytes(4 * MIB)
  await backend.begin(signal)
  const putting = backend.putBytes('aa/01', bytes, signal)
  await until('the put has begun', () => nas.names('aa').length > 0)
  nas.hang()
  await t.exception(putting, NO_ANSWER)
  for (let i = 0; i < 3; i++) t.is(await backend.remove('aa/01', signal).catch(faultOf), 'temporary')
  t.ok(children().filter((pid) => !before.includes(pid)).length <= 1)
  nas.resume()
  await until('the folder answers', () => backend.begin(signal).then(() => true))
  await backend.putBytes('aa/01', bytes, signal)
  t.ok((await backend.read('aa/01', 0, bytes.length, signal)).equals(bytes))
  t.alike(nas.names('aa'), ['01'])
})

test('an aborted remove does not delete an object that is put afterwards', async (t) => {
  const nas = await mountNas(t)
  const backend = new FolderBackend(nas.dir, { isMarked: false })
  await backend.begin(signal)
  await backend.putBytes('aa/01', Buffer.from('data'), signal)
  nas.hang()
  await t.exception(backend.remove('aa/01', AbortSignal.timeout(100)))
  const putting = backend.putBytes('aa/01', Buffer.from('data'), signal)
  nas.resume()
  await putting
  t.alike(nas.names('aa'), ['01'])
})

test('a drive closes without waiting for the timeout of a hung folder', async (t) => {
  const nas = await mountNas(t)
  const { drive } = await backedUpDrive(t)
  await writeRandom(drive, '/large', 5 * MIB)
  await drive.setBackend({ address: nas.address, cacheBytes: 0 })
  await drive.moveSegments()
  await until('the data has left the disk', () => drive.store.hereBytes < MIB)
  nas.hang()
  const calls = Promise.allSettled([drive.scrub(), drive.addBackup('new', { address: `${nas.address}-new` })])
  await until('the new target is in use', () => helpersOf(`${nas.dir}-new`).length > 0)
  await drive.close()
  for (const call of await calls) t.ok(call.status === 'rejected' && !NO_ANSWER.test(String(call.reason)))
})

test('a daemon saves files and stops while its back end and its targets hang', async (t) => {
  const nas = await mountNas(t)
  const cli = makeCli(t)
  const mount = join(cli.dir, 'drive')
  mkdirSync(mount)
  writeFileSync(join(cli.dir, 'large'), randomBytes(8 * MIB))
  await cli.ok('create')
  await cli.ok('put', 'large', '/large')
  await cli.ok('backend', 'set', `${nas.dir}-backend`, '--cache', '0')
  await cli.ok('backend', 'move')
  await cli.ok('backup', 'add', 'nas', `${nas.dir}-backup`, '--every', 'never')
  await cli.dfs(['backup', 'add', 'usb', 'usb', '--every', 'never'])
  nas.hang()
  await cli.serve()
  await cli.dfs(['mount', mount])
  const daemon = daemonOf(cli)
  const waiting = [
    run('cmp', [join(mount, 'large'), join(cli.dir, 'large')]),
    cli.dfs(['backup', 'run', 'usb']),
    cli.dfs(['backup', 'run', 'nas']),
  ]
  await until('both folders are in use', () => helpersOf(nas.dir).length === 2)
  t.is((await run('dd', [`of=${mount}/letter`, 'conv=fsync'], { input: 'text' })).code, 0)
  t.is((await cli.dfs(['status'])).code, 0)
  t.is((await cli.dfs(['stop', '--lazy'])).code, 0)
  await until('the daemon and its helpers have ended', () => !commandOf(daemon) && helpersOf(nas.dir).length === 0)
  for (const { code, stderr } of await Promise.all(waiting)) t.ok(code !== 0 && !NO_ANSWER.test(stderr), stderr)
  t.is(await cli.ok('cat', '/letter'), 'text')
  nas.resume()
  await cli.ok('fsck', '--data')
})

test('a helper that waits for its folder ends with a killed daemon', async (t) => {
  const nas = await mountNas(t)
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.serve()
  nas.hang()
  const adding = cli.dfs(['backup', 'add', 'nas', nas.dir])
  await until('the helper runs', () => helpersOf(nas.dir).length > 0)
  process.kill(Number(daemonOf(cli)), 'SIGKILL')
  await adding
  await until('the helper has ended', () => helpersOf(nas.dir).length === 0)
  t.is(await cli.ok('ls', '/'), '', 'the store is not locked')
})
