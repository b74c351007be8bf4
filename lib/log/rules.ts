/** The marks `merge-3` and `merge-4` of an op, and what their rules need to know (docs/internals/formats.md, op 18). */
import { fail } from '../errors.js'
import { MAX_NAME_BYTES } from '../limits.js'
import type { Reader, Writer } from '../util/codec.js'

/** Present if the op is merged by the rules `merge-3`, with a horizon. */
export interface Rules {
  /**
   * The op restores a file that this op has removed. No earlier entry of its device has acknowledged that removal, so
   * every device still has the file.
   */
  revives?: number
  /** The rules `merge-4` apply too. The fields below require this mark. */
  isMerge4?: boolean
  /** For a write to a file with hard links: the name that programs on its device had used last. */
  writtenName?: { parent: number; name: Buffer }
  /** For the move of a directory: the numbers of those that were united with it on its device. */
  aliases?: readonly number[]
  /** For the removal of a conflict copy: dfs removes it only because its original has all its lines. */
  isJoined?: boolean
  /** For a rename: the file has further names on its device. */
  movesLink?: boolean
}

export const MAX_ALIASES = 4096

const REVIVES = 1
/** The only flag of a change of permissions. */
export const FORMER_MODE = 2
const MERGE_4 = 4
const WRITTEN_NAME = 8
const ALIASES = 16
const JOINED = 32
const MOVES_LINK = 64
const KNOWN = REVIVES | MERGE_4 | WRITTEN_NAME | ALIASES | JOINED | MOVES_LINK

/** `putId` writes the number of an inode or an op. */
export function encodeRules(w: Writer, rules: Rules, putId: (id: number) => void): void {
  const { revives, isMerge4, writtenName, aliases, isJoined, movesLink } = rules
  const fields =
    (writtenName ? WRITTEN_NAME : 0) | (aliases ? ALIASES : 0) | (isJoined ? JOINED : 0) | (movesLink ? MOVES_LINK : 0)
  w.uint((revives ? REVIVES : 0) | (isMerge4 ? MERGE_4 : 0) | fields)
  if (revives) putId(revives)
  if (writtenName) {
    putId(writtenName.parent)
    w.bytes(writtenName.name)
  }
  if (aliases) {
    w.uint(aliases.length)
    for (const ino of aliases) putId(ino)
  }
}

/** Reads the fields after `flags`. Throws EIO for anything that `encodeRules` does not write. */
export function decodeRules(flags: number, r: Reader, getId: () => number): Rules {
  if (flags > KNOWN || flags & ~KNOWN || (flags > MERGE_4 && !(flags & MERGE_4))) throw unknown()
  const rules: Rules = {}
  if (flags & REVIVES && !(rules.revives = getId())) throw unknown()
  if (flags & MERGE_4) rules.isMerge4 = true
  if (flags & WRITTEN_NAME) rules.writtenName = { parent: getId(), name: r.bytes(MAX_NAME_BYTES) }
  if (flags & ALIASES) rules.aliases = Array.from({ length: r.count(MAX_ALIASES) }, getId)
  if (flags & JOINED) rules.isJoined = true
  if (flags & MOVES_LINK) rules.movesLink = true
  return rules
}

function unknown(): Error {
  return fail('EIO', 'log entry: unknown merge rules')
}
