/** Brings a daemon's mounts to a point at which its successor can continue them without an error for any program. */
import { setTimeout as sleep } from 'node:timers/promises'
import { fail } from '../errors.js'
import { readNote } from '../util/note-file.js'
import type { Mount, Mounter } from './mounts.js'

/** How long a restart waits for locks to be released. */
const WAIT_MS = 5000
const POLL_MS = 5
const MAX_NAMED = 5

/**
 * Pauses the mounts that can be kept, at a moment at which they have no locks. With `force`, it does not wait for one.
 * Throws MOUNTPOINT_BUSY, and the mounts then go on as before.
 */
export async function pauseForRestart(mounts: readonly Mount[], mounter: Mounter, force: boolean): Promise<void> {
  const kept = mounts.flatMap(({ mounted }) => mounted.kept ?? [])
  const atRisk = (): { name: string; pids: number[] }[] => kept.flatMap((one) => one.atRisk())
  for (const { request } of force ? [] : mounts.filter(({ mounted }) => !mounted.kept)) {
    const users = (await mounter.holders(request.dir)).map(({ pid, command }) => userText(command, pid))
    if (users.length > 0)
      throw fail(
        'MOUNTPOINT_BUSY',
        `the mount on ${request.dir} cannot be kept through a restart, and is in use by ${listed(users)}; close them, or use --force`,
      )
  }
  for (const endMs = performance.now() + WAIT_MS; ; await sleep(POLL_MS)) {
    let files = force ? [] : atRisk()
    if (files.length === 0) {
      const answered = await Promise.all(kept.map((one) => one.pause()))
      if (force) return
      // A request that was in progress may have got a lock.
      files = atRisk()
      if (files.length === 0 && answered.every(Boolean)) return
      for (const one of kept) one.resume()
      if (files.length === 0)
        throw fail(
          'MOUNTPOINT_BUSY',
          'the daemon was not restarted, because a program is still waiting, for example for a lock or data from another device; try again later, or use --force, which makes that call fail',
        )
    }
    if (performance.now() < endMs) continue
    throw fail(
      'MOUNTPOINT_BUSY',
      `the daemon was not restarted, because ${listed(files.map(riskText))}; close those programs, or use --force, which gives them errors on these files`,
    )
  }
}

function riskText({ name, pids }: { name: string; pids: number[] }): string {
  if (pids.length === 0) return `${name} is open, and another device has changed or removed it`
  const users = pids.map((pid) => userText(readNote(`/proc/${pid}/comm`).trim() || 'a program', pid))
  return `${name} is locked by ${users.join(' and ')}`
}

function userText(command: string, pid: number | undefined): string {
  return pid ? `${command} (process ${pid})` : command
}

function listed(items: readonly string[]): string {
  const more = items.length - MAX_NAMED
  return `${items.slice(0, MAX_NAMED).join(', ')}${more > 0 ? ` and ${more} more` : ''}`
}
