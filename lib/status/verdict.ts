/**
 * Summarizes the state of a drive in the sentence with which `dfs status` and the web page begin.
 *
 * The level is 'safe' only if every shared file is known to be on at least two devices, and on as many as the drive asks for.
 * Anything unknown counts against it. "Up to date" also requires a connection to another device: without one, this
 * device cannot know what it is missing.
 */
import type { DeviceStatus, DriveStatus, Finding, Verdict } from '../api.js'
import { backupCopyNote, backupFindings, isDependable } from './backup-warnings.js'
import { mailboxFindings } from './mailbox-text.js'
import { otherDriveFindings } from './other-drive.js'
import { quorumFindings } from './quorum-findings.js'
import { metadataFindings } from './metadata-findings.js'
import { pauseText } from './pause-text.js'
import { formatSize, formatSpan, lastSeenText, listOf, plural } from './wording.js'
import { resyncFindings, type ResyncFacts } from './resync-findings.js'
import type { RoomShortage } from './room-shortage.js'
import { waitingForRoom, withRemedy } from './room-text.js'
import { suspensionFindings } from './fault-text.js'
import { hidesFiles, indexFindings } from './index-findings.js'
import { upgradeAdvice, upgradeFindings } from './upgrade-findings.js'
import { conflictsText, type ConflictCounts } from './conflict-findings.js'

export interface VerdictFacts extends ResyncFacts {
  status: DriveStatus
  devices: readonly DeviceStatus[]
  nowMs: number
  daemon: 'running' | 'stopped'
  /** Ids of the devices that are meant to keep file contents, as opposed to a cache. By default, all that could. */
  keepers?: ReadonlySet<string>
  /** By default, all conflicts of the status count as files. */
  conflictCounts?: ConflictCounts
  /** Changes from other devices are waiting for disk space. */
  isShortOfRoom?: boolean
  shortage?: RoomShortage | undefined
  /** The drive has strong order, and no majority answers. */
  lacksQuorum?: boolean
  /** The drive has strong order, and another device has a different history. */
  hasDiverged?: boolean
  /** One of the warnings in the status is about a problem that still exists. */
  hasProblem?: boolean
  /** On a storage device: what it is meant to hold and does not have. It learns the size of a new chunk only on arrival. */
  missing?: { chunks: number; bytes: number }
  /** Changes have arrived or were announced while the status was gathered. */
  isReceiving?: boolean
  /** Pinned data is missing, and a pause keeps it from being requested. */
  lacksPinned?: boolean
  /** About files below the mounts. */
  strays?: readonly Finding[]
  /** The removed devices that have left files on a storage device. */
  unrecovered?: readonly { device: string; name: string; isAside?: boolean; mailbox?: string }[]
  /** The former paths of the files that this read-only device has kept through a resync. */
  keptPaths?: readonly string[]
}

/** The facts, and the other enrolled devices that the drive still counts on. */
interface Situation extends VerdictFacts {
  self: DeviceStatus | undefined
  others: DeviceStatus[]
  connected: DeviceStatus[]
  /** The other devices that keep file contents. */
  holders: DeviceStatus[]
}

const LEVELS: readonly Finding['level'][] = ['danger', 'warning', 'busy', 'safe']
/** With less free space than this, ordinary writes fail. */
const FULL_BYTES = 1 << 20
/** Enough of an id for `dfs devices add`. */
const ID_CHARS = 12
const STALLED_MS = 600_000
const MAX_NAMED_GUESTS = 3
const RESUME_THERE = 'Run `dfs resume` there.'

/** Returns the most serious finding, with the rest in `others`. */
export function verdictOf(facts: VerdictFacts): Verdict {
  const { devices, keepers } = facts
  const others = devices.filter((d) => !d.isThisDevice && d.role !== 'guest' && (d.isConnected || !d.isAway))
  const situation: Situation = {
    ...facts,
    self: devices.find((d) => d.isThisDevice),
    others,
    connected: others.filter((d) => d.isConnected),
    holders: others.filter((d) => (keepers ? keepers.has(d.device) : d.role !== 'read-only')),
  }
  const findings = [...faults(situation), ...copiesAndChores(situation)].filter((finding) => finding !== undefined)
  findings.sort((a, b) => LEVELS.indexOf(a.level) - LEVELS.indexOf(b.level))
  const [first, ...rest] = findings
  if (first.level === 'safe' && facts.hasProblem)
    return {
      ...finding('warning', 'attention', 'Needs attention', 'Needs attention: see the warning below.'),
      others: findings,
    }
  return { ...headline(first, situation), others: rest }
}

