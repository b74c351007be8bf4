/**
 * The public API of a drive, shaped like node:fs/promises. lib/drive.ts
 * implements it on an open store, lib/client/client.ts against a running daemon, so
 * that a program (and the command line) need not know which it holds.
 *
 * Paths are absolute within the drive ('/' is its root, a leading '/' may be
 * left out); a Buffer where a name is not valid UTF-8. Symlinks in the middle of
 * a path are followed within the drive, the last component as the call's
 * node:fs namesake does. Errors are DfsError with the code that the namesake
 * would have (ENOENT, EEXIST, ...), and a message naming the path.
 */

import type { BackupsApi, BackupStatus } from './api/backups.js'
import type { MailboxesApi, MailboxStatus } from './api/mailboxes.js'
import type { OnProgress, Path } from './api/basics.js'
import type { FsckOptions, TreeComparison, TreeDifference } from './api/comparison.js'
import type { FaultStatus } from './api/faults.js'
import type { FillingApi } from './api/filling.js'
import type { GcOptions, HistoryApi, HistoryStatus, OverwrittenParts } from './api/history.js'
import type { InvitationsApi } from './api/invitations.js'
import type { KeysApi } from './api/keys.js'
import type { MembersApi, MembershipStatus } from './api/members.js'
import type { MergingApi } from './api/merging.js'
import type { LocalApi, LocalStatus } from './api/local.js'
import type { SnapshotsApi } from './api/snapshots.js'
import type { TrafficApi, TrafficStatus } from './api/traffic.js'
import type { RecentChangesApi } from './api/recent-changes.js'
import type { TrashApi } from './api/trash.js'
import type { RestoreDetails, RewindPlan } from './api/trash.js'
import type { IndexDamage } from './api/index-damage.js'

export type * from './api/backups.js'
export type * from './api/mailboxes.js'
export type * from './api/basics.js'
export type * from './api/comparison.js'
export type * from './api/faults.js'
export type * from './api/filling.js'
export type * from './api/history.js'
export type * from './api/invitations.js'
export type * from './api/keys.js'
export type * from './api/members.js'
export type * from './api/merging.js'
export type * from './api/local.js'
export type * from './api/snapshots.js'
export type * from './api/traffic.js'
export type * from './api/recent-changes.js'
export type * from './api/trash.js'
export type FileType = 'file' | 'directory' | 'symlink' | 'fifo' | 'socket' | 'chardev' | 'blockdev'

export interface Stats {
  ino: number
  type: FileType
  /** As st_mode. */
  mode: number
  nlink: number
  uid: number
  gid: number
  rdev: number
  /** Bytes. */
  size: number
  /** Milliseconds since 1970, with fractions. */
  atimeMs: number
  mtimeMs: number
  ctimeMs: number
  /** False: there are no extended attributes. */
  hasXattrs?: boolean
  /** Present while the times do not show an edit that a merge has made. It grows with each such edit. */
  hiddenEdits?: number
}

export interface Dirent {
  name: Buffer
  ino: number
  type: FileType
  stats: Stats
  /** Of a drive's: `opendir` goes on behind it. */
  place?: number
}

export interface SyncOptions {
  /** So many other devices are to have made it durable too, up to 16; 'mounts': as many as the mounts of the drive ask for. Default 0, except that with strong order, the sync of a file waits for a second copy if a device can take one. */
  acks?: number | 'mounts'
  /** On a drive with a chain: until so many blocks follow the one that has it. */
  confirms?: number
  /** EIO when for so long none of it came to them; default 30,000. */
  timeoutMs?: number
  /** Gives up waiting for others: EINTR. */
  signal?: AbortSignal
}

export interface WatchEvent {
  /** 'rename': a name has appeared or disappeared. 'change': content or attributes have changed. */
  type: 'rename' | 'change'
  /** Relative to the watched folder, or the last name of the watched path itself. Null if events were lost. */
  name: Buffer | null
}

export interface Watch {
  /** Waits for events, and returns all that are there. Returns none after `close`. Throws if the drive has gone. */
  next(): Promise<WatchEvent[]>
  /** May be called twice. */
  close(): Promise<void>
}

/** The bytes from `start` up to `end`. */
export interface DataRange { start: number; end: number }

export interface FileHandle {
  stat(): Promise<Stats>
  /** At most `length` bytes from `offset`; fewer only at the end of the file. */
  read(offset: number, length: number): Promise<Buffer>
  /** As read, into memory that the caller uses again: gives how many bytes. Absent where that saves nothing. */
  readInto?(offset: number, target: Buffer): Promise<number>
  /**
   * Writes bytes to a socket of this process, past the event loop, and gives how many went: fewer if the file ends, or the
   * other end is slow. Nobody else may write there meanwhile. EIO: the connection has ended.
   */
  sendTo?(socket: number, offset: number, length: number): Promise<number>
  /**
   * A digest that changes with the content, and that copies of the content usually share. It reads no content. Throws EBUSY if the file
   * keeps changing. Absent through a daemon, and for previous versions.
   */
  identify?(): Promise<Buffer>
  /** Whether the content has changed since the file was opened, other than by growing. Absent where `identify` is. */
  isRewritten?(): boolean
  /**
   * Skips the hole at `offset`, if there is one, and returns the range after it. The range may contain holes, and reach
   * past the end of the file. If no data follows, it is empty and lies at the end of the file.
   */
  nextData?(offset: number): Promise<DataRange>
  /** Of a file that was opened with 'a': to its end, whatever `offset` is. */
  write(offset: number, data: Buffer): Promise<void>
  truncate(size: number): Promise<void>
  /** Resolves when what was written survives power loss; EIO if other devices that are to have it do not say so in time. */
  sync(options?: SyncOptions): Promise<void>
  /** May be called twice. */
  close(): Promise<void>
}

