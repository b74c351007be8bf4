/**
 * npm test: runs the test files (tiers.ts) in processes of their own (load.ts) and adds them up. The last line is
 * `N skipped, N passed, N failed`, counting tests; the exit code is 1 if any failed, or if a file crashed, hung, or held no test.
 *
 *   npm test                    the core
 *   npm test -- --quick         the quick tier
 *   npm test -- --full          the full tier; with LONG=1, the long one
 *   npm test -- posix fsck      the files of any tier whose path holds one of these words
 *   npm test -- --record WORD   also writes their times to times.json
 *
 * Before the last line come the files that needed more CPU time than times.json has for them, and the total.
 *
 * Each process has a folder of its own for temporary files, which goes when it ends, with mounts and processes that it left: also when it died.
 * The folder is in memory if there is room, unless TMPDIR is set or the files need a disk.
 *
 * Several run at once, as many as keep the processors busy according to times.json. If processors idle all the same, a few more start.
 */
import { spawn, spawnSync, type ChildProcess } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { chmodSync, mkdtempSync, readFileSync, readdirSync, realpathSync, rmSync, statfsSync } from 'node:fs'
import { availableParallelism, cpus, tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'
import { knownFlags } from '../lib/service/heap-flags.js'
import { allProcesses, CpuMeter } from './helpers/cpu-meter.js'
import { IS_LONG } from './helpers/long.js'
import { mountpoints } from './helpers/mounts.js'
import { rerunWithOpenFolders } from './helpers/open-folders.js'
import { batches, BUILT, type Batch } from './tiers.js'
import { compareTimes, recordTimes, type Time } from './times.js'

const FLAG = { type: 'boolean' } as const
const MINUTE_MS = 60_000
/** With LONG, a file may take this many times as long before it counts as hung. Some run fifty times as many seeds. */
const LONG_TIMES = 12
const MAX_LOAD = availableParallelism()
/** However many processors there are: a file of network has up to six daemons. */
const MAX_FILES = 8
/** Files may wait more than recorded: while processors idle, so much more is begun, at most. */
const MAX_SPARE = 0.75
const SPARE_STEP = 0.25
const IDLE_LOOK_MS = 1000
/** In processors: more is begun above the first, less below the second. */
const MUCH_IDLE = 0.2
const LITTLE_IDLE = 0.02
const MEMORY_DIR = '/dev/shm'
const MIN_MEMORY_BYTES = 8 * 2 ** 30
/** Of a file's output, its end: where a failure is explained. */
const KEPT_OUTPUT_CHARS = 200_000
const REASON_LINES = 12
const REASON_CHARS = 300
/** Time for a file's own teardowns after SIGTERM. */
const GRACE_MS = 5000
const DRAIN_MS = 2000
/**
 * Tests allocate many large buffers. With V8's small initial heap, collecting them takes a quarter of the time. Little of
 * their code runs for long enough to repay its optimization.
 */
const HEAP_FLAGS = knownFlags(['--min-semi-space-size=16', '--initial-old-space-size=256', '--single-threaded-gc',
  '--max-inlined-bytecode-size-cumulative=150', '--interrupt-budget=1000000'])

interface Outcome { passed: number; failed: number; skipped: number; trouble: string | undefined; output: string; tookMs: number }

const running = new Set<ChildProcess>()
/** For each file that failed, its result and the lines that say why. They are repeated at the end of a long run. */
const failures: string[] = []
const totals = { passed: 0, failed: 0, skipped: 0 }
/** The cost of each file that passed. */
const times: Record<string, Time> = {}
let isInterrupted = false

async function main(): Promise<void> {
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => {
      if (isInterrupted) return
      isInterrupted = true
      for (const child of running) kill(child, 'SIGTERM')
      setTimeout(() => running.forEach((child) => kill(child, 'SIGKILL')), GRACE_MS).unref()
    })
  }

  const { values, positionals: words } = parseArgs({ options: { quick: FLAG, full: FLAG, record: FLAG }, allowPositionals: true })
  const tier = values.quick ? 'quick' : words.length > 0 || (values.full && IS_LONG) ? 'long' : values.full ? 'full' : 'core'
  const started = performance.now()
  const queue = batches(tier, (file) => words.length === 0 || words.some((word) => `${file}.test.js`.includes(word)))
  const files = queue.flatMap((batch) => batch.files).length
  let load = 0
  let spare = 0
  let seen = idleMs()
  const look = setInterval(() => {
    const now = idleMs()
    const idle = (now - seen) / IDLE_LOOK_MS
    seen = now
    spare = idle > MUCH_IDLE ? Math.min(spare + SPARE_STEP, MAX_SPARE) : idle < LITTLE_IDLE ? Math.max(spare - SPARE_STEP, 0) : spare
  }, IDLE_LOOK_MS)
  const under = new Set<Promise<void>>()
  while (!isInterrupted && queue.length + under.size > 0) {
    const next = under.size < MAX_FILES ? queue.findIndex((one) => under.size === 0 || load + one.load <= MAX_LOAD + spare) : -1
    if (next < 0) {
      await Promise.race([...under, sleep(IDLE_LOOK_MS, undefined, { ref: false })])
      continue
    }
    const [one] = queue.splice(next, 1)
    load += one!.load
    const run = runBatch(one!).then((left) => {
      if (left.length > 0) queue.unshift({ ...one!, files: left })
      load -= one!.load
      under.delete(run)
    })
    under.add(run)
  }
  clearInterval(look)
  await Promise.all(under)
  // The record has the times without LONG.
  if (!IS_LONG && files > 0) console.log(`\n${compareTimes(times).join('\n')}`)
  if (values.record) recordTimes(times)
  if (files > 1 && failures.length > 0) console.log(`\n${failures.join('\n')}`)
  if (files === 0) console.log(words.length ? `no test file has ${words.join(' or ')} in its path` : 'there are no test files: run npm run build')
  console.log(`\n${files} files, ${((performance.now() - started) / 1000).toFixed(0)} s${isInterrupted ? ', interrupted' : ''}`)
  process.exitCode = isInterrupted ? 130 : totals.failed > 0 || totals.passed === 0 ? 1 : 0
  console.log(`${totals.skipped} skipped, ${totals.passed} passed, ${totals.failed} failed`)
}

