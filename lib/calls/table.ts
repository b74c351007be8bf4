/**
 * The definition of every API call. The client's methods, the daemon's dispatch, the REST routes and their OpenAPI
 * description, the permission checks and the refusals of a storage peer all derive from these rows. call.ts explains
 * the columns, and DriveApi explains the calls.
 *
 * Every command loads this file, so it must import no part of a drive.
 */
import type { DriveApi, RecordRequest } from '../api.js'
import { MAX_FILE_CHUNKS } from '../limits.js'
import { BACKUP_CALLS } from './backups.js'
import { arg, options, type Call, type CallOf, type Param } from './call.js'
import {
  boolean,
  bytes,
  capped,
  count,
  described,
  drivePath,
  flag,
  linkTarget,
  nullable,
  number,
  oneOf,
  onNotice,
  onProgress,
  optional,
  payload,
  signal,
  text,
  textMap,
  textOrEmpty,
  texts,
  trueOrAbsent,
  unpackPath,
  withDefault,
  type Args,
  type Field,
} from './fields.js'
import { FILE_BATCH_CALLS } from './file-batches.js'
import { FILLING_CALLS, paths } from './filling.js'
import { HISTORY_CALLS } from './history.js'
import { RECENT_CHANGES_CALLS } from './recent-changes.js'
import { INVITATION_CALLS } from './invitations.js'
import { KEY_CALLS } from './keys.js'
import { LOCAL_CALLS } from './local.js'
import { MEMBER_CALLS } from './members.js'
import { MAILBOX_CALLS } from './mailboxes.js'
import { MERGING_CALLS } from './merging.js'
import { abortSignal, cancelling, dir, entry, followed, path, progress } from './params.js'
import { recordRequest } from './record-request.js'
import * as results from './results.js'
import { SNAPSHOT_CALLS } from './snapshots.js'
import { TRAFFIC_CALLS } from './traffic.js'
import { dryRun, TRASH_CALLS } from './trash.js'

/** Enough for HOST:PORT with the longest host name. */
const MAX_ADDRESS_CHARS = 300
const MAX_SHOWN_BLOCKS = 10_000
const CANNOT_READ = 'this device cannot read the drive'

const notSymlink = drivePath('refused')
const addresses = texts(MAX_ADDRESS_CHARS)

const acks: Field<number | 'mounts'> = {
  unpack: (value, ...rest) => (value === 'mounts' ? value : count.unpack(value, ...rest)),
}
const syncOptions = options({
  acks: optional(acks),
  timeoutMs: optional(count),
  confirms: optional(count),
  // The client ignores the caller's signal, so only the end of the connection interrupts a sync.
  signal: { ...signal, pack: () => undefined },
})
const record: Param<RecordRequest> = {
  ...options({
    call: oneOf('list', 'create', 'count', 'read', 'append', 'delete'),
    name: optional(text),
    number: optional(count),
    data: optional(described(textOrEmpty, { description: 'base64' })),
  }),
  unpack: ({ args }) => recordRequest(args),
}

