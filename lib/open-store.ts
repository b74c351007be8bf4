/** Opens a store as a drive or, if the device has a storage key, as a storage peer. */
import { Drive, type OpenOptions } from './drive.js'
import { StoragePeer } from './storage-peer/storage-peer.js'
import { openDirectory } from './store/segments/directory.js'

/** Throws the same errors as openDirectory. */
export async function openStore(storeDir: string, options: OpenOptions = {}): Promise<Drive | StoragePeer> {
  const opened = await openDirectory(storeDir, options)
  return opened.keys.canRead ? Drive.over(opened, options) : StoragePeer.over(opened, options)
}
