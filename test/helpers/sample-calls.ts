/** One sample of each API call, and a drive that answers them all without doing anything. */
import { FILE_BATCH_CALLS } from '../../lib/calls/file-batches.js'
import type { Client } from '../../lib/client/client.js'

/** Not valid UTF-8, to expose encoding errors. */
const ODD = Buffer.from('/in/\xe4', 'latin1')
const NAME = Buffer.from('user.x')
const onProgress = (): void => {}
const { signal } = new AbortController()
const SERVER = { address: '127.0.0.1:1', publicUrl: 'https://example.org' }

/** Each sample takes the path to operate on. */
export const SAMPLES: Record<string, (client: Client, path: string) => Promise<unknown>> = {
  stat: (c, path) => c.stat(path),
  lstat: (c, path) => c.lstat(path),
  opendir: async (c, path) => {
    for await (const entry of c.opendir(path, { after: 3 })) return entry
  },
  'open to read': async (c, path) => {
    const file = await c.open(path)
    return [await file.read(1, 2), await file.stat(), await file.close()]
  },
  'open to write': async (c, path) => (await c.open(path, 'w', 0o600)).close(),
  write: async (c, path) => (await c.open(path, 'r')).write(1, NAME),
  truncate: async (c, path) => (await c.open(path)).truncate(5),
  fsync: async (c, path) => (await c.open(path)).sync({ acks: 'mounts', timeoutMs: 5 }),
  makeFiles: (c, path) => c.makeFiles(path, [{ name: NAME, mode: 0o644, atimeMs: 1, mtimeMs: 2, data: ODD }]),
  'makeFiles that replace': (c, path) =>
    c.makeFiles(path, [{ name: NAME, mode: 0o644, atimeMs: 1, mtimeMs: 2, data: ODD, owner: { uid: 1, gid: 2 } }], {
      replaces: true,
    }),
  lstatFiles: (c, path) => c.lstatFiles(path, [NAME]),
  readFiles: (c, path) => c.readFiles(path, [{ name: NAME, size: ODD.length }]),
  'placeFiles from': (c, path) =>
    c.placeFiles(path, '/in/other', [{ name: NAME, over: { type: 'directory', size: 0, mtimeMs: 1 } }]),
  'placeFiles to': (c, path) => c.placeFiles('/in/other', path, [{ name: NAME }]),
  digestFiles: (c, path) => c.digestFiles(['/in/other', path], signal),
  mkdir: (c, path) => c.mkdir(path, { mode: 0o700 }),
  rm: (c, path) => c.rm(path, { force: true, isEmptyDirectory: true }),
  'rename from': (c, path) => c.rename(path, ODD),
  'rename to': (c, path) => c.rename('/in/other', path),
  'link from': (c, path) => c.link(path, ODD),
  'link to': (c, path) => c.link('/in/other', path),
  symlink: (c, path) => c.symlink('../target', path),
  readlink: (c, path) => c.readlink(path),
  chmod: (c, path) => c.chmod(path, 0o600),
  chown: (c, path) => c.chown(path, 1, 2),
  utimes: (c, path) => c.utimes(path, 1.5, -2),
  listXattrs: (c, path) => c.listXattrs(path),
  getXattr: (c, path) => c.getXattr(path, NAME),
  setXattr: (c, path) => c.setXattr(path, NAME, ODD),
  temporary: (c, path) => c.temporary(path),
  sync: (c) => c.sync({ acks: 2, confirms: 1, timeoutMs: 5, signal: AbortSignal.abort() }),
  status: async (c) => (await c.status()).name,
  peers: (c) => c.peers(),
  addPeers: (c) => c.addPeers(['127.0.0.1:1']),
  forgetPeer: (c) => c.forgetPeer('127.0.0.1:1'),
  devices: (c) => c.devices(),
  addDevice: (c) => c.addDevice('id', 'storage', 'box'),
  setDevice: (c) => c.setDevice('id', { name: 'box', capacity: null, zone: '', isDrained: false, isAside: true }),
  config: async (c, path) => [await c.config(), await c.config(path)],
  setConfig: (c, path) => c.setConfig('replication', null, path),
  waitPlaced: (c) => c.waitPlaced(onProgress),
  conflicts: (c) => c.conflicts(),
  resolveConflict: (c, path) => c.resolveConflict(path, 'both'),
  previewMerge: (c, path) => c.previewMerge(path),
  mergeConflict: (c, path) => c.mergeConflict(path, { token: 'token', from: ODD }),
  offerContent: (c, path) => c.offerContent([{ path, offset: 1, length: NAME.length }], NAME),
  listFolderCopy: (c) => c.listFolderCopy('/a'),
  holdDownloads: (c) => c.holdDownloads(5),
  versions: (c, path) => c.versions(path, { limit: 2 }),
  restore: (c, path) => c.restore(path, { atMs: 1, to: ODD, signal }, onProgress),
  fsck: (c) => c.fsck({ data: true }, onProgress),
  scrub: (c) => c.scrub({ restart: true }),
  pause: (c) => c.pause({ forMs: 7 }),
  setLimits: (c) => c.setLimits({ upBytesPerS: 20_000, downBytesPerS: null, limitsLan: false, metered: 'ignore' }),
  setScrubRate: (c) => c.setScrubRate(7),
  mend: (c) => c.mend(),
  gc: (c) => c.gc(),
  trash: (c, path) => c.trash(path, { all: true, limit: 2, untilMs: 5 }),
  undelete: (c, path) => c.undelete(path, { to: ODD, force: true, signal }, onProgress),
  recentChanges: (c, path) => c.recentChanges(path, { limit: 2, signal }),
  undoChange: (c) => c.undoChange('1-2-3', { signal }),
  backups: (c) => c.backups(),
  addBackup: (c) => c.addBackup('usb', { address: 'file:///usb', everyMs: null, keepDaily: 3 }),
  removeBackup: (c) => c.removeBackup('usb'),
  releaseBackupSets: (c) => c.releaseBackupSets('usb', ['1']),
  backupSets: (c) => c.backupSets('usb'),
  runBackup: (c) => c.runBackup('usb', onProgress, signal),
  checkBackup: (c) => c.checkBackup('usb', { data: true }, onProgress, signal),
  mailboxes: (c) => c.mailboxes(),
  acceptRepair: (c) => c.acceptRepair('desk'),
  addMailbox: (c) => c.addMailbox('usb', { address: 'file:///usb', limitBytes: 7 }),
  removeMailbox: (c) => c.removeMailbox('usb'),
  recoverMailbox: (c) => c.recoverMailbox('usb', onProgress, signal),
  syncMailbox: (c) => c.syncMailbox('usb', onProgress, signal),
  snapshots: (c) => c.snapshots(),
  createSnapshot: (c, path) => c.createSnapshot('one', { path }, onProgress),
  removeSnapshot: (c) => c.removeSnapshot('one'),
  localFolders: (c) => c.localFolders(),
  localFolderAt: (c) => c.localFolderAt('/a'),
  addLocalPatterns: (c) => c.addLocalPatterns(['node_modules']),
  removeLocalPatterns: (c) => c.removeLocalPatterns(['node_modules']),
  makeLocal: (c, path) => c.makeLocal(path, { dryRun: true }, onProgress),
  shareLocal: (c, path) => c.shareLocal(path, { dryRun: true }, onProgress),
  moveLocal: (c, path) => c.moveLocal(5, path),
  deleteLocal: (c) => c.deleteLocal(5),
  pin: (c, path) => c.pin(path),
  unpin: (c, path) => c.unpin(path),
  evict: (c, path) => c.evict(path, onProgress),
  locality: (c, path) => c.locality(path),
  chunksOf: (c, path) => c.chunksOf(path, { from: 1, limit: 2 }),
  setVoters: (c) => c.setVoters(['a', 'b']),
  rebuildQuorum: (c) => c.rebuildQuorum(),
  moveOrder: (c) => c.moveOrder({ address: 'raft' }),
  setBackend: (c) => c.setBackend({ address: null, cacheBytes: 1 }),
  moveSegments: (c) => c.moveSegments(),
  chain: (c) => c.chain({ blocks: 20_000 }),
  prove: (c, path) => c.prove(path, signal),
  record: (c) => c.record({ call: 'read', name: 'r', number: 1 }),
  setCache: (c) => c.setCache(null),
  key: (c) => c.key('storage'),
  invite: (c) => c.invite({ role: 'storage', forMs: 5000 }),
  waitForInvitation: (c) => c.waitForInvitation('id', signal),
  cancelInvitations: (c) => c.cancelInvitations('id'),
  checkKey: (c) => c.checkKey('dfs1-typed'),
  memberKeys: (c) => c.memberKeys(),
  planRemoval: (c) => c.planRemoval('id'),
  removeDevice: (c) => c.removeDevice('id', { isForced: true }),
  rejoinDevices: (c) => c.rejoinDevices(),
  recoverFiles: (c) => c.recoverFiles('laptop'),
  keptFiles: (c) => c.keptFiles(),
  openKeptFile: async (c) => (await c.openKeptFile(7)).close(),
  releaseKeptFiles: (c) => c.releaseKeptFiles([7]),
  planFollow: (c) => c.planFollow('id'),
  followDevice: (c) => c.followDevice('id', { confirmed: ['id'] }),
  soleFiles: (c) => c.soleFiles(),
  mount: (c) => c.mount({ dir: '/m', driver: 'kernel', options: ['ro'] }),
  unmount: (c) => c.unmount('/m', { waitMs: 1, onNotice: () => {} }),
  unmounted: (c) => c.unmounted('/m'),
  stop: (c) => c.stop({ lazy: true }),
  setup: (c) => c.setup(),
  vacate: (c) => c.vacate(),
  restart: (c) => c.restart({ force: true }),
  http: (c) => c.http({ ...SERVER, tls: 'own' }),
  gateway: (c) => c.http({ ...SERVER, kind: 'webdav', tls: { cert: '/c', key: '/k' }, corsOrigins: ['*'] }),
}

