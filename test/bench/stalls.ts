/**
 * npm run bench -- stalls: measures the slowest call on a mount and the longest turn of the daemon's event loop while each
 * command and background job runs on a large drive. A separate process uses the mount meanwhile (stall-probe.ts). The
 * first row shows that load with nothing else running. The event loop is the figure that matters, because a call may
 * also wait for a CPU or the disk.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { rename, writeFile } from 'node:fs/promises'
import { cpSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'
import { joinDrive, TestDevice } from '../helpers/devices.js'
import { isAlive, kill } from '../helpers/mount.js'
import { must, run, sleep } from '../helpers/run.js'
import { until } from '../helpers/until.js'
import { makeLargeDrive } from './large-drive.js'
import type { Watched } from './loop-watch.js'
import type { Longest } from './stall-probe.js'

const HELP = `npm run bench -- stalls [OPTION...]
  --files N          of the drive (200000)
  --only A,B         only these rows, and what they need: see --list
  --list             the rows
  --dir DIR          where everything is made (${tmpdir()})
  --drive DIR        the drive as it was made is kept in DIR, or taken from there
  --stacks           what ran in the longest turn of the loop, too
  --json             the rows as JSON
`
const COMMAND_LIMIT_MS = 30 * 60_000
const IDLE_MS = 8000
/** How long to keep measuring after a command returns, to cover work that continues in the background. */
const AFTER_MS = 3000
/** A device that used to keep all content evicts nothing for the first two minutes. */
const GRACE_MS = 130_000

interface Row {
  id: string
  title: string
  tookMs: number
  call: string
  callMs: number
  loop: Watched
  note: string
}
interface Step {
  id: string
  title: string
  /** Setup that is not measured. */
  before?(b: Bench): Promise<void>
  /** May return a note to show in the row. */
  work(b: Bench): Promise<string | void>
}

class Bench {
  readonly a: TestDevice
  readonly #teardowns: (() => unknown)[] = []
  readonly watchDir: string
  readonly scratch: string
  readonly files: number
  probe: ChildProcess | undefined
  #watches = 0
  #pid = 0
  #others = new Map<string, TestDevice>()

  constructor(scratch: string, files: number, stacks: boolean) {
    this.scratch = scratch
    this.files = files
    this.watchDir = join(scratch, 'watch')
    mkdirSync(this.watchDir)
    const watcher = pathToFileURL(fileURLToPath(new URL('./loop-watch.js', import.meta.url))).href
    this.a = this.device('anna', {
      NODE_OPTIONS: `--import ${watcher}`,
      BENCH_WATCH_DIR: this.watchDir,
      ...(stacks && { BENCH_WATCH_STACKS: '1' }),
    })
  }

  device(name: string, env: NodeJS.ProcessEnv = {}): TestDevice {
    return new TestDevice(
      {
        teardown: (f: () => unknown) => {
          this.#teardowns.push(f)
        },
      },
      name,
      env,
    )
  }

  /** Returns another device of the drive, mounted and connected. */
  async other(name: string): Promise<TestDevice> {
    const known = this.#others.get(name)
    if (known) return known
    const device = this.device(name)
    await joinDrive(this.a, device)
    await device.dfs(['mount', device.dir], { timeoutMs: COMMAND_LIMIT_MS })
    this.#others.set(name, device)
    return device
  }

  /** Runs a dfs command. If it fails, returns its exit code and last error line. */
  async dfs(...args: string[]): Promise<string | void> {
    const { code, stderr } = await this.a.dfs(args, { timeoutMs: COMMAND_LIMIT_MS })
    if (code !== 0) return `exit code ${code}: ${stderr.trim().split('\n').at(-1)?.slice(0, 120)}`
  }

  async startProbe(): Promise<void> {
    this.#pid = (await this.a.status()).pid
    this.probe = fork(
      fileURLToPath(new URL('./stall-probe.js', import.meta.url)),
      [this.a.dir, this.a.path('photos/2000')],
      { env: { ...process.env, UV_THREADPOOL_SIZE: '8' } },
    )
    await once(this.probe, 'message')
  }

