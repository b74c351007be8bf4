/** The directory of a store: which files it has, who holds it, and what a `create` that was killed has left in it. */
import { existsSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { fail } from '../../errors.js'
import type { DriveKeys } from '../../keys/derive.js'
import type { Device } from '../../keys/device.js'
import { openKeyFile } from '../../keys/keyfile.js'
import { lostKeyHint, rescueAdvice } from '../../keys/lost-key.js'
import { SEGMENT_BYTES } from '../../limits.js'
import { openWithChecksums } from '../add-checksums.js'
import { Database } from '../index/database.js'
import { StoreLock } from '../lock.js'
import { storedSegments } from '../object-table.js'
import { Space } from '../space.js'
import { fsyncPath } from '../../util/fsync-path.js'
import { SegmentStore } from './segments.js'
import { rmSync } from '../../util/store-fs.js'
import { diskSize } from '../../util/disk-size.js'

const MIN_SEGMENT_BYTES = 4 << 20
/** A segment takes at most this part of the disk. */
const SEGMENTS_A_DISK = 64

/** A store that is locked by this process, and open. */
export interface StoreDirectory {
  readonly dir: string
  readonly lock: StoreLock
  readonly keys: DriveKeys
  readonly device: Device
  readonly db: Database
  readonly store: SegmentStore
}

export interface OpenDirectoryOptions {
  /** Asked for only if the key file needs one. */
  passphrase?: () => Promise<Buffer>
  /** What the key file would give: of a store that was open just now. */
  unlocked?: { keys: DriveKeys; device: Device } | undefined
  /** Internal: called while the store is locked, before its index is opened. */
  beforeIndex?: (store: Pick<StoreDirectory, 'dir' | 'keys' | 'device'>) => void
}

/** Whether a drive was made in `dir`, to its end. */
export function isStore(dir: string): boolean { return existsSync(join(dir, 'keys')) }

/** STORE_MISSING, STORE_LOCKED, STORE_NEWER, STORE_DAMAGED, STORE_JOINING, PASSPHRASE_NEEDED, PASSPHRASE_WRONG, ENOSPC. Only migrations write. */
export async function openDirectory(storeDir: string, { passphrase, unlocked, beforeIndex }: OpenDirectoryOptions = {}): Promise<StoreDirectory> {
  const dir = resolve(storeDir)
  if (!isStore(dir)) throw fail('STORE_MISSING', `there is no drive in ${dir}; create one with dfs create or dfs mount DIR, or join one with dfs join WORDS${lostKeyHint(dir)}`)
  Space.rescue(dir)
  const lock = StoreLock.acquire(dir)
  let db: Database | undefined
  try {
    const { keys, device } = unlocked ?? await openKeyFile(join(dir, 'keys'), passphrase ? { passphrase } : {})
    beforeIndex?.({ dir, keys, device })
    db = openWithChecksums(join(dir, 'index.db'))
    const drive = db.getMeta('drive') as Buffer | undefined
    if (!drive?.equals(keys.driveId)) throw fail('STORE_DAMAGED', 'the key file and the index belong to different drives')
    if (db.getMeta('joining') === 1) throw fail('STORE_JOINING', 'this device has joined a drive but has not connected to it yet; run dfs mount DIR or dfs serve, and make sure that another device is online')
    return { dir, lock, keys, device, db, store: openSegments(dir, keys.driveId, storedSegments(db)) }
  } catch (e) {
    db?.close()
    lock.release()
    throw e
  }
}

/** On a small disk segments are small too: compacting one needs room for what lives in it. */
export function openSegments(dir: string, driveId: Buffer, stored: ReadonlyMap<number, number> = new Map()): SegmentStore {
  const segmentBytes = Math.min(SEGMENT_BYTES, Math.max(MIN_SEGMENT_BYTES, Math.floor(diskSize(dir).totalBytes / SEGMENTS_A_DISK)))
  return SegmentStore.open(join(dir, 'segments'), { driveId, segmentBytes, stored })
}

/** Makes the names of directories that were just made durable, from `first` down to `dir`. */
export function syncPath(dir: string, first: string): void {
  for (let at = dir; ; at = dirname(at)) {
    fsyncPath(dirname(at))
    if (at === first || at === dirname(at)) return
  }
}

/** What a `create` that was killed has left behind. STORE_EXISTS if it was no such thing. */
export function clearUnfinished(dir: string): void {
  const path = join(dir, 'index.db')
  if (!existsSync(path)) return
  if (isFinished(dir, path)) throw fail('STORE_EXISTS', `${dir} contains a drive, but its "keys" file is missing; ${rescueAdvice(dir)}`)
  for (const name of ['segments', 'index.db', 'index.db-wal', 'index.db-shm', 'redo', 'intents', 'quorum']) rmSync(join(dir, name), { recursive: true, force: true })
}

function isFinished(dir: string, index: string): boolean {
  // Its tables come before anything else: beside segments it is damaged.
  if (!existsSync(join(dir, 'segments')) && Database.isBlank(index)) return false
  const db = Database.open(index)
  try { return db.getMeta('finished') === 1 } finally { db.close() }
}
