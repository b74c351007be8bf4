/** The rows of the call table for named snapshots. They need a token for the whole drive, as history does. */
import type { Snapshot } from '../api/snapshots.js'
import { arg, options, type Call } from './call.js'
import { drivePath, optional, signal, text } from './fields.js'
import { progress } from './params.js'
import type { Result } from './results.js'

type Packed = Omit<Snapshot, 'path'> & { path: string }
const pack = (one: Snapshot): Packed => ({ ...one, path: one.path.toString('latin1') })
const unpack = (one: Packed): Snapshot => ({ ...one, path: Buffer.from(one.path, 'latin1') })

const snapshot: Result<Snapshot> = {
  pack: (one) => ({ value: pack(one) }),
  unpack: ({ value }) => unpack(value as Packed),
}
const snapshots: Result<Snapshot[]> = {
  pack: (all) => ({ value: all.map(pack) }),
  unpack: ({ value }) => (value as Packed[]).map(unpack),
}
const name = arg('name', text)

export const SNAPSHOT_CALLS = {
  snapshots: {
    access: 'read-drive',
    params: [],
    result: snapshots,
    rest: { summary: 'List the named snapshots' },
  },
  createSnapshot: {
    access: 'write-drive',
    changesTree: true,
    params: [name, options({ path: optional(drivePath('allowed')), signal }), progress],
    result: snapshot,
    rest: { summary: 'Save the drive, or one file or folder, as the read-only folder /.dfs/snapshots/NAME' },
  },
  removeSnapshot: {
    access: 'write-drive',
    changesTree: true,
    params: [name],
    rest: { summary: 'Delete a named snapshot on all devices' },
  },
} satisfies Record<string, Call>
