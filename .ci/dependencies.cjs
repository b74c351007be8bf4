/**
 * The layers of lib/. Each module or folder may import only from itself and from those listed before it. Add new ones
 * to this list. docs/internals/architecture.md describes their contents.
 */
const FLOORS = [
  'errors',
  'limits',
  'protocol',
  'knobs',
  'clock',
  'util',
  'migrations',
  'api',
  'faults',
  'calls',
  'node-fs',
  'keys',
  'seal',
  'store/index',
  'traffic',
  'membership',
  'log',
  'store',
  'tree',
  'store/segments',
  'store/backends',
  'file',
  'order',
  'replica/members',
  'order/causal',
  'order/chain',
  'order/engines',
  'placement/rendezvous',
  'swarm/net',
  'config',
  'cache',
  'replica',
  'git/directories',
  'vfs',
  'git',
  'text-merge',
  'placement',
  'maintenance',
  'history',
  'stand-ins',
  'offline-work',
  'chain',
  'order-services',
  'swarm',
  'status',
  'whole-folders',
  'alerts',
  'storage-peer',
  'join',
  'rebuild',
  'backup',
  'mailbox',
  'removal',
  'invite',
  'local',
  'assembly',
  'storage-peer/storage-peer',
  'drive',
  'open-store',
  'transfer',
  'client',
  'service',
  'gateway',
]

/** A pattern that matches the files of a layer, excluding the layers nested in it. */
function filesOf(room) {
  const within = FLOORS.filter((other) => other.startsWith(`${room}/`)).map((other) => other.slice(room.length + 1))
  const inner = within.length > 0 ? `(?!(${within.join('|')})([./]))` : ''
  return `^lib/${room}(\\.ts$|/${inner})`
}

/** The merge rules, and the modules without state that they may use. Everything else reaches them through MergeState. */
const MERGE_RULES = '^lib/tree/merge(\\.ts$|/)'
const STATELESS =
  '^lib/(limits|log/(basis|facts|fields|ops|rules)|tree/(acl|companions|conflict-name|permissions)|util/(blake3|search))\\.ts$'
const TYPES = '^lib/(clock|errors)\\.ts$'
const INODE = '^lib/tree/inode\\.ts$'

/** These run only in commands, in the installer, or in the process that renders thumbnails. */
const NOT_IN_DAEMON =
  '^(lib/(keys/passphrase|service/launch|service/systemd/units|transfer/sync-file-system|gateway/thumbnails/render)\\.ts|mount/native/install\\.mjs)$'

/** Besides the one writer, these only pass on or rearrange the content that a file has already. */
const WRITES_CONTENT =
  '^lib/(tree/(writer/tree-writer|introduce|basis-notes)|maintenance/repack/restore-sources|vfs/(redundant-copies|unnamed-file))\\.ts$'

module.exports = {
  forbidden: [
    { name: 'no-circle', severity: 'error', from: {}, to: { circular: true } },
    { name: 'lib-stands-alone', severity: 'error', from: { path: '^lib/' }, to: { path: '^(bin|mount|test)/' } },
    { name: 'mount-knows-no-commands', severity: 'error', from: { path: '^mount/' }, to: { path: '^(bin|test)/' } },
    {
      name: 'in-a-room',
      comment: 'a file of lib/ outside of all rooms',
      severity: 'error',
      from: { path: '^lib/', pathNot: FLOORS.map(filesOf) },
      to: {},
    },
    {
      name: 'daemon-starts-programs-in-one-place',
      severity: 'error',
      from: { path: '^(lib|mount)/', pathNot: ['^lib/util/start-program\\.ts$', NOT_IN_DAEMON] },
      to: { path: '^(node:)?child_process$', dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'files-are-copied-by-the-one-writer',
      comment: 'use TreeWriter (lib/tree/writer/)',
      severity: 'error',
      from: { path: '^(lib|mount|bin)/', pathNot: WRITES_CONTENT },
      to: { path: '^lib/tree/clone-content\\.ts$' },
    },
    {
      name: 'merge-rules-know-no-local-state',
      severity: 'error',
      from: { path: MERGE_RULES },
      to: { pathNot: [MERGE_RULES, STATELESS, TYPES, INODE] },
    },
    {
      name: 'merge-rules-have-no-clock',
      severity: 'error',
      from: { path: MERGE_RULES },
      to: { path: TYPES, dependencyTypesNot: ['type-only'] },
    },
    {
      name: 'merge-rules-see-only-stored-inodes',
      severity: 'error',
      from: { path: MERGE_RULES, pathNot: '^lib/tree/merge/state\\.ts$' },
      to: { path: INODE },
    },
    ...FLOORS.map((room, i) => ({
      name: `floor-of-${room.replace('/', '-')}`,
      severity: 'error',
      from: { path: filesOf(room) },
      to: { path: '^lib/', pathNot: FLOORS.slice(0, i + 1).map(filesOf) },
    })),
  ],
  options: {
    doNotFollow: { path: 'node_modules' },
    exclude: { path: '^(dist|node_modules)/' },
    tsConfig: { fileName: 'tsconfig.json' },
    tsPreCompilationDeps: true,
    enhancedResolveOptions: { extensions: ['.ts', '.tsx', '.js'], mainFields: ['main'] },
  },
}