function copiesAndChores(situation: Situation): (Finding | undefined)[] {
  const { keyKind, backupCopyMs, backups = [] } = situation.status
  if (backupCopyMs !== undefined)
    return [finding('warning', 'backup-copy', 'Copy of a backup', `Read-only: ${backupCopyNote(backupCopyMs)}.`)]
  const copies =
    keyKind === 'storage'
      ? storing(situation)
      : [arrival(situation), hidesFiles(situation.status) ? undefined : redundancy(situation)]
  // The others may have dropped what a removed device has sent them.
  const isStillTrue = (one: Finding | undefined): boolean => one?.level !== 'safe' && one?.code !== 'not-enrolled'
  const told = situation.status.membership?.removed ? copies.filter(isStillTrue) : copies
  return [...backupFindings(backups), ...told, ...chores(situation)]
}

/** A drive without a network assumes that no daemon is running. A daemon that is still starting corrects that. */
export function verdictInDaemon({ others, ...first }: Verdict): Verdict {
  const corrected = (one: Finding): Finding =>
    one.code === 'stopped'
      ? finding(
          'warning',
          'incomplete',
          'Not syncing',
          'Not syncing: the daemon has not started its network yet.',
          'If this persists, see daemon.log in the store.',
        )
      : one
  return { ...corrected(first), others: others.map(corrected) }
}

/** For a store whose daemon has ended without being asked to. */
export function verdictAfterDeath({ others, ...first }: Verdict): Verdict {
  const text = 'The daemon has died, so programs get errors from the mount.'
  const died = finding(
    'danger',
    'stopped',
    'Daemon died',
    text,
    'Run `dfs mount DIR` or `dfs serve` to start it again.',
  )
  return { ...died, others: [first, ...others].filter(({ code }) => code !== 'stopped') }
}

function finding(
  level: Finding['level'],
  code: Finding['code'],
  title: string,
  text: string,
  advice?: string,
): Finding {
  return { level, code, title, text, ...(advice !== undefined && { advice }) }
}

/** Adds the words that describe the drive as a whole, which only the most serious finding may claim. */
function headline(first: Finding, { connected }: Situation): Finding {
  const titled = (code: Finding['code'], title: string): Finding => ({
    ...first,
    code,
    title,
    text: `${title}. ${first.text}`,
  })
  if (first.level === 'safe')
    return connected.length > 0 ? titled('up-to-date', 'Up to date') : titled('offline', 'Offline')
  return first.code === 'syncing' ? titled('syncing', 'Syncing') : first
}

