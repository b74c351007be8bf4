/** The -o options of a mount: one table, from which they are parsed and explained. */
import { fail } from '../lib/errors.js'
import { MAX_ACKS, READ_DEADLINE_MS } from '../lib/limits.js'

export interface MountOptions {
  /** Other users than the mounting one may enter. */
  allowOther: boolean
  suid: boolean
  dev: boolean
  readOnly: boolean
  noExec: boolean
  noAtime: boolean
  /** The kernel gathers writes; only for a mount that is the drive's only writer. */
  writeback: boolean
  /** KiB. */
  readahead: number
  /** Ask the kernel for a FLUSH at each close(2), which then waits for the content. */
  flush: boolean
  /** Close-to-open consistency, on a drive that a quorum orders (ordered-caches.ts). */
  cto: boolean
  /** Raise inotify events for changes that are not made through this mount. */
  events: boolean
  /** Leave the folder below the mount writable (write-protection.ts). */
  noProtect?: boolean
  /** Each read waits for `timeout`, however long the device has been alone. */
  fullWait?: boolean
  /** Let thumbnailers download files, whatever the drive's setting (previewers.ts). */
  previews?: boolean
  /** A mount that is not root's shows the drive's creator as the mounting user (idmap.ts). */
  idMap: boolean
  /** How long a read waits for content that is on other devices, and a sync for their acknowledgements, seconds. */
  timeout: number
  /** Other devices that must have made durable what fsync(2) covers before it returns. */
  acks: number
  confirms: number
  /** How long to look for the next request before sleeping, microseconds. */
  spin: number
}

interface Option {
  name: string
  meaning: string
  /** As a person would write it. */
  default: string
  apply(options: MountOptions, value: string | undefined): void
}

const flag = (name: string, meaning: string, on: string, set: (o: MountOptions) => void): Option =>
  ({ name, meaning, default: on, apply: set })

const number = (name: string, meaning: string, initial: number, [least, most]: [number, number], set: (o: MountOptions, value: number) => void): Option => ({
  name: `${name}=N`, meaning, default: String(initial),
  apply(options, value) {
    if (value === undefined || !/^\d{1,9}$/.test(value) || Number(value) < least || Number(value) > most) {
      throw fail('USAGE', `mount option ${name} expects a number from ${least} to ${most}`)
    }
    set(options, Number(value))
  },
})

/** Four large reads at a time: while the disk has some, the processors open the others. */
const READAHEAD_KIB = 4096
const SPIN_US = 50
const TIMEOUT_S = READ_DEADLINE_MS / 1000

/** In the order in which help shows them. */
export const mountOptionTable: readonly Option[] = [
  flag('ro', 'mount read-only', 'rw', o => (o.readOnly = true)),
  flag('rw', 'mount read-write', 'rw', o => (o.readOnly = false)),
  flag('allow_other', 'let other users access the mount, subject to file permissions', 'on for root', o => (o.allowOther = true)),
  flag('noallow_other', 'restrict access to the user who mounts the drive', 'on except for root', o => (o.allowOther = false)),
  flag('suid', 'honor set-user-ID and set-group-ID bits', 'nosuid', o => (o.suid = true)),
  flag('nosuid', 'ignore set-user-ID and set-group-ID bits', 'nosuid', o => (o.suid = false)),
  flag('dev', 'allow the use of device files', 'nodev', o => (o.dev = true)),
  flag('nodev', 'do not allow the use of device files', 'nodev', o => (o.dev = false)),
  flag('exec', 'allow running programs from the mount', 'exec', o => (o.noExec = false)),
  flag('noexec', 'do not allow running programs from the mount', 'exec', o => (o.noExec = true)),
  flag('noatime', 'do not update access times', 'relatime', o => (o.noAtime = true)),
  flag('writeback', 'let the kernel buffer writes, which speeds up small writes; use only if no other device writes to the drive', 'off', o => (o.writeback = true)),
  number('readahead', 'kernel read-ahead in KiB; requires root', READAHEAD_KIB, [0, 1 << 20], (o, value) => (o.readahead = value)),
  flag('flush', 'make close(2) wait until the data is in the store, and report write errors', 'off', o => (o.flush = true)),
  flag('cto', 'close-to-open consistency between mounts with this option; requires strong order, and costs a round trip for each path component', 'off', o => (o.cto = true)),
  flag('nocto', 'no close-to-open consistency: changes from other devices appear a few milliseconds later', 'on', o => (o.cto = false)),
  flag('events', 'report changes from other devices, commands and servers to programs that use inotify', 'events', o => (o.events = true)),
  flag('noevents', 'report only the changes that are made through this mount', 'events', o => (o.events = false)),
  flag('noprotect', 'do not write-protect the folder below the mount', 'off', o => (o.noProtect = true)),
  {
    name: 'idmap=on|off', meaning: "map the user and group of the drive's creator to those of the mounting user; does not apply to root", default: 'on',
    apply(options, value) {
      if (value !== 'on' && value !== 'off') throw fail('USAGE', 'mount option idmap expects on or off')
      options.idMap = value === 'on'
    },
  },
  number('acks', 'make fsync(2) wait until N other devices have also saved the data to disk', 0, [0, MAX_ACKS], (o, value) => (o.acks = value)),
  number('confirms', 'with the ordering mode chain, make fsync(2) wait until N blocks follow the block that records the change', 0, [0, 1000], (o, value) => (o.confirms = value)),
  number('timeout', 'seconds that a read waits for data from other devices, or an fsync(2) with acks waits for progress, before failing with EIO', TIMEOUT_S, [1, 86_400], (o, value) => (o.timeout = value)),
  flag('fullwait', 'make every read wait for the timeout, even if no device has been connected for longer than that', 'off', o => (o.fullWait = true)),
  flag('previews', 'let thumbnailers and desktop searches download files, whatever the setting previews says', 'off', o => (o.previews = true)),
  number('spin', 'microseconds to poll for the next request before sleeping; 0 turns off all polling', SPIN_US, [0, 10_000], (o, value) => (o.spin = value)),
]