/** How a file gets its name: only if nothing has it (EEXIST), or in the place of a file that is there (EISDIR), as one step. */
export type Placing = 'replace' | 'create'

/** Is told what has the name, as `stat` has it, right before a file gets it; what it throws keeps all as it is. */
export type PlaceCheck = (there: Stats | undefined) => void

export interface PlaceOptions {
  /** Another path than the one that the file was created for, in the same folder. */
  at?: Path
  /** The file does not take over the extended attributes of the one that it replaces. */
  dropsXattrs?: boolean
  /** An existing file gets the content in one step, and so keeps its hard links and the programs that have it open. */
  isInPlace?: boolean
}

/** Nothing is left of it if it is closed before it has a name. */
export interface UnnamedFile extends FileHandle {
  setXattr(name: Buffer, value: Buffer): Promise<void>
  setMtime(mtimeMs: number): Promise<void>
  /** As DriveApi.keepHash. */
  keepHash(hash: string): Promise<void>
  /** Gives it a temporary name, so that other devices fetch its content while it is being written. */
  stage(): Promise<void>
  /** By extents: nothing is read or stored anew. EBUSY if the other file ends before. */
  cloneFrom(path: Path, offset: number, at: number, length: number): Promise<void>
  /** What it replaces leaves it its mode, its owner, and the attributes that it has not itself. Gives what it is then. */
  place(how: Placing, check?: PlaceCheck, options?: PlaceOptions): Promise<Stats>
}

/** All of a small file. `mtimeMs`: whole milliseconds. `hash`: as for `keepHash`. */
export interface WholeFile { data: Buffer; mtimeMs: number; xattrs: [name: Buffer, value: Buffer][]; hash?: string }

/** One statement about the state of a drive. The texts are for people, and may change between versions. */
export interface Finding {
  /** 'safe': all files are on at least two devices. 'busy': dfs is working on it. The other two need the user. */
  level: 'safe' | 'busy' | 'warning' | 'danger'
  /** Later versions may add codes. */
  code: 'up-to-date' | 'offline' | 'replicated' | 'syncing' | 'saving' | 'checking' | 'lone' | 'only-here' | 'few-copies' | 'incomplete' | 'stopped'
    | 'resyncing' | 'not-enrolled' | 'conflicts' | 'attention' | 'no-quorum' | 'no-spare-voter' | 'other-drive' | 'backend' | 'disk-full' | 'damaged' | 'lost' | 'backup-copy' | 'backup' | 'mailbox' | 'removed' | 'paused' | 'diverged' | 'suspended' | 'trees-differ' | 'late-files' | 'below-mount' | 'not-receiving' | 'upgrade'
  /** A few words. */
  title: string
  text: string
  /** What to do, with commands in backticks. */
  advice?: string
}

/** The most serious finding. `others`: the remaining ones, the most serious first. */
export interface Verdict extends Finding { others: Finding[] }

/** Something that a safe drive needs. `advice` says how to get it, with commands in backticks. */
export interface ChecklistItem { code: 'key' | 'seal' | 'device' | 'backup' | 'alerts' | 'service'; title: string; isDone: boolean; advice: string }

