/**
 * Ends a daemon whose event loop is frozen, so that programs stop hanging and the daemon can be restarted. It runs in
 * the network's thread, because a thread of its own would cost several MB.
 *
 * It does not measure wall-clock time, which also passes on a slow disk, on a busy machine and during a suspend. It adds
 * up the processor time that the main thread uses without progress, and the time for which it is deadlocked
 * (thread-waits.ts).
 */
import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { systemTimers } from '../clock.js'
import { Backoff } from '../util/backoff.js'
import { orElse } from '../util/processes.js'
import { within } from '../util/wait.js'
import { activity, Activity } from './activity.js'
import { shortStack } from './causes.js'
import { FaultLog } from './fault-log.js'
import { isDeadlocked, stuckChildren, threadState } from './thread-waits.js'

const SETUP = 'dfs-watchdog'
const LOOK_MS = 5000
const STACK_WAIT_MS = 3000
const MAX_LIMIT_TIMES = 16

interface Setup {
  store: string
  limitMs: number
  memory: SharedArrayBuffer
}

/** Call it in the main thread, before the network starts. */
export function armWatchdog(store: string, limitMs: number): void {
  // If the work was only slow, a growing limit lets it finish in the end.
  const freezes = new FaultLog(store).status().recent.filter(({ cause }) => cause === 'freeze').length
  const grownMs = Backoff.delayMs(limitMs, MAX_LIMIT_TIMES * limitMs, Math.max(0, freezes - 1))
  setEnvironmentData(SETUP, { store, limitMs: grownMs, memory: activity.memory } satisfies Setup)
  systemTimers.every(Math.min(LOOK_MS, limitMs / 4), () => activity.beat())
}

/** Returns the function that a worker thread has to call regularly. It does nothing unless the watchdog is armed. */
export function watchdog(): () => void {
  const setup = getEnvironmentData(SETUP) as Setup | undefined
  if (!setup) return () => {}
  const main = new Activity(setup.memory)
  const lookMs = Math.min(LOOK_MS, setup.limitMs / 2)
  let last: { beats: number | undefined; cpuMs: number | undefined } | undefined
  let nextMs = 0
  let frozenMs = 0
  return () => {
    if (performance.now() < nextMs) return
    nextMs = performance.now() + lookMs
    const { beats } = main
    const cpuMs = threadState(process.pid)?.cpuMs
    if (beats === undefined || beats !== last?.beats || cpuMs === undefined || last.cpuMs === undefined) frozenMs = 0
    else frozenMs += isDeadlocked(setup.store) ? lookMs : cpuMs - last.cpuMs
    last = { beats, cpuMs }
    if (frozenMs < setup.limitMs) return
    nextMs = Infinity
    void endProcess(setup, main)
  }
}

async function endProcess({ store, limitMs }: Setup, main: Activity): Promise<void> {
  const tasks = main.suspects
  const stack =
    (await within(
      STACK_WAIT_MS,
      mainStack().catch(() => undefined),
    )) ?? []
  new FaultLog(store).add({ cause: 'freeze', detail: `${limitMs / 1000} s`, tasks, isFatal: true, stack })
  for (const pid of stuckChildren()) orElse(false, () => process.kill(pid, 'SIGKILL'))
  process.kill(process.pid, 'SIGKILL')
}

/** Interrupts the main thread to see where it is. This opens no port. It never resolves if the thread is in C code. */
async function mainStack(): Promise<string[]> {
  const session = new (await import('node:inspector')).Session()
  session.connectToMainThread()
  const urls = new Map<string, string>()
  session.on('Debugger.scriptParsed', ({ params }) => urls.set(params.scriptId, params.url))
  return new Promise((resolve) => {
    session.once('Debugger.paused', ({ params }) => {
      const frames = params.callFrames.map(
        ({ functionName, location }) => `${functionName} (${urls.get(location.scriptId)}:${location.lineNumber + 1})`,
      )
      resolve(shortStack(frames))
    })
    session.post('Debugger.enable', () => session.post('Debugger.pause'))
  })
}
