/**
 * Settings that all devices of the drive agree on. Each is a reserved extended
 * attribute of the root directory, so that it goes the way of everything else in
 * the tree: through log and order (the last writer counts), undo and snapshots.
 * Programs neither see nor set them.
 *
 * What a value means is checked where it is set and where it is read: another
 * device may run another dfs, and what cannot be understood counts as not set.
 *
 * They are attributes of the root: a table of their own would need order, undo, snapshots and resync once more.
 */
import { createHash } from 'node:crypto'
import type { Clock, Timers } from '../clock.js'
import { parseBytes, parseDuration } from '../util/units.js'
import { fail } from '../errors.js'
import { encodeZ32 } from '../keys/zbase32.js'
import { AUTO_RETENTION_MS, MAX_COPIES, MAX_DEVICE_NAME_BYTES, MAX_SETTING_BYTES, MAX_XATTR_NAME_BYTES, MAX_ZONE_BYTES } from '../limits.js'
import type { Op } from '../log/ops.js'
import { HAS_XATTRS, ROOT_INO, type Inode } from './inode.js'
import type { Tree } from './tree.js'
import { Signal } from '../util/signal.js'

/** Names of attributes that belong to dfs: in no list that programs get. */
const RESERVED = Buffer.from('dfs.')

export function isReservedXattr(name: Buffer): boolean {
  return name.subarray(0, RESERVED.length).equals(RESERVED)
}

export interface SettingRule {
  /** One line, for people. */
  about: string
  /** What it is while nobody has set it. */
  default: string
  /** As it is kept; throws USAGE with what it takes. */
  normal(text: string): string
}

const DAY_MS = 86_400_000
const MIN_RATE_BYTES = 64 << 10
const MAX_RETENTION_MS = 3650 * DAY_MS

/**
 * Of the drive; `dfs config`. This is the only table of defaults. They are never written to a drive: the last writer wins,
 * so a device that returns would replace a value that the user has set meanwhile.
 */