/** The methods of DriveApi, except `close`, which ends a client's connection. */
export const DRIVE_CALLS = {
  // Files
  stat: { access: 'read-folder', params: [path] },
  lstat: {
    // Resolving a path, as realpath does, looks at each folder above the token's own.
    access: 'read-folder',
    params: [arg('path', drivePath('allowed', 'above'))],
    rest: { name: 'stat', summary: 'Get the type and attributes of a path' },
  },
  opendir: { access: 'read-folder', params: [path, options({ after: withDefault(count, 0) })] },
  watch: { access: 'read-folder', params: [path, options({ recursive: flag })] },
  open: {
    access: 'read-folder',
    writesIf: ({ flags }) => flags !== undefined && flags !== 'r',
    params: [path, arg('flags', optional(text)), arg('mode', optional(count))],
  },
  mkdir: {
    access: 'write-folder',
    changesTree: true,
    params: [arg('path', notSymlink), options({ recursive: flag, mode: optional(count) })],
    rest: { summary: 'Create a folder', renames: { recursive: 'parents' }, omits: ['mode'] },
  },
  rm: {
    access: 'write-folder',
    changesTree: true,
    params: [entry, options({ recursive: flag, force: flag, isEmptyDirectory: flag })],
    rest: { name: 'remove', summary: 'Remove a file or folder', omits: ['force', 'isEmptyDirectory'] },
  },
  // A symlink that is created, moved or linked could lead out of the token's folder.
  rename: {
    access: 'write-folder',
    changesTree: true,
    params: [arg('from', notSymlink), arg('to', drivePath('allowed')), options({ noReplace: optional(boolean) })],
    rest: { summary: 'Rename or move a file or folder, replacing an existing file', omits: ['noReplace'] },
  },
  link: { access: 'write-folder', changesTree: true, params: [arg('existing', notSymlink), arg('path', notSymlink)] },
  symlink: { access: 'write-drive', changesTree: true, params: [arg('target', linkTarget), entry] },
  readlink: { access: 'read-folder', params: [entry], result: results.bytes },
  chmod: {
    access: 'write-folder',
    changesTree: true,
    params: [path, arg('mode', count)],
    rest: { summary: 'Set the mode of a file or folder' },
  },
  chown: { access: 'write-folder', changesTree: true, params: [entry, arg('uid', count), arg('gid', count)] },
  utimes: {
    access: 'write-folder',
    changesTree: true,
    params: [entry, arg('atimeMs', number), arg('mtimeMs', number)],
  },
  listXattrs: { access: 'read-folder', params: [path], result: results.names },
  getXattr: { access: 'read-folder', params: [path, arg('name', bytes)], result: results.bytes },
  setXattr: {
    access: 'write-folder',
    changesTree: true,
    params: [arg('path', notSymlink), arg('name', bytes), arg('value', payload)],
  },
  // A temporary name beside the token's folder would lie outside of it.
  temporary: { access: 'write-folder', params: [arg('path', drivePath('allowed', 'below'))], result: results.path },
  sync: {
    access: 'write-folder',
    isKeyless: true,
    params: [syncOptions],
    rest: {
      summary: 'Write all changes to disk, so that they survive a power failure',
      omits: ['timeoutMs', 'confirms'],
    },
  },

  // History and conflicts. They need the whole drive, because a file may have moved into or out of a token's folder.
  versions: {
    access: 'read-drive',
    params: [path, options({ limit: optional(count), recursive: optional(boolean) })],
    result: results.versionLog,
    rest: { summary: 'List the history of a file or folder' },
  },
  restore: {
    access: 'write-drive',
    changesTree: true,
    params: [
      path,
      options({
        to: optional(followed),
        atMs: optional(number),
        snapshot: optional(text),
        version: optional(text),
        force: flag,
        exact: optional(boolean),
        dryRun,
        signal,
      }),
      progress,
    ],
    rest: {
      summary: 'Restore a file or folder to its state at a given time (milliseconds since 1970) or in a snapshot',
    },
  },
  ...HISTORY_CALLS,
  ...TRASH_CALLS,
  ...RECENT_CHANGES_CALLS,
  ...SNAPSHOT_CALLS,
  ...LOCAL_CALLS,
  ...BACKUP_CALLS,
  ...MAILBOX_CALLS,
  ...INVITATION_CALLS,
  ...MERGING_CALLS,
  conflicts: {
    access: 'read-drive',
    params: [],
    result: results.conflicts,
    rest: { summary: 'List conflict copies' },
  },
  mergeNotices: {
    access: 'read-drive',
    params: [],
    result: results.notices,
    rest: { summary: 'List what merges and resyncs have done without a conflict copy' },
  },
  resolveConflict: {
    access: 'write-drive',
    changesTree: true,
    params: [path, arg('keep', oneOf('mine', 'theirs', 'both', 'current'))],
    result: results.names,
    rest: { summary: 'Resolve a conflict by keeping one or both versions, or a whole folder as it is now' },
  },

  // Content on this device
  ...FILLING_CALLS,
  locality: {
    access: 'read-folder',
    params: [path],
    rest: { summary: 'Get how much of a file or folder is on this device' },
  },
  copiesOf: {
    access: 'read-folder',
    params: [path],
    rest: { name: 'copies', summary: 'Count the devices that have the contents of a file' },
  },
  folderId: { access: 'owner', params: [path] },
  chunksOf: {
    access: 'read-folder',
    params: [
      path,
      options({
        from: optional(described(count, { description: 'byte offset in the file; use `next` from the previous page' })),
        limit: optional(described(count, { minimum: 1, maximum: MAX_FILE_CHUNKS, default: 1000 })),
        fetch: described(flag, { description: 'download missing data to compute the hash' }),
      }),
      cancelling('hashing was canceled'),
    ],
    rest: {
      name: 'chunks',
      summary: 'List the SHA-256 and the chunks of a file, and the devices that have each chunk',
    },
  },
  pin: {
    access: 'write-folder',
    params: [path],
    rest: { summary: 'Download a file or folder and keep it on this device' },
  },
  unpin: { access: 'write-folder', params: [path], rest: { summary: 'Remove a pin' } },
  pinnedPaths: { access: 'read-drive', params: [], rest: { summary: 'List the pins of this device' } },
  evict: {
    access: 'write-folder',
    params: [path, progress],
    rest: { summary: 'Remove the local copy of data that other devices have' },
  },
  setCache: {
    access: 'write-drive',
    isKeyless: true,
    params: [arg('bytes', nullable(count))],
    rest: { summary: 'Set the cache size in bytes; null keeps all data' },
  },
  setBackend: {
    access: 'owner',
    isKeyless: true,
    params: [options({ address: nullable(text), credentials: withDefault(textMap, {}), cacheBytes: optional(count) })],
  },
  moveSegments: { access: 'owner', isKeyless: true, params: [cancelling('waiting was canceled')] },

  // Devices and settings
  status: {
    access: 'read-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [],
    rest: { summary: 'Get the status of the drive and this device' },
  },
  key: {
    access: 'owner',
    isKeyless: true,
    params: [arg('kind', oneOf('full', 'read-only', 'storage')), options({ isOriginal: optional(boolean) })],
  },
  ...KEY_CALLS,
  ...MEMBER_CALLS,
  ...TRAFFIC_CALLS,
  peers: {
    access: 'read-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [],
    rest: { summary: 'List the connected devices' },
  },
  addPeers: {
    access: 'write-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [arg('addresses', described(addresses, { maxItems: 100 }))],
    rest: { summary: 'Add addresses of devices, as HOST:PORT' },
  },
  forgetPeer: {
    access: 'write-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [arg('address', text)],
    rest: { summary: 'Remove a saved address' },
  },
  devices: {
    access: 'read-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [],
    rest: { summary: 'List the devices of the drive' },
  },
  addDevice: {
    access: 'login',
    survivesReopen: true,
    params: [arg('device', text), arg('role', oneOf('read-only', 'storage')), arg('name', text)],
    rest: { summary: 'Enroll a read-only or storage device' },
  },
  setDevice: {
    access: 'write-drive',
    survivesReopen: true,
    params: [
      arg('device', text),
      options({
        name: optional(text),
        capacity: optional(nullable(textOrEmpty)),
        zone: optional(textOrEmpty),
        isDrained: optional(boolean),
        isTrusted: trueOrAbsent,
        isAside: trueOrAbsent,
        isForced: optional(boolean),
      }),
    ],
    rest: { summary: 'Rename a device, set its capacity or zone, drain it, or set it aside' },
  },
  config: {
    access: 'read-drive',
    survivesReopen: true,
    params: [dir],
    rest: { summary: 'List the settings of the drive', omits: ['dir'] },
  },
  setConfig: {
    access: 'write-drive',
    survivesReopen: true,
    params: [arg('name', text), arg('value', nullable(textOrEmpty)), dir],
    rest: { summary: 'Change a setting; null restores the default', omits: ['dir'] },
  },
  waitPlaced: {
    access: 'write-drive',
    survivesReopen: true,
    params: [cancelling('waiting was canceled')],
    rest: { summary: 'Wait until all data is on every device that should store it' },
  },

  // Maintenance
  fsck: {
    access: 'write-drive',
    isKeyless: true,
    params: [
      options({ data: flag, repair: flag, compare: flag }),
      cancelling('the check was canceled', (args) => args.repair === true),
    ],
    rest: { summary: 'Check the consistency of the drive' },
  },
  acceptRepair: { access: 'owner', params: [arg('device', text)] },
  scrub: {
    access: 'write-drive',
    isKeyless: true,
    params: [options({ restart: flag }), cancelling('the scrub was canceled')],
    rest: { summary: 'Verify all data on this device and repair damage' },
  },
  setScrubRate: {
    access: 'write-drive',
    isKeyless: true,
    params: [arg('bytesPerS', count)],
    rest: { summary: 'Set the rate of the background scrub in bytes per second' },
  },
  mend: {
    access: 'write-drive',
    isKeyless: true,
    params: [cancelling('the repair was canceled')],
    rest: { summary: 'Download damaged or missing data from other devices' },
  },
  repairIndex: {
    access: 'owner',
    isKeyless: true,
    survivesReopen: true,
    params: [options({ force: flag }), cancelling('the repair was canceled')],
  },
  gc: {
    access: 'write-drive',
    isKeyless: true,
    params: [progress, options({ keepHistory: optional(boolean), purgeHistory: flag })],
    rest: {
      summary: 'Free the space of deleted data now; with keepHistory false, also the automatic history of this device',
    },
  },

  // Drives with a quorum or a chain
  setVoters: {
    access: 'write-drive',
    survivesReopen: true,
    ifAbsent: 'choosing the voters requires a device with the full key',
    params: [arg('devices', texts()), cancelling('waiting was canceled')],
  },
  rebuildQuorum: {
    access: 'owner',
    survivesReopen: true,
    ifAbsent: 'rebuilding the quorum requires a device with the full key',
    params: [],
  },
  moveOrder: {
    access: 'owner',
    survivesReopen: true,
    ifAbsent: 'moving the drive to another etcd cluster requires a device with the full key',
    params: [options({ address: optional(text), force: flag })],
  },
  chain: {
    access: 'read-drive',
    survivesReopen: true,
    ifAbsent: CANNOT_READ,
    params: [options({ blocks: optional(described(capped(MAX_SHOWN_BLOCKS), { maximum: 1000 })) })],
    rest: { summary: 'Get the blocks, coins and branches of a drive with --order chain' },
  },
  prove: { access: 'write-folder', ifAbsent: CANNOT_READ, params: [path, abortSignal] },
  record: {
    access: 'write-drive',
    ifAbsent: CANNOT_READ,
    params: [record, abortSignal],
    rest: {
      summary: 'List, create, count, read, append to or delete record files; a change returns once it is confirmed',
    },
  },

  // The servers call these on behalf of a token, so their rows name the parameters that are paths.
  createUnnamed: { access: 'process', params: [entry] },
  placeWhole: { access: 'process', params: [entry] },
  keepHash: { access: 'process', params: [path] },
  withHash: { access: 'process', params: [] },
  openThen: { access: 'process', params: [path] },
  opendirThen: { access: 'process', params: [path] },
  onChange: { access: 'process', params: [path] },
  handOver: { access: 'process', params: [] },
  syncNames: { access: 'process', params: [] },
  told: { access: 'process', params: [] },
} satisfies { [Name in Exclude<keyof DriveApi, 'close'>]: CallOf<DriveApi[Name]> }

