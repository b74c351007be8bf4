/** Tracks the writes that the redo file lacks (OpenFile.unjournaled), so that a small fsync can write just those. */
import type { JournaledWrite } from '../log/journaled-writes.js'
import type { OpenFile } from './file.js'
import { pushed } from '../util/short-lists.js'
import { Views } from '../util/views.js'

/** Limits on the bytes and pieces that an fsync copies to the redo file. Above them, a flush to the tree is as fast. */
const JOURNALED_BYTES = 8 << 10
const JOURNALED_PIECES = 8
const scratch = new Views(Buffer.alloc(JOURNALED_BYTES))

/** Call it only while `unjournaled` is not null. */
export function noteWritten(file: OpenFile, off: number, len: number): void {
  let pieces = file.unjournaled!
  const last = pieces.at(-1)
  if (last && last.off + last.len === off) last.len += len
  else pieces = file.unjournaled = pushed(pieces, { off, len })
  let sum = 0
  for (const p of pieces) sum += p.len
  if (pieces.length > JOURNALED_PIECES || sum > JOURNALED_BYTES) file.unjournaled = null
}

/** The bytes are valid until the next call. Returns undefined if the file has to be flushed to the tree instead. */
export function unjournaledOf({ inode, unjournaled, error, dirty }: OpenFile): JournaledWrite | undefined {
  if (!unjournaled || error) return undefined
  const pieces: JournaledWrite['pieces'] = []
  let used = 0
  for (const { off, len } of unjournaled.length > 1 ? joined(unjournaled) : unjournaled) {
    const data = dirty.copy(off, scratch.of(used, len))
    used += len
    if (!data) return undefined
    pieces.push({ off, data })
  }
  return {
    ino: inode.ino,
    pieces,
    mtime: { sec: inode.mtime, nsec: inode.mtimeNs },
    ctime: { sec: inode.ctime, nsec: inode.ctimeNs },
  }
}

/** Sorts the pieces, and merges those that touch or overlap. */
function joined(pieces: readonly { off: number; len: number }[]): { off: number; len: number }[] {
  const out: { off: number; len: number }[] = []
  for (const { off, len } of [...pieces].sort((a, b) => a.off - b.off)) {
    const last = out[out.length - 1]
    if (last && off <= last.off + last.len) last.len = Math.max(last.len, off + len - last.off)
    else out.push({ off, len })
  }
  return out
}
