/**
 * Gives a store a new device identity when the same device is also running elsewhere (lib/swarm/log-sync/twin-watch.ts
 * detects that). The store uses its own key from the next time it is opened. Replica.start then notices that the index
 * belongs to another device.
 */
import { randomBytes } from 'node:crypto'
import { anotherDevice, newIncarnation, type Device } from './device.js'
import { setAnother } from './keyfile.js'

/** Records the new identity in the key file at `path`, and returns the new device. The store must be closed. */
export async function becomeAnother(path: string, device: Device): Promise<Device> {
  const salt = randomBytes(16)
  const incarnation = newIncarnation()
  await setAnother(path, salt, incarnation)
  return anotherDevice(device, salt, incarnation)
}
