/**
 * The store of the local folders: a second drive inside the device's store, with one device, and without network or
 * history. It exists only while it has folders, so other drives pay nothing for it.
 */
import { existsSync, lstatSync } from 'node:fs'
import { join } from 'node:path'
import type { DriveApi } from '../api.js'
import { deviceSeed, type Device } from '../keys/device.js'
import { NO_STRETCHING, type PassphraseCost } from '../keys/keyfile.js'
import { subkey } from '../keys/subkey.js'
import type { Journal } from '../log/journal.js'
import type { Replica } from '../replica/replica.js'
import { Database } from '../store/index/database.js'
import { isStore } from '../store/segments/directory.js'
import { ROOT_INO } from '../tree/inode.js'
import type { SkippedChangesHost } from '../vfs/skipped-changes.js'
import { LOCAL_STORE, REMOVED_LOCAL_STORE } from './store-names.js'
import type { Side } from './side.js'
import { mkdirSync, rename, rm } from '../util/store-fs.js'

export interface LocalDrive
  extends Side, SkippedChangesHost, Pick<DriveApi, 'status' | 'fsck' | 'repairIndex' | 'gc' | 'close'> {
  readonly dir: string
  readonly journal: Pick<Journal, 'failed' | 'stopped'>
  readonly replica: Pick<Replica, 'localLog'>
}

/** The class Drive, which is in a higher layer. */
export interface DriveOpener<D extends LocalDrive> {
  create(dir: string, options: { retention: string; passphrase: Buffer; passphraseCost: PassphraseCost }): Promise<D>
  open(dir: string, options: { passphrase: () => Promise<Buffer> }): Promise<D>
}

export function hasLocalStore(storeDir: string): boolean {
  return existsSync(join(storeDir, LOCAL_STORE))
}

/** Opens the local store of the device in `storeDir`, and creates it if necessary. Throws as Drive.open. */
export async function openLocalStore<D extends LocalDrive>(
  opener: DriveOpener<D>,
  storeDir: string,
  device: Device,
): Promise<D> {
  const dir = join(storeDir, LOCAL_STORE)
  const passphrase = passphraseOf(device)
  // Otherwise root would create a store of its own there.
  mkdirSync(dir, { recursive: true, mode: 0o700 })
  const drive = isStore(dir)
    ? await opener.open(dir, { passphrase: () => Promise.resolve(passphrase) })
    : await opener.create(dir, { retention: '0', passphrase, passphraseCost: NO_STRETCHING })
  // A copied store would otherwise wait for other devices to send back its log.
  drive.replica.localLog.caughtUp()
  return drive
}

/** Closes the local store, and removes it if its root is empty. */
export async function closeLocalStore(drive: LocalDrive, storeDir: string): Promise<void> {
  const { dir, journal, tree } = drive
  if (journal.stopped) {
    await drive.close().catch(() => {})
    Database.settle(join(dir, 'index.db'))
    throw journal.stopped
  }
  let isEmpty: boolean
  try {
    // In a damaged index, the root may seem empty although there are files.
    isEmpty = tree.rows.isEmptyDir(ROOT_INO) && (await drive.status()).files === 0
  } finally {
    await drive.close()
  }
  const removed = join(storeDir, REMOVED_LOCAL_STORE)
  const remove = (): Promise<void> => rm(removed, { recursive: true, force: true })
  if (!isEmpty || !lstatSync(dir).isDirectory()) return
  // Half a store could not be opened again. The rename fails for a mount point, where the empty store then stays.
  await remove()
  await rename(dir, removed).then(remove, () => {})
}

/**
 * Derived from the device's secret key, so the passphrase of the store protects it, and neither other devices nor a
 * change of the drive's keys concern it. A copied store gets a new identity, but keeps the first one.
 */
function passphraseOf(device: Device): Buffer {
  return Buffer.from(subkey(deviceSeed(device.former?.[0] ?? device), 'dfslocal').toString('hex'))
}
