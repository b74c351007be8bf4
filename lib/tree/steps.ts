/**
 * What an op has taken away, told from its undo record: what a history keeps of
 * it. The records of final ops are the same on every device, and so are these.
 *
 *   birth     an inode begins to be, and so does the name that it is made under
 *   content   what a file held before: the extents that are other ones since, its size and time
 *   name      what a name stood for before: an inode, or nothing
 *
 * A state is had back by undoing steps, the last first; nothing in one says what
 * came after it, but for the version, by which a gap is noticed.
 */
import type { Op } from '../log/ops.js'
import { NEVER_LINKED } from './inode.js'
import type { Image, UndoRecord } from './undo-record.js'

/** Of an extent row that began at an offset; null: none did. */
export type ExtentBefore = { len: number; chunk: number; coff: number } | null

export type Step =
  | { what: 'birth'; ino: number; op: number; tMs: number; how: How; /** The last content op that counts to it, 0 if there is none. */ after: number }
  | {
    what: 'content'; ino: number; op: number; tMs: number
    /** Versions: that it takes the file back to, and that it begins at. */
    version: number; after: number
    size: number; mtime: number; mtimeNs: number
    /** By offset. Those behind `size`, where nothing was, are there for a step before this one that it may become part of. */
    extents: Map<number, ExtentBefore>
  }
  | {
    what: 'name'; ino: number; op: number; tMs: number; how: How
    key: Buffer
    /** Sealed; empty if the name stood for nothing. */
    name: Buffer
    /** 0: nothing. */
    was: number
    /** It was the last name of `was`. */
    isGone: boolean
    /** Its place in the history; undefined while it is not final. */
    n?: number
  }

export type ContentStep = Step & { what: 'content' }
export type NameStep = Step & { what: 'name' }
export type How = 'create' | 'link' | 'unlink' | 'rename' | 'other'

/** In the row of an inode image (rowOf in inode-cache.ts). */
const SIZE = 6, VERSION = 8, MTIME = 11, MTIME_NS = 12, FLAGS = 15

/** Steps of one inode are in order, even if clocks differ a little: `tMs`, or the time just after `lastMs`. */
export function notBefore(tMs: number, lastMs: number | undefined): number {
  return lastMs !== undefined && lastMs > tMs ? lastMs + 1 : tMs
}

export function stepsOf(op: Op, id: number, record: UndoRecord, tMs: number): Step[] {
  const out: Step[] = []
  const how = howOf(op)
  const known = new Set<number>()
  const written = writtenBy(op, id, record)
  const parted = partedBy(op, record)
  const contents = new Map<number, ContentStep>()
  for (const im of record) {
    if (im.t === 'inode') {
      if (known.has(im.ino)) continue
      known.add(im.ino)
      if (isBirth(im, record)) out.push({ what: 'birth', ino: im.ino, op: id, tMs, how, after: written.includes(im.ino) ? id : 0 })
      else if ((written.includes(im.ino) || parted.has(im.ino) || isEmptiedBy(op, im)) && im.row && !(im.row[FLAGS]! & NEVER_LINKED)) {
        const row = im.row
        contents.set(im.ino, { what: 'content', ino: im.ino, op: id, tMs, version: row[VERSION]!, after: op.type === 'create' ? 0 : parted.get(im.ino) ?? id, size: row[SIZE]!, mtime: row[MTIME]!, mtimeNs: row[MTIME_NS]!, extents: new Map() })
      }
    } else if (im.t === 'dentry') {
      // An op may come to a name twice: what it found first is what was there.
      if (out.some((s) => s.what === 'name' && s.ino === im.parent && s.key.equals(im.key))) continue
      const was = im.old?.ino ?? 0
      const isGone = was !== 0 && record.some((o) => o.t === 'orphan' && o.ino === was && o.old === null)
      out.push({ what: 'name', ino: im.parent, op: id, tMs, how, key: im.key, name: im.old?.name ?? EMPTY, was, isGone })
    } else if (im.t === 'extent') {
      const extents = contents.get(im.ino)?.extents
      if (extents && !extents.has(im.off)) extents.set(im.off, im.old)
    }
  }
  const names = out.filter((s) => s.what === 'name')
  // What it is made under stood for nothing, which the birth says too.
  const isMade = op.type === 'create' && names.length === 1 && names[0]!.was === 0 && out.some((s) => s.what === 'birth')
  // An op of our own finds its names in another order than the same one that is merged.
  return [...out.filter((s) => s.what === 'birth'), ...contents.values(), ...(isMade ? [] : names.sort(inOrder))]
}

/**
 * The files to which an op has written. A merge may send appended lines to a conflict copy instead of the file that the
 * op names, or also to the log that has taken over that file's lines.
 */
function writtenBy(op: Op, id: number, record: UndoRecord): number[] {
  if (op.type !== 'content') return []
  const appended = op.appends ? record.flatMap((im) => (im.t === 'run' && im.op === id && !im.old ? im.ino : [])) : []
  return appended.length > 0 ? appended : [op.ino]
}

/** The logs whose lines a move has parted (merge/joined-logs.ts), each with the version that it has afterwards. */
function partedBy(op: Op, record: UndoRecord): Map<number, number> {
  const versions = new Map<number, number>()
  if ((op.type !== 'rename' && op.type !== 'link') || !op.rules?.isMerge4) return versions
  for (const im of record) if (im.t === 'run') versions.set(im.ino, 0)
  for (const im of record) if (im.t === 'inode' && im.row && versions.has(im.ino)) versions.set(im.ino, im.row[VERSION]!)
  return versions
}

/** A removed file that comes back too late is created again under its number, and starts without content. */
function isEmptiedBy(op: Op, im: Image & { t: 'inode' }): boolean {
  return op.type === 'create' && im.ino === op.ino && im.row !== null && im.row[VERSION] !== 0
}

function inOrder(a: NameStep, b: NameStep): number { return a.ino - b.ino || Buffer.compare(a.key, b.key) }

/** Made by the op, or given its first name. */
function isBirth(im: Image & { t: 'inode' }, record: UndoRecord): boolean {
  return im.row === null || ((im.row[FLAGS]! & NEVER_LINKED) !== 0 && record.some((o) => o.t === 'dentry'))
}

function howOf(op: Op): How {
  return op.type === 'create' || op.type === 'link' || op.type === 'unlink' || op.type === 'rename' ? op.type : 'other'
}

const EMPTY = Buffer.alloc(0)