/** Lost or damaged data, and parts that have stopped working. */
function* faults(situation: Situation): Generator<Finding> {
  const { status, daemon, connected, others, isShortOfRoom, lacksQuorum, hasDiverged } = situation
  const { lost, damaged, disk, backend, quorum, membership, onlyHere } = status
  if (membership?.removed)
    yield finding(
      'danger',
      'removed',
      'Removed',
      `${membership.removed.by} has removed this device from the drive, so it no longer syncs.` +
        (onlyHere?.files ? ` It has not sent ${plural(onlyHere.files, 'file')}.` : ''),
      status.keyKind === 'storage'
        ? 'To use it again, run `dfs invite --storage` on another device and join with a new store.'
        : 'Copy out the files that you need, then run `dfs invite` on another device and join with a new store. If a stolen device did this, remove it with `dfs devices remove`.',
    )
  if (lost)
    yield finding(
      'danger',
      'lost',
      'Data is lost',
      `No device has the contents of ${plural(lost.files, 'file')}: ${listOf(lost.paths, lost.files)}.`,
      `Connect a device or a backup that has the data, or replace or delete the ${lost.files === 1 ? 'file' : 'files'}. \`dfs log FILE\` lists the previous versions that you can restore.`,
    )
  if (damaged > 0)
    yield finding(
      'danger',
      'damaged',
      'Damaged data',
      'Some data on this device is damaged.',
      connected.length > 0
        ? 'Run `dfs repair` to fetch it from other devices and list the files that cannot be repaired.'
        : `Run \`dfs repair\` to list the affected files, and ${others.length > 0 ? 'connect a device that has a copy' : 'restore them from a backup'}.`,
    )
  yield* indexFindings(status.indexDamage)
  yield* indexFindings(status.local?.indexDamage, 'the index of the local folders')
  yield* metadataFindings(status)
  if (isShortOfRoom || disk.freeBytes < FULL_BYTES)
    yield finding(
      'danger',
      'disk-full',
      'Disk full',
      'The disk of the store is full, so new data cannot be saved or received.',
      withRemedy('Free some space on it.', situation.shortage),
    )
  const stalled = status.peers.find(({ role, stalledMs = 0 }) => role !== 'guest' && stalledMs >= STALLED_MS)
  if (stalled && !situation.resync && !status.faults?.suspended.length)
    yield finding(
      'warning',
      'not-receiving',
      'Not receiving',
      `Changes are not arriving. ${stalled.name} has had some for this device for ${formatSpan(stalled.stalledMs!)}.`,
      'Connect all other devices, and run `dfs doctor`.',
    )
  if (!membership?.removed) yield* upgradeFindings(situation.devices)
  yield* situation.strays ?? []
  if (status.faults) yield* suspensionFindings(status.faults, situation.nowMs)
  if (!membership?.removed) yield* resyncFindings(situation)
  if (!membership?.removed) yield* mailboxFindings(status.mailboxes ?? [], situation.nowMs)
  if (hasDiverged)
    yield finding(
      'warning',
      'diverged',
      'Diverged',
      'This device and another one have different histories, and cannot sync: see the warning below.',
    )
  for (const { device, name, paths, hasMore, isRepairOffered } of status.treeDifferences ?? [])
    yield finding(
      'danger',
      'trees-differ',
      'Devices differ',
      `This device and ${name} have the same changes, but different files${paths.length > 0 ? `: ${listOf(paths)}` : ''}${hasMore ? ', among others' : ''}.`,
      isRepairOffered
        ? `That device offers to replace these files with its own. If you have started that repair, run \`dfs fsck --accept-repair ${device.slice(0, 12)}\`.`
        : 'Run `dfs fsck --compare` to list them, and add `--repair` on the device whose files are right.',
    )
  if (status.traffic?.pausedBy)
    yield finding('warning', 'paused', 'Paused', `${pauseText(status.traffic)}.`, 'Run `dfs resume` to continue.')
  if (backend?.trouble)
    yield finding(
      backend.storedBytes > 0 ? 'danger' : 'warning',
      'backend',
      'Back end unavailable',
      `The back end is unavailable${backend.storedBytes > 0 ? `; it holds ${formatSize(backend.storedBytes)} of this device's data` : ''}.`,
      'Run `dfs backend` for the details.',
    )
  if (daemon !== 'stopped' && !membership?.removed && (lacksQuorum || quorum?.mayLose === null))
    yield finding(
      'danger',
      'no-quorum',
      'No quorum',
      'The drive cannot be changed and may be out of date, because it has no quorum.',
      quorum
        ? (upgradeAdvice(situation.devices.filter((d) => quorum.voters.some(({ device }) => device === d.device))) ??
            'Start more of the voting devices; `dfs quorum` lists them.')
        : 'Run `dfs quorum`, and check that a majority of the members is running.',
    )
  else if (daemon !== 'stopped' && !membership?.removed) yield* quorumFindings(quorum, situation.devices)
  yield* otherDriveFindings(status, situation.devices)
}

