/** `dfs mount` returns before the daemon has connected to other devices, so the next command would race with that. */
import type { DriveStatus } from '../../lib/api.js'
import { until } from './until.js'

/** A device that is frozen or cut off lets an attempt hang, and the test goes on without it. */
const LIMIT_MS = 5000

/**
 * Waits until the daemon has tried each address that it knows, and is connected to the devices that answered. For a
 * device that `isNew`, it also waits until they have exchanged their entries.
 */
export async function dialled(device: { status(): Promise<DriveStatus> }, isNew: boolean): Promise<void> {
  const isDone = async (): Promise<boolean> => {
    const { network, peers } = await device.status()
    const hasTriedAll = (network?.dials ?? []).every(
      ({ state, failures }) => failures > 0 || state === 'resting' || (state === 'connected' && peers.length > 0),
    )
    return hasTriedAll && !(isNew && peers.some((peer) => peer.owedToPeer + peer.owedFromPeer > 0))
  }
  await until('the daemon has tried all addresses', isDone, { limitMs: LIMIT_MS }).catch(() => {})
}
