/** Parsers for the files of a git directory. Texts and names are in Latin-1, and object ids are in hex. */
import { MAX_NAME_BYTES } from '../limits.js'

const ID = '([0-9a-f]{40}|[0-9a-f]{64})'
const LOOSE_REF = new RegExp(`^${ID}\\s*$`)
const PACKED_REF = new RegExp(`^${ID} (refs/.+)$`)
const REFLOG_LINE = new RegExp(`^${ID} ${ID} [^>]*> (\\d+)`)

/** The commit or tag in a ref's own file. Undefined for a symbolic ref. */
export function tipIn(text: string): string | undefined {
  return LOOSE_REF.exec(text)?.[1]
}

/** The tips in `packed-refs`, by ref. Undefined if the file is malformed. */
export function packedRefsIn(text: string): Map<string, string> | undefined {
  const tips = new Map<string, string>()
  for (const line of text.split('\n')) {
    if (line === '' || line[0] === '#' || line[0] === '^') continue
    const [, tip, ref] = PACKED_REF.exec(line) ?? []
    if (!ref?.split('/').every((name) => /^[^.\0][^\0]*$/.test(name) && name.length <= MAX_NAME_BYTES)) return undefined
    tips.set(ref, tip)
  }
  return tips
}

/** A ref has moved from one tip to another. */
export interface Move {
  readonly from: string
  readonly to: string
  readonly atSec: number
}

/** Lines that several versions of a reflog have in common count once. */
export function movesIn(...reflogs: string[]): Move[] {
  return [...new Set(reflogs.flatMap((text) => text.split('\n')))].flatMap((line) => {
    const [, from, to, atSec] = REFLOG_LINE.exec(line) ?? []
    return from === to ? [] : [{ from, to, atSec: Number(atSec) }]
  })
}

/** Whether git has moved the ref away from `tip` on each device that had it, by a commit, a rebase or a reset. */
export function hasLeft(moves: readonly Move[], tip: string): boolean {
  const [departures, arrivals] = [moves.filter(({ from }) => from === tip), moves.filter(({ to }) => to === tip)]
  const lastSec = (some: Move[]): number => some.reduce((latest, { atSec }) => Math.max(latest, atSec), 0)
  return departures.length >= Math.max(1, arrivals.length) && lastSec(departures) >= lastSec(arrivals)
}

const INDEX_HEADER_BYTES = 12
const STAT_BYTES = 40
const IS_EXTENDED = 0x4000
const SKIPS_WORK_TREE = 0x4000
const MAX_PATH_BYTES = 4096

/**
 * The paths in an index of version 2 to 4 (gitformat-index(5)), except those that a sparse checkout leaves out.
 * It stops at the first malformed entry.
 */
export function* pathsInIndex(index: Buffer, idBytes: 20 | 32): Generator<string> {
  if (index.length < INDEX_HEADER_BYTES || index.toString('latin1', 0, 4) !== 'DIRC') return
  const isCompressed = index.readUInt32BE(4) === 4
  let path = ''
  for (let left = index.readUInt32BE(8), start = INDEX_HEADER_BYTES; left > 0; left--) {
    let at = start + STAT_BYTES + idBytes
    if (at + 4 > index.length) return
    const isExtended = (index.readUInt16BE(at) & IS_EXTENDED) !== 0
    const isSkipped = isExtended && (index.readUInt16BE(at + 2) & SKIPS_WORK_TREE) !== 0
    at += isExtended ? 4 : 2
    let dropped = path.length
    if (isCompressed) {
      for (dropped = index[at] & 0x7f; index[at++] & 0x80;) dropped = (dropped + 1) * 128 + (index[at] & 0x7f)
    }
    const end = index.indexOf(0, at)
    if (end < 0 || dropped > path.length || path.length - dropped + end - at > MAX_PATH_BYTES) return
    path = path.slice(0, path.length - dropped) + index.toString('latin1', at, end)
    start = isCompressed ? end + 1 : start + 8 * Math.ceil((end + 1 - start) / 8)
    if (!isSkipped) yield path
  }
}