export interface DriveStatus {
  /** Only from a daemon. */
  checklist?: ChecklistItem[]
  /** How often each thumbnailer or desktop search was kept from downloading a file, since the drive was opened. */
  refusedPreviews?: Record<string, number>
  /** Whether the files are safe and up to date, and what to do if not. */
  verdict?: Verdict
  /** Restarts, internal errors and suspended work. */
  faults?: FaultStatus
  /** The number of conflict copies. Absent on a storage device. */
  conflicts?: number
  /** The devices whose trees differed from this one's when they were last compared. Absent if there are none. */
  treeDifferences?: TreeDifference[]
  membership?: MembershipStatus | undefined
  pid: number
  /** The drive's id (z-base-32 of its authority's public key) and name. */
  drive: string
  name: string
  /** This device's id and name. */
  device: string
  deviceName: string
  store: string
  order: string
  keyKind: 'full' | 'read-only' | 'storage'
  /** Whether a copy of a full key has been checked. Absent on a storage device. */
  isKeyChecked?: boolean
  mountpoints: { dir: string; driver: string }[]
  /** HOST:PORT where the daemon serves HTTP; null: it does not. */
  http?: string | null
  /** The same of its gateways. */
  s3?: string | null
  webdav?: string | null
  /** Of each of these servers that is on: its address, its public URL if it has one, the fingerprint if it uses TLS, and `isShared` if it shares the port of the devices. */
  servers?: Partial<Record<'http' | 's3' | 'webdav', { url: string; publicUrl?: string; fingerprint?: string; isShared?: boolean }>>
  /** Connected now. */
  peers: PeerStatus[]
  /** Addresses that were given for devices of the drive, and are remembered. */
  knownPeers: string[]
  /** Null where no daemon runs, and for a moment after its network had to start again. */
  network: NetworkStatus | null
  files: number
  /** Sum of the files' sizes. */
  logicalBytes: number
  /** `owed`: known and not here; others have them. */
  chunks: { here: number; hereBytes: number; owed: number; owedBytes: number; inline: number; inlineBytes: number }
  /** What this device keeps: everything (null), or as much as fits. */
  cache: { limitBytes: number | null; usedBytes: number; pins: number }
  /** Who decides what is changed, where devices of the drive vote (`create --order raft`). */
  quorum?: QuorumStatus
  /** Chunks here that were found damaged and are not mended yet; how what is here is verified in the background. */
  damaged: number
  indexDamage?: IndexDamage
  scrub: ScrubStatus
  /** Bytes in segment files, the index and its write-ahead log. */
  disk: { segments: number; index: number; wal: number; freeBytes: number }
  /** Where segments go when they are complete; absent: they stay on the disk of the store. */
  backend?: BackendStatus
  /** Bytes written by programs that would not survive a power cut yet. 0: every change made before this call would. */
  dirtyBytes: number
  /** All content is known to be on at least this many devices; caches do not count. Absent on a storage device. */
  copies?: number
  /** Files with content that no device of the drive has. Absent: none is known. */
  lost?: NamedFiles
  /**
   * How far the replication factor is met; null: everything is on every device. Chunks of which a holder lacks its copy; copies and
   * bytes that are owed, and how long they take at the present speed (null: not known); bytes of content for which there is room.
   * Of this device: chunks that it is to hold and lacks, bytes that it holds. `silent`: devices that have not said what they have.
   */
  placement?: {
    wanted: number; possible: number; chunksUnder: number; copiesOwed: number; bytesOwed: number; secondsLeft: number | null; usableBytes: number
    isFull: boolean; lacking: number; heldBytes: number; silent: string[]
  } | null
  log: { entries: number; bytes: number; seq: number }
  /** What no other device is known to have, as of a moment ago; as OnlyHere. Absent: not known, or the drive has no other device. */
  onlyHere?: { files: number; bytes: number; changes: number } | undefined
  /** On a device that keeps the drive for others: the snapshot that a device which joins begins with, and who made it when (milliseconds since 1970, by its clock). */
  snapshot?: { device: string; name: string; madeMs: number; bytes: number } | null
  /**
   * Content that files had and have no more: at least so many bytes, which stay until these devices have seen the changes, or until the
   * drive's retention is over. Absent: little, or not known.
   */
  former?: { bytes: number; waitsFor: { name: string; lastSeenMs: number | null }[]; retentionMs: number; inFiles?: OverwrittenParts } | undefined
  /** The backups of this device. Absent on a storage device. */
  backups?: BackupStatus[]
  /** Absent if this device has none. */
  mailboxes?: MailboxStatus[]
  /** Absent if this device has no local folders. Of the other figures, only `dirtyBytes` includes them. */
  local?: LocalStatus
  /** The store is a read-only copy of the backup from this time. */
  backupCopyMs?: number | undefined
  /** The pause and the bandwidth limits. */
  traffic?: TrafficStatus
  /** Absent while history is off. */
  history?: HistoryStatus | undefined
  rssBytes: number
  /** What a person should know and do something about, a sentence each. */
  warnings?: string[]
  /** Settings that are worth changing, a sentence each. */
  suggestions?: string[]
}

/** A number of files, and the paths of up to 200 of them. */
export interface NamedFiles { files: number; paths: string[] }

export interface BackendStatus {
  /** As it was given; null: content is coming back to the disk of the store. */
  address: string | null
  /** What lies there, and what is on its way. */
  objects: number
  storedBytes: number
  waitingBytes: number
  /** Copies on this disk of what lies there, and what they may take. */
  copyBytes: number
  cacheBytes: number
  /** Why the last request failed, and since when none has succeeded (milliseconds since 1970); null: all is well. */
  trouble: { fault: string; why: string; sinceMs: number } | null
  /** Since the daemon was started. */
  requests: Record<'put' | 'read' | 'list' | 'remove', number>
}

/** `address` null: the disk of the store. `credentials`: what opens it, from the environment of whoever asks. What is not given stays. */
export interface SetBackendOptions { address: string | null; credentials?: Record<string, string>; cacheBytes?: number }

/** `address`: as `dfs create --order` takes it; absent: the present one. */
export interface MoveOrderOptions { address?: string; force?: boolean }

export interface QuorumStatus {
  /** `isLearning`: it has no vote yet. `hasFailed`: it is connected, but its etcd member is not running. */
  voters: { device: string; name: string; isConnected: boolean; isLeader: boolean; isLearning: boolean; hasFailed?: true }[]
  /** So many of the voters that are connected may be lost, and the drive can still be changed. Null: it cannot be changed now. */
  mayLose: number | null
}

/** A device that was off during a wait. */
export interface AbsentDevice {
  device: string
  name: string
  /** The time of its last news, or null if there has been none. */
  heardMs: number | null
  standIn: { kind: 'storage' | 'mailbox'; name: string }
}

/** One connected device of the drive. */
export interface PeerStatus {
  /** Its id, z-base-32 of its public key. */
  device: string
  name: string
  /** 'guest': it holds a key of the drive, and no full device has enrolled it. */
  role: 'full' | 'read-only' | 'storage' | 'guest'
  /** The kind of key that it says it holds. */
  keyKind: DriveStatus['keyKind']
  via: 'lan' | 'tcp' | 'holepunched' | 'relayed'
  /** 'HOST:PORT' of its end. */
  address: string
  rttMs: number
  bytesIn: number
  bytesOut: number
  /** Log entries that the one has and the other lacks. */
  owedToPeer: number
  owedFromPeer: number
  /** For how long entries have been owed while none was applied, if that is more than a moment. */
  stalledMs?: number
  /** Chunks that it was asked for and has not sent; its own wants that wait here. */
  chunksAsked: number
  chunksWaiting: number
  /** Given to the link, and not sent yet. */
  queuedBytes: number
  /** Its background transfers are paused. */
  isPaused?: true
}