export const SETTINGS = {
  replication: {
    about: `number of copies of the data, spread over devices by capacity and zone: 1 to ${MAX_COPIES}, or "all" for a copy on every device without a cache limit`,
    default: 'all',
    normal: (text) => (text === 'all' ? text : String(whole(text, 1, MAX_COPIES, `replication expects a number of copies from 1 to ${MAX_COPIES}, or "all"`))),
  },
  'upload-copies': {
    about: `how many copies a change by HTTP, S3 or WebDAV needs before it is confirmed: 1 to ${MAX_COPIES}, "none" to wait for no other device, or "auto" for two if replication is a number above 1 and a device is connected`,
    default: 'auto',
    normal: (text) => (text === 'auto' || text === 'none' ? text : String(whole(text, 1, MAX_COPIES, `upload-copies expects "auto", "none", or a number of copies from 1 to ${MAX_COPIES}`))),
  },
  'lost-after': {
    about: 'how long a device can be offline before its copies are recreated on other devices: 1s to 60d, or "never"',
    default: '1h',
    normal: (text) => {
      if (text === 'never') return text
      const ms = parseDuration(text)
      if (ms === undefined || ms < 1000 || ms > 60 * DAY_MS) throw fail('USAGE', `lost-after expects a duration from 1s to 60d, or "never", not "${text}"`)
      return text
    },
  },
  'repair-rate': {
    about: 'speed limit for recreating or moving copies, in bytes per second for each device, such as 20M, or "unlimited"; does not slow down newly written data',
    default: 'unlimited',
    normal: (text) => {
      if (text === 'unlimited') return text
      const bytes = parseBytes(text)
      if (bytes === undefined || bytes < MIN_RATE_BYTES) throw fail('USAGE', `repair-rate expects at least 64K bytes per second, such as 20M, or "unlimited", not "${text}"`)
      return text
    },
  },
  retention: {
    about: 'how long previous versions and deleted files are kept for dfs log and dfs restore: "auto" for up to 30 days while there is room, 1s to 10y, or 0 to turn history off',
    default: 'auto',
    normal: (text) => {
      if (text === 'auto') return text
      const ms = text === 'off' ? 0 : parseDuration(text)
      if (ms === undefined || (ms !== 0 && ms < 1000) || ms > MAX_RETENTION_MS) throw fail('USAGE', `retention expects "auto", a duration from 1s to 10y, such as 30d, or 0, not "${text}"`)
      return ms === 0 ? '0' : text
    },
  },
  locks: {
    about: 'scope of file locks: "connected" for all connected devices, or "local" for each device separately',
    default: 'connected',
    normal: (text) => {
      if (text !== 'connected' && text !== 'local') throw fail('USAGE', `locks expects "connected" or "local", not "${text}"`)
      return text
    },
  },
  links: {
    about: 'connections of each device on a drive with more than 8 devices: "few" to reach most devices through others, or "all" to connect to every device',
    default: 'few',
    normal: (text) => {
      if (text !== 'few' && text !== 'all') throw fail('USAGE', `links expects "few" or "all", not "${text}"`)
      return text
    },
  },
  prefetch: {
    about: 'whether a device downloads the files that a program will probably read next: "on" or "off"',
    default: 'on',
    normal: (text) => {
      if (text !== 'on' && text !== 'off') throw fail('USAGE', `prefetch expects "on" or "off", not "${text}"`)
      return text
    },
  },
  'whole-folders': {
    about: 'whether dfs saves the version of each device if a repository, browser profile or database of many files is changed on two at once: "on" or "off"',
    default: 'on',
    normal: (text) => {
      if (text !== 'on' && text !== 'off') throw fail('USAGE', `whole-folders expects "on" or "off", not "${text}"`)
      return text
    },
  },
  previews: {
    about: 'which files thumbnailers and desktop searches may read on a device with a cache: "all", or "local" for those that need no large download',
    default: 'local',
    normal: (text) => {
      if (text !== 'all' && text !== 'local') throw fail('USAGE', `previews expects "all" or "local", not "${text}"`)
      return text
    },
  },
  owners: {
    about: 'how the next mounts by ordinary users treat IDs: "swap" exchanges theirs with those of the creator of the drive, and "keep" stores their own',
    default: 'swap',
    normal: (text) => {
      if (text !== 'swap' && text !== 'keep') throw fail('USAGE', `owners expects "swap" or "keep", not "${text}"`)
      return text
    },
  },
  repack: {
    about: 'whether dfs frees the overwritten parts of databases and disk images, and combines the lines of logs: "on" or "off"',
    default: 'on',
    normal: (text) => {
      if (text !== 'on' && text !== 'off') throw fail('USAGE', `repack expects "on" or "off", not "${text}"`)
      return text
    },
  },
  'batch-writes': {
    about: 'whether a file that keeps changing in small steps is sent only every three seconds, to spare the disks: "on" or "off"',
    default: 'on',
    normal: (text) => {
      if (text !== 'on' && text !== 'off') throw fail('USAGE', `batch-writes expects "on" or "off", not "${text}"`)
      return text
    },
  },
  git: {
    about: 'whether dfs turns conflicts in git repositories into branches, and keeps tracked files out of local folders: "on" or "off"',
    default: 'on',
    normal: (text) => {
      if (text !== 'on' && text !== 'off') throw fail('USAGE', `git expects "on" or "off", not "${text}"`)
      return text
    },
  },
  'late-files': {
    about: 'what a device does with the files that it has received from a removed device, and that the removing device lacked: "keep" them in a folder named recovered, or "drop" them',
    default: 'keep',
    normal: (text) => {
      if (text !== 'keep' && text !== 'drop') throw fail('USAGE', `late-files expects "keep" or "drop", not "${text}"`)
      return text
    },
  },
  'set-aside': {
    about: 'when the others stop waiting for an absent device: after "60d", or with "auto" once it also holds back much data, and after a year at the latest',
    default: 'auto',
    normal: (text) => {
      if (text !== '60d' && text !== 'auto') throw fail('USAGE', `set-aside expects "auto" or "60d", not "${text}"`)
      return text
    },
  },
  'pause-allowance': {
    about: 'how much content of small files a device still fetches in an hour while it or their writer is paused, such as 10M, or 0 for none',
    default: '10M',
    normal: (text) => {
      if (parseBytes(text) === undefined) throw fail('USAGE', `pause-allowance expects a size such as 10M, or 0, not "${text}"`)
      return text
    },
  },
  'keep-free': {
    about: 'how much disk space background downloads leave free on each device for your own work: "auto" for 5% of the disk but at most 4G, a size such as 20G, or 0',
    default: 'auto',
    normal: (text) => {
      if (text !== 'auto' && parseBytes(text) === undefined) throw fail('USAGE', `keep-free expects "auto", a size such as 20G, or 0, not "${text}"`)
      return text
    },
  },
} satisfies Record<string, SettingRule>

