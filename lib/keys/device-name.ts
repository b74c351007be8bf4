/** The name of a device: for people, in certificates, greetings and the names of conflict copies. */
import { hostname } from 'node:os'
import { fail } from '../errors.js'
import { MAX_DEVICE_NAME_BYTES } from '../limits.js'

/** As it was given (by NODE_ID, if by nothing else), or the machine's name. USAGE for one that others would refuse. */
export function chosenDeviceName(name = process.env['NODE_ID']): string {
  if (!name) return nearestDeviceName(hostname())
  if (Buffer.byteLength(name) > MAX_DEVICE_NAME_BYTES) {
    throw fail(
      'USAGE',
      `NODE_ID: the name of a device has at most ${MAX_DEVICE_NAME_BYTES} bytes, and this one has ${Buffer.byteLength(name)}`,
    )
  }
  return name
}

/** As the index has it; '' if it has none. */
export function deviceNameIn(index: { getMeta(key: string): unknown }): string {
  return nearestDeviceName((index.getMeta('device_name') as string | undefined) ?? '')
}

/** As much of `name` as others take, in whole characters: a store of commit c1b247c may have a longer one. */
function nearestDeviceName(name: string): string {
  const bytes = Buffer.from(name)
  if (bytes.length <= MAX_DEVICE_NAME_BYTES) return name
  let end = MAX_DEVICE_NAME_BYTES
  while ((bytes[end] & 0xc0) === 0x80) end--
  return bytes.subarray(0, end).toString()
}
