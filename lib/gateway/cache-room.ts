/** Slows an upload down when it fills the disk of a device with a cache faster than other devices fetch it. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { DriveApi } from '../api.js'
import { Drive } from '../drive.js'
import { isDfsError } from '../errors.js'

const RETRY_MS = 250
const GIVE_UP_MS = 30_000
/** The space of evicted chunks is free only once their segments have been deleted. */
const FREEING_MS = 5000

/** Repeats `write` after ENOSPC for a while, if this device has a cache and can pass data on. */
export async function whenThereIsRoom(drive: DriveApi, write: () => Promise<void>): Promise<void> {
  let overfullMs = 0
  for (let waitedMs = 0; ; waitedMs += RETRY_MS) {
    try {
      return await write()
    } catch (error) {
      if (!isDfsError(error, 'ENOSPC') || !(drive instanceof Drive)) throw error
      const { cache, receipts } = drive
      if (cache.givenBytes === null || receipts.members.length === 0) throw error
      if (cache.usedBytes > cache.givenBytes) overfullMs = waitedMs
      if (waitedMs >= Math.min(GIVE_UP_MS, overfullMs + FREEING_MS)) throw error
    }
    await sleep(RETRY_MS)
  }
}