export type SettingName = keyof typeof SETTINGS

/** What is said of one device. */
export const DEVICE_FIELDS = {
  /** Bytes that a person has given it. */
  capacity: (text: string) => String(bytesOf(text)),
  /** Bytes that it has offered by itself, of the disk that it found. */
  disk: (text: string) => String(bytesOf(text)),
  zone: (text: string) => {
    if (Buffer.byteLength(text) > MAX_ZONE_BYTES || /[\u0000-\u001f\u007f]/.test(text)) throw fail('USAGE', `a zone name can have at most ${MAX_ZONE_BYTES} bytes, and no control characters`)
    return text
  },
  /** What people call it, in place of the name that it began with. */
  name: (text) => {
    if (text.trim() === '' || Buffer.byteLength(text) > MAX_DEVICE_NAME_BYTES || /[\u0000-\u001f\u007f]/.test(text)) throw fail('USAGE', `a device name must have 1 to ${MAX_DEVICE_NAME_BYTES} bytes, and no control characters`)
    return text
  },
  /** On a drive with a chain: how much of a core it may take for blocks, percent. */
  mining: (text: string) => {
    const percent = Number(text.replace(/%$/, ''))
    if (!/^\d{1,3}(\.\d{1,3})?%?$/.test(text) || percent > 100) throw fail('USAGE', `mining expects a percentage of one CPU core, from 0 (off) to 100%, not "${text}"`)
    return String(percent)
  },
  /** It is to hold nothing: it leaves. */
  drained: (text: string) => flagOf(text),
  /** The last stage of `dfs discard` that the drive has acted on, and the clock of its report (lib/placement/departures.ts). */
  discard: (text: string) => {
    if (!/^(staying|leaving|left) \d{1,16}( drained)?$/.test(text)) throw fail('USAGE', `invalid discard stage "${text}"`)
    return text
  },
  /** The ids of the devices whose store this one is a copy of, separated by spaces. */
  'copy-of': (text: string) => text,
  /** Of a removed device: how much of its late changes `dfs devices recover` has copied (LateChanges.position). */
  recovered: (text: string) => text,
  /** The same for a device that is set aside (lib/replica/members/late-logs.ts). */
  'recovered-aside': (text: string) => text,
  /** The kind of key that it has, if that is stronger than its role. */
  'key-kind': (text: string) => text,
  /** It has a working backup (lib/service/backup-notes.ts). */
  'has-backup': (text: string) => flagOf(text),
  /** It was silent for too long: nobody counts on it. */
  lost: (text: string) => flagOf(text),
  /** It has said that it holds what it could not show: nobody counts on it, until a person says otherwise. */
  doubted: (text: string) => flagOf(text),
} satisfies Record<string, (text: string) => string>

export type DeviceField = keyof typeof DEVICE_FIELDS

/** The time of the last `dfs gc --history`, ms. */
const PURGED = 'history-purged'
/** Followed by the id of a key: the time when a copy of that key was checked, ms. */
const KEY_CHECKED = 'key-checked.'
/** Followed by a hash of its value: a pattern for local folders (lib/local/patterns.ts). */
const LOCAL = 'local.'

/** Only stored entries of protocol 1 have `begun.` and `features`. */
const STATEMENT = /^dfs\.(begun\.|device\.\w+\.(features|disk|has-backup)$)/

/** Whether an op only states the features, the size of the disk or the backups of a device, which dfs does by itself. */
export function isStatement(op: Op): boolean {
  return op.type === 'xattr' && op.ino === ROOT_INO && STATEMENT.test(op.name.toString('latin1'))
}

/** Where the index keeps what the device is to say of itself, once it is one of the drive; '': it has. */
export function ownMeta(field: DeviceField): `own_${DeviceField}` { return `own_${field}` }

export interface SettingsParts {
  tree: Tree
  clock: Pick<Clock, 'now'>
  timers: Timers
  /** An op of our own; '' when it is done. */
  submit(op: Op): unknown
}