/** What holds without any option, for the user who mounts. */
export function defaultMountOptions(uid = process.getuid?.() ?? 0): MountOptions {
  return {
    allowOther: uid === 0, suid: false, dev: false, readOnly: false, noExec: false, noAtime: false, writeback: false,
    readahead: READAHEAD_KIB, flush: false, cto: false, events: true, idMap: true, timeout: TIMEOUT_S, acks: 0, confirms: 0, spin: SPIN_US,
  }
}

/**
 * Reads `-o` values: each a list separated by commas; a later option wins.
 * Throws USAGE for an unknown option or a bad value.
 */
export function parseMountOptions(values: string | readonly string[], uid?: number): MountOptions {
  const options = defaultMountOptions(uid)
  for (const text of (typeof values === 'string' ? [values] : values).flatMap(value => value.split(','))) {
    if (text === '') continue
    const [name = '', ...rest] = text.split('=')
    const value = rest.length > 0 ? rest.join('=') : undefined
    const option = mountOptionTable.find(o => o.name.split('=')[0] === name)
    if (option === undefined) throw fail('USAGE', `unknown mount option '${name}'; see 'dfs mount --help' for the list`)
    if (value !== undefined && !option.name.includes('=')) throw fail('USAGE', `mount option ${name} does not take a value`)
    option.apply(options, value)
  }
  if (options.cto && options.writeback) throw fail('USAGE', 'the mount options cto and writeback cannot be used together')
  // fusermount3 always mounts with both off for an ordinary user.
  if ((uid ?? process.getuid?.() ?? 0) !== 0 && (options.suid || options.dev)) throw fail('USAGE', 'the mount options suid and dev require root')
  return options
}

/**
 * Which of the options `wanted` a mount made with `had` does not have, as they were written; of those that contradict each other
 * the last counts. What is not mentioned is not asked for. `isReadOnly`: as the kernel has it, which may have been told otherwise
 * since (mount -o remount). Throws USAGE as parseMountOptions.
 */
export function lackingOptions(had: readonly string[], wanted: readonly string[], isReadOnly?: boolean): string[] {
  const list = (values: readonly string[]) => values.flatMap(value => value.split(',')).filter(Boolean)
  parseMountOptions(wanted)
  const now = isReadOnly === undefined ? [...had] : [...had, isReadOnly ? 'ro' : 'rw']
  const text = (options: MountOptions) => JSON.stringify(options)
  const all = list(wanted)
  if (text(parseMountOptions([...now, ...all])) === text(parseMountOptions(now))) return []
  return all.filter(option => text(parseMountOptions([...now, option])) !== text(parseMountOptions(now)))
}
