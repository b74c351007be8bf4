/** All that a file holds, as ops that write it to another. */
import { knob } from '../knobs.js'
import { CLOSED } from '../log/facts.js'
import type { ChunkRef, ContentOp } from '../log/ops.js'
import type { Time } from '../clock.js'
import type { Extent } from './rows.js'

/** Pieces of one op: its entry stays far below what one may be. */
const MAX_PIECES = knob('clone-content.MAX_PIECES', 10_000)

interface Parts { ino: number; base: () => number; size: number; extents: Extent[]; chunk: (num: number) => ChunkRef; mtime: Time; ctime: Time }

/** Each op is made when the one before was done: its `base` is what that came to. */
export function* wholeContent(p: Parts): Generator<ContentOp> {
  // The first takes away what was there.
  yield { ...opAt(p, 0), cut: 0 }
  yield* writing(p, MAX_PIECES.value)
}

/** As `wholeContent`, for the extents from index `from` on. The rest of the file stays. */
export function* writing(p: Parts, from = 0): Generator<ContentOp> {
  for (let at = from; at < p.extents.length; at += MAX_PIECES.value) yield opAt(p, at)
}

function opAt(p: Parts, at: number): ContentOp {
  const { ino, size, extents, mtime, ctime } = p
  const numbers = new Map<number, number>()
  const pieces = extents.slice(at, at + MAX_PIECES.value).map((e) => {
    if (!numbers.has(e.chunk)) numbers.set(e.chunk, numbers.size)
    return { off: e.off, len: e.len, chunk: numbers.get(e.chunk)!, coff: e.coff }
  })
  const op: ContentOp = { type: 'content', ino, base: p.base(), cut: Infinity, size, chunks: [...numbers.keys()].map(p.chunk), pieces, mtime, ctime }
  return at + MAX_PIECES.value < extents.length ? op : { ...op, facts: CLOSED }
}
