/**
 * The basis of an op: what its device saw and intended, beyond what the op itself says. Devices add it once the drive is
 * shared. An op with a basis is merged by the rules `saves`, and an op without one by the earlier
 * rules, so every device reaches the same tree from the same entries (docs/internals/formats.md, "Basis").
 */
import { fail } from '../errors.js'
import { MAX_CHUNK_BYTES, MAX_FILE_BYTES } from '../limits.js'
import type { Reader, Writer } from '../util/codec.js'

export const DIGEST_BYTES = 16
/** Each takes about 75 bytes of a log entry, which holds 4 MiB. */
export const MAX_TAIL_EXTENTS = 8192
export const MAX_KEPT = 64

export interface TailExtent {
  off: number
  len: number
  coff: number
  chunk: { id: Buffer; h: Buffer; len: number }
}

/** The content that a write changes, or that a removal takes away. */
export interface SeenFile {
  /** The version before the appends that were not final yet. */
  root: number
  size: number
  /** Present if lines were ever appended to the file. Appends merge, so the version does not identify the content. */
  appended?: {
    /** The offset of the first append that was not final yet, or `size` if there was none. */
    from: number
    /** A digest of the end of the file (lib/tree/seen-file.ts). */
    digest: Buffer
    /** The extents from offset `from` on, to the extent that a write keeps them. */
    tail: TailExtent[]
  }
}

export interface Kept {
  ino: number
  version: number
}

export interface Basis {
  file?: SeenFile
  /** The write is an append of something other than lines of text: it conflicts with concurrent appends. */
  isRaw?: true
  /**
   * The op puts a file under a name that `ino` had, and `ino` lives on under another name. `since` is the op that
   * took the name from `ino`, or 0 if this op does. On an unlink, `since` is the exchange that replaced `ino`.
   */
  replaces?: { ino: number; since: number }
  /** The op resolves a conflict: it removes, renames or overwrites one side, and relies on these files to stay. */
  keeps?: Kept[]
  /** The op gives a file the name of a conflict copy, as a resync does, and the file is listed as one. */
  isCopy?: true
  /** The op removes or replaces one of several names of a file, and so does not mean to remove the content. */
  isLinked?: true
  /** The op is merged by the rules `merge-2` (docs/internals/merging.md, "Stored ops"). */
  isRevised?: true
}

const FILE = 1
const APPENDED = 2
const RAW = 4
const REPLACES = 8
const KEEPS = 16
const COPY = 32
const LINKED = 64
const REVISED = 128

/** `putId` writes the number of an inode or an op. */
export function encodeBasis(w: Writer, basis: Basis, putId: (id: number) => void): void {
  const { file, isRaw, replaces, keeps, isCopy, isLinked, isRevised } = basis
  w.byte(
    (file ? FILE : 0) |
      (file?.appended ? APPENDED : 0) |
      (isRaw ? RAW : 0) |
      (replaces ? REPLACES : 0) |
      (keeps ? KEEPS : 0) |
      (isCopy ? COPY : 0) |
      (isLinked ? LINKED : 0) |
      (isRevised ? REVISED : 0),
  )
  if (file) {
    putId(file.root)
    w.uint(file.size)
  }
  if (file?.appended) {
    const { from, digest, tail } = file.appended
    w.uint(from)
    w.fixed(digest)
    w.uint(tail.length)
    for (const { off, len, coff, chunk } of tail) {
      for (const n of [off, len, coff, chunk.len]) w.uint(n)
      w.fixed(chunk.id)
      w.fixed(chunk.h)
    }
  }
  if (replaces) for (const id of [replaces.ino, replaces.since]) putId(id)
  if (keeps) w.uint(keeps.length)
  for (const { ino, version } of keeps ?? []) for (const id of [ino, version]) putId(id)
}

/** Throws EIO for anything that `encodeBasis` does not write. */
export function decodeBasis(r: Reader, getId: () => number): Basis {
  const flags = r.byte()
  if ((flags & (FILE | APPENDED)) === APPENDED) throw malformed()
  const basis: Basis = {}
  if (flags & FILE) {
    const file: SeenFile = (basis.file = { root: getId(), size: r.uint() })
    if (file.size > MAX_FILE_BYTES) throw malformed()
    if (flags & APPENDED) file.appended = decodeAppended(r, file.size)
  }
  if (flags & RAW) basis.isRaw = true
  if (flags & REPLACES) basis.replaces = { ino: getId(), since: getId() }
  if (flags & KEEPS) {
    basis.keeps = Array.from({ length: r.count(MAX_KEPT) }, () => ({ ino: getId(), version: getId() }))
  }
  if (flags & COPY) basis.isCopy = true
  if (flags & LINKED) basis.isLinked = true
  if (flags & REVISED) basis.isRevised = true
  return basis
}

function decodeAppended(r: Reader, size: number): NonNullable<SeenFile['appended']> {
  const from = r.uint()
  const digest = r.fixed(DIGEST_BYTES)
  const tail: TailExtent[] = []
  let end = from
  for (let n = r.count(MAX_TAIL_EXTENTS); n > 0; n--) {
    const [off, len, coff, chunkLen] = [r.uint(), r.uint(), r.uint(), r.uint()]
    if (off < end || len === 0 || coff + len > chunkLen || chunkLen > MAX_CHUNK_BYTES) throw malformed()
    tail.push({ off, len, coff, chunk: { id: r.fixed(32), h: r.fixed(32), len: chunkLen } })
    end = off + len
  }
  if (end > size) throw malformed()
  return { from, digest, tail }
}

function malformed(): Error {
  return fail('EIO', 'log entry: the basis of an op is malformed')
}
