import type { CreateOptions } from '../lib/drive.js'

/** For a drive that a command creates. If root creates it, swapping IDs would give root's files to the other users. */
export function rootOwners(): Pick<CreateOptions, 'owners'> {
  return process.getuid?.() === 0 ? { owners: 'keep' } : {}
}
