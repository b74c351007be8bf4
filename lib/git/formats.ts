/**
 * Parsers for the files of a git directory. Texts and names are in Latin-1, and object ids are in hex. Any member can
 * write these files, so the work is linear in their size, and `pause` is called for each line or entry.
 */
import { createHash } from 'node:crypto'
import { MAX_NAME_BYTES } from '../limits.js'
import { MAX_PACKED_NAMES, MAX_REF_BYTES, MAX_REF_DEPTH, MAX_TRACKED_FOLDER_BYTES } from './limits.js'

/** As returned by `slicer`. */
export type Pause = () => Promise<void> | undefined

const ID = '([0-9a-f]{40}|[0-9a-f]{64})'
const LOOSE_REF = new RegExp(`^${ID}\\s*$`)
const PACKED_REF = new RegExp(`^${ID} (refs/.+)$`)
const REFLOG_LINE = new RegExp(`^${ID} ${ID} [^>]*> (\\d+)`)
/** From git-check-ref-format(1). Without spaces, a ref cannot be named like a conflict copy. */
const NOT_IN_REF = /[^!-~\x80-\xff]|\/[./]|\/$|\.lock(\/|$)/

/** The commit or tag in a ref's own file. Undefined for a symbolic ref. */
export function tipIn(text: string): string | undefined {
  return LOOSE_REF.exec(text)?.[1]
}

/** Calls `take` with each line that is not empty, until it returns false. Returns whether it has reached the end. */
export async function eachLine(text: string, pause: Pause, take: (line: string) => unknown): Promise<boolean> {
  for (const [line] of text.matchAll(/[^\n]+/g)) {
    if (take(line) === false) return false
    const paused = pause()
    if (paused) await paused
  }
  return true
}

export interface PackedRefs {
  /** By ref. */
  readonly tips: ReadonlyMap<string, string>
  /** The result of `foldersOf` for all refs. */
  readonly folders: ReadonlySet<string>
}

/** Undefined if the file is malformed or exceeds a limit. */
export async function packedRefsIn(text: string, pause: Pause): Promise<PackedRefs | undefined> {
  const [tips, folders] = [new Map<string, string>(), new Set<string>()]
  const isValid = await eachLine(text, pause, (line) => {
    if (line[0] === '#' || line[0] === '^') return true
    const [, tip, ref] = PACKED_REF.exec(line) ?? []
    if (!ref || !isRefName(ref)) return false
    tips.set(ref, tip)
    for (const folder of foldersOf(ref)) folders.add(folder)
    return tips.size + folders.size <= MAX_PACKED_NAMES
  })
  return isValid ? { tips, folders } : undefined
}

function isRefName(ref: string): boolean {
  if (ref.length > MAX_REF_BYTES || NOT_IN_REF.test(ref)) return false
  const names = ref.split('/')
  return names.length <= MAX_REF_DEPTH && names.every((name) => name.length <= MAX_NAME_BYTES)
}

