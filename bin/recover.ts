/** What a killed daemon leaves behind: a mount that answers ENOTCONN, or nothing at all, until it is taken away. */
import { readFile } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { isDfsError } from '../lib/errors.js'
import { abortDead, connectionOf, endRests } from '../mount/kernel/connection.js'
import { prepareMountpoint } from '../mount/kernel/mountpoint.js'
import { mountAt } from '../mount/table.js'
import { unprotectFolder } from '../mount/write-protection.js'

/** To be called before anything looks at `dir`: where threads of a killed daemon hold the mount there, whoever does waits until they are gone. */
export async function freeFolder(dir: string): Promise<void> {
  const mount = process.platform === 'linux' ? await mountAt(resolve(dir)) : undefined
  if (mount?.type === 'fuse.dfs') await abortDead(connectionOf(mount.device))
}

/** True if there was one on `dir`, and it is gone now. */
export async function clearDeadMount(dir: string): Promise<boolean> {
  const before = process.platform === 'linux' ? await mountAt(dir) : undefined
  if (before === undefined) return false
  try {
    await prepareMountpoint(dir)
    const isGone = (await mountAt(dir))?.id !== before.id
    if (isGone && process.geteuid!() !== 0) unprotectFolder(dir)
    return isGone
  } catch (error) {
    // It lives.
    if (isDfsError(error, 'MOUNTPOINT_BUSY')) return false
    throw error
  }
}

/** Threads of the daemon that was killed last may hold its socket and the lock of its store, if the system denied them unshare(2). */
export async function freeStore(store: string): Promise<void> {
  if (process.platform !== 'linux') return
  const pid = Number(await readFile(join(store, 'lock.pid'), 'utf8').catch(() => ''))
  if (Number.isSafeInteger(pid) && pid > 0) await endRests(pid)
}