/** A device of the drive, or one that is connected and not enrolled ('guest'). */
export interface DeviceStatus {
  /** z-base-32 of its public key. */
  device: string
  name: string
  role: PeerStatus['role']
  isThisDevice: boolean
  isConnected: boolean
  /** It is connected only through other devices, so it is not among the peers. */
  isIndirect?: true
  /** When it was connected last, or wrote last, as far as is known here; milliseconds since 1970. */
  lastSeenMs: number | null
  /** It was silent for so long that nobody waits for it; when it comes back it begins anew. */
  isAway: boolean
  /** It has left the drive with `dfs discard`. `isAway` is then true as well. */
  isDiscarded?: true
  /** Whether it keeps the contents of files, all or a share, and its copies count. False for a cache. */
  keepsData?: boolean
  /** Its protocol number compared with this device's. They sync only if it is the same. Absent: not known. */
  version?: 'same' | 'older' | 'newer'
  /** The release that it ran at its last contact with this device, such as '2.0'. Absent if that is not known. */
  release?: string
  /** Its clock was seen to be at least this far ahead of ours, or behind if negative. Absent: by less than two minutes, if at all. */
  clockSkewMs?: number
  /** What it offers (null: it has not said), where it stands, what part of everything it is to hold (null: without a plan), and what it has said of that. */
  placement?: {
    capacityBytes: number | null; zone: string; isLeaving: boolean; isLost: boolean; isDoubted: boolean; isFull: boolean
    share: number | null; heldBytes: number | null; usedBytes: number | null; lacksChunks: number | null; lacksBytes: number | null
  }
}

/** A setting of the drive; `value` null: nobody has set it. */
/** Of the drive; or of the directory `path` and all below it. */
export interface SettingStatus { name: string; path?: string; value: string | null; default: string; about: string }

/** What is not given stays. `isAside`: it is gone, or away for long, and is waited for no more. `capacity`: a size such as '500G', null: what its disk offers. `zone` '': none. `name`: what it is called from now on. `isTrusted`: it is counted on again, after it could not show what it holds. `isForced`: drain it or set it aside even if it may have the last copy of a file. */
export interface DeviceChange { name?: string; capacity?: string | null; zone?: string; isDrained?: boolean; isTrusted?: true; isAside?: true; isForced?: boolean }

export interface ConflictSide {
  path: Buffer
  type: FileType
  /** Bytes. */
  size: number
  mtimeMs: number
  /** Who wrote it: id and name; null, '': not known. */
  device: string | null
  deviceName: string
  isThisDevice: boolean
}

/** `aside` was put beside `plain`, which kept the name; null: that is gone. */
export interface Conflict {
  aside: ConflictSide
  plain: ConflictSide | null
  /**
   * Present if `plain` is a whole folder, and `aside` the first of its versions, or `plain` if there is none. `kind` is for people. A folder that
   * is not mixed is the last of the `versions` itself. `missing` names the devices whose versions have not arrived.
   */
  folder?: { kind: string; isMixed: boolean; versions: FolderVersion[]; missing: string[] }
  /** Present if `aside` is a ref of the git directory `plain`. Only git can resolve it. */
  branch?: { name: string }
  /** Present if this device wrote both sides, and `aside` is its later save, which therefore counts as 'mine'. */
  isLaterSave?: true
}
/**
 * Something that a merge or a resync did to `path` without making a conflict copy:
 * - 'returned': it came back from a trash.
 * - 'kept-both': it may be a new version of `other`, or a different document.
 * - 'hidden': a change followed it into a hidden place.
 * - 'path-taken': a change followed it, and `other` now has the path at which the change was saved.
 * - 'unapplied': a resync did not move or remove it.
 */
export interface Notice { kind: NoticeKind; path: Buffer; other: Buffer | null; atMs: number }
export type NoticeKind = 'returned' | 'kept-both' | 'hidden' | 'path-taken' | 'unapplied'
/** `mtimeMs` is when it was saved. It is complete if this device or a connected one has all its contents. */
export interface FolderVersion extends ConflictSide { isComplete: boolean }
/** 'current' is only for a whole folder, and keeps it as it is now. */
export type Keep = 'mine' | 'theirs' | 'both' | 'current'

/** Why a device is not connected. Newer versions may add codes. */
export interface ConnectionProblem {
  device: string
  name: string
  code: 'offline' | 'ipv6-only' | 'udp-blocked' | 'dht-off' | 'not-announced' | 'no-answer' | 'symmetric' | 'blocked' | 'refused'
  /** These are for people. `tried` lists the failed TCP addresses. */
  text: string
  advice: string
  tried: string[]
}

export interface NetworkStatus {
  /** One for each enrolled device that is neither connected nor set aside. */
  problems?: ConnectionProblem[]
  /** Where this device listens for TCP, and the addresses it tells others. */
  port: number
  addresses: string[]
  /** `bootstrap`: the nodes of a private DHT; null: the public one. */
  dht: { isOn: boolean; isOnline: boolean; isServer?: boolean; nodes: number; port: number; bootstrap: string[] | null }
  lan: { isOn: boolean }
  /** Addresses that are tried: given ones, told by peers, found on the local network. */
  dials: { address: string; from: 'given' | 'kept' | 'peer' | 'lan'; state: 'waiting' | 'dialling' | 'connected' | 'resting'; failures: number; lastError: string | null }[]
  /** Connections refused since the start, by reason. */
  refused: Record<string, number>
  /** Chunks that are wanted now, and by whom: programs that wait, read-ahead, pins, the background; those that nobody who is connected has; bytes asked for, and not taken over yet. */
  wanted: { readers: number; ahead: number; pins: number; background: number; nowhere: number; askedBytes: number; heldBytes: number }
  /** The messages that this device has sent since its network started, by type. */
  sent?: Record<string, { messages: number; bytes: number }>
}

