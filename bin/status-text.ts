/** The text of `dfs status`: the verdict, a summary, and with --verbose the details. */
import { clockWarnings } from '../lib/status/clock-warning.js'
import type {
  BackupStatus,
  DeviceStatus,
  DriveStatus,
  FileCopies,
  Finding,
  Locality,
  QuorumStatus,
  Verdict,
} from '../lib/api.js'
import { hidesFiles } from '../lib/status/index-findings.js'
import { backupRemarks } from '../lib/status/backup-warnings.js'
import { mailboxLines } from '../lib/status/mailbox-text.js'
import { SERVER_TITLES, SERVERS } from '../lib/client/http-request.js'
import { formatSpan, listOf, plural } from '../lib/status/wording.js'
import { discovery, VIA } from './commands/peers.js'
import { distinctNames, type NameOf } from './device-names.js'
import { formerText } from './former.js'
import { historyText } from './history-text.js'
import { localText } from './local-text.js'
import type { MountedDrive } from './other-drives.js'
import { formatBytes, formatProgress, visible } from './output.js'
import { formatAge } from './table.js'
import { limitsText, meteredText } from './traffic-text.js'
import { formatTime } from './time.js'

/** A row without a value is left out. A row without a label continues the one before it. */
type Row = readonly [label: string, value: string | false | null | undefined]

export interface StatusStyle {
  isRunning: boolean
  isVerbose: boolean
  otherDrives?: readonly MountedDrive[] | undefined
  /** Adapts the commands in a piece of advice to the store that the user has named. */
  hint: (text: string) => string
}

const LABEL_CHARS = 14
/** --json has more. */
const MAX_LOST_PATHS = 20
const ROLES: Record<DeviceStatus['role'], string> = {
  full: '',
  'read-only': 'read-only, ',
  storage: 'storage device, ',
  guest: 'not enrolled, ',
}
const KEYS: Record<DriveStatus['keyKind'], string> = {
  full: 'full (can read and write)',
  'read-only': 'read-only',
  storage: 'storage (cannot read the drive)',
}
const PINNED: Record<Locality['pinned'], string> = { no: 'no', itself: 'yes', below: 'yes, through a parent folder' }

export function formatStatus(
  status: DriveStatus & { verdict: Verdict },
  devices: readonly DeviceStatus[],
  { isRunning, isVerbose, hint, otherDrives = [] }: StatusStyle,
): string {
  const { verdict, warnings = [], suggestions = [] } = status
  const lines = ({ text, advice }: Finding): string[] => (advice === undefined ? [text] : [text, `  ${hint(advice)}`])
  const head = [
    ...[verdict, ...verdict.others].flatMap(lines),
    ...[...warnings, ...clockWarnings(Date.now(), devices)].map((text) => `Warning: ${hint(text)}`),
    ...suggestions.map((text) => `Suggestion: ${hint(text)}`),
  ]
  const nameOf = distinctNames(devices)
  const blocks = [
    head.map((line) => visible(line)).join('\n'),
    formatRows([
      ...summary(status, devices, nameOf, hint),
      ...listRows(
        'Other drives',
        otherDrives.map(({ store, mountpoints }) => `${mountpoints.join(', ')} (--store ${store})`),
      ),
    ]),
    ...(isVerbose ? [formatRows(identity(status, isRunning, nameOf)), formatRows(storage(status))] : []),
  ]
  return blocks.join('\n\n')
}

/** `copies` is undefined for a folder. */
export function formatPath(locality: Locality, copies: FileCopies | undefined, nameOf: NameOf): string {
  const { files, bytesHere, bytesElsewhere, pinned } = locality
  return formatRows([
    copies ? ['Copies', copiesText(copies, nameOf)] : ['Files', String(files)],
    ['Stored here', formatBytes(bytesHere)],
    ['Not here', formatBytes(bytesElsewhere)],
    ['Pinned', PINNED[pinned]],
  ])
}

function copiesText({ copies, isOnlyHere, devices }: FileCopies, nameOf: NameOf): string {
  if (copies === null) return 'none needed: the file holds no data'
  if (copies === 0) return '0: part of this file is not known to be on any device; run `dfs repair`'
  if (isOnlyHere) return '1: this device has the only copy of all or part of this file'
  const where = devices.length === copies ? `on ${listOf(devices.map(nameOf))}` : 'spread over several devices'
  return `${copies}, ${where}${copies === 1 ? ' (the only copy)' : ''}`
}

function formatRows(rows: readonly Row[]): string {
  return rows
    .flatMap(([label, value]) => (value ? [`${label && `${label}:`} `.padEnd(LABEL_CHARS) + visible(value)] : []))
    .join('\n')
}

function listRows(label: string, values: readonly string[]): Row[] {
  return values.map((value, i) => [i === 0 ? label : '', value])
}