/** By route: the method and the arguments. `PATH` stands for the path to use. */
export const REST_SAMPLES: Record<string, ['GET' | 'POST', Record<string, unknown>?]> = {
  status: ['GET'],
  peers: ['GET'],
  devices: ['GET'],
  config: ['GET'],
  conflicts: ['GET'],
  stat: ['GET', { path: 'PATH' }],
  versions: ['GET', { path: 'PATH', limit: 2 }],
  locality: ['GET', { path: 'PATH' }],
  chunks: ['GET', { path: 'PATH', from: 1, fetch: true }],
  chain: ['GET', { blocks: 5 }],
  mkdir: ['POST', { path: 'PATH', parents: true }],
  remove: ['POST', { path: 'PATH', recursive: true }],
  'rename from': ['POST', { from: 'PATH', toBase64: ODD.toString('base64') }],
  'rename to': ['POST', { from: '/in/other', to: 'PATH' }],
  'copy from': ['POST', { from: 'PATH', to: '/in/other' }],
  'copy to': ['POST', { from: '/in/other', to: 'PATH' }],
  restore: ['POST', { path: 'PATH', atMs: 1, to: 'in//other', force: true }],
  pin: ['POST', { path: 'PATH' }],
  unpin: ['POST', { path: 'PATH' }],
  evict: ['POST', { path: 'PATH' }],
  'pin nothing': ['POST'],
  resolveConflict: ['POST', { path: 'PATH', keep: 'both' }],
  addPeers: ['POST', { addresses: ['127.0.0.1:1'] }],
  forgetPeer: ['POST', { address: '127.0.0.1:1' }],
  addDevice: ['POST', { device: 'id', role: 'storage', name: 'box' }],
  setDevice: ['POST', { device: 'id', capacity: null, isTrusted: true }],
  setConfig: ['POST', { name: 'retention', value: null }],
  record: ['POST', { call: 'append', name: 'r', data: '' }],
  fsck: ['POST', { repair: true }],
  scrub: ['POST', { restart: true }],
  pause: ['POST', { forMs: 7 }],
  resume: ['POST', {}],
  setLimits: ['POST', { upBytesPerS: 20_000, downBytesPerS: null }],
  setScrubRate: ['POST', { bytesPerS: 7 }],
  setCache: ['POST', { bytes: null }],
  sync: ['POST'],
  waitPlaced: ['POST'],
  mend: ['POST'],
  gc: ['POST'],
  'gc with a purge': ['POST', { purgeHistory: true }],
  trash: ['GET', { path: 'PATH', all: true, limit: 2 }],
  'undelete from': ['POST', { path: 'PATH', to: '/in/other', force: true }],
  'undelete to': ['POST', { path: '/in/other', to: 'PATH' }],
  recentChanges: ['GET', { path: 'PATH', limit: 2 }],
  undoChange: ['POST', { id: '1-2-3' }],
  snapshots: ['GET'],
  createSnapshot: ['POST', { name: 'one', path: 'PATH' }],
  removeSnapshot: ['POST', { name: 'one' }],
  backups: ['GET'],
  backupSets: ['GET', { name: 'usb' }],
  runBackup: ['POST', { name: 'usb' }],
  checkBackup: ['POST', { name: 'usb', data: true }],
}