export class Settings {
  readonly #p: SettingsParts
  #values: Map<string, string> | undefined
  /** Asked before each op. */
  #retentionMs: number | undefined
  #applying: Partial<Record<SettingName, string>> = {}
  #localPatterns: readonly string[] | undefined
  #isTelling = false
  /** All of them, when it was last told that something was set. */
  #told = ''
  /** Something was set, here or elsewhere; in a turn of its own. */
  readonly changed = new Signal()
  /** This device has submitted a change of the attributes of this inode. */
  readonly submitted = new Signal<[ino: number]>()

  constructor(parts: SettingsParts) {
    this.#p = parts
    parts.tree.rows.rootXattrChanged.on(() => {
      this.#values = this.#retentionMs = this.#localPatterns = undefined
      this.#applying = {}
      if (this.#isTelling) return
      this.#isTelling = true
      parts.timers.soon(() => {
        this.#isTelling = false
        // Programs set attributes of the root too, and a value may be set again.
        const now = JSON.stringify([...this.#all()].sort())
        if (now === this.#told) return
        this.#told = now
        this.changed.emit()
      })
    })
  }

  /** The value that applies: the default, unless the user has set another. */
  get(name: SettingName): string { return (this.#applying[name] ??= this.#chosen(name) ?? SETTINGS[name].default) }

  ofDevice(device: Buffer, field: DeviceField): string | undefined {
    return checked(DEVICE_FIELDS[field], this.#all().get(deviceName(device, field)))
  }

  /** null: returns it to the default. USAGE for what it does not take. */
  set(name: SettingName, value: string | null): void {
    this.#put(name, value === null ? null : SETTINGS[name].normal(value))
  }

  /** As DriveApi.config reports it. */
  describe(name: SettingName): { name: string; value: string | null; default: string; about: string } {
    return { name, value: this.#chosen(name) ?? null, default: SETTINGS[name].default, about: SETTINGS[name].about }
  }

  setOfDevice(device: Buffer, field: DeviceField, value: string | null): void {
    this.#put(deviceName(device, field), value === null ? null : DEVICE_FIELDS[field](value))
  }

  /** Whether a device has left the drive with `dfs discard`. */
  isDiscarded(device: Buffer): boolean { return this.ofDevice(device, 'discard')?.startsWith('left ') ?? false }

  /** Whether a device has ever run a release of protocol 1, which states its features. */
  hasRunFirstProtocol(device: Buffer): boolean { return this.#all().has(deviceName(device, 'features')) }

  /** The ids of the keys of which a person has checked a copy, on any device. */
  get checkedKeys(): string[] { return [...this.#all().keys()].filter((name) => name.startsWith(KEY_CHECKED)).map((name) => name.slice(KEY_CHECKED.length)) }

  setKeyChecked(id: string, nowMs: number): void { this.#put(KEY_CHECKED + id, String(Math.floor(nowMs))) }

  /** Returns the same array until a setting changes. */
  get localPatterns(): readonly string[] { return (this.#localPatterns ??= [...this.#all()].flatMap(([name, value]) => (name.startsWith(LOCAL) ? value : []))) }

  /** Each pattern is a setting of its own, so that the additions of several devices are merged. */
  setLocalPattern(pattern: string, isOn: boolean): void { this.#put(LOCAL + createHash('sha256').update(pattern).digest('hex').slice(0, 32), isOn ? pattern : null) }

  /** The attribute by which a directory says it. */
  static readonly REPLICATION = Buffer.from('dfs.replication')

  /** Copies that a directory wants of what is below it; undefined: as the one above it. */
  replicationBelow(dir: Inode): number | undefined {
    if (!dir.isDir || dir.ino === ROOT_INO) return undefined
    const value = this.#p.tree.getXattr(dir, Settings.REPLICATION)
    const text = value && value.length <= MAX_SETTING_BYTES ? checked(SETTINGS.replication.normal, value.toString()) : undefined
    return text === undefined || text === 'all' ? undefined : Number(text)
  }

  /** null: as the directory above it. USAGE for what it does not take. */
  setBelow(dir: Inode, value: string | null): void {
    const text = value === null ? null : SETTINGS.replication.normal(value)
    if (text === 'all') throw fail('USAGE', `the replication of a folder must be a number from 1 to ${MAX_COPIES}; "all" applies only to the whole drive`)
    const { clock } = this.#p
    this.#submit({ type: 'xattr', ino: dir.ino, name: Settings.REPLICATION, value: text === null ? null : Buffer.from(text), ctime: clock.now() })
  }

  /** Milliseconds; 0: nothing is kept. */
  get retentionMs(): number {
    return (this.#retentionMs ??= this.isRetentionAuto ? AUTO_RETENTION_MS : parseDuration(this.get('retention'))!)
  }

  /** Whether the history gives way when space is short. */
  get isRetentionAuto(): boolean { return this.get('retention') === 'auto' }

  /** Changes each time the history is purged. */
  get purgeMark(): string | undefined { return this.#all().get(PURGED) }

  /** Tells all devices to drop the history up to this change. */
  purgeHistory(nowMs: number): void { this.#put(PURGED, String(Math.floor(nowMs) + Number(this.purgeMark === String(Math.floor(nowMs))))) }

  /** Whether an op is the one that `purgeHistory` makes. */
  static isPurge(op: Op): boolean { return op.type === 'xattr' && op.ino === ROOT_INO && op.name.toString('latin1') === `${RESERVED.toString()}${PURGED}` }

  /** Milliseconds; Infinity: never. */
  get lostAfterMs(): number {
    const text = this.get('lost-after')
    return text === 'never' ? Infinity : parseDuration(text)!
  }

  /** Bytes a second; Infinity: as many as there can be. */
  get repairRate(): number {
    const text = this.get('repair-rate')
    return text === 'unlimited' ? Infinity : parseBytes(text)!
  }

  get knowsGit(): boolean { return this.get('git') === 'on' }

  get keepsFoldersWhole(): boolean { return this.get('whole-folders') === 'on' }

  /** Undefined: it depends on the size of the disk. */
  get keepFreeBytes(): number | undefined { return parseBytes(this.get('keep-free')) }

  get pauseAllowanceBytes(): number { return parseBytes(this.get('pause-allowance'))! }

  /** Copies of each chunk; undefined: everything is on every device that keeps everything. */
  get replication(): number | undefined {
    const text = this.get('replication')
    return text === 'all' ? undefined : Number(text)
  }

  /** Undefined: not set, or not understood. */
  #chosen(name: SettingName): string | undefined { return checked(SETTINGS[name].normal, this.#all().get(name)) }

  #put(name: string, value: string | null): void {
    if (this.#all().get(name) === (value ?? undefined)) return
    if (value !== null && Buffer.byteLength(value) > MAX_SETTING_BYTES) throw fail('USAGE', `a setting can have at most ${MAX_SETTING_BYTES} bytes`)
    const { clock } = this.#p
    this.#submit({ type: 'xattr', ino: ROOT_INO, name: Buffer.concat([RESERVED, Buffer.from(name)]), value: value === null ? null : Buffer.from(value), ctime: clock.now() })
  }

  #all(): Map<string, string> {
    if (this.#values) return this.#values
    const { tree } = this.#p
    const values = this.#values = new Map<string, string>()
    const root = tree.get(ROOT_INO)
    if (!root || !(root.flags & HAS_XATTRS)) return values
    for (const name of tree.xattrNames(root)) {
      if (!isReservedXattr(name) || name.length > MAX_XATTR_NAME_BYTES) continue
      const value = tree.getXattr(root, name)
      if (value && value.length <= MAX_SETTING_BYTES) values.set(name.subarray(RESERVED.length).toString(), value.toString())
    }
    return values
  }

  #submit(op: Op & { ino: number }): void {
    this.#p.submit(op)
    this.submitted.emit(op.ino)
  }
}

export function isSetting(name: string): name is SettingName { return Object.hasOwn(SETTINGS, name) }

function deviceName(device: Buffer, field: DeviceField | 'features'): string { return `device.${encodeZ32(device)}.${field}` }

function checked(normal: (text: string) => string, text: string | undefined): string | undefined {
  if (text === undefined) return undefined
  try {
    return normal(text)
  } catch {
    return undefined
  }
}

function whole(text: string, min: number, max: number, wants: string): number {
  const n = /^\d{1,9}$/.test(text) ? Number(text) : NaN
  if (!(n >= min && n <= max)) throw fail('USAGE', `${wants}, not "${text}"`)
  return n
}

function bytesOf(text: string): number {
  const bytes = parseBytes(text)
  if (bytes === undefined) throw fail('USAGE', `capacity expects a size such as 500G or 2T, or 0, not "${text}"`)
  return bytes
}

function flagOf(text: string): string {
  if (text !== 'yes') throw fail('USAGE', `expected "yes", not "${text}"`)
  return text
}