/** Whether the data of the drive would survive the loss of a device. */
function redundancy(situation: Situation): Finding {
  const { status, others, holders, nowMs } = situation
  const { files, onlyHere, placement, copies, dirtyBytes } = status
  if (others.length === 0) return lone(situation)
  if (onlyHere && onlyHere.files > 0) {
    const text = `${plural(onlyHere.files, 'file')} (${formatSize(onlyHere.bytes)}) ${onlyHere.files === 1 ? 'exists' : 'exist'} only on this device`
    return shortfall(situation, 'only-here', 'Only on this device', text, 'danger')
  }
  if (onlyHere && onlyHere.changes > 0) {
    const text = 'Recent changes exist only on this device'
    return situation.connected.length > 0
      ? finding('busy', 'syncing', 'Syncing', `${text}.`)
      : finding(
          'danger',
          'only-here',
          'Only on this device',
          `${text}; ${lastSeenText(others, nowMs)}.`,
          connectAdvice(situation, others),
        )
  }
  if (dirtyBytes > 0) return finding('busy', 'saving', 'Saving', 'Saving. The latest changes are not on disk yet.')
  const known = copies ?? 0
  if (known < 2) {
    if (files === 0)
      return finding(
        'warning',
        'few-copies',
        'No second copy',
        'The drive is empty, and no second device is known to keep its files.',
      )
    const text =
      known === 0 ? 'Some files are not known to be on any device' : 'Some files are only known to be on one device'
    return shortfall(situation, 'few-copies', 'No second copy', text, 'danger')
  }
  const shared = situation.status.local ? 'shared files' : 'files'
  const held =
    files === 0 ? `The drive has no ${shared}, and is on ${known} devices` : `All ${shared} are on ${known} devices`
  if (placement && (known < placement.wanted || placement.copiesOwed > 0)) {
    const text =
      known < placement.wanted
        ? `${held}, but the drive asks for ${placement.wanted} copies`
        : `${held}, but ${formatSize(placement.bytesOwed)} of further copies are missing`
    return shortfall(situation, 'few-copies', 'Too few copies', text, 'warning')
  }
  if (!onlyHere) return finding('busy', 'checking', 'Checking', 'Checking whether other devices have all files.')
  const behind = lagging(situation)
  if (behind.length > 0 && (status.traffic?.pausedBy || pausedAmong(situation, behind).length === behind.length))
    return pausedFinding(situation, `${held}, but not on ${namesOf(behind)}`, behind)
  if (behind.length > 0 && behind.every((d) => d.placement?.isFull && d.placement.lacksChunks !== 0))
    return finding(
      'warning',
      'incomplete',
      'Incomplete',
      `${held}, but not on ${namesOf(behind)}, for lack of room.`,
      'Run `dfs status` there.',
    )
  if (behind.length > 0) return finding('busy', 'syncing', 'Syncing', `${held}; still sending to ${namesOf(behind)}.`)
  const absent = (situation.connected.length > 0 ? holders : others).filter((d) => !d.isConnected)
  return finding(
    'safe',
    'replicated',
    'Replicated',
    `${held}${absent.length > 0 ? `; ${lastSeenText(absent, nowMs)}` : ''}.`,
    reinstallAdvice(situation, absent),
  )
}

/** A drive without other devices. */
function lone({ status, devices, nowMs }: Situation): Finding {
  const { files, logicalBytes, chunks, backend, backups = [] } = status
  const hasGuest = devices.some((d) => d.role === 'guest' && !d.isThisDevice)
  const advice = hasGuest
    ? undefined
    : 'To add a device, run `dfs invite` here, then run `dfs join WORDS` on the other machine.'
  const alone = `The drive has no other ${hasGuest ? 'enrolled ' : devices.length > 1 ? 'active ' : ''}devices.`
  if (files === 0) return finding('warning', 'lone', 'No other devices', `No files yet. ${alone}`, advice)
  if (chunks.owed > 0)
    return finding(
      'danger',
      'lone',
      'Data is missing',
      `${formatSize(chunks.owedBytes)} of data is not on this device. ${alone}`,
      'Run `dfs repair` to list the affected files.',
    )
  const what = `${plural(files, 'file')} (${formatSize(logicalBytes)}) ${files === 1 ? 'exists' : 'exist'}`
  const where = backend?.storedBytes ? 'this device and its back end' : 'this device'
  const backedUpMs = Math.max(0, ...backups.filter(isDependable).map(({ lastSuccessMs }) => lastSuccessMs!))
  if (backedUpMs > 0) {
    const age = formatSpan(Math.max(0, nowMs - backedUpMs))
    const text = `Changes since the last backup, ${age} ago, exist only on ${where}. ${alone}`
    return finding('warning', 'lone', 'No other devices', text, advice)
  }
  return finding('danger', 'lone', 'Only on this device', `${what} only on ${where}. ${alone}`, advice)
}

