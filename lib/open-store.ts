/** Opens a store as a drive or, if the device has a storage key, as a storage peer. */
import { Drive, type OpenOptions } from './drive.js'
import { openRebuilding } from './rebuild/open-rebuilding.js'
import { StoragePeer } from './storage-peer/storage-peer.js'

/** Throws the same errors as openDirectory. */
export async function openStore(storeDir: string, options: OpenOptions = {}): Promise<Drive | StoragePeer> {
  return openRebuilding<Drive | StoragePeer>(storeDir, options, (opened) =>
    opened.keys.canRead ? Drive.over(opened, options) : StoragePeer.over(opened, options),
  )
}