function summary(s: DriveStatus, devices: readonly DeviceStatus[], nameOf: NameOf, hint: StatusStyle['hint']): Row[] {
  const { disk, cache, backend, quorum, lost } = s
  const isStorage = s.keyKind === 'storage'
  const lostPaths = lost?.paths.slice(0, MAX_LOST_PATHS) ?? []
  if (lost && lost.files > lostPaths.length) lostPaths.push(`and ${lost.files - lostPaths.length} more`)
  const former = formerText(s)
  const isPaused = ({ device }: DeviceStatus): boolean =>
    s.peers.some((peer) => peer.device === device && peer.isPaused)
  return [
    ...listRows('Lost', lostPaths),
    ['Drive', s.name],
    [
      'Files',
      isStorage
        ? 'unknown: a storage device cannot read them'
        : hidesFiles(s)
          ? 'unknown'
          : `${s.files} (${formatBytes(s.logicalBytes)})`,
    ],
    ['Local only', s.local && hint(localText(s.local))],
    ['Mounted on', !isStorage && (s.mountpoints.map(({ dir }) => dir).join(', ') || 'not mounted')],
    ...SERVERS.flatMap((kind): Row[] => {
      const { url, publicUrl, fingerprint } = s.servers?.[kind] ?? {}
      return [
        [SERVER_TITLES[kind], url && `${url}${publicUrl ? `, public URL ${publicUrl}` : ''}`],
        ['Fingerprint', url && fingerprint],
      ]
    }),
    ...listRows(
      'Devices',
      devices
        .filter((device) => !device.isDiscarded)
        .map(
          (device) =>
            `${nameOf(device)} (${ROLES[device.role]}${presence(device)}${isPaused(device) ? ', paused' : ''})`,
        ),
    ),
    ['Limits', s.traffic && limitsText(s.traffic)],
    ['Metered', s.traffic && meteredText(s.traffic)],
    ['Voters', quorum && votersText(quorum)],
    ['Disk', `${formatBytes(disk.segments + disk.index + disk.wal)} used, ${formatBytes(disk.freeBytes)} free`],
    [
      s.placement ? 'Capacity' : 'Cache',
      cache.limitBytes !== null &&
        `${formatBytes(cache.usedBytes)} of ${formatBytes(cache.limitBytes)} used${cache.pins > 0 ? `, ${plural(cache.pins, 'pin')}` : ''}`,
    ],
    [
      'Back end',
      backend &&
        `${backend.address ?? 'moving data back to this disk'}; ${formatBytes(backend.storedBytes)} stored, ${formatBytes(backend.waitingBytes)} still to move`,
    ],
    ['History', s.history && historyText(s.history)],
    ['Old data', former && hint(former)],
    ...(s.mailboxes ?? []).flatMap((one) =>
      listRows(
        'Mailbox',
        mailboxLines(one, Date.now()).map((line, i) => visible(i === 0 ? `${one.name}: ${line}` : line)),
      ),
    ),
    ...listRows('Backups', (s.backups ?? []).map(backupText)),
  ]
}

function backupText(backup: BackupStatus): string {
  const { name, progress, lastSuccessMs } = backup
  if (progress) return `${name} (running: ${formatProgress(progress, 0)})`
  const last = lastSuccessMs === null ? 'not run yet' : formatAge(lastSuccessMs)
  return `${name} (${[last, ...backupRemarks(backup)].join(', ')})`
}

function presence({ isThisDevice, isConnected, isIndirect, isAway, lastSeenMs }: DeviceStatus): string {
  if (isThisDevice) return 'this device'
  if (isConnected) return isIndirect ? 'connected through others' : 'connected'
  return `${isAway ? 'set aside, ' : ''}${lastSeenMs === null ? 'never seen' : `last seen ${formatAge(lastSeenMs)}`}`
}

function votersText({ voters, mayLose }: QuorumStatus): string {
  const names = voters.map(
    (v) =>
      `${v.name}${v.isLeader ? ' (leader)' : v.hasFailed ? ' (etcd not running)' : v.isConnected ? '' : ' (not connected)'}`,
  )
  const tolerance =
    mayLose === null
      ? 'no majority'
      : mayLose === 0
        ? 'cannot tolerate a failure'
        : `tolerates ${plural(mayLose, 'failure')}`
  return `${names.join(', ')}; ${tolerance}`
}

