/** `dfs mount` returns before the daemon has connected to other devices, so the next command would race with that. */
import type { DriveStatus } from '../../lib/api.js'
import { until } from './until.js'

/** A device that is frozen or cut off lets an attempt hang, and the test goes on without it. */
const LIMIT_MS = 5000

/** Waits until the daemon has tried each address that it knows, and is connected to the devices that answered. */
export async function dialled(device: { status(): Promise<DriveStatus> }): Promise<void> {
  const hasTriedAll = async (): Promise<boolean> => {
    const { network, peers } = await device.status()
    return (network?.dials ?? []).every(
      ({ state, failures }) => failures > 0 || state === 'resting' || (state === 'connected' && peers.length > 0),
    )
  }
  await until('the daemon has tried all addresses', hasTriedAll, { limitMs: LIMIT_MS }).catch(() => {})
}