const handle = arg('handle', count)
const leaveOptions = options({ lazy: flag, waitMs: optional(count), notices: flag, signal, onProgress, onNotice })
const tlsFiles = options({ cert: text, key: text })
const tls: Field<'own' | 'off' | { cert: string; key: string } | undefined> = {
  unpack(value, _name, request) {
    if (!value) return undefined
    return value === 'own' || value === 'off' ? value : tlsFiles.unpack({ ...request, args: value as Args })
  },
}
const server = {
  address: nullable(text),
  allowHosts: addresses,
  publicUrl: optional(text),
  tls: tls,
  corsOrigins: optional(addresses),
}

/** Calls that are not methods of DriveApi. lib/service/calls.ts or lib/gateway/calls.ts has a handler for each. */
export const OTHER_CALLS = {
  // The path of a handle was checked when it was opened.
  readdir: { access: 'read-folder', params: [handle, arg('limit', count)], result: results.directoryBatch },
  read: { access: 'read-folder', params: [handle, arg('offset', count), arg('length', count)], result: results.bytes },
  write: { access: 'write-folder', params: [handle, arg('offset', count), arg('data', payload)] },
  nextData: { access: 'read-folder', params: [handle, arg('offset', count)] },
  fstat: { access: 'read-folder', params: [handle] },
  truncate: { access: 'write-folder', params: [handle, arg('size', count)] },
  fsync: { access: 'write-folder', params: [handle, syncOptions] },
  close: { access: 'read-folder', params: [handle] },
  watchEvents: { access: 'read-folder', params: [abortSignal], result: results.watchBatches },

  ...FILE_BATCH_CALLS,
  renewFiles: { access: 'owner', params: [paths] },
  digestFiles: {
    access: 'read-folder',
    params: [paths, abortSignal],
    listedPaths: ({ paths: all }) =>
      (Array.isArray(all) ? all : []).map((one) => ({ path: unpackPath(one), rule: { symlink: 'followed' } })),
  },
  copy: {
    access: 'write-folder',
    params: [arg('from', followed), arg('to', followed), abortSignal],
    rest: { summary: 'Copy a file, or a folder with its contents', isOnlyWay: true },
  },

  // The daemon itself
  mount: {
    access: 'owner',
    survivesReopen: true,
    params: [
      options({
        dir: text,
        driver: text,
        options: texts(),
        isDriverMeant: trueOrAbsent,
        via: optional(text),
      }),
    ],
  },
  unmount: {
    access: 'owner',
    survivesReopen: true,
    params: [arg('dir', text), leaveOptions],
    result: results.departure,
  },
  mountpoints: { access: 'owner', survivesReopen: true, params: [] },
  alerts: { access: 'owner', survivesReopen: true, params: [options({ isTest: flag })] },
  unmounted: { access: 'owner', survivesReopen: true, params: [arg('dir', text)] },
  stop: { access: 'owner', survivesReopen: true, params: [leaveOptions], result: results.departure },
  setup: { access: 'owner', survivesReopen: true, params: [] },
  vacate: { access: 'owner', survivesReopen: true, params: [] },
  restart: { access: 'owner', survivesReopen: true, params: [options({ force: flag })] },
  http: { access: 'owner', survivesReopen: true, params: [options(server)] },
  gateway: {
    access: 'owner',
    survivesReopen: true,
    params: [options({ ...server, kind: text })],
  },
} satisfies Record<string, Call>

export type Rows = typeof DRIVE_CALLS & typeof OTHER_CALLS
export type CallName = keyof Rows

/** The names of the methods of DriveApi whose rows match `Shape`. */
export type MethodsWith<Shape> = {
  [Name in keyof typeof DRIVE_CALLS]: Rows[Name] extends Shape ? Name : never
}[keyof typeof DRIVE_CALLS]

export const CALLS: Readonly<Record<CallName, Call>> = { ...DRIVE_CALLS, ...OTHER_CALLS }

/** The calls of the control protocol, by name. */
export const CONTROL_CALLS: ReadonlyMap<string, Call> = new Map(
  Object.entries(CALLS).filter(([, call]) => call.access !== 'process' && !call.rest?.isOnlyWay),
)
