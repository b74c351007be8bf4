/**
 * Loaded into a daemon by `npm run bench -- stalls` (node --import). Measures the longest turn of the main event loop
 * between two SIGUSR2 signals, and writes it to BENCH_WATCH_DIR/NUMBER.json. Time spent waiting for a CPU is reported
 * separately, because the machine causes it, not the daemon. With BENCH_WATCH_STACKS, the file also has the stacks
 * sampled during that turn.
 */
import { openSync, readSync, renameSync, writeFileSync } from 'node:fs'
import { Session, type Profiler } from 'node:inspector'
import { join } from 'node:path'
import { isMainThread } from 'node:worker_threads'

/**
 * The result of a measurement. `stallMs` is the longest turn, excluding time spent waiting for a CPU. `waitedMs` is the
 * longest such wait.
 */
export interface Watched {
  stallMs: number
  waitedMs: number
  /** The number of turns longer than 50 ms. */
  long: number
  stacks: string[]
}

/** The resolution. A coarser one costs the daemon less. */
const TICK_MS = Number(process.env.BENCH_WATCH_TICK_MS ?? 2)
const LONG_MS = 50
const STACK_DEPTH = 14
const STACKS_SHOWN = 4

/** Milliseconds that a runnable thread has spent waiting for a CPU (schedstat in proc(5)). */
function waitOf(fd: number, buffer: Buffer): number {
  const length = readSync(fd, buffer, 0, buffer.length, 0)
  return Number(buffer.toString('latin1', 0, length).split(' ')[1]) / 1e6
}

/** The stacks sampled between two times (microseconds of the monotonic clock), most frequent first. */
function stacksBetween(profile: Profiler.Profile, fromUs: number, toUs: number): string[] {
  const nodes = new Map(profile.nodes.map((n) => [n.id, n]))
  const parents = new Map<number, number>()
  for (const n of profile.nodes) for (const child of n.children ?? []) parents.set(child, n.id)
  const times = new Map<string, number>()
  let at = profile.startTime
  profile.samples?.forEach((id, i) => {
    const took = profile.timeDeltas?.[i] ?? 0
    at += took
    if (at < fromUs || at > toUs) return
    const frames: string[] = []
    for (let n: number | undefined = id; n !== undefined && frames.length < STACK_DEPTH; n = parents.get(n)) {
      const { functionName, url, lineNumber } = nodes.get(n)!.callFrame
      if (functionName !== '(root)')
        frames.push(
          `${functionName || '(anonymous)'} ${url.replace(/^.*\/(dist|node_modules)\//, '')}:${lineNumber + 1}`,
        )
    }
    const stack = frames.join(' < ')
    times.set(stack, (times.get(stack) ?? 0) + took)
  })
  return [...times]
    .sort((a, b) => b[1] - a[1])
    .slice(0, STACKS_SHOWN)
    .map(([stack, us]) => `${Math.round(us / 1000)} ms  ${stack}`)
}

const dir = process.env.BENCH_WATCH_DIR
if (dir && isMainThread && /daemon\.js$/.test(process.argv[1] ?? '')) {
  const fd = openSync(`/proc/self/task/${process.pid}/schedstat`, 'r')
  const buffer = Buffer.alloc(128)
  const wantsStacks = process.env.BENCH_WATCH_STACKS === '1'
  const session = new Session()
  if (wantsStacks) {
    session.connect()
    session.post('Profiler.enable')
    session.post('Profiler.setSamplingInterval', { interval: 500 })
  }
  let number = 0
  let isOn = false
  let watched: Watched = { stallMs: 0, waitedMs: 0, long: 0, stacks: [] }
  let longest = { from: 0, to: 0 }
  let last = performance.now()
  let lastWait = waitOf(fd, buffer)
  setInterval(() => {
    const now = performance.now()
    const wait = waitOf(fd, buffer)
    const waitedMs = Math.min(wait - lastWait, now - last)
    const stallMs = now - last - waitedMs - TICK_MS
    if (isOn && stallMs > LONG_MS) watched.long++
    if (isOn) watched.waitedMs = Math.max(watched.waitedMs, waitedMs)
    if (isOn && stallMs > watched.stallMs) {
      watched.stallMs = stallMs
      const nowUs = Number(process.hrtime.bigint() / 1000n)
      longest = { from: nowUs - (now - last) * 1000, to: nowUs }
    }
    last = now
    lastWait = wait
  }, TICK_MS).unref()
  const write = () => {
    const path = join(dir, `${++number}.json`)
    writeFileSync(`${path}.part`, JSON.stringify(watched))
    renameSync(`${path}.part`, path)
  }
  process.on('SIGUSR2', () => {
    if (!isOn) {
      if (wantsStacks) session.post('Profiler.start')
      // Starting the profiler is slow, so leave this turn out of the measurement.
      setImmediate(() => {
        watched = { stallMs: 0, waitedMs: 0, long: 0, stacks: [] }
        last = performance.now()
        isOn = true
      })
      return
    }
    isOn = false
    if (!wantsStacks) {
      write()
    } else {
      session.post('Profiler.stop', (error, result) => {
        watched.stacks = error ? [String(error)] : stacksBetween(result.profile, longest.from, longest.to)
        write()
        last = performance.now()
      })
    }
  })
}