const STATS = { ino: 2, type: 'directory', mode: 0o40755, size: 0, mtimeMs: 1 }
const LEFT = { ended: true, onlyHere: { files: 2, paths: [ODD, '/b'] } }
const RESULTS: Record<string, unknown> = {
  stat: STATS,
  lstat: STATS,
  readlink: ODD,
  getXattr: ODD,
  listXattrs: [ODD],
  temporary: ODD,
  read: ODD,
  resolveConflict: [ODD],
  previewMerge: { merged: 'text' },
  mergeConflict: [ODD],
  offerContent: [0],
  keptFiles: [{ id: 7, path: ODD, size: 1, mtimeMs: 1 }],
  conflicts: [{ aside: { path: ODD, size: 1 }, plain: null }],
  versions: {
    fromMs: null,
    events: [
      { path: ODD, from: null },
      { path: NAME, from: ODD },
    ],
  },
  trash: { fromMs: null, entries: [{ path: ODD, files: 1 }] },
  undelete: { files: 1, skippedPaths: [ODD] },
  recentChanges: { changes: [{ folder: ODD, items: [{ path: ODD, from: NAME }] }] },
  undoChange: { kept: 1, keptItems: [{ path: ODD, why: 'changed' }] },
  snapshots: [{ name: 'one', path: ODD }],
  createSnapshot: { name: 'one', path: ODD },
  localFolders: { patterns: ['node_modules'], folders: [{ id: 5, path: ODD }] },
  forgetPeer: false,
  moveOrder: true,
  prove: 'proof',
  key: 'key',
  unmount: LEFT,
  stop: LEFT,
}
const WITH_REPORT = 'status peers devices config restore fsck scrub mend gc pin evict locality chunksOf chain record'
for (const name of ['addLocalPatterns', 'removeLocalPatterns', 'makeLocal', 'shareLocal']) RESULTS[name] = { name }
for (const name of ['mailboxes', 'addMailbox', 'removeMailbox', 'syncMailbox']) RESULTS[name] = { name }
const BACKUP_REPORTS = 'backups addBackup backupSets runBackup checkBackup'
for (const name of [...WITH_REPORT.split(' '), ...BACKUP_REPORTS.split(' '), 'mount', 'http']) RESULTS[name] = { name }

/** A stub for a drive, an open file or a daemon, which reports each call to `onCall`. */
export function answering<T extends object>(onCall: (name: string, params: unknown[]) => void): T {
  async function* entries(): AsyncGenerator<object> {
    yield { name: ODD, ino: 2 }
  }
  const self: T = new Proxy({} as T, {
    get(_, name: string) {
      if (name === 'drive') return self
      if (['then', 'ready', 'permit'].includes(name) || name in FILE_BATCH_CALLS) return undefined
      return (...params: unknown[]) => {
        onCall(name, params)
        return name === 'opendir'
          ? entries()
          : Promise.resolve(['open', 'openKeptFile'].includes(name) ? self : RESULTS[name])
      }
    },
  })
  return self
}