/** For `refs/heads/a/b`: `refs`, `refs/heads` and `refs/heads/a`. */
export function foldersOf(ref: string): string[] {
  return [...ref.matchAll(/\//g)].map(({ index }) => ref.slice(0, index))
}

/** How often a ref has moved to or from a tip, and when it last did. */
interface Moves {
  readonly count: number
  readonly lastSec: number
}

const NO_MOVES: Moves = { count: 0, lastSec: 0 }

/** The moves of one ref, by tip. */
export class Reflog {
  readonly #arrivals = new Map<string, Moves>()
  readonly #departures = new Map<string, Moves>()
  /** The tip after the last move. */
  newest: string | undefined

  /** Lines that several versions of a reflog have in common count once. */
  static async of(texts: readonly string[], pause: Pause): Promise<Reflog> {
    const [log, seen] = [new Reflog(), new Set<string>()]
    for (const text of texts) {
      await eachLine(text, pause, (line) => {
        const [, from, to, atSec] = REFLOG_LINE.exec(line) ?? []
        // V8 gives very long strings of one length the same hash.
        const key = line.slice(0, MAX_REF_BYTES)
        if (from === to || seen.has(key)) return
        seen.add(key)
        addMove(log.#departures, from, Number(atSec))
        addMove(log.#arrivals, to, Number(atSec))
        log.newest = to
      })
    }
    return log
  }

  /** The tips that the ref has moved to. */
  get tips(): string[] {
    return [...this.#arrivals.keys()]
  }

  lists(tip: string): boolean {
    return this.#arrivals.has(tip)
  }

  /** Whether git has moved the ref away from `tip` on each device that had it, by a commit, a rebase or a reset. */
  hasLeft(tip: string): boolean {
    const [departures, arrivals] = [this.#departures.get(tip) ?? NO_MOVES, this.#arrivals.get(tip) ?? NO_MOVES]
    return departures.count >= Math.max(1, arrivals.count) && departures.lastSec >= arrivals.lastSec
  }
}

function addMove(moves: Map<string, Moves>, tip: string, atSec: number): void {
  const { count, lastSec } = moves.get(tip) ?? NO_MOVES
  moves.set(tip, { count: count + 1, lastSec: Math.max(lastSec, atSec) })
}

const INDEX_HEADER_BYTES = 12
const STAT_BYTES = 40
const MODE_AT = 24
const IS_EXTENDED = 0x4000
const SKIPS_WORK_TREE = 0x4000
const MAX_PATH_BYTES = 4096
/** The memory that a member of a Set takes beside its characters. */
const SET_ENTRY_BYTES = 64
const LEAVES_WORK_TREE = /(^|\/)\.{0,2}(\/|$)/

/**
 * The folders that contain a file of an index, parents first, except the files that a sparse checkout leaves out.
 * It stops at the first malformed entry, and at the limit.
 */
export async function foldersInIndex(index: Buffer, idBytes: 20 | 32, pause: Pause): Promise<Set<string>> {
  const folders = new Set<string>()
  let leftBytes = MAX_TRACKED_FOLDER_BYTES
  for (const { path, isSkipped } of entriesInIndex(index, idBytes)) {
    const added: string[] = []
    for (let end = isSkipped ? -1 : path.lastIndexOf('/'); end > 0; end = path.lastIndexOf('/', end - 1)) {
      const folder = path.slice(0, end)
      if (folders.has(folder)) break
      added.push(folder)
      // A slice keeps the whole path in memory.
      leftBytes -= path.length + SET_ENTRY_BYTES
    }
    if (leftBytes < 0 || (added.length > 0 && LEAVES_WORK_TREE.test(path))) break
    for (const folder of added.reverse()) folders.add(folder)
    const paused = pause()
    if (paused) await paused
  }
  return folders
}

/** Whether an index has a file at `path`, or below it. */
export async function isInIndex(index: Buffer, idBytes: 20 | 32, path: string, pause: Pause): Promise<boolean> {
  for (const entry of entriesInIndex(index, idBytes)) {
    if (entry.path === path || entry.path.startsWith(`${path}/`)) return true
    const paused = pause()
    if (paused) await paused
  }
  return false
}

/** The length of an object id, from the text of `config`. */
export function idBytesIn(config: string): 20 | 32 {
  return /objectformat = sha256/i.test(config) ? 32 : 20
}

/** A digest of what an index has staged, without the data that git only caches there. Undefined if it is malformed. */
export async function digestOfIndex(index: Buffer, idBytes: 20 | 32, pause: Pause): Promise<string | undefined> {
  if (index.length < INDEX_HEADER_BYTES || index.toString('latin1', 0, 4) !== 'DIRC') return undefined
  const hash = createHash('sha256')
  let [count, at] = [0, INDEX_HEADER_BYTES]
  for (const { path, start, pathStart, next } of entriesInIndex(index, idBytes)) {
    hash
      .update(index.subarray(start + MODE_AT, start + MODE_AT + 4))
      .update(index.subarray(start + STAT_BYTES, pathStart))
    hash.update(`${path}\0`, 'latin1')
    ;[count, at] = [count + 1, next]
    const paused = pause()
    if (paused) await paused
  }
  // The extensions whose names begin with a capital letter are optional.
  for (let next; at + 8 <= index.length - idBytes; at = next, await pause()) {
    next = at + 8 + index.readUInt32BE(at + 4)
    if (index[at] < 0x41 || index[at] > 0x5a) hash.update(index.subarray(at, next))
  }
  return count === index.readUInt32BE(8) && at === index.length - idBytes ? hash.digest('hex') : undefined
}

interface IndexEntry {
  path: string
  isSkipped: boolean
  /** Offsets in the index. */
  start: number
  pathStart: number
  next: number
}

/** The entries of an index of version 2 to 4 (gitformat-index(5)), up to the first malformed one. */
function* entriesInIndex(index: Buffer, idBytes: 20 | 32): Generator<IndexEntry> {
  if (index.length < INDEX_HEADER_BYTES || index.toString('latin1', 0, 4) !== 'DIRC') return
  const isCompressed = index.readUInt32BE(4) === 4
  let path = ''
  for (let left = index.readUInt32BE(8), start = INDEX_HEADER_BYTES; left > 0; left--) {
    let at = start + STAT_BYTES + idBytes
    if (at + 4 > index.length) return
    const isExtended = (index.readUInt16BE(at) & IS_EXTENDED) !== 0
    const isSkipped = isExtended && (index.readUInt16BE(at + 2) & SKIPS_WORK_TREE) !== 0
    at += isExtended ? 4 : 2
    const pathStart = at
    let dropped = path.length
    if (isCompressed) {
      for (dropped = index[at] & 0x7f; index[at++] & 0x80 && dropped <= path.length;)
        dropped = (dropped + 1) * 128 + (index[at] & 0x7f)
    }
    const end = index.indexOf(0, at)
    if (end < 0 || dropped > path.length || path.length - dropped + end - at > MAX_PATH_BYTES) return
    path = path.slice(0, path.length - dropped) + index.toString('latin1', at, end)
    const next = isCompressed ? end + 1 : start + 8 * Math.ceil((end + 1 - start) / 8)
    yield { path, isSkipped, start, pathStart, next }
    start = next
  }
}