/** Completes `text`, which says that copies are missing, with the reason. It is 'busy' only if they are being made. */
function shortfall(
  situation: Situation,
  code: Finding['code'],
  title: string,
  text: string,
  level: 'danger' | 'warning',
): Finding {
  const { status, holders, self, nowMs } = situation
  const { placement, cache, copies = 0 } = status
  const stuck = (reason: string, advice?: string, how = level): Finding =>
    finding(how, code, title, `${text}; ${reason}.`, advice)
  const addDevice = 'Add a device, or give one more room with `dfs devices set DEVICE --capacity SIZE`.'
  const roomless = situation.others.filter((d) => d.placement?.capacityBytes === 0)
  if (holders.length === 0 && roomless.length > 0)
    return stuck(`there is no room on ${namesOf(roomless)}`, `Free some space there. ${addDevice}`)
  if (
    holders.length === 0 ||
    (holders.length === 1 && !placement && cache.limitBytes !== null && code === 'few-copies' && copies === 1)
  )
    return stuck(
      'no second device keeps all files, and a cache does not count',
      'Add a device that joins without --cache.',
    )
  const absent = holders.filter((d) => !d.isConnected)
  const full = holders.filter((d) => d.placement?.isFull)
  const taking = holders.filter((d) => d.isConnected && !d.placement?.isFull)
  if (placement) {
    if (placement.wanted < 2)
      return stuck('the drive is set to keep one copy', 'Run `dfs config set replication 2` to keep two.')
    if (placement.possible < placement.wanted && placement.copiesOwed === 0)
      return stuck(
        `only ${plural(Math.max(placement.possible, copies), 'device')} can keep a copy`,
        addDevice,
        'danger',
      )
    if (placement.isFull && self) full.push(self)
    if (placement.copiesOwed === 0 && placement.silent.length === 0 && copies < 2 && absent.length === 0)
      return stuck('no further copies are planned', 'Run `dfs config` to see whether a folder is set to keep one copy.')
  }
  // Under a replication factor each device has its own share, so any absent or full device may be the cause.
  if (placement || taking.length === 0) {
    if (full.length > 0)
      return stuck(
        `${namesOf(full)} ${full.length === 1 ? 'is' : 'are'} full`,
        'Free some space there, or add a device.',
      )
    if (absent.length > 0) return stuck(lastSeenText(absent, nowMs), connectAdvice(situation, absent))
  }
  if (status.traffic?.pausedBy) return stuck('transfers are paused')
  const paused = pausedAmong(situation, taking)
  if (paused.length > 0 && (placement || paused.length === taking.length))
    return stuck(`transfers are paused on ${namesOf(paused)}`, RESUME_THERE)
  const left = placement?.secondsLeft ? ` Time left: ${formatSpan(placement.secondsLeft * 1000)}.` : ''
  return finding('busy', 'syncing', 'Syncing', `${text}; exchanging data with ${namesOf(taking)}.${left}`)
}

/** The connected devices that do not have everything yet. */
function lagging({ status, connected, holders, self, keepers }: Situation): DeviceStatus[] {
  const { peers, placement, copies = 0, cache } = status
  const behind = connected.filter((d) => peers.some((p) => p.device === d.device && p.owedToPeer > 0))
  if (behind.length > 0 || placement) return behind
  const taking = holders.filter((d) => d.isConnected)
  const isKeeper = self && keepers ? keepers.has(self.device) : cache.limitBytes === null
  if (copies >= taking.length + Number(isKeeper) || (status.chunks.owed > 0 && isKeeper)) return []
  const lacking = taking.filter((d) => d.placement?.lacksChunks !== 0)
  return lacking.length > 0 ? lacking : taking
}

