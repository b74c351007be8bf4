/** Turns writes into ops after a crash, if fsync had acknowledged them but they had not reached the tree. */
import type { JournaledWrite } from '../log/journaled-writes.js'
import { writtenAt, type ContentOp } from '../log/ops.js'
import type { Rows } from '../tree/rows.js'
import type { FlushEngine } from './flush.js'
import { areLines, Lines, type LinesHost } from './lines.js'

/** Returns undefined if the file has been deleted. */
export function opOfWrite(
  { tree, flusher }: { tree: { rows: Pick<Rows, 'get'> }; flusher: Pick<FlushEngine, 'sealInline'> },
  { ino, pieces, mtime, ctime }: JournaledWrite,
): ContentOp | undefined {
  const inode = tree.rows.get(ino)
  if (!inode || inode.nlink === 0) return undefined
  return {
    type: 'content',
    ino,
    base: inode.version,
    cut: Infinity,
    size: pieces.reduce((size, { off, data }) => Math.max(size, off + data.length), inode.size),
    chunks: pieces.map(({ data }) => flusher.sealInline(data)),
    pieces: pieces.map(({ off, data }, chunk) => ({ off, len: data.length, chunk, coff: 0 })),
    mtime,
    ctime,
  }
}

/** The op that a flush of these appends would have made. Returns undefined if the file has been deleted. */
export function opOfAppends(
  host: LinesHost & { flusher: Pick<FlushEngine, 'sealInline'>; replica: { readonly isShared: boolean } },
  write: JournaledWrite,
): ContentOp | undefined {
  const data = Buffer.concat(write.pieces.map((piece) => piece.data))
  const written = opOfWrite(host, { ...write, pieces: [{ off: 0, data }] })
  if (!written) return undefined
  const op: ContentOp = { ...written, size: data.length, appends: true }
  const inode = host.tree.rows.get(write.ino)!
  if (!areLines(data) || !new Lines(host).endsLine(inode, inode.size))
    return { ...writtenAt(op, inode.size), isRaw: true }
  return host.replica.isShared ? op : writtenAt(op, inode.size)
}