export interface FsckProblem {
  /** Stable word: 'chunk-damaged', 'chunk-missing', 'nlink', 'orphan', 'cycle', 'refs', 'extent', 'history', 'log-chain', 'index', 'snapshot-damaged', 'tree-differs'. */
  kind: string
  /** The file it concerns, where one is known. */
  path?: string
  detail: string
  /** Whether fsck mended it (with `repair`). */
  mended: boolean
}
export interface FsckReport {
  inodes: number; dentries: number; extents: number; chunks: number; entries: number; bytesRead: number; problems: FsckProblem[]
  /** With `compare`: one for each other device that can read the drive. */
  comparisons?: TreeComparison[]
}
/** A pass of the scrub over all that is here. */
export interface ScrubPass {
  /** Milliseconds since 1970. */
  beganMs: number
  /** Verified, and their bytes. */
  chunks: number
  bytes: number
  /** Found bad since it began, and replaced by good ones since. */
  found: number
  mended: number
}
export interface ScrubStatus {
  /** Bytes a second in the background; 0: off. */
  rate: number
  /** The last that came to its end. */
  last: (ScrubPass & { endedMs: number }) | null
  /** `isHurried`: somebody waits for it. */
  running: (ScrubPass & { totalBytes: number; isHurried: boolean }) | null
  /** Some of the damage that a scrub has found in the metadata, until it is repaired. Absent if there is none. */
  problems?: FsckProblem[]
}
export type { IndexDamage }
export interface IndexRepair {
  /**
   * `reopening`: the store has to be opened again, which a daemon does by itself; then repeat the call. `waiting`: no
   * other device has answered. `alone`: there is none.
   */
  state: 'sound' | 'reopening' | 'waiting' | 'alone'
  /** The paths that the index has lost something of. */
  problems: FsckProblem[]
}

/** What could not be brought back. */
export interface Danger {
  /** Chunks here that are damaged; those that should be here and are not; bytes of content in both. */
  damaged: number
  missing: number
  bytes: number
  /** Of the files that need them. */
  paths: string[]
  /** Ids of those of which no path is known: the device cannot read, or what needs them has no name. */
  unnamed: string[]
  /** False: there are more than are named. */
  isAll: boolean
}
/** `problems`: damage to the metadata, repaired or not. Absent if there is none. */
export interface ScrubReport extends ScrubPass { endedMs: number; left: Danger; problems?: FsckProblem[] }
export interface MendReport {
  /** When it began. */
  damaged: number
  missing: number
  /** Of the damaged ones: replaced by good ones, or sound after all. Of the missing ones: here now. */
  mended: number
  fetched: number
  left: Danger
}
export interface GcReport { chunksDropped: number; bytesFreed: number; segmentsDropped: number; segmentsRewritten: number }

/**
 * What exists on this device alone, as far as it knows: what no other device of the drive has said to have, but for those that keep
 * a cache, and guests. All zero on a drive without other devices.
 */
export interface OnlyHere {
  /** That have such content, and the bytes of that. */
  files: number
  bytes: number
  /** The first few of them. */
  paths: Path[]
  /** Log entries that no other device has: names, attributes and what content a file has. */
  changes: number
  /** Devices that could take it now. */
  connected: number
  /** The transfer did not finish because this device is paused, or all that could take it are. */
  paused?: 'here' | 'there'
  /** On a device with mailboxes: the names of those to which all of it has been posted. */
  postedTo?: string[]
  /** With `postedTo`: the names of the devices that can collect it only after an upgrade. */
  needUpgrade?: string[]
}
/** `stallMs`: gives up when nothing has moved for so long, default 5,000; `limitMs`: in any case, default none; `signal`: at once. */
export interface HandOverOptions { limitMs?: number; stallMs?: number; signal?: AbortSignal }

/** Where the content of a file lies, or that of all files below a directory. */
export interface Locality {
  files: number
  /** Of content, as extents say: holes count as neither. */
  bytesHere: number
  bytesElsewhere: number
  /** The part of `bytesHere` that is known to be damaged. Absent if there is none. */
  bytesDamaged?: number
  /** 'below': by way of a directory above it. */
  pinned: 'no' | 'itself' | 'below'
  pinnedBytes?: number
}

/** Found by the SHA-256 of its content. `open`: nothing but that content can be read, EBUSY once it has changed; ENOENT if it has by now. */
export interface HashedFile { path: Buffer; open(): Promise<FileHandle> }

export interface ChunkHolder { device: string; name: string }
/** Where the contents of a file are, according to the last report of each device. */
export interface FileCopies {
  /** Every part of the file is on at least this many devices. A cache counts only if it has the only copy. Null: the file holds no data. */
  copies: number | null
  /** Some or all of the file is on this device and, as far as is known, on no other. */
  isOnlyHere: boolean
  /** The devices that keep all of the file. With a replication factor, its parts may be spread over others. */
  devices: ChunkHolder[]
}
/** A piece of a file, and the chunk that holds its bytes. */
export interface FileChunk {
  /** Bytes, in the file. */
  offset: number
  length: number
  /** BLAKE3 of the sealed chunk, hex. */
  id: string
  /** Devices that have it, by what they said last. */
  holders: ChunkHolder[]
  /** Devices that are to have it, and have not said yet that they do. */
  planned: ChunkHolder[]
}
/** Holes have no chunks. `next`: the `from` of the next call, null at the end. */
export interface FileChunks {
  size: number
  /** SHA-256 of the content, hex; null: some of it is elsewhere, and was not to be fetched. Absent behind the beginning. */
  hash?: string | null
  chunks: FileChunk[]
  next: number | null
}
/** `from`: a byte of the file, default 0. `limit`: of chunks, default and most MAX_FILE_CHUNKS. `fetch`: gets what the hash needs from other devices. */
export interface FileChunksOptions { from?: number; limit?: number; fetch?: boolean }

