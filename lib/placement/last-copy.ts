/** Checks that stop a procedure before the last copy of a file leaves the drive, and their messages. */
import type { DeviceStatus, NamedFiles } from '../api.js'
import { fail } from '../errors.js'
import type { KnownCopies } from './known-copies.js'

/** Maximum number of paths in a message. */
const MAX_LISTED = 10

const ADD_KEEPER = 'Join another device first, or let one store everything (dfs mount --cache all)'

/** For example '2 files (/a, /b)'. */
export function listFiles({ files, paths }: NamedFiles): string {
  const listed = paths.slice(0, MAX_LISTED)
  const more = files > listed.length ? ', ...' : ''
  return `${files} ${files === 1 ? 'file' : 'files'} (${listed.join(', ')}${more})`
}

/** Call before draining `device`. Throws LAST_COPY if no device would be left to take its content. */
export async function checkDrain(copies: KnownCopies, device: Buffer, name: string): Promise<void> {
  const left = await leftBehind(copies, device)
  if (!left) return
  throw fail(
    'LAST_COPY',
    `${name} was not drained: no remaining device would keep ${left}. ` + `${ADD_KEEPER}; --force drains it anyway`,
  )
}

/** Call once all devices hold their share. Throws LAST_COPY if some files are then only on drained devices. */
export async function checkDrained(copies: KnownCopies): Promise<void> {
  const left = await leftBehind(copies)
  if (!left) return
  throw fail('LAST_COPY', `a device is being drained, and no remaining device keeps ${left}. ${ADD_KEEPER}`)
}

/** Call before setting `device` aside. Throws LAST_COPY if it may have the only copy of a file. */
export async function checkAside(copies: KnownCopies, device: Buffer, name: string): Promise<void> {
  const missing = await copies.missingFrom(copies.remaining(device))
  if (missing.files === 0) return
  throw fail(
    'LAST_COPY',
    `${name} was not set aside: no other device is known to have ${listFiles(missing)}. ` +
      `Start ${name} again and run dfs sync --wait there. If it is permanently lost, use --force`,
  )
}

/** Why this device is the last of its kind, so that discarding it would leave no usable drive. */
export function whyIrreplaceable(devices: readonly DeviceStatus[]): string | undefined {
  const others = devices.filter((d) => !d.isThisDevice && d.role !== 'guest' && !d.isAway)
  if (others.length === 0) return 'this is the only device of the drive'
  const isFull = devices.some((d) => d.isThisDevice && d.role === 'full')
  if (isFull && !others.some((d) => d.role === 'full' && !d.placement?.isLeaving))
    return 'no other device with the full key would remain'
  return undefined
}

export function lostError(lost: NamedFiles): Error {
  return fail(
    'CONTENT_LOST',
    `no device has the contents of ${listFiles(lost)}. ` +
      'Connect a device or backup that has it, or replace or delete the files',
  )
}

async function leftBehind(copies: KnownCopies, without?: Buffer): Promise<string | undefined> {
  const staying = copies.staying(without)
  if (staying.some((device) => copies.isKeeper(device))) return undefined
  const missing = await copies.missingFrom(staying)
  return missing.files > 0 ? listFiles(missing) : undefined
}
