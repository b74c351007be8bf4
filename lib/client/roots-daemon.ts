/**
 * The control socket of a daemon that root runs on a user's store. It stays root's, because its clients can make the
 * daemon mount anywhere. So the owner gets EACCES, whether that daemon is running or has been killed.
 */
import { lstatSync } from 'node:fs'
import { fail } from '../errors.js'
import { orElse } from '../util/processes.js'
import { shellWord } from '../util/shell-word.js'

export function isRootsSocket(path: string): boolean {
  return orElse(false, () => lstatSync(path).uid === 0)
}

/** Throws DAEMON_UNREACHABLE if the daemon is running. */
export async function refuseRootsDaemon(store: string, cause: unknown): Promise<undefined> {
  const { StoreLock } = await import('../store/lock.js')
  if (orElse(0, () => StoreLock.holder(store)) === undefined) return undefined
  const sudo = `sudo dfs --store ${shellWord(Buffer.from(store))}`
  throw fail(
    'DAEMON_UNREACHABLE',
    `root runs the daemon of this store; begin your commands with ${sudo}, or end the daemon with ${sudo} stop`,
    cause,
  )
}
