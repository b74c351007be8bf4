/** The parts of the server's responses that the page uses. test/gateway/page-types.ts checks them against the API. */

export type FileType = 'file' | 'directory' | 'symlink' | 'fifo' | 'socket' | 'chardev' | 'blockdev'

/** `url` identifies the file even if its name is not valid UTF-8. */
export interface Entry {
  name: string
  type: FileType
  size: number
  mtimeMs: number
  url: string
  here?: number
  elsewhere?: number
  pinned?: 'no' | 'itself' | 'below'
}
export interface Listing {
  path: string
  entries: Entry[]
  next: number | null
}
export interface Session {
  mayWrite: boolean
  folder: string
  isLoggedIn: boolean
  /** May invite and remove devices. */
  isOwner: boolean
  drive: string
  device: string
  deviceName: string
  /** All of the drive's content is on this device. */
  isAllHere: boolean
}
export interface Peer {
  device: string
  name: string
  via: string
  address: string
  rttMs: number
}
export interface Finding {
  level: 'safe' | 'busy' | 'warning' | 'danger'
  code?: string
  title: string
  text: string
  /** Commands are in backticks. */
  advice?: string
}
export interface Verdict extends Finding {
  others: Finding[]
}
export interface Mailbox {
  name: string
  lastSyncMs: number | null
  failure: string | null
  hasUnposted: boolean
  waiting: { device: string; name: string; changes: number; bytes: number; sinceMs: number }[]
  delays: string[]
}
export interface Status {
  checklist?: { title: string; isDone: boolean; advice: string }[]
  mailboxes?: Mailbox[]
  verdict?: Verdict | undefined
  conflicts?: number
  name: string
  order?: string
  deviceName: string
  device: string
  http?: string | null
  keyKind: string
  files: number
  logicalBytes: number
  warnings?: string[]
  peers: Peer[]
  network: { problems?: { device: string; text: string; advice: string }[] } | null
  mountpoints: { dir: string }[]
  chunks: { hereBytes: number; inlineBytes: number; owed: number; owedBytes: number }
  cache: { limitBytes: number | null; usedBytes: number; pins: number }
  disk: { freeBytes: number }
  scrub: {
    last: { endedMs: number; found: number; mended: number } | null
    running: { bytes: number; totalBytes: number } | null
  }
}
export interface RetentionLoss {
  retentionMs: number
  becomesAuto: boolean
  versions: number
  deletedFiles: number
  bytes: number
}
export interface Device {
  device: string
  name: string
  role: string
  isThisDevice: boolean
  isConnected: boolean
  isIndirect?: true
  lastSeenMs: number | null
  isAway: boolean
  isDiscarded?: true
  placement?: {
    heldBytes: number | null
    usedBytes: number | null
    capacityBytes: number | null
    zone: string
    lacksBytes: number | null
    isLeaving: boolean
  }
}
export interface Version {
  timeMs: number
  what: string
  path: string
  pathBase64?: string
  type: FileType
  size: number | null
  device: string | null
  deviceName: string
  isThisDevice: boolean
  version?: string
  isSave?: true
  isPartOfSave?: true
  isUnfinished?: true
}
export interface VersionLog {
  fromMs: number | null
  retentionMs: number
  events: Version[]
  earlier?: { version: string; size: number; mtimeMs: number }[]
}
export interface Side {
  path: string
  pathBase64?: string
  type: FileType
  size: number
  mtimeMs: number
  device: string | null
  deviceName: string
  isThisDevice: boolean
}
export interface Conflict {
  aside: Side
  plain: Side | null
  isLaterSave?: true
  folder?: { kind: string; isMixed: boolean; versions: (Side & { isComplete: boolean })[]; missing: string[] }
  branch?: { name: string }
}
export interface MergePreview {
  base: string | null
  merged: string | null
  draft?: string
  obstacle: string | null
  token: string
}
export interface Share {
  id: string
  path: string
  pathBase64?: string
  createdMs: number
  expiresMs: number | null
  endedMs: number | null
  hasPassword: boolean
  upload?: { limitBytes: number; usedBytes: number }
  address?: string
  url?: string
}
export interface Setting {
  name: string
  path?: string
  value: string | null
  default: string
  about: string
}
export interface ChangedItem {
  what: 'added' | 'changed' | 'moved' | 'deleted'
  path: string
  from: { path: string } | null
  isFolder: boolean
  exists: boolean
}
export interface RecentChange {
  id: string | null
  startMs: number
  endMs: number
  device: string | null
  deviceName: string
  isThisDevice: boolean
  folder: { path: string }
  formerFolder?: { path: string }
  counts: Record<ChangedItem['what'], number>
  files: number
  items: ChangedItem[]
  isPartial: boolean
}
export interface RecentChanges {
  fromMs: number | null
  changes: RecentChange[]
  hasMore: boolean
}
export interface MergeSummary {
  startMs: number
  endMs: number
  lines: { kind: string; text: string; why: string; count: number; items: ChangedItem[]; id: string | null }[]
}
export interface UndoReport {
  undone: number
  kept: number
  keptItems: { path: string; why: 'changed' | 'blocked' | 'managed' | 'expired' }[]
}
export interface Member {
  device: string
  name: string
  isThisDevice: boolean
}
export interface ChainView {
  height: number
  final: number
  waiting: number
  branches: { height: number; hash: string }[]
  coins: (Member & { coins: number })[]
  blocks: { height: number; hash: string; timeMs: number; miner: Member; changes: number; confirms: number }[]
}
export interface Sample {
  timeMs: number
  in: number
  out: number
  rttMs: number | null
  usedBytes: number
  freeBytes: number
}
export interface Progress {
  phase: string
  done: number
  total: number
  unit: string
}