/** What all processors together have had nothing to do, waiting for disks aside. */
function idleMs(): number { return cpus().reduce((sum, { times }) => sum + times.idle, 0) }

/** The folder for temporary files. Tests run programs from it. */
function scratchParent(isOnDisk: boolean): string {
  const options = proc('self', 'mounts').split('\n').map((line) => line.split(' ')).findLast(([, dir]) => dir === MEMORY_DIR)?.[3]
  if (isOnDisk || process.env.TMPDIR || options === undefined || options.includes('noexec')) return realpathSync(tmpdir())
  const { bavail, bsize } = statfsSync(MEMORY_DIR)
  return bavail * bsize >= MIN_MEMORY_BYTES ? MEMORY_DIR : realpathSync(tmpdir())
}

/** Shows each file as it ends. Gives the files that did not begin because the process died. */
function runBatch(batch: Batch): Promise<string[]> {
  const limitMs = batch.limitMinutes * MINUTE_MS * (IS_LONG ? LONG_TIMES : 1)
  const mark = `TEST_RUN=${randomUUID()}`
  const scratch = mkdtempSync(join(scratchParent(batch.isOnDisk), 'dfs-'))
  // Tests act as other users, too.
  chmodSync(scratch, 0o1777)
  const args = [...HEAP_FLAGS, join(BUILT, 'load.js'), ...(batch.isQuick ? ['--quick'] : []), ...(batch.keepsThreads ? ['--keep-threads'] : []), ...batch.files]
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'pipe'], env: { ...environment(mark), TMPDIR: scratch, XDG_STATE_HOME: join(scratch, 'state') }, detached: true })
  running.add(child)
  const meter = new CpuMeter((pid) => hasMark(pid, mark))
  const left = [...batch.files]
  let report = new Report(left.shift()!)
  let rest = ''
  child.stdout.setEncoding('utf8').on('data', (part: string) => {
    const lines = (rest + part).split('\n')
    rest = lines.pop()!
    for (const line of lines) {
      report.count(line)
      // The last file also answers for how the process ends.
      if (!report.hasEnded || left.length === 0) continue
      show(report.file, report.outcome(), meter)
      report = new Report(left.shift()!)
      timer.refresh()
    }
  })
  const take = (part: string) => report.take(part)
  child.stderr.setEncoding('utf8').on('data', take)
  let isLate = false
  const timer = setTimeout(() => {
    isLate = true
    take(`\nstill running after ${limitMs / MINUTE_MS} minutes:\n${processesOf(mark).map(describe).join('\n')}\n`)
    kill(child, 'SIGTERM')
    setTimeout(() => {
      kill(child, 'SIGKILL')
      // A process that waits for a daemon's answer dies when the daemon does: also one that was killed.
      killAll(mark)
      // One that serves the mount itself dies when the connection is aborted.
      for (const dir of mountsIn(scratch)) spawnSync('umount', ['--force', '--no-canonicalize', dir])
    }, GRACE_MS).unref()
  }, limitMs)
  return new Promise((resolve) => {
    child.on('exit', (code, signal) => {
      clearTimeout(timer)
      running.delete(child)
      // What it left running, programs and daemons that it had started, must not outlive it.
      kill(child, 'SIGKILL')
      killAll(mark)
      // The rest of its output; but a daemon of a failed test may hold the pipe for ever.
      let isDone = false
      const done = () => {
        if (isDone) return
        isDone = true
        clear(scratch)
        take(rest)
        show(report.file, report.outcome(code, signal, isLate ? limitMs : undefined), meter)
        meter.close()
        resolve(left.splice(0))
      }
      child.once('close', done)
      setTimeout(done, DRAIN_MS).unref()
    })
  })
}

