/** The marks `merge-3` and `merge-4` of an op, and what their rules need to know (docs/internals/formats.md, op 18). */
import { fail } from '../errors.js'
import { MAX_NAME_BYTES, MAX_XATTR_VALUE_BYTES } from '../limits.js'
import type { Reader, Writer } from '../util/codec.js'
import { MAX_U32 } from './fields.js'

/** `mode` has the nine permission bits. `acl` is the digest of the ACL, or 0. */
export interface SeenPermissions {
  mode: number
  uid: number
  gid: number
  acl: number
}

/** The file `successor` has taken the place of the file `ino`, which had the permissions `seen`. */
export interface Predecessor {
  ino: number
  successor: number
  isSave: boolean
  seen: SeenPermissions
}

/** A folder for which several numbers stand, and its permissions. */
export interface Union {
  numbers: readonly number[]
  mode: number
  uid: number
  gid: number
  acl?: Buffer | undefined
}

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
  /** For an op that gives a new file the name of another, or that sets the new file's permissions just afterwards. */
  predecessor?: Predecessor
  /** For a change of permissions: the conflict copies of the file on its device. */
  copies?: readonly number[]
  /** The united folders above the file or folder that kept somebody out on its device. */
  unions?: readonly Union[]
}

export const MAX_ALIASES = 4096
export const MAX_COPIES = 256
export const MAX_UNIONS = 64

const REVIVES = 1
/** Marks a change of permissions. */
export const FORMER_MODE = 2
const MERGE_4 = 4
const WRITTEN_NAME = 8
const ALIASES = 16
const JOINED = 32
const MOVES_LINK = 64
const PREDECESSOR = 128
const COPIES = 256
const UNIONS = 512
const KNOWN = REVIVES | MERGE_4 | WRITTEN_NAME | ALIASES | JOINED | MOVES_LINK | PREDECESSOR | COPIES | UNIONS

/** `putId` writes the number of an inode or an op. `otherFlags` are those whose fields the caller writes afterwards. */
export function encodeRules(w: Writer, rules: Rules, putId: (id: number) => void, otherFlags = 0): void {
  const { revives, isMerge4, writtenName, aliases, isJoined, movesLink, predecessor, copies, unions } = rules
  const fields =
    (writtenName ? WRITTEN_NAME : 0) | (aliases ? ALIASES : 0) | (isJoined ? JOINED : 0) | (movesLink ? MOVES_LINK : 0)
  const forPermissions = (predecessor ? PREDECESSOR : 0) | (copies ? COPIES : 0) | (unions ? UNIONS : 0)
  w.uint((revives ? REVIVES : 0) | (isMerge4 ? MERGE_4 : 0) | fields | forPermissions | otherFlags)
  if (revives) putId(revives)
  if (writtenName) {
    putId(writtenName.parent)
    w.bytes(writtenName.name)
  }
  if (aliases) putList(w, aliases, putId)
  if (predecessor) {
    const { ino, successor, isSave, seen } = predecessor
    for (const id of [ino, successor]) putId(id)
    for (const n of [Number(isSave), seen.mode, seen.uid, seen.gid, seen.acl]) w.uint(n)
  }
  if (copies) putList(w, copies, putId)
  if (unions) w.uint(unions.length)
  for (const { numbers, mode, uid, gid, acl } of unions ?? []) {
    putList(w, numbers, putId)
    for (const n of [mode, uid, gid]) w.uint(n)
    w.bytes(acl ?? Buffer.alloc(0))
  }
}

function putList(w: Writer, ids: readonly number[], putId: (id: number) => void): void {
  w.uint(ids.length)
  for (const id of ids) putId(id)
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
  if (flags & PREDECESSOR) {
    const [ino, successor, isSave] = [getId(), getId(), upTo(r, 1) === 1]
    const seen = { mode: upTo(r, 0o777), uid: upTo(r, MAX_U32), gid: upTo(r, MAX_U32), acl: upTo(r, MAX_U32) }
    rules.predecessor = { ino, successor, isSave, seen }
  }
  if (flags & COPIES) rules.copies = Array.from({ length: r.count(MAX_COPIES) }, getId)
  if (flags & UNIONS) rules.unions = Array.from({ length: r.count(MAX_UNIONS) }, () => decodeUnion(r, getId))
  return rules
}

function decodeUnion(r: Reader, getId: () => number): Union {
  const numbers = Array.from({ length: r.count(MAX_ALIASES) }, getId)
  const [mode, uid, gid] = [upTo(r, 0o177777), upTo(r, MAX_U32), upTo(r, MAX_U32)]
  const acl = r.bytes(MAX_XATTR_VALUE_BYTES)
  return { numbers, mode, uid, gid, acl: acl.length > 0 ? acl : undefined }
}

function upTo(r: Reader, max: number): number {
  const n = r.uint()
  if (n > max) throw unknown()
  return n
}

function unknown(): Error {
  return fail('EIO', 'log entry: unknown merge rules')
}