  async stopProbe(): Promise<void> {
    const { probe } = this
    this.probe = undefined
    if (!probe || probe.exitCode !== null) return
    const ended = once(probe, 'exit')
    probe.disconnect()
    await ended
  }

  async longest(): Promise<Longest> {
    if (!this.probe || this.probe.exitCode !== null) throw new Error('the probe has ended')
    const answer = once(this.probe, 'message')
    this.probe.send('longest')
    return (await answer)[0] as Longest
  }

  async row(step: Step): Promise<Row> {
    await step.before?.(this)
    if (!this.probe) await this.startProbe()
    process.kill(this.#pid, 'SIGUSR2')
    await sleep(500)
    await this.longest()
    const start = performance.now()
    let note = (await step.work(this)) ?? ''
    const tookMs = performance.now() - start
    if (!isAlive(this.#pid)) throw new Error(`${step.id}: the daemon has ended`)
    await sleep(AFTER_MS)
    const longest = await this.longest()
    process.kill(this.#pid, 'SIGUSR2')
    const path = join(this.watchDir, `${++this.#watches}.json`)
    await until('the watch is written', () => existsSync(path))
    const loop = JSON.parse(readFileSync(path, 'utf8')) as Watched
    const [call, callMs] = longest[0] ?? ['', 0]
    if (note) note = ` (${note})`
    return { id: step.id, title: step.title, tookMs, call, callMs, loop, note }
  }

  /** Resets the measurement state for a daemon restart. */
  async restarted(): Promise<void> {
    await this.stopProbe()
    this.#watches = 0
    rmSync(this.watchDir, { recursive: true, force: true })
    mkdirSync(this.watchDir)
  }

  async close(): Promise<void> {
    await this.stopProbe()
    for (const f of this.#teardowns.splice(0).reverse()) await f()
  }
}

/** Writes many files concurrently, so that the daemon is the bottleneck and not the writer. */
const WRITER = `const { mkdir, writeFile } = require('fs/promises')
const [dir, count] = process.argv.slice(1)
let next = 0
const work = async () => { for (let i = next++; i < count; i = next++) await writeFile(dir + '/' + i, 'file ' + i) }
mkdir(dir, { recursive: true }).then(() => Promise.all(Array.from({ length: 32 }, work)))`

async function makeFiles(dir: string, count: number): Promise<void> {
  await must(process.execPath, ['-e', WRITER, dir, String(count)], {
    env: { ...process.env, UV_THREADPOOL_SIZE: '32' },
  })
}

const command = (id: string, ...args: string[]): Step => ({
  id,
  title: `dfs ${args.join(' ')}`,
  work: (b) => b.dfs(...args),
})
const onMount = (id: string, title: string, script: string): Step => ({
  id,
  title,
  work: async (b) => {
    await run('sh', ['-c', script], { cwd: b.a.dir })
  },
})

const STEPS: Step[] = [
  { id: 'idle', title: 'nothing else', work: () => sleep(IDLE_MS) },
  command('status', 'status'),
  command('status-path', 'status', '/projects'),
  command('ls', 'ls', '-l', '/mail/inbox'),
  command('ls-r', 'ls', '-R', '/photos'),
  command('devices', 'devices'),
  command('peers', 'peers'),
  command('conflicts', 'conflicts'),
  onMount('find', 'find on the mount', 'find . | wc -l'),
  onMount('ls-lr', 'ls -lR on the mount', 'ls -lR >/dev/null'),
  onMount('du', 'du -s on the mount', 'du -s .'),
  onMount('grep', 'grep -r of 50,000 small files', 'grep -rc nothing mail photos/2000 photos/2001 >/dev/null'),
  command('retention', 'config', 'set', 'retention', '30d'),
  {
    id: 'rename-often',
    title: '5,000 renames of one file',
    work: async (b) => {
      await writeFile(b.a.path('a-0'), 'x')
      for (let i = 0; i < 5000; i++) await rename(b.a.path(`a-${i % 2}`), b.a.path(`a-${(i + 1) % 2}`))
    },
  },
  {
    id: 'rewrite',
    title: '10,000 files rewritten',
    work: async (b) => {
      await makeFiles(b.a.path('mail/new'), 10_000)
      await makeFiles(b.a.path('mail/new'), 10_000)
    },
  },
  command('log', 'log', '/a-0'),
  command('log-folder', 'log', '/mail/inbox'),
  command('fsck', 'fsck'),
  command('fsck-data', 'fsck', '--data'),
  command('scrub', 'scrub', '--restart'),
  command('repair', 'repair'),
  command('sync', 'sync'),
  {
    id: 'put',
    title: 'dfs put of 2,000 files',
    before: (b) => makeFiles(join(b.scratch, 'src'), 2000),
    work: (b) => b.dfs('put', '-r', join(b.scratch, 'src'), '/put'),
  },
  { id: 'get', title: 'dfs get of 2,000 files', work: (b) => b.dfs('get', '-r', '/put', join(b.scratch, 'got')) },
  {
    id: 'big',
    title: 'writing 1 GiB',
    work: async (b) => {
      await must('dd', ['if=/dev/urandom', `of=${b.a.path('big')}`, 'bs=1M', 'count=1024', 'conv=fsync'])
    },
  },
  onMount('big-read', 'reading 1 GiB', 'cat big >/dev/null'),
  onMount('big-rm', 'removing 1 GiB', 'rm big'),
  command('mv', 'mv', '/projects', '/work'),
  onMount('mv-mount', 'mv of a large folder on the mount', 'mv work projects'),
  command('rm', 'rm', '-r', '/put'),
  { id: 'cp', title: '20,000 files made on the mount', work: (b) => makeFiles(b.a.path('copy'), 20_000) },
  onMount('rm-mount', 'rm -r of 20,000 files on the mount', 'rm -r copy'),
  command('gc', 'gc', '--free-history'),
  {
    id: 'restore',
    title: 'dfs restore of a folder',
    before: (b) => sleep(b.files > 0 ? 1000 : 0),
    work: (b) => b.dfs('restore', '/mail', '--at', '20s', '--to', '/mail-before'),
  },
  {
    id: 'join',
    title: 'a device joins',
    work: async (b) => {
      await b.other('bert')
    },
  },
  {
    id: 'join-content',
    title: '...and fetches the content',
    work: async (b) => {
      const other = await b.other('bert')
      for (let n = 0; n < 600 && (await other.status()).chunks.owed > 0; n++) await sleep(1000)
    },
  },
  {
    id: 'arrive',
    title: '20,000 files come from another device',
    work: async (b) => {
      const other = await b.other('bert')
      await makeFiles(other.path('made'), 20_000)
    },
  },
  {
    id: 'back',
    title: 'a device comes back after 20,000 changes',
    before: async (b) => {
      await (await b.other('bert')).unmount()
      await makeFiles(b.a.path('here'), 20_000)
    },
    work: async (b) => {
      const other = await b.other('bert')
      await other.mount()
      await until('it has all names', () => existsSync(other.path('here/19999')))
      await sleep(10_000)
    },
  },
  {
    id: 'storage',
    title: 'a device that only stores joins: a sealed snapshot',
    work: async (b) => {
      const s = b.device('sven')
      await joinDrive(b.a, s, 'storage')
      const serving = s.start('serve')
      await until('it has the snapshot', async () => /snapshot/i.test((await s.dfs(['status'])).stdout))
      await sleep(10_000)
      serving.child.kill('SIGTERM')
      await serving.ended
    },
  },
  command('replication', 'config', 'set', 'replication', '2'),
  command('replication-dir', 'config', 'set', 'replication', '1', '--dir', '/projects'),
  {
    id: 'devices-set',
    title: 'dfs devices set',
    work: async (b) => b.dfs('devices', 'set', (await b.a.status()).device, '--capacity', '500G', '--zone', 'attic'),
  },
  command('replication-off', 'config', 'set', 'replication', 'all'),
  {
    id: 'cache',
    title: 'dfs mount --cache 1G: a cache in place of everything',
    work: (b) => b.dfs('mount', '--cache', '1G', b.a.dir),
  },
  command('pin', 'pin', '/mail'),
  command('unpin', 'unpin', '/mail'),
  { id: 'evict', title: 'dfs evict /photos', before: () => sleep(GRACE_MS), work: (b) => b.dfs('evict', '/photos') },
  { id: 'cache-off', title: 'dfs mount --cache all', work: (b) => b.dfs('mount', '--cache', 'all', b.a.dir) },
  command('retention-off', 'config', 'set', 'retention', '0'),
  {
    id: 'kill',
    title: 'after kill -9 and mounting again',
    before: async (b) => {
      const { pid } = await b.a.status()
      await b.restarted()
      kill(pid)
      await until('it is dead', () => !isAlive(pid))
      await b.a.mount()
    },
    work: () => sleep(IDLE_MS),
  },
]

/** The prerequisites of each step, which `--only` runs as well. */
const NEEDS: Record<string, string[]> = {
  log: ['retention', 'rename-often'],
  'log-folder': ['retention'],
  get: ['put'],
  rm: ['put'],
  restore: ['retention'],
  'big-read': ['big'],
  'big-rm': ['big'],
  'mv-mount': ['mv'],
  'rm-mount': ['cp'],
  'join-content': ['join'],
  pin: ['cache'],
  evict: ['join', 'cache'],
}

function figure(ms: number): string {
  return ms < 10 ? ms.toFixed(1) : String(Math.round(ms))
}

function markdown(rows: readonly Row[]): string {
  return [
    '| what runs | s | longest turn of the loop, ms | turns over 50 ms | longest wait of the loop for a processor, ms | longest call on the mount, ms |',
    '|---|---|---|---|---|---|',
    ...rows.map(
      (r) =>
        `| ${r.title}${r.note} | ${(r.tookMs / 1000).toFixed(1)} | ${figure(r.loop.stallMs)} | ${r.loop.long} | ${figure(r.loop.waitedMs)} | ${figure(r.callMs)} (${r.call}) |`,
    ),
  ].join('\n')
}

async function main(): Promise<void> {
  const { values: v } = parseArgs({
    options: {
      files: { type: 'string', default: '200000' },
      only: { type: 'string' },
      list: { type: 'boolean' },
      dir: { type: 'string', default: tmpdir() },
      drive: { type: 'string' },
      stacks: { type: 'boolean', default: false },
      json: { type: 'boolean' },
      help: { type: 'boolean' },
    },
  })
  if (v.help) return console.log(HELP)
  if (v.list) return console.log(STEPS.map((s) => `${s.id.padEnd(16)} ${s.title}`).join('\n'))
  const files = Number(v.files)
  const only = v.only?.split(',')
  const wanted = new Set(only?.flatMap((id) => [...(NEEDS[id] ?? []), id]))
  const unknown = only?.find((id) => !STEPS.some((s) => s.id === id))
  if (!Number.isSafeInteger(files) || files < 100 || unknown)
    throw new Error(
      unknown ? `there is no row '${unknown}'; --list names them` : '--files takes a whole number from 100 on',
    )
  const scratch = mkdtempSync(join(resolve(v.dir), 'dfs-stalls-'))
  const bench = new Bench(scratch, files, v.stacks)
  const rows: Row[] = []
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.once(
      signal,
      () =>
        void bench.close().finally(() => {
          rmSync(scratch, { recursive: true, force: true })
          process.exit(1)
        }),
    )
  }
  try {
    const made = v.drive ? resolve(v.drive) : bench.a.store
    if (!existsSync(made)) await makeLargeDrive(made, files)
    if (made !== bench.a.store) cpSync(made, bench.a.store, { recursive: true })
    await bench.a.mount()
    for (const step of STEPS) {
      if (only && step.id !== 'idle' && !wanted.has(step.id)) continue
      const row = await bench.row(step)
      rows.push(row)
      process.stderr.write(`${markdown([row]).split('\n')[2]}\n${row.loop.stacks.map((s) => `      ${s}\n`).join('')}`)
    }
  } finally {
    await bench.close()
    rmSync(scratch, { recursive: true, force: true })
  }
  console.log(v.json ? JSON.stringify({ files, rows }, null, 2) : `${files} files\n\n${markdown(rows)}`)
}

await main()
