/** Rules for files from people who may add files, but must neither read nor change anything that exists. */
import { randomBytes } from 'node:crypto'
import type { DriveApi } from '../api.js'
import { DfsError, isDfsError } from '../errors.js'
import { join } from '../transfer/host.js'
import { nameOf, numbered, parentOf } from './address.js'
import { lstatIfAny } from './locate.js'
import type { NewFile, Placed } from './new-file.js'

/** Leaves room for a suffix. Otherwise, a name that is too long with one would reveal that it is taken. */
const MAX_NAME_BYTES = 230
/** After this many numbered variants of a name, the suffix is random. */
const NUMBERED_TRIES = 20
/** HEAD can turn its folder into a git directory, and SQLite applies a journal to the database beside it. */
const ACTS_ON_OTHERS = /^HEAD$|-(wal|shm|journal)$/

/** An error whose message reveals nothing about the drive, so that a visitor may read it. */
export class VisitorError extends DfsError {}

/** Throws EINVAL. Hidden files are refused, because programs run or trust many of them without asking. */
export function checkOrdinaryName(name: Buffer): void {
  if (name.length === 0 || name.length > MAX_NAME_BYTES || /^\.|[/\p{Cc}]/u.test(name.toString()))
    throw new VisitorError(
      'EINVAL',
      `a file name must have 1 to ${MAX_NAME_BYTES} bytes, no slash or control character, and no dot at its start`,
    )
}

/** Throws EACCES if the folder is in a git directory (gitrepository-layout(5)), where a new file can be a hook or a ref. */
export async function refuseGitDirectory(drive: Pick<DriveApi, 'lstat'>, folder: Buffer): Promise<void> {
  for (let at = folder; ; at = parentOf(at)) {
    const has = async (name: string): Promise<boolean> =>
      (await lstatIfAny(drive, join(at, Buffer.from(name)))) !== undefined
    if (nameOf(at).toString() === '.git' || ((await has('HEAD')) && ((await has('refs')) || (await has('commondir')))))
      throw new VisitorError('EACCES', 'a folder in a git directory cannot accept uploads from visitors')
    // A work tree holds the user's own files, even if it lies inside a bare repository.
    if (at.length === 1 || (await has('.git'))) return
  }
}

/** Gives the file its name or a numbered variant. The possible errors do not depend on which names are taken. */
export async function placeAsStranger(whole: DriveApi, file: NewFile): Promise<Placed> {
  await refuseGitDirectory(whole, parentOf(file.path))
  const isActive = ACTS_ON_OTHERS.test(nameOf(file.path).toString())
  const wanted = isActive ? Buffer.concat([file.path, Buffer.from('.upload')]) : file.path
  for (let n = 0; ; n++) {
    const path = n === 0 ? wanted : numbered(wanted, n <= NUMBERED_TRIES ? n : randomBytes(6).toString('hex'))
    try {
      return await file.place('create', undefined, { at: path })
    } catch (error) {
      if (!isDfsError(error, 'EEXIST')) throw error
    }
  }
}
