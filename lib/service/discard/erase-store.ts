/**
 * Deletes a store: its keys first, then the other files that dfs has created (docs/internals/formats.md, "Files of a
 * store"). Anything else in the folder stays.
 *
 * The first step renames the key file to a marker. From then on the store cannot be opened, and the marker tells a
 * later run to finish the job.
 */
import { existsSync } from 'node:fs'
import { lstat, readdir, rmdir } from 'node:fs/promises'
import { join } from 'node:path'
import { SERVERS } from '../../client/http-request.js'
import { offMark } from '../servers-off.js'
import { codeOf, fail } from '../../errors.js'
import { LOCAL_STORE, REMOVED_LOCAL_STORE } from '../../local/store-names.js'
import { StoreLock } from '../../store/lock.js'
import { fsyncPath } from '../../util/fsync-path.js'
import { rename, rm, writeFile } from '../../util/store-fs.js'

const MARKER = 'discarded'
const withJournals = (name: string): string[] =>
  ['-wal', '-shm', '-journal', '-damage', '-copy', ''].map((suffix) => name + suffix)
const withTemporary = (name: string): string[] => [`${name}.new`, name]

/** The index comes last: while it exists, no new drive can be created among the remains. */
const FILES = [
  ...['access', 'tokens.json', 'shares.json'].flatMap(withTemporary),
  ...['keys-lock.db', 'access-lock.db', 'tls-cert.pem', 'control.sock', 'http.sock', 'daemon.log', 'daemon.log.1'],
  ...[
    'daemon.state',
    'daemon.busy',
    ...['webdav.sock', 'relay.sock', 'relay.sock.starting', 'http.sock.starting'],
    ...SERVERS.map(offMark),
    'faults.json',
    'mountpoints.json',
    'mounts.kept',
    'adopted.json',
    'alerts.state',
    'alerts.failed',
    ...withTemporary('alerts.json'),
  ],
  ...[
    'quorum',
    'backend-cache',
    'backup-scratch',
    'thumbnails',
    'quota-probe',
    'redo',
    'intents',
    LOCAL_STORE,
    REMOVED_LOCAL_STORE,
  ],
  ...['anew.db', 'before.db', 'damaged.db', 'index.db'].flatMap(withJournals),
]
const SEGMENT_FILE = /^(\d{8,}\.seg|clean\.json(\.new)?)$/

/** Whether an earlier `eraseStore` was interrupted. */
export function isHalfErased(store: string): boolean {
  return existsSync(join(store, MARKER)) && !existsSync(join(store, 'keys'))
}

/**
 * Returns the names of the files that are not the store's own. The folder is removed if there are none. `beforeEnd`
 * runs once the keys are gone, and again in the next run if it throws. Throws STORE_LOCKED and EIO.
 */
export async function eraseStore(store: string, beforeEnd: () => Promise<void>): Promise<string[]> {
  const remove = (name: string): Promise<void> => rm(join(store, name), { recursive: true, force: true })
  const lock = StoreLock.acquire(store)
  try {
    // On a full disk, even a rename may need this space.
    for (const name of ['reserve', 'reserve.content', 'keys.new']) await remove(name)
    if (!isHalfErased(store)) await rename(join(store, 'keys'), join(store, MARKER))
    // The marker is replaced instead of truncated, because a backup may be a hard link to the same file.
    await writeFile(join(store, 'keys.new'), '', { mode: 0o600 })
    await rename(join(store, 'keys.new'), join(store, MARKER))
    fsyncPath(store)
    await beforeEnd()
    await removeSegments(join(store, 'segments'))
    for (const name of FILES) await remove(name)
    lock.release()
    for (const name of [...withJournals('lock.db'), MARKER]) await remove(name)
    const others = await readdir(store)
    // The folder itself may be a mount point or a symbolic link, or belong to a folder that is not writable.
    if (others.length === 0) await rmdir(store).catch(() => {})
    return others
  } catch (error) {
    const { path } = error as NodeJS.ErrnoException
    if (path === undefined) throw error
    throw fail('EIO', `cannot delete ${path} (${codeOf(error)}); fix that, and run dfs discard again`, error)
  } finally {
    lock.release()
  }
}

/** The folder may be a link to another disk, so its files are deleted by name. */
async function removeSegments(dir: string): Promise<void> {
  if (!existsSync(dir)) return rm(dir, { force: true })
  for (const name of await readdir(dir)) if (SEGMENT_FILE.test(name)) await rm(join(dir, name))
  if ((await readdir(dir)).length > 0) return
  await ((await lstat(dir)).isSymbolicLink() ? rm(dir) : rmdir(dir).catch(() => {}))
}