export interface EvictReport {
  /** Of content, gone from this device. */
  bytesEvicted: number
  /** Kept since it is pinned; since no other device that keeps everything has shown that it has it. */
  bytesPinned: number
  bytesUnconfirmed: number
}

/** Something that has happened to a file, or in a directory. */
export interface VersionEvent {
  timeMs: number
  /** 'aside': merging has put it beside another. */
  what: 'created' | 'written' | 'renamed' | 'linked' | 'deleted' | 'aside'
  /** After it. */
  path: Buffer
  /** Where it was before, if it was renamed and that is known. */
  from: Buffer | null
  type: FileType
  /** Of a file, after it, bytes; null: not known. */
  size: number | null
  /** Who did it: id and name; null, '': not known. */
  device: string | null
  deviceName: string
  isThisDevice: boolean
  /** Of a drive with a chain; null: in no block yet. */
  block?: Place | null
  /** It completes a save that has replaced the file, for example by a rename. */
  isSave?: true
  /** It is another step of such a save. */
  isPartOfSave?: true
  /** The ID of the contents that a file had after it, for `restore` on this device. It holds after any rename. */
  version?: string
  /** The file was still being written, and the next event completes it. */
  isUnfinished?: true
}
/** Where a change stands in a chain: the height of its block, and how many blocks follow it. */
export interface Place { height: number; confirms: number }

export interface ChainMember { device: string; name: string; isThisDevice: boolean }
/** `logs`: of how many devices' logs it places something. `work`: hashes that it takes on average. */
export interface ChainBlock { height: number; hash: string; timeMs: number; miner: ChainMember; work: number; changes: number; logs: number; confirms: number }

/** The chain of a drive that was made with `create --order chain`. */
export interface ChainStatus {
  /** Of the last block. */
  height: number
  hash: string
  /** Up to here nothing changes any more. */
  final: number
  /** Log entries that are in no block yet. */
  waiting: number
  /** The last ones, the newest first. */
  blocks: ChainBlock[]
  /** Ends of other branches; `behind`: work more than that of the chain, so less than 0. */
  branches: { height: number; hash: string; miner: ChainMember; behind: number }[]
  /** How often this device has gone over to another branch since it was started, and how many blocks were given up at most. */
  reorganised: number
  deepest: number
  /** Blocks that broke a rule, by rule. */
  refused: Record<string, number>
  /** Of this device: percent of a core, and blocks found since it was started. */
  mining: { percent: number; found: number }
  coins: (ChainMember & { coins: number })[]
  settings: Record<string, number | string>
}

/** `data`: base64 of at most 512 bytes. */
export type RecordRequest =
  | { call: 'list' }
  | { call: 'create' | 'count' | 'delete'; name: string }
  | { call: 'read'; name: string; number: number }
  | { call: 'append'; name: string; data: string }
/** Of `list` names, of `count` and `append` a number, of `read` data (base64). */
export interface RecordAnswer { names?: string[]; number?: number; data?: string }

/** `fromMs`: nothing is known of what was before; null: nothing is kept at all. */
export interface VersionLog { fromMs: number | null; retentionMs: number; events: VersionEvent[]; earlier?: EarlierVersion[] }
/** A version that was written before the history begins, and replaced within it. */
export interface EarlierVersion { version: string; size: number; mtimeMs: number }

/**
 * `to`: another path than where it was. `force`: what stands in the way is removed. `signal` ends it between two files: EINTR, when
 * nothing more changes, with a message that says what had come back.
 */
export interface RestoreOptions {
  /** Exactly one of these three is required. */
  atMs?: number
  snapshot?: string
  /** See `VersionEvent.version`. The file at the path gets these contents, wherever they were written. */
  version?: string
  to?: Path
  force?: boolean
  /** With `atMs`, for a folder in place: moves renamed files back, and deletes newer ones. */
  exact?: boolean
  /** Changes nothing, and reports what would be restored. */
  dryRun?: boolean
  signal?: AbortSignal
}
/** `files`: written or made. `unchanged`: were as they had been. An exact restore to `rewind.undoMs` undoes this one. */
export interface RestoreReport extends RestoreDetails { files: number; directories: number; bytes: number; unchanged: number; rewind?: RewindPlan & { undoMs: number } }

