/**
 * Where a device sends its alerts. The settings are a file in the store, and no API call changes them, because they name a
 * program to run. They need no passphrase, so that a daemon that cannot start can still be reported.
 *
 * A store may come from somebody else: in an archive, in a repository, or on a disk. Its command therefore counts only in
 * the very file into which `changeSettings` has written it, on this machine and for this user.
 */
import { createHash } from 'node:crypto'
import { closeSync, constants, fstatSync, fsyncSync, readFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { readNote } from '../util/note-file.js'
import { orElse } from '../util/processes.js'
import { openSync, ownerForRoot, renameSync } from '../util/store-fs.js'
import type { Channel } from './alert.js'

export const SETTINGS_FILE = 'alerts.json'
export const FOREIGN_COMMAND =
  'the alert command is off, because it was set in another copy of this store, or by an earlier version; ' +
  'set it again with `dfs alerts command PROGRAM`, or remove it with `dfs alerts command off`'

export interface AlertSettings {
  /** Absent until the user has decided. */
  desktop?: boolean
  /** The program and its arguments. */
  command?: string[] | undefined
}

export interface StoredSettings extends AlertSettings {
  /** A command that does not count. It must never be run. */
  foreignCommand?: string[]
}

export function readSettings(store: string): StoredSettings {
  return orElse({}, () => {
    const fd = openSync(join(store, SETTINGS_FILE), constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK)
    try {
      const { desktop, command, setIn } = JSON.parse(readFileSync(fd, 'utf8')) as AlertSettings & { setIn?: string }
      const settings = desktop === undefined ? {} : { desktop }
      if (!Array.isArray(command) || command.length === 0) return settings
      const isOwn = fstatSync(fd).uid === (ownerForRoot(store)?.uid ?? process.geteuid?.()) && setIn === identityOf(fd)
      return { ...settings, [isOwn ? 'command' : 'foreignCommand']: command.map(String) }
    } finally {
      closeSync(fd)
    }
  })
}

export function changeSettings(store: string, change: AlertSettings): void {
  const { foreignCommand, ...settings } = { ...readSettings(store), ...change }
  const path = join(store, SETTINGS_FILE)
  const fd = openSync(`${path}.new`, 'w', 0o600)
  try {
    const command = 'command' in settings ? { setIn: identityOf(fd) } : { command: foreignCommand }
    const bytes = Buffer.from(JSON.stringify({ ...settings, ...command }))
    for (let done = 0; done < bytes.length;) done += writeSync(fd, bytes, done)
    fsyncSync(fd)
  } finally {
    closeSync(fd)
  }
  renameSync(`${path}.new`, path)
}

export function channelsOf({ desktop, command }: AlertSettings): Channel[] {
  return [...(desktop ? ['desktop' as const] : []), ...(command?.length ? ['command' as const] : [])]
}

/** No program can choose the inode number and birth time of a file. The machine's id covers a prepared disk. */
function identityOf(fd: number): string {
  const { ino, birthtimeNs } = fstatSync(fd, { bigint: true })
  const identity = `dfs alert command ${readNote('/etc/machine-id').trim()} ${ino} ${birthtimeNs}`
  return createHash('sha256').update(identity).digest('hex')
}
