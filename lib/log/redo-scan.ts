/**
 * Finds the records of a crashed session in the redo file, and tells damage from the end.
 *
 * Each record is durable before the next one is written, and has the next number. So a missing number below that of an
 * intact record is damage. A bad record with a higher number was either torn or damaged later, and counts as damage too.
 */
import { closeSync, existsSync, readFileSync, readSync } from 'node:fs'
import { fail } from '../errors.js'
import { MAX_REDO_RECORD_BYTES, REDO_HALF_BYTES } from '../limits.js'
import { flipUntil, MAX_CORRECTED_BYTES } from '../util/flip-until.js'
import { openSync } from '../util/store-fs.js'
import { BLOCK, HEADER_BYTES, headerOf, readRecord, sessionOf, type RedoOwner, type RedoRecord } from './redo.js'

/** Records that were sealed for an earlier incarnation fail too, and there may be hundreds. They have low numbers. */
const MAX_CORRECTIONS = 2

export interface RedoScan {
  /** The intact and the corrected records, in their order. */
  records: RedoRecord[]
  /** The highest number of a record that is known to be damaged, or 0. */
  lastDamaged: number
  /** The same, among the records up to `committed`. */
  lastDamagedBefore: number
}

/** `committed` is the number of the last record before the index's latest commit. Throws STORE_NEWER. */
export function scanRedo(path: string, session: Buffer, owner: RedoOwner, committed: number): RedoScan {
  const file = existsSync(path) ? readFileSync(path) : Buffer.alloc(0)
  const read = (at: number): RedoRecord | undefined => readRecord(file.subarray(at), session, owner)
  const header = (at: number): ReturnType<typeof headerOf> => headerOf(file.subarray(at), session)
  const found = new Map<number, RedoRecord | undefined>()
  for (let at = 0; at + HEADER_BYTES <= file.length; at += BLOCK) if (header(at).isOfSession) found.set(at, read(at))

  const areAllNewer = [...found.keys()].every((at) => header(at).isNewer)
  const badPlaces = (): number[] => [...found].flatMap(([at, record]) => (record ? [] : [at]))
  const newest = badPlaces().sort((a, b) => header(b).number - header(a).number)
  for (const at of newest.slice(0, MAX_CORRECTIONS)) {
    const { length } = header(at)
    const searched = file.subarray(at, at + (length <= MAX_CORRECTED_BYTES ? length : HEADER_BYTES))
    if (flipUntil(searched, () => read(at) !== undefined)) found.set(at, read(at))
  }
  const bad = badPlaces().map(header)
  if (areAllNewer && bad.length > 0)
    throw fail('STORE_NEWER', 'the store was last used by a newer version of dfs; upgrade dfs')

  const intact = [...found].flatMap(([at, record]) => (record ? [{ at, record }] : []))
  // A half is filled with consecutive numbers, and what remains of earlier rounds behind them has lower ones.
  const skipped = intact.filter(
    ({ at, record }, i) =>
      i > 0 && halfOf(intact[i - 1].at) === halfOf(at) && record.number > intact[i - 1].record.number + 1,
  )
  const damaged = [...bad.map(({ number }) => number), ...skipped.map(({ record }) => record.number - 1)]
  return {
    records: intact.map(({ record }) => record).sort((a, b) => a.number - b.number || a.firstOp - b.firstOp),
    lastDamaged: Math.max(0, ...damaged),
    lastDamagedBefore: Math.max(0, ...damaged.filter((number) => number <= committed)),
  }
}

/**
 * Whether the file begins with a record of another session than `session` that is later than op `nextOp` of the index.
 * A session writes records only once the index names it durably, so the index has lost commits.
 */
export function isAheadOfIndex(path: string, session: Buffer | undefined, owner: RedoOwner, nextOp: number): boolean {
  const bytes = Buffer.alloc(MAX_REDO_RECORD_BYTES)
  const fd = openSync(path, 'r')
  try {
    readSync(fd, bytes, 0, bytes.length, 0)
  } finally {
    closeSync(fd)
  }
  const record = session?.equals(sessionOf(bytes)) ? undefined : readRecord(bytes, sessionOf(bytes), owner)
  return record !== undefined && record.firstOp + record.ops.length > nextOp
}

function halfOf(at: number): number {
  return Math.floor(at / REDO_HALF_BYTES)
}