/** Whether this device has everything that it is meant to have. */
function arrival(situation: Situation): Finding | undefined {
  const { status, others, connected } = situation
  const { chunks, cache, placement, network, lost, peers } = status
  if (others.length === 0 || lost) return undefined
  const waiting = waitingForRoom(status, situation.shortage)
  if (waiting) return waiting
  if (!placement && cache.limitBytes === null && chunks.owed > 0)
    return receiving(situation, `${formatSize(chunks.owedBytes)} of data`)
  if (placement?.lacking) return receiving(situation, 'Some data')
  if (network?.wanted.pins || situation.lacksPinned) return receiving(situation, 'Some pinned data')
  if (status.faults?.suspended.some(({ task }) => task === 'receiving')) return undefined
  const ahead = connected.filter((d) => peers.some((p) => p.device === d.device && p.owedFromPeer > 0))
  if (ahead.length > 0) return finding('busy', 'syncing', 'Syncing', `Receiving changes from ${namesOf(ahead)}.`)
  return situation.isReceiving ? finding('busy', 'syncing', 'Syncing', 'Receiving changes.') : undefined
}

function receiving(situation: Situation, what: string): Finding {
  const { status, others, connected, nowMs } = situation
  const absent = others.filter((d) => !d.isConnected)
  const text = `${what} has not reached this device yet`
  const paused = pausedAmong(situation, connected)
  const isFetching = paused.length < connected.length && Boolean(status.network?.wanted.askedBytes)
  if (status.traffic?.pausedBy || (paused.length > 0 && !isFetching)) return pausedFinding(situation, text, paused)
  const isWaiting = absent.length > 0 && (connected.length === 0 || Boolean(status.network?.wanted.nowhere))
  return isWaiting
    ? finding(
        'warning',
        'incomplete',
        'Incomplete',
        `${text}; ${lastSeenText(absent, nowMs)}.`,
        connectAdvice(situation, absent),
      )
    : finding('busy', 'syncing', 'Syncing', `${text}.`)
}

function pausedAmong({ status }: Situation, devices: readonly DeviceStatus[]): DeviceStatus[] {
  return devices.filter(({ device }) => status.peers.some((peer) => peer.device === device && peer.isPaused))
}

/** Completes `text`, which says what is waiting for this device to resume, or else for `paused`. */
function pausedFinding({ status }: Situation, text: string, paused: readonly DeviceStatus[]): Finding {
  return status.traffic?.pausedBy
    ? finding('warning', 'incomplete', 'Incomplete', `${text}.`)
    : finding(
        'warning',
        'incomplete',
        'Incomplete',
        `${text}; transfers are paused on ${namesOf(paused)}.`,
        RESUME_THERE,
      )
}

/** A storage device cannot read the drive, so it speaks only of what it holds itself. */
function storing(situation: Situation): Finding[] {
  const { status, self, others, connected, daemon, nowMs, isReceiving } = situation
  const { missing = { chunks: status.chunks.owed, bytes: status.chunks.owedBytes } } = situation
  const { peers, chunks, snapshot, device } = status
  if (others.length === 0)
    return [
      finding(
        'warning',
        'incomplete',
        'Not synced yet',
        'This storage device has not reached another device of the drive yet.',
        daemon === 'stopped'
          ? 'Make sure that another device is running, then run `dfs serve`.'
          : 'Run `dfs doctor` to check the connection.',
      ),
    ]
  if (self?.role === 'guest')
    return [
      finding(
        'warning',
        'not-enrolled',
        'Not enrolled',
        'This storage device is not enrolled yet, so its copies do not count.',
        `On a device with the full key run ${enrollCommand(device, 'storage')}.`,
      ),
    ]
  const waiting = waitingForRoom(status, situation.shortage)
  if (waiting) return [waiting]
  if (missing.chunks > 0)
    return [receiving(situation, missing.bytes > 0 ? `At least ${formatSize(missing.bytes)} of data` : 'Some data')]
  if (!snapshot || isReceiving || peers.some((p) => p.role !== 'guest' && p.owedFromPeer > 0))
    return [receiving(situation, 'Some metadata')]
  const held = `This storage device holds ${formatSize(chunks.hereBytes)} of encrypted data`
  return [
    finding(
      'safe',
      'replicated',
      'Replicated',
      `${held}${connected.length > 0 ? '' : `; ${lastSeenText(others, nowMs)}`}.`,
    ),
  ]
}

