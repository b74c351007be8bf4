/** The settings of a daemon's supervision, and ending it while the daemon is down (docs/reference/recovery.md#crashes). */
import { existsSync } from 'node:fs'
import { connectAfterRestart } from '../lib/client/await-restart.js'
import { fail } from '../lib/errors.js'
import { StateFile, type DaemonState } from '../lib/client/daemon-state.js'
import { parseSeconds } from './amounts.js'
import { endBySignal } from './leave.js'
import { join } from 'node:path'
import { readNote } from '../lib/util/note-file.js'
import { orElse } from '../lib/util/processes.js'

const FREEZE_S = 30

/** Throws USAGE if DFS_SUPERVISE is invalid. */
export function isSupervisionOn(): boolean {
  const value = process.env.DFS_SUPERVISE || 'on'
  if (value !== 'on' && value !== 'off') throw fail('USAGE', `DFS_SUPERVISE expects on or off, not '${value}'`)
  return value === 'on' && process.platform === 'linux' && existsSync('/bin/sh')
}

/** How long a daemon may be frozen. Undefined if there is no limit. Throws USAGE. */
export function freezeLimitMs(): number | undefined {
  const given = process.env.DFS_FREEZE_SECONDS
  const seconds = given ? parseSeconds('DFS_FREEZE_SECONDS', given, 0, 86_400) : FREEZE_S
  return isSupervisionOn() && seconds > 0 ? seconds * 1000 : undefined
}

/** Call it before touching a mount: that of a dead daemon waits for the restart, and must not be taken for stale. */
export async function awaitRestart(store: string): Promise<void> {
  if (!new StateFile(store).read()) return
  // The command reports a daemon that it cannot use when it connects itself.
  await (await connectAfterRestart(store).catch(() => undefined))?.close()
}

/** Cancels the restart of a daemon that has died, and removes its mounts. Returns false if no restart was pending. */
export async function cancelRestart(store: string, signal: AbortSignal): Promise<boolean> {
  const file = new StateFile(store)
  const state = file.read()
  if (typeof state?.keeper !== 'number') return false
  await endBySignal(state.keeper, signal).catch((error: NodeJS.ErrnoException) => {
    if (error.code !== 'ESRCH') throw error
  })
  file.remove()
  await clearDeadMounts(state)
  return true
}

/** Removes those mounts of `state` that no daemon has replaced. */
export async function clearDeadMounts(state: DaemonState | undefined): Promise<void> {
  for (const { dir } of state?.mounts ?? []) await (await import('./recover.js')).clearDeadMount(dir)
}

/** A daemon or a supervisor that SIGSTOP has suspended can neither answer nor end. */
export function continueDaemon(store: string): void {
  const state = new StateFile(store).read()
  const pid = Number(readNote(join(store, 'lock.pid')))
  const isDaemon = pid > 0 && (pid === state?.pid || /dfs|daemon/.test(readNote(`/proc/${pid}/cmdline`)))
  for (const one of [isDaemon && pid, state?.keeper])
    if (typeof one === 'number') orElse(false, () => process.kill(one, 'SIGCONT'))
}
