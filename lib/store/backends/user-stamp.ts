/**
 * A random value that only this user on this machine knows. Saved settings that name a program carry it, so that a store from
 * somebody else cannot make dfs run that program.
 */
import { randomUUID } from 'node:crypto'
import { homedir } from 'node:os'
import { dirname, join } from 'node:path'
import { readNote } from '../../util/note-file.js'
import { mkdirSync, writeFileSync } from '../../util/store-fs.js'

const pathOf = (): string => join(process.env.XDG_STATE_HOME || join(homedir(), '.local/state'), 'dfs/stamp')

/** Creates the stamp if there is none. Throws the errors of node:fs. */
export function userStamp(): string {
  const path = pathOf()
  if (readNote(path) === '') {
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 })
    writeFileSync(path, randomUUID(), { mode: 0o600, flush: true })
  }
  return readNote(path)
}

export function isUserStamp(stamp: string | undefined): boolean {
  return Boolean(stamp) && stamp === readNote(pathOf())
}