export interface DriveApi extends HistoryApi, BackupsApi, FillingApi, InvitationsApi, KeysApi, LocalApi, MailboxesApi, MembersApi, MergingApi, RecentChangesApi, SnapshotsApi, TrafficApi, TrashApi {
  /** Until mounts on this device show what was changed by calls so far. */
  told?(): Promise<void>
  stat(path: Path): Promise<Stats>
  lstat(path: Path): Promise<Stats>
  /** Streams: a directory may have millions of entries. Without '.' and '..'. `after`: the place of an entry, to go on behind it. */
  opendir(path: Path, options?: { after?: number }): AsyncIterable<Dirent>
  /** flags: 'r', 'r+', 'w', 'wx', 'a' as in node:fs. mode: permission bits when created (default 0o644). */
  open(path: Path, flags?: string, mode?: number): Promise<FileHandle>
  mkdir(path: Path, options?: { recursive?: boolean; mode?: number }): Promise<void>
  /** `isEmptyDirectory`: as rmdir(2), ENOTDIR or ENOTEMPTY for anything else. */
  rm(path: Path, options?: { recursive?: boolean; force?: boolean; isEmptyDirectory?: boolean }): Promise<void>
  /** `noReplace`: EEXIST if `to` exists. With strong order, that holds across devices. */
  rename(from: Path, to: Path, options?: { noReplace?: boolean }): Promise<void>
  link(existing: Path, path: Path): Promise<void>
  symlink(target: Path, path: Path): Promise<void>
  readlink(path: Path): Promise<Buffer>
  chmod(path: Path, mode: number): Promise<void>
  chown(path: Path, uid: number, gid: number): Promise<void>
  /** Milliseconds since 1970. */
  utimes(path: Path, atimeMs: number, mtimeMs: number): Promise<void>
  /** Names of the extended attributes, POSIX ACLs (system.posix_acl_*) included. Follows symlinks, as the next. */
  listXattrs(path: Path): Promise<Buffer[]>
  /** ENODATA if there is none of that name. */
  getXattr(path: Path, name: Buffer): Promise<Buffer>
  /** Of a symlink itself. EOPNOTSUPP outside of user., trusted., security. and the ACLs. */
  setXattr(path: Path, name: Buffer, value: Buffer): Promise<void>
  /**
   * A path beside `path` that nothing has, for something to be built under and renamed. What is still there under
   * it when this object is closed, or its process ends in whatever way, is removed.
   */
  temporary(path: Path): Promise<Path>
  /** Everything so far survives power loss; EIO as FileHandle.sync. */
  sync(options?: SyncOptions): Promise<void>
  /**
   * Names and attributes so far survive power loss, and what files held when they got their names by `rename`, `link` or
   * `UnnamedFile.place`. It does not wait for what is being written to other files. Absent: through a daemon.
   */
  syncNames?(): Promise<void>
  status(): Promise<DriveStatus>
  /** Who is connected now. */
  peers(): Promise<PeerStatus[]>
  /** 'HOST:PORT' of devices of the drive: remembered, and where a daemon runs dialled from now on. USAGE if malformed. */
  addPeers(addresses: string[]): Promise<void>
  /** Not remembered any more. False: it was not. */
  forgetPeer(address: string): Promise<boolean>
  /** Of the drive, and guests that are connected. */
  devices(): Promise<DeviceStatus[]>
  /** Says what a device offers, where it stands, whether it leaves. EROFS, ENOENT, EINVAL, USAGE; LAST_COPY, which names the files. */
  setDevice(device: string, change: DeviceChange): Promise<void>
  /** Settings that all devices agree on; those of directories last. `dir`: as they are for what is below that directory. ENOENT, ENOTDIR. */
  config(dir?: Path): Promise<SettingStatus[]>
  /** null: returns it to the `default` that `config` reports. `dir`: of this directory and all below it. USAGE for what there is not, EROFS, ENOENT, ENOTDIR. */
  setConfig(name: string, value: string | null, dir?: Path): Promise<void>
  /**
   * As `sync`; this device has what the others had when the call began, and everything so far is on all devices that are to hold it.
   * Resolves to the devices that are off, and for which a storage device or a mailbox has stood in. May take for ever: `onProgress` ends it by a throw.
   * When all else is in place it throws CONTENT_LOST for files that no device has, and LAST_COPY for those that only drained devices have.
   */
  waitPlaced(onProgress?: OnProgress): Promise<{ absent: AbsentDevice[] }>
  /**
   * Gives to connected devices what only this one has: log entries and content. Ends when nothing is left, nobody is connected who
   * could take it, or as `options` say; never throws for these. Gives what is still only here. `onProgress`: bytes that went over,
   * of all that were to. Absent: a device that cannot say.
   */
  handOver?(options?: HandOverOptions, onProgress?: OnProgress): Promise<OnlyHere>
  /** Enrols a device that holds a weaker key. KEY_KIND without the full key; EEXIST if it is enrolled; EINVAL for what is no device or name. */
  addDevice(device: string, role: 'read-only' | 'storage', name: string): Promise<void>
  /** Opens one of `keptFiles` for reading. Throws ENOENT. */
  openKeptFile(id: number): Promise<FileHandle>
  /** What merging has put aside, except the harmless copies in git directories. */
  conflicts(): Promise<Conflict[]>
  /** This device's notices of the last week, by kind and path. */
  mergeNotices(): Promise<Notice[]>
  /**
   * Chooses between the two sides, of which `path` is one (a folder: in all conflicts below it), and gives the paths that are left. 'mine': what this device wrote, or
   * where that does not tell them apart what has the plain name, unless `isLaterSave`. 'both': what was put aside gets a name like any other.
   * ENOENT, EEXIST (several stand aside: name one), EISDIR, EROFS, EINVAL ('current' for anything but a whole folder).
   */
  resolveConflict(path: Path, keep: Keep): Promise<Buffer[]>
  /**
   * What happened to a file, or to the names in a directory, within the drive's retention, the last first; at most
   * `limit`. Also of what is there no more. ENOENT if nothing is known of such a path.
   * With `recursive`, everything that happened below a folder, including writes.
   */
  versions(path: Path, options?: { limit?: number; recursive?: boolean }): Promise<VersionLog>
  /** A file as it was, for reading alone. Throws as `restore`; EISDIR. Absent: through a daemon. */
  openThen?(path: Path, when: number | { version: string }): Promise<FileHandle>
  /** Lists a folder as it was. Throws as `openThen`; ENOTDIR. Absent: through a daemon. */
  opendirThen?(path: Path, atMs: number, options?: { after?: number }): AsyncIterable<Dirent>
  /** Calls back after names, attributes or content of what is in a directory have changed, until the function that it gives is called. Absent: through a daemon. */
  onChange?(dir: Path, changed: () => void): () => void
  /** Reports changes to a file, or in a folder, wherever they are made. ENOENT. */
  watch(path: Path, options?: { recursive?: boolean }): Promise<Watch>
  /**
   * Brings a file back as it was, or a directory with all that was in it; what is there besides stays. A file that is there gets
   * the content that it had as its next version. ENOENT if there was nothing, or nothing is known of that time; EEXIST if something else
   * stands in the way; EINVAL if nothing is kept; EROFS.
   */
  restore(path: Path, options: RestoreOptions, onProgress?: OnProgress): Promise<RestoreReport>
  fsck(options: FsckOptions, onProgress?: OnProgress): Promise<FsckReport>
  /**
   * Lets a device that has offered a repair replace the tree of this one, once they are connected. `device` is its name, or the
   * start of its ID. Throws ENOENT if it has made no offer, and EBUSY after too many resyncs.
   */
  acceptRepair(device: string): Promise<TreeDifference>
  /** Verifies all that is here; goes on with the pass that is under way (`restart`: begins another), then waits for what is damaged to be mended. Ends with what `onProgress` throws. */
  scrub(options: { restart?: boolean }, onProgress?: OnProgress): Promise<ScrubReport>
  /** Bytes a second for the scrub in the background; 0: off. Remembered on this device. */
  setScrubRate(bytesPerS: number): Promise<void>
  /** Brings back from other devices what is damaged here, or missing and should be here, as long as there is any to be had. */
  mend(onProgress?: OnProgress): Promise<MendReport>
  /**
   * Checks every page of the index, has a damaged one rebuilt, and waits for another device to send what it has lost.
   * `force` gives that up instead, and throws EBUSY while the drive has another full device that is not set aside.
   */
  repairIndex(options: { force?: boolean }, onProgress?: OnProgress): Promise<IndexRepair>
  /** Frees the space of deleted data, and by default this device's automatic history too. */
  gc(onProgress?: OnProgress, options?: GcOptions): Promise<GcReport>
  /** The content of a file, or of all that is and will be below a directory, is fetched and stays here. */
  pin(path: Path): Promise<Locality>
  /** EINVAL if it is not pinned itself. */
  unpin(path: Path): Promise<void>
  /** The paths that are pinned on this device, including those where nothing exists now. */
  pinnedPaths(): Promise<string[]>
  /** Takes content off this device, as far as others have it. USAGE if this device keeps everything. */
  evict(path: Path, onProgress?: OnProgress): Promise<EvictReport>
  locality(path: Path): Promise<Locality>
  /** How many devices have the contents of a file. Reads no contents. EISDIR, EOPNOTSUPP for anything else than a regular file. */
  copiesOf(path: Path): Promise<FileCopies>
  /** An id that tells this folder from any other that takes its name, or null if no folder is there. Follows no symlinks. */
  folderId(path: Path): Promise<string | null>
  /** The chunks of a file, and who has them. EISDIR, EOPNOTSUPP for what is no file; EBUSY if it changes all the time. `onProgress` ends it by a throw. */
  chunksOf(path: Path, options?: FileChunksOptions, onProgress?: OnProgress): Promise<FileChunks>
  /**
   * These devices decide from now on what is changed, while the drive is in use. USAGE: they cannot, or nobody votes in this drive. EIO:
   * no majority answers.
   */
  setVoters?(devices: string[], onProgress?: OnProgress): Promise<void>
  /**
   * The voters have no majority for good: this device decides alone from now on. The last changes may be missing. USAGE: a majority still
   * answers, or this device has no etcd.
   */
  rebuildQuorum?(): Promise<void>
  /**
   * Makes the drive use another etcd cluster, a new address, or a cluster that was restored. False: the cluster works as it is. USAGE: changes
   * of other devices might be given up, and `force` is not set. EEXIST: another drive has the name there. EIO: it does not answer.
   */
  moveOrder?(options?: MoveOrderOptions): Promise<boolean>
  /** Where this device keeps its segments from now on; what there is moves in the background. USAGE, EACCES, EIO: it cannot be used, and nothing has changed. */
  setBackend?(options: SetBackendOptions): Promise<void>
  /** Waits until all segments are where they should be, those too that are still written to. */
  moveSegments?(onProgress?: OnProgress): Promise<void>
  /** The chain, with so many blocks. USAGE: the drive has none. So it is for the next two. */
  chain?(options?: { blocks?: number }): Promise<ChainStatus>
  /** A proof, as text, that what a file holds now stood there. Waits until a block has it; EIO if for long none comes. */
  prove?(path: Path, signal?: AbortSignal): Promise<string>
  /** Record files (lib/client/records.ts). Changes return when they are confirmed. ENOENT, EEXIST, EFBIG, EINVAL. */
  record?(request: RecordRequest, signal?: AbortSignal): Promise<RecordAnswer>
  /** Bytes that this device keeps at most; null: everything. Remembered. USAGE if it is too small to be of use. */
  setCache(bytes: number | null): Promise<void>
  /**
   * A new file for `path`, which it gets when it is complete. It takes half of what building it under a temporary name does. Absent:
   * through a daemon. With `copyOf`, its permissions derive from that file instead of `mode`.
   */
  createUnnamed?(path: Path, mode?: number, copyOf?: Path): Promise<UnnamedFile>
  /** A small file with all that it has, in one step, as `createUnnamed` and `place` do it in several. */
  placeWhole?(path: Path, file: WholeFile, how: Placing, check?: PlaceCheck): Promise<Stats>
  /** Keeps the SHA-256 (hex) of what a file holds now, for `withHash`, on all devices. Absent, as the next: through a daemon. */
  keepHash?(path: Path, hash: string): Promise<void>
  /** Files of which that was kept, and which still have this content. */
  withHash?(hash: string): AsyncIterable<HashedFile>
  /**
   * The key to give away, as a dfs1-... string. KEY_KIND if this store does not hold so much. Once the original key of that kind has been
   * removed, each call creates a new key. `isOriginal` gives the original one even then, although it admits no device.
   */
  key(kind: 'full' | 'read-only' | 'storage', options?: { isOriginal?: boolean }): Promise<string>
  close(): Promise<void>
}
