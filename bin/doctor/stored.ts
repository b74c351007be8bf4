/** Reads a few facts from a store without its key or its lock, and without writing to it. */
import { existsSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import type { MetaKey } from '../../lib/store/index/meta.js'
import { loadPageChecks } from '../../lib/store/index/page-checks.js'
import { installationProblem } from '../../lib/util/installation.js'
import { Sqlite } from '../../lib/util/sqlite.js'

export interface Stored {
  /** The device has joined a drive, and has not received the drive's metadata yet. */
  isJoining: boolean
  /** A running process has the store open. */
  isInUse: boolean
  /** The number of enrolled devices, including this one. 0 on a drive that has never had a second device. */
  devices: number
  /** The addresses that were given with --peer, and those at which devices were reached before. */
  addresses: string[]
  /** The TCP port that was used last; 0 if there is none. */
  port: number
  /** When the index was last written. */
  writtenMs: number
}

/**
 * Returns 'none' if there is no drive, and 'unreadable' if its index cannot be read. SQLite's immutable mode takes no
 * lock and creates no file. It ignores the write-ahead log, so the facts are those of the last checkpoint.
 */
export function readStored(store: string): Stored | 'none' | 'unreadable' {
  if (!existsSync(join(store, 'keys'))) return 'none'
  const index = join(store, 'index.db')
  let sql: Sqlite | undefined
  try {
    loadPageChecks()
    sql = new Sqlite(`${pathToFileURL(index).href}?immutable=1`, { readonly: true })
    const select = sql.prepare('SELECT value FROM meta WHERE key = ?').pluck()
    const meta = (key: MetaKey): unknown => select.get(key)
    const list = <T>(key: MetaKey): T[] => JSON.parse((meta(key) as string | undefined) ?? '[]') as T[]
    const reached = list<{ addresses: string[] }>('addresses').flatMap(({ addresses }) => addresses)
    return {
      isJoining: meta('joining') === 1,
      isInUse: isInUse(store),
      devices: sql.prepare('SELECT count(*) FROM device').pluck().get() as number,
      addresses: [...new Set([...list<string>('peers'), ...reached])],
      port: (meta('port') as number | undefined) ?? 0,
      writtenMs: statSync(index).mtimeMs,
    }
  } catch (error) {
    // The store is not to blame if SQLite cannot be loaded.
    if (installationProblem(error)) throw error
    return 'unreadable'
  } finally {
    sql?.close()
  }
}

/** Uses the hint beside the lock: trying the lock itself could make a daemon fail that is starting just now. */
function isInUse(store: string): boolean {
  try {
    const pid = Number(readFileSync(join(store, 'lock.pid'), 'latin1'))
    return pid > 0 && process.kill(pid, 0)
  } catch {
    return false
  }
}