/** Reads brittle's TAP for one file: one line of each test, without indentation. The last test is that of load.ts. */
class Report {
  readonly #startMs = performance.now()
  #output = ''
  #passed = 0
  #failed = 0
  #skipped = 0
  hasEnded = false

  constructor(readonly file: string) {}

  take(part: string): void {
    this.#output += part
    if (this.#output.length > 2 * KEPT_OUTPUT_CHARS) this.#output = this.#output.slice(-KEPT_OUTPUT_CHARS)
  }

  count(line: string): void {
    this.take(`${line}\n`)
    const isEnd = /^(not )?ok /.test(line) && line.includes(` - end of ${this.file} `)
    this.hasEnded ||= isEnd
    if (/^not ok \d+ /.test(line)) this.#failed++
    else if (/^ok \d+ .*# (SKIP|TODO)/.test(line)) this.#skipped++
    else if (/^ok \d+ /.test(line) && !isEnd) this.#passed++
  }

  /** Without arguments: the process goes on with the next file. */
  outcome(code: number | null = 0, signal: NodeJS.Signals | null = null, limitMs?: number): Outcome {
    const counts = { passed: this.#passed, failed: this.#failed, skipped: this.#skipped }
    const trouble = limitMs !== undefined ? `took more than ${limitMs / MINUTE_MS} minutes`
      : signal ? `was killed by ${signal}`
        : this.#passed + this.#failed + this.#skipped === 0 ? `ran no test (exit code ${code})`
          : !this.hasEnded ? `ended before its last test (exit code ${code})`
            : code !== 0 && this.#failed === 0 ? `ended with exit code ${code}`
              : undefined
    if (trouble) counts.failed++
    return { ...counts, trouble, output: this.#output, tookMs: performance.now() - this.#startMs }
  }
}

function show(file: string, { passed, failed, skipped, trouble, output, tookMs }: Outcome, meter: CpuMeter): void {
  const cpu = meter.take()
  if (!failed) times[file] = { wall: tookMs / 1000, cpu }
  totals.passed += passed
  totals.failed += failed
  totals.skipped += skipped
  const counts = [`${passed} passed`, failed && `${failed} failed`, skipped && `${skipped} skipped`].filter(Boolean).join(', ')
  const line = `${failed ? 'FAIL' : 'ok  '} ${file}: ${counts} (${(tookMs / 1000).toFixed(1)} s, CPU ${cpu.toFixed(1)} s)${trouble ? `: ${trouble}` : ''}`
  if (failed) {
    console.log(`\n${output.slice(-KEPT_OUTPUT_CHARS).trimEnd()}\n`)
    failures.push(line, ...reasonsIn(output))
  }
  console.log(line)
  // A file that is skipped says why.
  if (skipped) for (const why of new Set(output.match(/^# skipped: .*$/gm))) console.log(`     ${why.slice(2)}`)
}

/** The first failed assertion or uncaught error in a file's output, with the lines that follow it. */
function reasonsIn(output: string): string[] {
  const lines = output.split('\n')
  const first = lines.findIndex((line) => /^\s*not ok |^\w*Error\b/.test(line))
  return first < 0 ? [] : lines.slice(first, first + REASON_LINES).map((line) => `     ${line.slice(0, REASON_CHARS)}`)
}

/** Of a file that has ended. */
function clear(scratch: string): void {
  for (const dir of mountsIn(scratch).reverse()) spawnSync('umount', ['-l', dir])
  // What is mounted still is not to be emptied.
  if (mountsIn(scratch).length > 0) return
  try {
    rmSync(scratch, { recursive: true, force: true, maxRetries: 3 })
  } catch (e) {
    console.log(`     ${scratch} stays: ${(e as Error).message}`)
  }
}

function mountsIn(dir: string): string[] { return mountpoints().filter((path) => path.startsWith(`${dir}/`)) }

/** The child and what it started: it leads a process group of its own. */
function kill(child: ChildProcess, signal: NodeJS.Signals): void {
  if (child.pid === undefined) return
  try {
    process.kill(-child.pid, signal)
  } catch {
    // It has ended.
  }
}

/** Processes with this in their environment: what a test file started, daemons of their own sessions included. */
function processesOf(mark: string): number[] {
  return allProcesses().filter((pid) => hasMark(pid, mark))
}

function hasMark(pid: number, mark: string): boolean { return proc(pid, 'environ').split('\0').includes(mark) }

/** What it does: for whoever has to find out why it hangs. */
function describe(pid: number): string {
  const threads = proc(pid, 'task/').split('\n').map((tid) => `    ${proc(pid, `task/${tid}/comm`).trim()}: ${proc(pid, `task/${tid}/wchan`)} ${proc(pid, `task/${tid}/syscall`).trim()}`)
  return `  ${pid} ${proc(pid, 'cmdline').replaceAll('\0', ' ')}\n${[...new Set(threads)].join('\n')}\n${proc(pid, 'stack')}`
}

/** A file of a process, or a folder's names; '' if it has ended, or is not ours to read. */
function proc(pid: number | string, name: string): string {
  try {
    const path = `/proc/${pid}/${name}`
    return name.endsWith('/') ? readdirSync(path).join('\n') : readFileSync(path, 'utf8')
  } catch {
    return ''
  }
}

function killAll(mark: string): void {
  for (const pid of processesOf(mark)) {
    try {
      process.kill(pid, 'SIGKILL')
    } catch {
      // It has ended.
    }
  }
}

/** Settings of the person who runs the tests are not the tests'. */
function environment(mark: string): NodeJS.ProcessEnv {
  const { DFS_STORE: _, DFS_PASSPHRASE_FILE: __, NODE_ID: ___, NODE_OPTIONS: ____, NODE_PORT: _____, DFS_BOOTSTRAP: ______, ...rest } = process.env
  // Each process would read them when it starts, which takes longer than all else; none asks anybody whom they vouch for.
  delete rest.NODE_EXTRA_CA_CERTS
  const [name, value] = mark.split('=')
  // No test tells the world of its drives.
  // Tests write to mounts that their own process serves, which must not start an inhibitor (mount/kernel/sleep.ts).
  rest.DBUS_SYSTEM_BUS_ADDRESS = 'unix:path=/dev/null/no-bus'
  return { ...rest, DFS_DISCOVERY: 'none', NODE_HOST: '127.0.0.1', [name!]: value }
}

const exitCode = await rerunWithOpenFolders([BUILT, dirname(process.execPath), tmpdir()])
if (exitCode === undefined) await main()
else process.exitCode = exitCode