function identity(s: DriveStatus, isRunning: boolean, nameOf: NameOf): Row[] {
  const { network } = s
  const wanted = network?.wanted
  return [
    ['Drive ID', s.drive],
    ['Device ID', `${s.device} (${s.deviceName})`],
    ['Store', s.store],
    ['Daemon', isRunning ? `process ${s.pid}, using ${formatBytes(s.rssBytes)} of memory` : 'not running'],
    ...listRows(
      'Mount driver',
      s.mountpoints.map(({ dir, driver }) => `${driver}, for ${dir}`),
    ),
    ...listRows(
      'Previews',
      Object.entries(s.refusedPreviews ?? {}).map(
        ([program, count]) => `refused ${plural(count, 'download')} by ${visible(program)}`,
      ),
    ),
    ['Key', KEYS[s.keyKind]],
    ['Ordering', s.order || 'unknown to a storage device'],
    ['Network', network ? `TCP port ${network.port}; ${discovery(network)}` : 'off'],
    ...listRows('Connected', s.peers.length > 0 ? s.peers.map((p) => `${nameOf(p)} (${VIA[p.via]})`) : ['no device']),
    [
      'Reads',
      wanted &&
        wanted.readers > 0 &&
        `programs are waiting for ${plural(wanted.readers, 'chunk')}; ${formatBytes(wanted.askedBytes)} requested${wanted.nowhere > 0 ? `; no connected device has ${plural(wanted.nowhere, 'chunk')}` : ''}`,
    ],
  ]
}

function storage(s: DriveStatus): Row[] {
  const { chunks, cache, onlyHere, copies, placement, snapshot, log } = s
  const amount = (count: number, bytes: number): string => `${plural(count, 'chunk')} (${formatBytes(bytes)})`
  return [
    [
      'Keeps',
      placement
        ? 'its share of the data, and recently used and pinned files'
        : cache.limitBytes === null
          ? 'all data'
          : 'recently used and pinned files',
    ],
    ['Stored here', amount(chunks.here, chunks.hereBytes)],
    ['Not here', amount(chunks.owed, chunks.owedBytes)],
    [
      'Only here',
      onlyHere &&
        onlyHere.files + onlyHere.changes > 0 &&
        `${plural(onlyHere.files, 'file')} (${formatBytes(onlyHere.bytes)}) and ${plural(onlyHere.changes, 'log entry', 'log entries')}`,
    ],
    [
      'Copies',
      copies !== undefined &&
        (copies === 0
          ? 'some data is not known to be on any device'
          : `all data is on at least ${plural(copies, 'device')}`),
    ],
    ...(placement ? placementRows(placement) : []),
    ['Damaged', s.damaged > 0 && `${plural(s.damaged, 'chunk')} on this device`],
    ['Scrub', scrubText(s.scrub)],
    ['Unsaved', `${formatBytes(s.dirtyBytes)} not yet written to disk`],
    ['Log', `${plural(log.entries, 'entry', 'entries')} (${formatBytes(log.bytes)})`],
    [
      'Snapshot',
      snapshot !== undefined &&
        (snapshot
          ? `created by ${snapshot.name} at ${formatTime(snapshot.madeMs)} (${formatBytes(snapshot.bytes)})`
          : 'none yet: no device with the full key has connected'),
    ],
  ]
}

function placementRows(p: NonNullable<DriveStatus['placement']>): Row[] {
  const left = p.secondsLeft ? `; time left: ${formatSpan(p.secondsLeft * 1000)}` : ''
  const missing =
    p.copiesOwed > 0
      ? `${plural(p.copiesOwed, 'copy', 'copies')} of ${plural(p.chunksUnder, 'chunk')} (${formatBytes(p.bytesOwed)})${left}`
      : p.possible < p.wanted
        ? `every chunk has fewer than ${plural(p.wanted, 'copy', 'copies')}`
        : p.silent.length > 0
          ? 'not known yet'
          : 'no copies are missing'
  return [
    [
      'Replication',
      `${plural(p.wanted, 'copy', 'copies')} of each chunk${p.possible < p.wanted ? `, but there are only enough devices for ${p.possible}` : ''}; room for ${formatBytes(p.usableBytes)}`,
    ],
    [
      'Own share',
      `${formatBytes(p.heldBytes)} stored${p.lacking > 0 ? `, ${plural(p.lacking, 'chunk')} still to receive` : ''}${p.isFull ? '; the disk is full, or the capacity is used up' : ''}`,
    ],
    ['Missing', missing],
    ['No report', p.silent.length > 0 && `from ${p.silent.join(', ')}, so their copies are unknown`],
  ]
}

function scrubText({ rate, last, running }: DriveStatus['scrub']): string {
  const found = last && (last.found === 0 ? 'no damage found' : `${last.found} damaged, ${last.mended} repaired`)
  const parts = [last ? `last finished ${formatTime(last.endedMs)}, ${found}` : 'never finished']
  if (running)
    parts.push(
      `${formatBytes(running.bytes)} of ${formatBytes(running.totalBytes)} checked in the current pass${running.isHurried || rate > 0 ? '' : ' (paused)'}`,
    )
  parts.push(rate > 0 ? `runs in the background at ${formatBytes(rate)}/s` : 'background scrubbing is off')
  return parts.join('; ')
}