/** Things that the user has to do, although no data is at risk because of them. */
function* chores({
  status,
  daemon,
  others,
  unrecovered = [],
  keptPaths = [],
  conflictCounts,
}: Situation): Generator<Finding> {
  const { conflicts, peers, keyKind } = status
  // A device that waits for the repair of its index has no network either.
  if (daemon === 'stopped' && others.length > 0 && !status.indexDamage?.unrepaired)
    yield finding(
      'warning',
      'stopped',
      'Not syncing',
      'Not syncing: the daemon is not running.',
      `Run ${keyKind === 'storage' ? '' : '`dfs mount DIR` or '}\`dfs serve\` to start it.`,
    )
  const guests = peers.filter((p) => p.role === 'guest' && p.keyKind === 'storage')
  for (const { name, device } of guests.slice(0, MAX_NAMED_GUESTS))
    yield finding(
      'warning',
      'not-enrolled',
      'Device not enrolled',
      `The storage device ${name} has joined but is not enrolled, so its copies do not count.`,
      `${keyKind === 'full' ? 'If it is yours, run' : 'On a device with the full key run'} ${enrollCommand(device, 'storage')}.`,
    )
  for (const { name, device, isAside, mailbox } of unrecovered) {
    const command = mailbox ? `dfs mailbox recover ${mailbox}` : `dfs devices recover ${device.slice(0, ID_CHARS)}`
    yield finding(
      'warning',
      'late-files',
      `Files of ${isAside ? 'an absent' : 'a removed'} device`,
      `${mailbox ? `The mailbox ${mailbox}` : 'A storage device'} has files from ${name} that are not on the drive, because they had not arrived when ${name} was ${isAside ? 'set aside' : 'removed'}.`,
      `${isAside ? `They come back when ${name} connects. If it is gone, run` : 'Run'} \`${command}\` to copy them into a folder.`,
    )
  }
  if (keptPaths.length > 0)
    yield finding(
      'warning',
      'late-files',
      'Files that only this device has',
      `This device has kept ${plural(keptPaths.length, 'file')} that the drive lacks, such as ${keptPaths[0]}.`,
      'Run `dfs devices recover --to DIR` to save them in a new folder.',
    )
  if (conflicts)
    yield finding(
      'warning',
      'conflicts',
      'Conflicts',
      conflictsText(conflictCounts ?? { files: conflicts, branches: 0, folders: [] }),
      'Run `dfs conflicts` to review them.',
    )
}

/** A stopped daemon and a removed device have their own findings, with advice. */
function connectAdvice(situation: Situation, absent: readonly DeviceStatus[]): string | undefined {
  const { daemon, status } = situation
  if (daemon === 'stopped' || status.membership?.removed) return undefined
  const upgrade = upgradeAdvice(absent)
  if (upgrade) return upgrade
  const other = absent.length === 1 ? absent[0].name : 'one of them'
  const lacksMailbox = (device: string): boolean =>
    (status.mailboxes ?? []).every(({ waiting }) => waiting.some((one) => one.device === device && !one.isSubscribed))
  if (absent.some(({ role, device }) => role === 'full' && !lacksMailbox(device)))
    return `Let ${other} sync with the mailbox, which does not count as a copy itself.`
  const start = `Start dfs on ${other}. If it is already running, run \`dfs doctor\`.`
  return [start, reinstallAdvice(situation, absent)].filter(Boolean).join(' ')
}

/** A reinstalled machine joins as a new device with the same name, and the drive keeps waiting for its former store. */
function reinstallAdvice({ devices, status }: Situation, absent: readonly DeviceStatus[]): string | undefined {
  const former = absent.find(({ name }) => devices.some((d) => d.name === name && (d.isThisDevice || d.isConnected)))
  if (!former || status.keyKind !== 'full') return undefined
  const command = `dfs devices aside ${former.device.slice(0, ID_CHARS)}`
  return `Two devices are named ${former.name}. If you have reinstalled that machine, run \`${command}\` to stop waiting for its former store.`
}

function enrollCommand(device: string, role: string): string {
  return `\`dfs devices add ${device.slice(0, ID_CHARS)} --role ${role}\``
}

function namesOf(devices: readonly DeviceStatus[]): string {
  return listOf(devices.map(({ name }) => name))
}
