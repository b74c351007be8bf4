/** The human-readable name of a device, used in certificates, greetings and the names of conflict copies. */
import { hostname } from 'node:os'
import { fail } from '../errors.js'
import { MAX_DEVICE_NAME_BYTES } from '../limits.js'

/** Returns `name`, or else NODE_ID, or else the host name. Throws USAGE for a name that other devices would refuse. */
export function chosenDeviceName(name = process.env['NODE_ID']): string {
  if (!name) return nearestDeviceName(hostname())
  if (Buffer.byteLength(name) > MAX_DEVICE_NAME_BYTES) {
    throw fail(
      'USAGE',
      `NODE_ID: a device name can be at most ${MAX_DEVICE_NAME_BYTES} bytes long, but this one has ${Buffer.byteLength(name)}`,
    )
  }
  return name
}

/** The name stored in the index, or '' if there is none. */
export function deviceNameIn(index: { getMeta(key: 'device_name'): string | undefined }): string {
  return nearestDeviceName(index.getMeta('device_name') ?? '')
}

/**
 * Truncates `name` to the length that other devices accept, at a character boundary. A store created by commit c1b247c
 * may have a longer name.
 */
function nearestDeviceName(name: string): string {
  const bytes = Buffer.from(name)
  if (bytes.length <= MAX_DEVICE_NAME_BYTES) return name
  let end = MAX_DEVICE_NAME_BYTES
  while ((bytes[end] & 0xc0) === 0x80) end--
  return bytes.subarray(0, end).toString()
}
