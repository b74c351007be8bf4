/**
 * The definition of every API call. The client's methods, the daemon's dispatch, the REST routes and their OpenAPI
 * description, the permission checks and the refusals of a storage peer all derive from these rows. call.ts explains
 * the columns, and DriveApi explains the calls.
 *
 * Every command loads this file, so it must import no part of a drive.
 */
import type { DriveApi, RecordRequest } from '../api.js'
import { MAX_FILE_CHUNKS } from '../limits.js'
import { arg, options, type Call, type CallOf, type Param } from './call.js'
import {
  boolean,
  bytes,
  cancellingProgress,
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
  since,
  text,
  textMap,
  textOrEmpty,
  texts,
  trueOrAbsent,
  withDefault,
  type Args,
  type Field,
} from './fields.js'
import { recordRequest } from './record-request.js'
import * as results from './results.js'

/** Enough for HOST:PORT with the longest host name. */
const MAX_ADDRESS_CHARS = 300
const MAX_SHOWN_BLOCKS = 10_000
const CANNOT_READ = 'this device cannot read the drive'

const followed = drivePath('followed')
const path = arg('path', followed)
/** The path of a call that works on a symlink itself. */
const entry = arg('path', drivePath('allowed'))
const notSymlink = drivePath('refused')
const dir = arg('dir', optional(followed))
const addresses = texts(MAX_ADDRESS_CHARS)
const abortSignal = arg('signal', signal)
const progress = arg('onProgress', onProgress)
const cancelling = (message: string, mustFinish?: (args: Args) => boolean) =>
  arg('onProgress', cancellingProgress(message, mustFinish))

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
    rest: { name: 'stat', summary: 'What a path is' },
  },
  opendir: { access: 'read-folder', params: [path, options({ after: since(1, withDefault(count, 0)) })] },
  open: {
    access: 'read-folder',
    writesIf: ({ flags }) => flags !== undefined && flags !== 'r',
    params: [path, arg('flags', optional(text)), arg('mode', optional(count))],
  },
  mkdir: {
    access: 'write-folder',
    changesTree: true,
    params: [arg('path', notSymlink), options({ recursive: flag, mode: optional(count) })],
    rest: { summary: 'Make a folder', renames: { recursive: 'parents' }, omits: ['mode'] },
  },
  rm: {
    access: 'write-folder',
    changesTree: true,
    params: [entry, options({ recursive: flag, force: flag, isEmptyDirectory: since(1, flag) })],
    rest: { name: 'remove', summary: 'Remove a file, or a folder', omits: ['force', 'isEmptyDirectory'] },
  },
  // A symlink that is created, moved or linked could lead out of the token's folder.
  rename: {
    access: 'write-folder',
    changesTree: true,
    params: [arg('from', notSymlink), arg('to', drivePath('allowed'))],
    rest: { summary: 'Rename or move; a file that is there is replaced' },
  },
  link: { access: 'write-folder', changesTree: true, params: [arg('existing', notSymlink), arg('path', notSymlink)] },
  symlink: { access: 'write-drive', changesTree: true, params: [arg('target', linkTarget), entry] },
  readlink: { access: 'read-folder', params: [entry], result: results.bytes },
  chmod: { access: 'write-folder', changesTree: true, params: [path, arg('mode', count)] },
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
    rest: { summary: 'Make sure that everything survives a power cut', omits: ['timeoutMs', 'confirms'] },
  },

  // History and conflicts. They need the whole drive, because a file may have moved into or out of a token's folder.
  versions: {
    access: 'read-drive',
    params: [path, options({ limit: optional(count) })],
    result: results.versionLog,
    rest: { summary: 'What happened to a file, or in a folder' },
  },
  restore: {
    access: 'write-drive',
    changesTree: true,
    params: [path, options({ to: optional(followed), atMs: number, force: flag, signal }), progress],
    rest: { summary: 'Bring back what was there at a time (milliseconds since 1970)' },
  },
  conflicts: {
    access: 'read-drive',
    params: [],
    result: results.conflicts,
    rest: { summary: 'What was changed on two devices at once' },
  },
  resolveConflict: {
    access: 'write-drive',
    changesTree: true,
    params: [path, arg('keep', oneOf('mine', 'theirs', 'both'))],
    result: results.names,
    rest: { summary: 'Choose between the two sides' },
  },

  // Content on this device
  locality: { access: 'read-folder', params: [path], rest: { summary: 'How much of it is on this device' } },
  copiesOf: {
    access: 'read-folder',
    params: [path],
    rest: { name: 'copies', summary: 'Count the devices that have the contents of a file' },
  },
  chunksOf: {
    access: 'read-folder',
    params: [
      path,
      options({
        from: optional(described(count, { description: 'a byte of the file: `next` of the page before' })),
        limit: optional(described(count, { minimum: 1, maximum: MAX_FILE_CHUNKS, default: 1000 })),
        fetch: described(flag, { description: 'get what the hash needs from other devices' }),
      }),
      cancelling('hashing was cancelled'),
    ],
    rest: { name: 'chunks', summary: 'SHA-256 and chunks of a file, and the devices that have each' },
  },
  pin: { access: 'write-folder', params: [path], rest: { summary: 'Fetch it, and keep it on this device' } },
  unpin: { access: 'write-folder', params: [path], rest: { summary: 'Take a pin back' } },
  evict: {
    access: 'write-folder',
    params: [path, progress],
    rest: { summary: 'Take content off this device that others have' },
  },
  setCache: {
    access: 'write-drive',
    isKeyless: true,
    params: [arg('bytes', nullable(count))],
    rest: { summary: 'Bytes that this device keeps at most; null: everything' },
  },
  setBackend: {
    access: 'owner',
    isKeyless: true,
    params: [options({ address: nullable(text), credentials: withDefault(textMap, {}), cacheBytes: optional(count) })],
  },
  moveSegments: { access: 'owner', isKeyless: true, params: [cancelling('waiting was cancelled')] },

  // Devices and settings
  status: {
    access: 'read-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [],
    rest: { summary: 'The drive and this device' },
  },
  key: { access: 'owner', isKeyless: true, params: [arg('kind', oneOf('full', 'read-only', 'storage'))] },
  peers: {
    access: 'read-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [],
    rest: { summary: 'Who is connected' },
  },
  addPeers: {
    access: 'write-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [arg('addresses', described(addresses, { maxItems: 100 }))],
    rest: { summary: 'Addresses of devices, HOST:PORT' },
  },
  forgetPeer: {
    access: 'write-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [arg('address', text)],
    rest: { summary: 'Forget an address' },
  },
  devices: {
    access: 'read-drive',
    isKeyless: true,
    survivesReopen: true,
    params: [],
    rest: { summary: 'The devices of the drive' },
  },
  addDevice: {
    access: 'write-drive',
    survivesReopen: true,
    params: [arg('device', text), arg('role', oneOf('read-only', 'storage')), arg('name', text)],
    rest: { summary: 'Enrol a device that holds a weaker key' },
  },
  setDevice: {
    access: 'write-drive',
    survivesReopen: true,
    params: [
      arg('device', text),
      options({
        name: since(1, optional(text)),
        capacity: optional(nullable(textOrEmpty)),
        zone: optional(textOrEmpty),
        isDrained: optional(boolean),
        isTrusted: trueOrAbsent,
        isAside: trueOrAbsent,
        isForced: optional(boolean),
      }),
    ],
    rest: { summary: 'What a device offers, where it stands, whether it leaves' },
  },
  config: {
    access: 'read-drive',
    survivesReopen: true,
    params: [dir],
    rest: { summary: 'The settings of the drive', omits: ['dir'] },
  },
  setConfig: {
    access: 'write-drive',
    survivesReopen: true,
    params: [arg('name', text), arg('value', nullable(textOrEmpty)), dir],
    rest: { summary: 'Change a setting; null: as if it had never been set', omits: ['dir'] },
  },
  waitPlaced: {
    access: 'write-drive',
    survivesReopen: true,
    params: [cancelling('nobody waits any more')],
    rest: { summary: 'Wait until everything is on all devices that are to hold it' },
  },

  // Maintenance
  fsck: {
    access: 'write-drive',
    isKeyless: true,
    params: [
      options({ data: flag, repair: flag }),
      cancelling('the check was cancelled', (args) => args.repair === true),
    ],
    rest: { summary: 'Check the drive' },
  },
  scrub: {
    access: 'write-drive',
    isKeyless: true,
    params: [options({ restart: flag }), cancelling('the scrub was cancelled')],
    rest: { summary: 'Verify all that this device holds, and mend it' },
  },
  setScrubRate: {
    access: 'write-drive',
    isKeyless: true,
    params: [arg('bytesPerS', count)],
    rest: { summary: 'Bytes a second that are verified in the background' },
  },
  mend: {
    access: 'write-drive',
    isKeyless: true,
    params: [cancelling('the repair was cancelled')],
    rest: { summary: 'Bring back what is damaged or missing here' },
  },
  gc: {
    access: 'write-drive',
    isKeyless: true,
    params: [progress],
    rest: { summary: 'Give the space of deleted data back now' },
  },

  // Drives with a quorum or a chain
  setVoters: {
    access: 'write-drive',
    survivesReopen: true,
    ifAbsent: 'who votes is chosen on a device with the full key',
    params: [arg('devices', texts()), cancelling('nobody waits any more')],
  },
  rebuildQuorum: {
    access: 'owner',
    survivesReopen: true,
    ifAbsent: 'a quorum is rebuilt on a device with the full key',
    params: [],
  },
  moveOrder: {
    access: 'owner',
    survivesReopen: true,
    ifAbsent: 'a drive is moved on a device with the full key',
    params: [options({ address: optional(text), force: flag })],
  },
  chain: {
    access: 'read-drive',
    survivesReopen: true,
    ifAbsent: CANNOT_READ,
    params: [options({ blocks: optional(described(capped(MAX_SHOWN_BLOCKS), { maximum: 1000 })) })],
    rest: { summary: 'The chain of a drive with --order chain: blocks, coins, branches' },
  },
  prove: { access: 'write-folder', ifAbsent: CANNOT_READ, params: [path, abortSignal] },
  record: {
    access: 'write-drive',
    ifAbsent: CANNOT_READ,
    params: [record, abortSignal],
    rest: {
      summary: 'Record files: list, create, count, read, append or delete; changes answer when they are confirmed',
    },
  },

  // The servers call these on behalf of a token, so their rows name the parameters that are paths.
  createUnnamed: { access: 'process', params: [entry] },
  placeWhole: { access: 'process', params: [entry] },
  keepHash: { access: 'process', params: [path] },
  withHash: { access: 'process', params: [] },
  openThen: { access: 'process', params: [path] },
  onChange: { access: 'process', params: [path] },
  handOver: { access: 'process', params: [] },
  syncNames: { access: 'process', params: [] },
  told: { access: 'process', params: [] },
} satisfies { [Name in Exclude<keyof DriveApi, 'close'>]: CallOf<DriveApi[Name]> }

