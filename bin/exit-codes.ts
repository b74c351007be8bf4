/** What a command ends with. docs/reference/command-line.md has this table too. */
import type { DfsErrorCode } from '../lib/errors.js'

export const EXIT = {
  ok: 0,
  failure: 1,
  usage: 2,
  notFound: 3,
  busy: 4,
  damaged: 5,
  locked: 6,
  waiting: 7,
  interrupted: 130,
  outputGone: 141,
  terminated: 143,
} as const

export const EXIT_TEXT = `\
Exit codes:
  0    success
  1    failure; the message gives the reason
  2    invalid usage, such as an unknown command or option, or a missing argument
  3    not found: a file, store, mount point, mount or service
  4    busy: another program is using the store or the mount, or transfers are paused
  5    the store is damaged, or no device could supply some data
  6    the key or passphrase is missing or wrong, or the key does not permit this command
  7    this device has joined a drive, but has not connected to another device yet
  130  interrupted by Ctrl-C (143: terminated by a signal); nothing is left half done
  141  the program reading the output has exited`

const CODES: Partial<Record<DfsErrorCode, number>> = {
  USAGE: EXIT.usage,
  ENOENT: EXIT.notFound, STORE_MISSING: EXIT.notFound, MOUNTPOINT_MISSING: EXIT.notFound, NOT_MOUNTED: EXIT.notFound,
  SERVICE_MISSING: EXIT.notFound,
  STORE_LOCKED: EXIT.busy, EBUSY: EXIT.busy, MOUNTPOINT_BUSY: EXIT.busy,
  STORE_DAMAGED: EXIT.damaged, CONTENT_LOST: EXIT.damaged,
  KEY_INVALID: EXIT.locked, KEY_KIND: EXIT.locked, PASSPHRASE_NEEDED: EXIT.locked, PASSPHRASE_WRONG: EXIT.locked,
  STORE_JOINING: EXIT.waiting,
  EINTR: EXIT.interrupted,
}

export function exitCodeOf(code: DfsErrorCode): number {
  return CODES[code] ?? EXIT.failure
}

/** What to do about it, where the message does not say so itself. */
export const ADVICE: Partial<Record<DfsErrorCode, string>> = {
  STORE_LOCKED: 'wait for it to finish, or run dfs stop',
  MOUNTPOINT_BUSY: 'close the programs that are using it (in a shell, cd out of it), or use --lazy',
  PASSPHRASE_WRONG: 'try again, or enter the key of the drive in its place if you have forgotten it',
  PASSPHRASE_NEEDED: 'use --passphrase-file FILE or set DFS_PASSPHRASE_FILE',
  STORE_DAMAGED: 'run dfs repair, or get the files from another device or a backup',
  STORE_STOPPED: 'check daemon.log in the store, then mount the drive again',
  ENOSPC: 'free some space',
  EROFS: 'either this device has a read-only key or too few voters are connected, so check dfs status',
  DAEMON_UNREACHABLE: 'run dfs doctor, or end a frozen daemon with dfs stop',
}
