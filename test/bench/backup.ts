/**
 * npm run bench -- backup [--files N] [--size 2G] [--no-restic]: backs up the same files with dfs and with restic, to a
 * folder, and restores them. Both run as commands. As in everyday use, dfs has a daemon, whose peak memory so far is
 * shown instead of the command's. The last two steps have no daemon.
 *
 * dfs restores a store, from which the drive can be mounted at once. restic restores plain files.
 */
import { spawn } from 'node:child_process'
import { randomFillSync } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { parseArgs } from 'node:util'
import { Client } from '../../lib/client/client.js'
import { Drive } from '../../lib/drive.js'
import { readBytes } from '../../lib/util/amounts.js'
import { DFS } from '../helpers/cli.js'
import { need } from '../helpers/programs.js'
import { must } from '../helpers/run.js'
import { until } from '../helpers/until.js'

const FILES_PER_FOLDER = 100
/** One file in this many is large. Together the large files hold LARGE_SHARE of the bytes. */
const LARGE_EVERY = 1000
const LARGE_SHARE = 0.8
const HOUR_MS = 3_600_000

const { values } = parseArgs({
  options: { files: { type: 'string' }, size: { type: 'string' }, 'no-restic': { type: 'boolean' } },
})
const files = Number(values.files ?? 100_000)
const size = readBytes(values.size ?? '2G')
if ('problem' in size) throw new Error(`--size ${size.problem}`)
if (!Number.isSafeInteger(files) || files < 2) throw new Error('--files expects a number from 2')
const totalBytes = size.value
const hasRestic = !values['no-restic']
if (hasRestic) need('restic')

const dir = mkdtempSync(join(tmpdir(), 'dfs-bench-backup-'))
const [store, source] = [join(dir, 'store'), join(dir, 'source')]
const env = {
  PATH: process.env.PATH,
  HOME: dir,
  RESTIC_REPOSITORY: join(dir, 'restic'),
  RESTIC_PASSWORD: 'bench',
  DFS_DISCOVERY: 'none',
  NODE_HOST: '127.0.0.1',
}

/** Random contents, so that neither program gains from compression or deduplication. */
async function writeFiles(): Promise<string> {
  const drive = await Drive.create(store, { retention: 'auto' })
  const large = Math.ceil(files / LARGE_EVERY)
  const [largeBytes, smallBytes] = [
    (totalBytes * LARGE_SHARE) / large,
    (totalBytes * (1 - LARGE_SHARE)) / (files - large),
  ]
  for (let i = 0; i < files; i++) {
    const folder = Math.floor(i / FILES_PER_FOLDER)
    const path = `/${Math.floor(folder / FILES_PER_FOLDER)}/${folder}/file-${i}`
    const bytes = i % LARGE_EVERY === 0 ? largeBytes : smallBytes * (0.5 + (i % 11) / 10)
    const content = randomFillSync(Buffer.allocUnsafe(Math.ceil(bytes)))
    if (i % FILES_PER_FOLDER === 0) {
      await drive.mkdir(dirname(path), { recursive: true })
      if (hasRestic) mkdirSync(dirname(source + path), { recursive: true })
    }
    await drive.fs.writeFile(path, content)
    if (hasRestic) writeFileSync(source + path, content)
  }
  const key = await drive.key('full')
  await drive.close()
  return key
}

/** The time and the peak memory of a command. */
async function measure(command: string[], input?: string): Promise<{ seconds: number; megabytes: number }> {
  const report = join(dir, 'memory')
  await must('sync', ['-f', dir], { timeoutMs: HOUR_MS })
  const startMs = performance.now()
  await must('time', ['-f', '%M', '-o', report, ...command], { env, input, timeoutMs: HOUR_MS })
  // restic does not wait until the restored files are on the disk.
  if (command.includes('restore')) await must('sync', ['-f', dir], { timeoutMs: HOUR_MS })
  return { seconds: (performance.now() - startMs) / 1000, megabytes: (Number(readFileSync(report)) * 1024) / 1e6 }
}

const dfs = (at: string, ...args: string[]): string[] => [process.execPath, DFS, '--store', at, ...args]

let daemon: Client | undefined

async function startDaemon(): Promise<Client> {
  const [program, ...args] = dfs(store, 'serve')
  spawn(program, args, { env, stdio: 'ignore' })
  return until('the daemon runs', () => Client.connect(store))
}

async function stopDaemon(): Promise<void> {
  await daemon?.close()
  if (daemon) await measure(dfs(store, 'stop'))
  daemon = undefined
}

function peakMegabytes(pid: number): number {
  return (Number(/VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, 'latin1'))![1]) * 1024) / 1e6
}

async function compare(step: string, ours: string[], theirs: string[], input?: string): Promise<void> {
  const shown = ({ seconds, megabytes }: Awaited<ReturnType<typeof measure>>): string =>
    `${seconds.toFixed(2)} s, ${Math.round(megabytes)} MB`
  const own = await measure(ours, input)
  if (daemon) own.megabytes = peakMegabytes(daemon.pid)
  const other = hasRestic ? await measure(['restic', '--quiet', ...theirs]) : undefined
  const rest = other ? `${shown(other)} | ${(other.seconds / own.seconds).toFixed(1)}` : ' | '
  console.log(`| ${step} | ${shown(own)} | ${rest} |`)
}

try {
  const key = await writeFiles()
  await measure(dfs(store, 'backup', 'add', 'bench', join(dir, 'target'), '--every', 'never'))
  daemon = await startDaemon()
  if (hasRestic) await measure(['restic', 'init'])
  console.log(`${files} files, ${(totalBytes / 2 ** 20).toFixed(0)} MiB\n`)
  console.log('| step | dfs | restic | times as fast |\n|---|---|---|---|')
  await compare('first backup', dfs(store, 'backup', 'run'), ['backup', source])
  await compare('backup without changes', dfs(store, 'backup', 'run'), ['backup', source])
  if (hasRestic) writeFileSync(join(source, 'new'), 'new')
  await measure(dfs(store, 'put', '-', '/new'), 'new')
  await compare('backup of one new file', dfs(store, 'backup', 'run'), ['backup', source])
  await compare('check of all data', dfs(store, 'backup', 'check', '--data'), ['check', '--read-data'])
  await stopDaemon()
  await compare('backup without changes or daemon', dfs(store, 'backup', 'run'), ['backup', source])
  for (const original of [store, source]) rmSync(original, { recursive: true, force: true })
  const restore = dfs(join(dir, 'restored'), 'join', '-', '--from', join(dir, 'target'))
  await compare('restore', restore, ['restore', 'latest', '--target', join(dir, 'restored-files')], key)
} finally {
  await stopDaemon()
  rmSync(dir, { recursive: true, force: true })
}
