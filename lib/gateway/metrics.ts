/**
 * /metrics for Prometheus. Values are read from the drive's status at each scrape, so that nothing is counted twice or
 * grows without bound.
 */
import { collectDefaultMetrics, Gauge, Histogram, Registry } from 'prom-client'
import type { DriveStatus } from '../api.js'
import { TASKS } from '../faults/activity.js'

type Labels = Record<string, string>
type Sample = [value: number | null | undefined, labels?: Labels]

/** Name, help text and current samples. Sizes are in bytes and times in seconds, by Prometheus convention. */
const GAUGES: readonly [string, string, (status: DriveStatus) => Sample[]][] = [
  ['dfs_files', 'Files in the drive', (s) => [[s.files]]],
  ['dfs_content_bytes', 'Sum of the sizes of all files', (s) => [[s.logicalBytes]]],
  [
    'dfs_chunks',
    'Chunks of file data, by location (here or elsewhere)',
    (s) => [
      [s.chunks.here, { place: 'here' }],
      [s.chunks.owed, { place: 'elsewhere' }],
    ],
  ],
  [
    'dfs_chunk_bytes',
    'Bytes of file data, by location (here or elsewhere)',
    (s) => [
      [s.chunks.hereBytes, { place: 'here' }],
      [s.chunks.owedBytes, { place: 'elsewhere' }],
    ],
  ],
  ['dfs_damaged_chunks', 'Damaged chunks on this device that have not been repaired yet', (s) => [[s.damaged]]],
  [
    'dfs_disk_bytes',
    'Disk space used by the store in bytes, by part',
    (s) => [
      [s.disk.segments, { part: 'segments' }],
      [s.disk.index, { part: 'index' }],
      [s.disk.wal, { part: 'wal' }],
    ],
  ],
  ['dfs_disk_free_bytes', 'Free bytes on the disk that holds the store', (s) => [[s.disk.freeBytes]]],
  ['dfs_dirty_bytes', 'Bytes written by programs but not yet flushed to disk', (s) => [[s.dirtyBytes]]],
  [
    'dfs_known_copies',
    'Minimum number of devices known to hold each piece of file data, not counting caches',
    (s) => [[s.copies]],
  ],
  [
    'dfs_backup_last_success_timestamp_seconds',
    'When a backup last succeeded; absent if it never has',
    (s) => (s.backups ?? []).map((b) => [b.lastSuccessMs === null ? null : b.lastSuccessMs / 1000, { name: b.name }]),
  ],
  [
    'dfs_backup_overdue',
    '1 if a scheduled backup is overdue',
    (s) => (s.backups ?? []).map((b) => [Number(b.isOverdue), { name: b.name }]),
  ],
  [
    'dfs_backup_damaged',
    '1 if a backup is damaged or has lost sets',
    (s) => (s.backups ?? []).map((b) => [Number(Boolean(b.isDamaged ?? b.isEmpty ?? b.missingSets)), { name: b.name }]),
  ],
  [
    'dfs_backup_failed',
    '1 if the last run of a backup failed',
    (s) => (s.backups ?? []).map((b) => [Number(b.failure !== null), { name: b.name }]),
  ],
  ['dfs_lost_files', 'Files with data that is missing from every device', (s) => [[s.lost?.files ?? 0]]],
  [
    'dfs_cache_limit_bytes',
    'Cache limit of this device in bytes; absent if the device keeps all data',
    (s) => [[s.cache.limitBytes]],
  ],
  ['dfs_cache_used_bytes', 'Bytes of file data stored on this device', (s) => [[s.cache.usedBytes]]],
  ['dfs_log_entries', 'Entries in the metadata log', (s) => [[s.log.entries]]],
  ['dfs_only_here_bytes', 'Bytes of file data that no other device is known to have', (s) => [[s.onlyHere?.bytes]]],
  ['dfs_only_here_changes', 'Log entries that no other device is known to have', (s) => [[s.onlyHere?.changes]]],
  ['dfs_copies_owed', 'Chunk copies still needed to reach the replication factor', (s) => [[s.placement?.copiesOwed]]],
  ['dfs_copies_owed_bytes', 'Bytes still to copy to reach the replication factor', (s) => [[s.placement?.bytesOwed]]],
  ['dfs_warnings', 'Warnings that need attention; dfs status lists them', (s) => [[s.warnings?.length ?? 0]]],
  ['dfs_restarts', 'Times that a fault has closed the drive on this device', (s) => [[s.faults?.restarts]]],
  [
    'dfs_task_suspended',
    '1 if a background task is suspended because it keeps failing',
    (s) =>
      Object.keys(TASKS).map((name) => [
        Number(s.faults?.suspended.some(({ task }) => task === name) ?? false),
        { name },
      ]),
  ],
  ['dfs_mounts', 'Mount points of the drive on this device', (s) => [[s.mountpoints.length]]],
  ['dfs_peers', 'Connected devices', (s) => [[s.peers.length]]],
  [
    'dfs_peer_round_trip_seconds',
    'Round-trip time to a connected device',
    (s) => s.peers.map((p) => [p.rttMs / 1000, { device: p.device, name: p.name }]),
  ],
  [
    'dfs_peer_owed_entries',
    'Log entries still to send to a device (to=peer) or to receive from it (to=here)',
    (s) =>
      s.peers.flatMap((p): Sample[] => [
        [p.owedToPeer, { device: p.device, name: p.name, to: 'peer' }],
        [p.owedFromPeer, { device: p.device, name: p.name, to: 'here' }],
      ]),
  ],
  [
    'dfs_peer_transferred_bytes',
    'Bytes transferred over the current connection to a device',
    (s) =>
      s.peers.flatMap((p): Sample[] => [
        [p.bytesIn, { device: p.device, name: p.name, direction: 'in' }],
        [p.bytesOut, { device: p.device, name: p.name, direction: 'out' }],
      ]),
  ],
]

/** Process metrics are registered only once, because their collectors cannot be stopped. */
const OF_PROCESS = new Registry()
collectDefaultMetrics({ register: OF_PROCESS })

export class Metrics {
  readonly #registry = new Registry()
  readonly #requests: Histogram<'method' | 'route' | 'status'>
  #status: DriveStatus | undefined

  constructor() {
    const registers = [this.#registry]
    for (const [name, help, samplesOf] of GAUGES) {
      const read = (): Sample[] => (this.#status ? samplesOf(this.#status) : [])
      // prom-client needs all label names before the first value.
      const labelNames = ['place', 'part', 'device', 'name', 'to', 'direction']
      new Gauge({
        name,
        help,
        labelNames,
        registers,
        collect() {
          this.reset()
          for (const [value, labels = {}] of read()) if (typeof value === 'number') this.set(labels, value)
        },
      })
    }
    this.#requests = new Histogram({
      name: 'dfs_http_request_duration_seconds',
      help: 'Duration of requests to this server, up to the last byte of the response',
      labelNames: ['method', 'route', 'status'],
      buckets: [0.001, 0.01, 0.1, 1, 10, 100],
      registers,
    })
  }

  get type(): string {
    return this.#registry.contentType
  }

  /** `route` is the route's pattern and not the URL, to keep the number of label values small. */
  count(method: string, route: string, status: number, seconds: number): void {
    this.#requests.observe({ method, route, status }, seconds)
  }

  async text(status: DriveStatus): Promise<string> {
    this.#status = status
    return (await OF_PROCESS.metrics()) + (await this.#registry.metrics())
  }
}
