/**
 * Reads a store whose key file is lost, damaged, or has a forgotten passphrase. The drive's key decrypts the data, but the
 * device's identity is gone. The result is therefore a read-only copy, like that of a backup, and the source is not changed.
 * If the device had crashed, fsck may report a bad signature on its last change, which does not affect the files.
 */
import { constants, existsSync, mkdirSync, readdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { OnProgress } from '../api/basics.js'
import { SystemClock } from '../clock.js'
import { fail } from '../errors.js'
import { becomeMember } from '../join/join.js'
import { DriveKeys } from '../keys/derive.js'
import { createDevice, type Device } from '../keys/device.js'
import { createKeyFile } from '../keys/keyfile.js'
import { Membership } from '../membership/membership.js'
import { Database } from '../store/index/database.js'
import { StoreLock } from '../store/lock.js'
import { storedSegments } from '../store/object-table.js'
import { openSegments, syncPath } from '../store/segments/directory.js'
import { fsyncPath } from '../util/fsync-path.js'
import { Lifetime } from '../util/lifetime.js'
import { openContent } from './content.js'
import { openDisk, type OpenStore } from './disk.js'
import { openMetadata } from './metadata.js'
import { systemPlatform } from './platform.js'
import { recover } from './recover.js'
import { copyFile, mkdirSync as mkdirInStore, rmSync } from '../util/store-fs.js'

/** The files of a store that a copy cannot use, and what they hold. */
const OMITTED = { 'local-folders': 'local folders', 'before.db': 'changes that a resync has not reapplied yet' }

export interface RescueOptions {
  /** The folder of the store that cannot be opened. */
  source: string
  /** For the new store. */
  passphrase?: Buffer | undefined
  onProgress?: OnProgress
  signal?: AbortSignal
}

export interface Rescued {
  drive: string
  /** What the source has and the copy lacks, as text for people. */
  omitted: string[]
}

/**
 * Creates the copy in `storeDir`, which must be empty or missing, and is left empty after an error. Throws STORE_EXISTS,
 * STORE_LOCKED if the source is in use, and KEY_KIND or KEY_INVALID if the key cannot read it.
 */
export async function rescueStore(storeDir: string, key: string, options: RescueOptions): Promise<Rescued> {
  const dir = resolve(storeDir)
  const keys = DriveKeys.fromCapability(key)
  if (!keys.canRead) throw fail('KEY_KIND', 'a storage key cannot read a store; use the full or the read-only key')
  const made = mkdirSync(dir, { recursive: true, mode: 0o700 })
  if (readdirSync(dir).length > 0)
    throw fail('STORE_EXISTS', `${dir} is not empty; choose a new folder for the copy with --store`)
  const locks = [StoreLock.acquire(dir)]
  try {
    locks.push(StoreLock.acquire(options.source, { isOnlyRead: true }))
    const device = createDevice()
    await fill({ dir, keys, device }, options)
    syncPath(dir, made ?? dir)
    const readKeys = DriveKeys.fromCapability(keys.capability('read-only'))
    await createKeyFile(join(dir, 'keys'), { keys: readKeys, device, passphrase: options.passphrase })
  } catch (error) {
    for (const name of readdirSync(dir)) rmSync(join(dir, name), { recursive: true })
    throw error
  } finally {
    for (const lock of locks) lock.release()
  }
  const omitted = Object.entries(OMITTED).filter(([name]) => existsSync(join(options.source, name)))
  return { drive: keys.driveName, omitted: omitted.map(([, text]) => text) }
}

async function fill(copy: { dir: string; keys: DriveKeys; device: Device }, options: RescueOptions): Promise<void> {
  const { dir, keys, device } = copy
  const { source } = options
  const clock = new SystemClock()
  const metadata = ['index.db', 'index.db-wal', 'redo', 'intents'].filter((name) => existsSync(join(source, name)))
  await copyFiles(metadata, dir, options)
  const db = Database.open(join(dir, 'index.db'))
  try {
    if (!db.getMeta('drive')?.equals(keys.driveId)) throw fail('KEY_INVALID', `this is not the key of ${source}`)
    if (db.sql.prepare('SELECT 1 FROM inode LIMIT 1').get() === undefined || db.getMeta('joining') === 1)
      throw fail('EINVAL', `${source} has no files to copy: it belongs to a storage device, or has never synced`)
    const membership = new Membership({ db, keys, device, clock })
    if (membership.isAwaited) throw fail('KEY_INVALID', `this key is newer than ${source}; use an older key`)
    if (membership.isRemoved) throw fail('KEY_INVALID', 'this key has been removed from the drive; use a newer key')

    mkdirInStore(join(dir, 'segments'), { mode: 0o700 })
    const segments = readdirSync(join(source, 'segments')).map((name) => join('segments', name))
    await copyFiles(segments, dir, options)
    fsyncPath(join(dir, 'segments'))
    await recoverCopy({ ...copy, db })

    // The copy keeps only the read-only key, which may have been removed.
    if (keys.canWrite && membership.digest && membership.standing.isOpen)
      membership.change({ added: [{ key: device.publicKey, role: 'read-only', kind: 'added', name: '', knows: [] }] })
    // The copy must not write to the places that the source uses.
    db.sql.exec("DELETE FROM meta WHERE key IN ('backups', 'mailboxes', 'backend_now')")
    db.setMeta('backup_copy_ms', Math.floor(clock.nowMs()))
    await becomeMember(db, device, undefined)
  } finally {
    db.close()
  }
}

async function copyFiles(names: string[], dir: string, { source, onProgress, signal }: RescueOptions): Promise<void> {
  for (const [done, name] of names.entries()) {
    signal?.throwIfAborted()
    onProgress?.({ phase: 'copying the store', done, total: names.length, unit: 'files' })
    await copyFile(join(source, name), join(dir, name), constants.COPYFILE_FICLONE)
    fsyncPath(join(dir, name))
  }
}

/** Applies what was written just before a crash. The entry gets an invalid signature, but no other device will see it. */
async function recoverCopy(opened: Omit<OpenStore, 'store'>): Promise<void> {
  const { dir, keys, db } = opened
  const life = new Lifetime()
  await life.open(() => {
    const store = life.own('disk', openSegments(dir, keys.driveId, storedSegments(db)))
    const disk = openDisk(systemPlatform(dir), { ...opened, store }, life)
    const metadata = { ...disk, ...openMetadata(disk, {}) }
    recover({ ...metadata, ...openContent(metadata, {}) }, true)?.resume()
    return Promise.resolve()
  })
  await life.close()
  for (const name of ['redo', 'intents']) rmSync(join(dir, name), { force: true })
}
