/**
 * A short exclusive lock between processes, for files that are read, changed and replaced. It is SQLite's lock on an
 * empty file, which the system releases when the process ends. Nothing but SQLite may open that file (store/lock.ts).
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { codeOf, fail } from '../errors.js'
import type { Sqlite } from './sqlite.js'
import { openSqlite } from './store-sqlite.js'

const WAIT_MS = 5000
const POLL_MS = 10

/** Runs `work` while holding the lock file at `path`. Blocks the thread while it waits. Throws EBUSY or EIO. */
export function withFileLockSync<T>(path: string, work: () => T): T {
  const lock = tryLock(path, WAIT_MS)
  if (!lock) throw busy(path)
  try {
    return work()
  } finally {
    lock.close()
  }
}

/** Like `withFileLockSync`, without blocking. It also excludes other callers in this process. */
export async function withFileLock<T>(path: string, work: () => Promise<T>): Promise<T> {
  let lock = tryLock(path, 0)
  for (let waitedMs = 0; !lock; waitedMs += POLL_MS) {
    if (waitedMs >= WAIT_MS) throw busy(path)
    await sleep(POLL_MS)
    lock = tryLock(path, 0)
  }
  try {
    return await work()
  } finally {
    lock.close()
  }
}

function tryLock(path: string, timeout: number): Sqlite | undefined {
  let lock: Sqlite | undefined
  try {
    lock = openSqlite(path, { timeout })
    lock.pragma('journal_mode = memory')
    lock.exec('BEGIN EXCLUSIVE')
    return lock
  } catch (error) {
    lock?.close()
    if (codeOf(error).startsWith('SQLITE_BUSY')) return undefined
    throw fail('EIO', `cannot lock ${path} (${codeOf(error)})`, error)
  }
}

function busy(path: string): Error {
  return fail('EBUSY', `another process has held the lock ${path} for too long; try again`)
}
