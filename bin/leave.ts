/** What dfs unmount and dfs stop have in common: others get what only this device has, and a person is told what they did not get. */
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Command } from 'commander'
import type { OnlyHere } from '../lib/api.js'
import type { Client } from '../lib/client/client.js'
import { fail } from '../lib/errors.js'
import type { LeaveOptions } from '../lib/client/mounting.js'
import { parseSeconds } from './amounts.js'
import type { Context } from './context.js'
import { leaveProgress } from './leave-progress.js'
import { formatBytes, visible } from './output.js'

export interface LeaveFlags {
  wait?: string | false
}

/** A person waits this long for a film on a local network; whoever has more to give says so. */
const WAIT_S = 60
/** A daemon that is older than this command does not know that it may stop waiting. */
const ANSWER_MS = 3000

export function addLeaveOptions(command: Command): Command {
  return command
    .option(
      '--wait <seconds>',
      `how long connected devices may take to get what only this one has (default: ${WAIT_S})`,
    )
    .option('--no-wait', 'do not wait for that, only say what it is')
}

/** Ctrl-C ends the waiting; the work itself is seen through. */
export async function leaving<T>(
  context: Context,
  { wait }: LeaveFlags,
  work: (options: LeaveOptions) => Promise<T>,
): Promise<T> {
  const waitMs = wait === false ? 0 : 1000 * (wait === undefined ? WAIT_S : parseSeconds('--wait', wait, 0, 999_999))
  const progress = leaveProgress(context.quiet)
  // One that has brought us here has done its work; another ends the process.
  const signal = context.signal.aborted ? undefined : context.signal
  const late = new Promise<never>((_, reject) =>
    signal?.addEventListener('abort', () => {
      void sleep(ANSWER_MS).then(() => reject(fail('EINTR', 'interrupted; the daemon goes on with it')))
    }),
  )
  late.catch(() => {})
  try {
    return await Promise.race([
      work({
        waitMs,
        ...(signal && { signal }),
        onProgress: progress.update,
        onNotice: (text) => context.notice(text),
      }),
      late,
    ])
  } finally {
    progress.end()
  }
}

/** From the moment on at which the store is free, a daemon has only to leave. */
const END_MS = 5000
/** Its number is free when its parent has taken note of its end: at once, but for the first process of some containers. */
export const REAP_MS = 2500
const POLL_MS = 5

/**
 * Resolves when the daemon's process has ended: whoever stopped it may replace its program, or take its disk away. To be called while it
 * runs; the wait begins when its connection ends. `reapMs`: for so long also until its number is free.
 */
export async function ended({ pid, closed }: Pick<Client, 'pid' | 'closed'>, reapMs = 0): Promise<void> {
  const started = processOf(pid)?.started
  await closed
  const closedMs = performance.now()
  for (;;) {
    const now = processOf(pid)
    if (now === undefined || now.started !== started) return
    if (performance.now() - closedMs > (now.hasEnded ? reapMs : END_MS)) return
    await sleep(POLL_MS)
  }
}

/** Ends a daemon that cannot be asked to, being of another version of dfs: as a service manager would. Ctrl-C ends the waiting alone. */
export async function endBySignal(pid: number, signal: AbortSignal): Promise<void> {
  const started = processOf(pid)?.started
  process.kill(pid, 'SIGTERM')
  for (;;) {
    const now = processOf(pid)
    if (now === undefined || now.hasEnded || now.started !== started) return
    if (signal.aborted) throw fail('EINTR', 'interrupted; the daemon goes on with it')
    await sleep(POLL_MS)
  }
}

/** `started`: ticks since boot; `hasEnded`: only its parent has not looked yet. */
function processOf(pid: number): { started: string; hasEnded: boolean } | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return { started: fields[19], hasEnded: fields[0] === 'Z' }
  } catch {
    return undefined
  }
}

/** One line; nothing if others have all. */
export function tellOnlyHere(context: Context, onlyHere: OnlyHere | undefined): void {
  if (!onlyHere) return
  const { files, bytes, paths, changes, connected } = onlyHere
  const names = paths
    .slice(0, 3)
    .map((path) => visible(path))
    .join(', ')
  const what =
    files > 0
      ? `${files === 1 ? '1 file' : `${files} files`} (${formatBytes(bytes)}${names && `: ${names}${files > Math.min(3, paths.length) ? ', ...' : ''}`})`
      : `${changes === 1 ? '1 change' : `${changes} changes`} of names or attributes`
  const why = connected > 0 ? 'the others have not got all of it in time' : 'no other device is connected'
  context.say(
    `Only this device has ${what}: ${why}. Mount the drive or run dfs serve here when another device can be reached.`,
  )
}

/** As JSON has it: names that are not UTF-8 as far as they are. */
export function onlyHereFields(onlyHere: OnlyHere | undefined): object {
  return onlyHere ? { onlyHere: { ...onlyHere, paths: onlyHere.paths.map((path) => path.toString()) } } : {}
}
