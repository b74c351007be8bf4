/**
 * Recognizes a save that gives a document a new inode. A program renames a new file over the old one, exchanges the two,
 * or first frees the name by removing the old file or moving it to a backup name. The history has only the single steps,
 * so the decision rests on their times and names.
 */
import { INO_HIGH } from '../tree/inode.js'
import { isTemporaryName } from './temporary-files.js'

/** The steps of a save follow each other within this time. */
export const SAVE_GAP_MS = 10_000
/** Writing the new file may take this long. */
const WRITING_MS = 600_000
const SCRATCH = /[._](tmp|temp|bak|old|orig|new|part)$|^\.tmp|^sed[0-9A-Za-z]{6}$/i

export interface Act {
  op: number
  tMs: number
}

export function isSameDevice(a: Pick<Act, 'op'>, b: Pick<Act, 'op'>): boolean {
  return Math.floor(a.op / INO_HIGH) === Math.floor(b.op / INO_HIGH)
}

/** Whether two steps are close enough to be part of one save. */
export function areTogether(a: Act, b: Act): boolean {
  return isSameDevice(a, b) && Math.abs(a.tMs - b.tMs) <= SAVE_GAP_MS
}

/** Whether a file may have been created only to be renamed by `rename`. */
export function isWrittenFor(birth: Act, rename: Act): boolean {
  return isSameDevice(birth, rename) && rename.tMs - birth.tMs <= WRITING_MS
}

/** Whether programs use such a name while they save. It may be an ordinary file's name too. */
export function isScratchName(name: Buffer): boolean {
  return SCRATCH.test(name.toString('latin1')) || isTemporaryName(name)
}

/** Whether a file that was renamed from `name` to `newName` has become a backup. */
export function isBackupName(name: Buffer, newName: Buffer): boolean {
  return isScratchName(newName) || /^[._-](original|\d{1,3}|~\d+~)$/.test(suffixAfter(name, newName))
}

function suffixAfter(name: Buffer, newName: Buffer): string {
  return newName.subarray(0, name.length).equals(name) ? newName.toString('latin1', name.length) : ''
}
