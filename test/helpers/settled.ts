/**
 * Waits until devices are in sync. Names arrive before contents, and a device may show the former version of a file
 * meanwhile, so call `settled` before you separate devices.
 */
import type { DriveApi, DriveStatus } from '../../lib/api.js'
import { isDfsError } from '../../lib/errors.js'
import { entriesOf } from './agreement.js'
import { clientOf } from './client.js'
import { until, type UntilOptions } from './until.js'

type Api = Pick<DriveApi, 'status' | 'sync' | 'pinnedPaths' | 'locality'>

/** A drive in this process, or a device whose daemon is running. */
export type Settling = (Api & { readonly dir: string }) | { readonly store: string }

/** The warning of lib/stand-ins/former-content.ts, which is the only sign of a stand-in that a daemon gives. */
const SHOWS_STAND_IN = /shows? (its|their) old contents/

/**
 * Waits until the devices have logged all their changes, have applied the same entries, have the contents that they
 * are meant to hold, and show no stand-in. The devices must be connected, and able to read the drive.
 */
export async function settled(devices: readonly Settling[], options?: UntilOptions): Promise<void> {
  const entries = (): string[] => devices.map((device) => entriesOf(storeOf(device)))
  const isSettled = async (): Promise<true> => {
    const before = entries()
    for (const device of devices) {
      const lack = await ask(device, lackOf)
      if (lack) throw new Error(`${storeOf(device)} ${lack}`)
    }
    // The answers count only if no entry was made or applied meanwhile.
    if (new Set([...before, ...entries()]).size > 1) throw new Error('the devices have different entries')
    return true
  }
  await until('the devices are in sync', isSettled, options)
}

function storeOf(device: Settling): string {
  return 'sync' in device ? device.dir : device.store
}

async function ask<T>(device: Settling, question: (api: Api) => Promise<T>): Promise<T> {
  if ('sync' in device) return question(device)
  const client = await clientOf(device.store)
  if (!client) throw new Error(`${device.store} has no daemon`)
  return question(client).finally(() => client.close())
}

async function lackOf(api: Api): Promise<string | undefined> {
  // The status also turns the changes that have been flushed into an entry.
  const status = await api.status()
  if (status.dirtyBytes > 0) {
    await api.sync()
    return 'has changes that are in no entry'
  }
  if (lackedChunks(status) > 0 || (status.cache.pins > 0 && (await lacksPinned(api)))) return 'lacks contents'
  return status.warnings?.some((warning) => SHOWS_STAND_IN.test(warning)) ? 'shows a stand-in' : undefined
}

/** A device is meant to hold its share if the drive has a replication factor, and else everything, unless it is a cache. */
function lackedChunks({ placement, cache, chunks }: DriveStatus): number {
  if (placement) return placement.lacking
  return cache.limitBytes === null ? chunks.owed : 0
}

async function lacksPinned(api: Api): Promise<boolean> {
  for (const path of await api.pinnedPaths()) {
    // A path stays pinned while nothing has its name.
    const locality = await api.locality(path).catch((error: unknown) => {
      if (!isDfsError(error, 'ENOENT')) throw error
    })
    if (locality && locality.bytesElsewhere > 0) return true
  }
  return false
}
