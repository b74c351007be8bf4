/**
 * Shared by `dfs unmount` and `dfs stop`: waits for other devices to fetch the data that only this one has, and reports
 * what they did not get.
 */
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

/** Enough to transfer a film on a local network. Users with more data can pass --wait. */
const WAIT_S = 60
/** How long to wait for the daemon's answer after Ctrl-C. The daemon may still be flushing. */
const ANSWER_MS = 3000

export function addLeaveOptions(command: Command): Command {
  return command
    .option(
      '--wait <seconds>',
      `how long to wait for connected devices to receive changes that exist only here (default: ${WAIT_S})`,
    )
    .option('--no-wait', 'do not wait for other devices; only report such changes')
}

/** Call it before unmounting, once all paths are absolute: a process keeps the mount of its current folder busy. */
export function leaveCurrentFolder(): void {
  process.chdir('/')
}

/** Ctrl-C cancels the wait for other devices. The work itself still completes. */
export async function leaving<T>(
  context: Context,
  { wait }: LeaveFlags,
  work: (options: LeaveOptions) => Promise<T>,
): Promise<T> {
  const waitMs = wait === false ? 0 : 1000 * (wait === undefined ? WAIT_S : parseSeconds('--wait', wait, 0, 999_999))
  leaveCurrentFolder()
  const progress = leaveProgress(context.quiet)
  // Ignore a signal that has already fired: it is the reason for leaving. A second one ends the process.
  const signal = context.signal.aborted ? undefined : context.signal
  const late = new Promise<never>((_, reject) =>
    signal?.addEventListener('abort', () => {
      void sleep(ANSWER_MS).then(() => reject(fail('EINTR', 'interrupted; the daemon will finish in the background')))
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

/** Longest wait for the process to end. Once the store is released, a daemon has nothing left to do but exit. */
const END_MS = 5000
/**
 * Longest wait for the parent to reap the daemon, which frees its pid. That is immediate, except under the init process
 * of some containers.
 */
export const REAP_MS = 2500
const POLL_MS = 5

/**
 * Resolves when the daemon's process has ended, so that the user can replace its program or remove its disk. Call it
 * while the daemon is running; the wait begins when its connection closes. `reapMs`: how long to also wait for its pid
 * to be freed.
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

/**
 * Stops a daemon with SIGTERM, as a service manager would. This is for daemons of another dfs version, which cannot be
 * asked to stop. Ctrl-C only cancels the wait.
 */
export async function endBySignal(pid: number, signal: AbortSignal): Promise<void> {
  const started = processOf(pid)?.started
  process.kill(pid, 'SIGTERM')
  for (;;) {
    const now = processOf(pid)
    if (now === undefined || now.hasEnded || now.started !== started) return
    if (signal.aborted) throw fail('EINTR', 'interrupted; the daemon will finish in the background')
    await sleep(POLL_MS)
  }
}

/** `started`: start time in ticks since boot. `hasEnded`: the process is a zombie. */
function processOf(pid: number): { started: string; hasEnded: boolean } | undefined {
  try {
    const stat = readFileSync(`/proc/${pid}/stat`, 'latin1')
    const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
    return { started: fields[19], hasEnded: fields[0] === 'Z' }
  } catch {
    return undefined
  }
}

/** Prints one line about the data that only this device has, if there is any. */
export function tellOnlyHere(context: Context, onlyHere: OnlyHere | undefined): void {
  if (!onlyHere) return
  const { files, bytes, paths, changes, connected, paused, postedTo, needUpgrade } = onlyHere
  const names = paths
    .slice(0, 3)
    .map((path) => visible(path))
    .join(', ')
  const what =
    files > 0
      ? `${files === 1 ? '1 file' : `${files} files`} (${formatBytes(bytes)}${names && `: ${names}${files > Math.min(3, paths.length) ? ', ...' : ''}`})`
      : `${changes === 1 ? '1 change' : `${changes} changes`} to names or attributes`
  if (paused)
    return context.say(
      `Only this device has ${what}, because transfers are paused${paused === 'here' ? '' : ' on the other devices'}. To finish syncing, run dfs resume${paused === 'here' ? '' : ' there'}, and mount the drive again or run dfs serve.`,
    )
  const condition = needUpgrade ? `, but ${visible(needUpgrade.join(' and '))} only after an upgrade of dfs` : ''
  if (postedTo)
    return context.say(
      `Only this device has ${what}. ${postedTo.length > 0 ? `The others can collect that from the mailbox ${visible(postedTo.join(' or '))}${condition}` : 'Not all of that is in a mailbox yet; run dfs mailbox sync. A device with a cache gets older files only if you pin them there, or while both devices are running'}.`,
    )
  const why =
    connected > 0
      ? 'the transfer did not finish in time, or the connected devices keep only a cache'
      : 'no other device is connected'
  context.say(
    `Only this device has ${what}, because ${why}. To finish syncing, mount the drive again or run dfs serve. Another device must be online.`,
  )
}

/** The fields for JSON output. Names that are not valid UTF-8 are decoded lossily. */
export function onlyHereFields(onlyHere: OnlyHere | undefined): object {
  return onlyHere ? { onlyHere: { ...onlyHere, paths: onlyHere.paths.map((path) => path.toString()) } } : {}
}