const handle = arg('handle', count)
const leaveOptions = options({ lazy: flag, waitMs: optional(count), notices: flag, signal, onProgress, onNotice })
const tlsFiles = options({ cert: text, key: text })
const tls: Field<'own' | { cert: string; key: string } | undefined> = {
  unpack(value, _name, request) {
    if (!value) return undefined
    return value === 'own' ? value : tlsFiles.unpack({ ...request, args: value as Args })
  },
}
const server = {
  address: nullable(text),
  allowHosts: addresses,
  publicUrl: since(2, optional(text)),
  tls: since(2, tls),
  corsOrigins: optional(addresses),
}

/** Calls that are not methods of DriveApi. lib/service/calls.ts or lib/gateway/calls.ts has a handler for each. */
export const OTHER_CALLS = {
  // The path of a handle was checked when it was opened.
  readdir: { access: 'read-folder', params: [handle, arg('limit', count)], result: results.directoryBatch },
  read: { access: 'read-folder', params: [handle, arg('offset', count), arg('length', count)], result: results.bytes },
  write: { access: 'write-folder', params: [handle, arg('offset', count), arg('data', payload)] },
  fstat: { access: 'read-folder', params: [handle] },
  truncate: { access: 'write-folder', params: [handle, arg('size', count)] },
  fsync: { access: 'write-folder', params: [handle, syncOptions] },
  close: { access: 'read-folder', params: [handle] },

  makeFiles: {
    access: 'owner',
    changesTree: true,
    // The handler checks the files against the payload.
    params: [path, arg('files', { unpack: (files) => files }), arg('data', payload)],
  },
  copy: {
    access: 'write-folder',
    params: [arg('from', followed), arg('to', followed), abortSignal],
    rest: { summary: 'Copy a file, or a folder with all that is in it', isOnlyWay: true },
  },

  // The daemon itself
  mount: {
    access: 'owner',
    survivesReopen: true,
    params: [options({ dir: text, driver: text, options: texts(), isDriverMeant: trueOrAbsent })],
  },
  unmount: {
    access: 'owner',
    survivesReopen: true,
    params: [arg('dir', text), leaveOptions],
    result: results.departure,
  },
  unmounted: { access: 'owner', survivesReopen: true, params: [arg('dir', text)] },
  stop: { access: 'owner', survivesReopen: true, params: [leaveOptions], result: results.departure },
  http: { access: 'owner', survivesReopen: true, params: [options(server)] },
  // A separate call, so that an older daemon does not mistake it for `http`.
  gateway: {
    access: 'owner',
    survivesReopen: true,
    params: [options({ ...server, kind: text, corsOrigins: since(2, server.corsOrigins) })],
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
