/**
 * What the writing device knew about an op, and nobody could deduce from it later (docs/internals/formats.md, "Facts").
 * Every kind of drive records facts. The merge rules do not read them, so they never change the result of an op.
 */
import type { Time } from '../clock.js'
import { fail } from '../errors.js'
import type { Reader, Writer } from '../util/codec.js'

/** The new file `ino` has taken the name of `predecessor` at once (lib/tree/save-recorder.ts). */
export interface Succession {
  ino: number
  predecessor: number
  /** Its program had opened the predecessor, so both are versions of one document. Otherwise that is unknown. */
  isSave: boolean
}

/** Why dfs has made a change by itself. The log stores the position in this list, so only append to it. */
export const REASONS = [
  // Work that dfs carries for somebody
  'resync',
  'recovery',
  'restore',
  'snapshot',
  'folder-version',
  // Tidying up after a merge
  'moved-save',
  'trash-return',
  'refill',
  'former-path',
  'former-name',
  'privacy',
  'giving-way',
  'namesake-folder',
  'trash-info',
  'git',
  'minor-copy',
  'equal-copy',
  'superseded-copy',
  'joined-log',
  'journal',
  'hidden-edit',
  'stray-file',
  'overwritten',
] as const

export type Reason = (typeof REASONS)[number]

const CARRIED: ReadonlySet<Reason> = new Set(['resync', 'recovery', 'restore', 'snapshot', 'folder-version'])

/** A file or folder, and the version of its content. */
export interface Source {
  ino: number
  version: number
}

/**
 * A journal, and the database that lies beside it after the op (lib/tree/pair-notes.ts). For the file that the op writes to, the
 * version is that before the op.
 */
export interface Pair {
  journal: Source
  database: Source
  /** The op takes the two apart instead: it moves either of them, or removes the database. */
  parting?: 'moved' | 'removed' | undefined
}

const PARTINGS = [undefined, 'moved', 'removed'] as const

export const MAX_PAIRS = 64

export interface Facts {
  succession?: Succession
  reason?: Reason
  /** With a reason: the op creates a copy of this file or folder. */
  source?: Source
  /** No program on the device was still writing to the file: the op completes a version. See also `CloseOp`. */
  isClosed?: boolean
  /** The write replaces all contents, which its program had not opened. They had this modification time. */
  overwritten?: Time
  /** Only on a drive whose changes are merged. */
  pairs?: Pair[] | undefined
}

/** The facts of most writes. */
export const CLOSED: Facts = Object.freeze({ isClosed: true })

/** An op that may have facts. */
export interface Factual {
  facts?: Facts | undefined
}

/** Whether dfs has made the op to tidy up. Such an op is nobody's work, and gives way to a person's. */
export function isTidying({ facts }: Factual): boolean {
  return facts?.reason !== undefined && !CARRIED.has(facts.reason)
}

const SUCCESSION = 1
const SAVE = 2
const REASON = 4
const SOURCE = 8
const IS_CLOSED = 16
const PAIRS = 32
const OVERWRITTEN = 64
const KNOWN = SUCCESSION | SAVE | REASON | SOURCE | IS_CLOSED | PAIRS | OVERWRITTEN

/** `putId` writes the number of an inode or an op. */
export function encodeFacts(w: Writer, facts: Facts, putId: (id: number) => void): void {
  const { succession, reason, source, isClosed, pairs, overwritten } = facts
  w.uint(
    (succession ? SUCCESSION : 0) |
      (succession?.isSave ? SAVE : 0) |
      (reason ? REASON : 0) |
      (source ? SOURCE : 0) |
      (isClosed ? IS_CLOSED : 0) |
      (pairs ? PAIRS : 0) |
      (overwritten ? OVERWRITTEN : 0),
  )
  if (succession) for (const id of [succession.ino, succession.predecessor]) putId(id)
  if (reason) w.uint(REASONS.indexOf(reason))
  if (source) for (const id of [source.ino, source.version]) putId(id)
  if (pairs) w.uint(pairs.length)
  for (const { journal, database, parting } of pairs ?? []) {
    w.uint(PARTINGS.indexOf(parting))
    for (const id of [journal.ino, journal.version, database.ino, database.version]) putId(id)
  }
  if (overwritten) w.int(overwritten.sec)
  if (overwritten) w.uint(overwritten.nsec)
}

/** Throws EIO for anything that `encodeFacts` does not write. */
export function decodeFacts(r: Reader, getId: () => number): Facts {
  const flags = r.uint()
  if (flags > KNOWN || (flags & (SUCCESSION | SAVE)) === SAVE) throw malformed()
  const facts: Facts = {}
  if (flags & SUCCESSION) facts.succession = { ino: getId(), predecessor: getId(), isSave: (flags & SAVE) !== 0 }
  if (flags & REASON && !(facts.reason = REASONS[r.uint()])) throw malformed()
  if (flags & SOURCE) facts.source = { ino: getId(), version: getId() }
  if (flags & IS_CLOSED) facts.isClosed = true
  if (flags & PAIRS) facts.pairs = decodePairs(r, getId)
  if (flags & OVERWRITTEN) facts.overwritten = { sec: r.int(), nsec: r.uint() }
  return facts
}

function decodePairs(r: Reader, getId: () => number): Pair[] {
  const count = r.uint()
  if (count === 0 || count > MAX_PAIRS) throw malformed()
  return Array.from({ length: count }, () => {
    const kind = r.uint()
    if (kind >= PARTINGS.length) throw malformed()
    const [journal, database] = [0, 1].map(() => ({ ino: getId(), version: getId() }))
    return kind === 0 ? { journal, database } : { journal, database, parting: PARTINGS[kind] }
  })
}

/** The same facts after the inodes of this device have got other numbers. */
export function renumberFacts(facts: Facts, renumbered: (ino: number) => number): Facts {
  const { succession, source } = facts
  return {
    ...facts,
    ...(succession && {
      succession: { ...succession, ino: renumbered(succession.ino), predecessor: renumbered(succession.predecessor) },
    }),
    ...(source && { source: { ...source, ino: renumbered(source.ino) } }),
  }
}

function malformed(): Error {
  return fail('EIO', 'log entry: the facts of an op are malformed')
}
