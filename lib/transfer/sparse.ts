/** Copies the content of a file, and keeps its holes. The time depends on the file's data, not on its size. */
import type { DataRange, FileHandle } from '../api.js'
import { blocksFrom, blocksOf } from './content.js'

/** Aligned zeros of at least this length become a hole. */
export const HOLE_BYTES = 64 * 1024
const ZEROS = Buffer.alloc(HOLE_BYTES)
/** Reading a smaller file is faster than asking for its holes. */
const SEEK_FROM_BYTES = 1024 * 1024

/**
 * Copies `input` to the empty file `output`. `sizeHint` is the size that the input probably has. `onBytes` is called
 * with each advance, holes included, and may throw to stop the copy.
 */
export async function copyContent(
  input: FileHandle,
  output: Pick<FileHandle, 'write' | 'truncate'>,
  sizeHint: number,
  onBytes: (bytes: number) => void,
): Promise<void> {
  let copiedTo = 0
  let writtenTo = 0
  for await (const { offset, block } of dataBlocksOf(input, sizeHint)) {
    for (const [start, end] of dataRanges(block)) {
      await output.write(offset + start, block.subarray(start, end))
      writtenTo = offset + end
    }
    onBytes(offset + block.length - copiedTo)
    copiedTo = offset + block.length
  }
  if (writtenTo < copiedTo) await output.truncate(copiedTo)
}

/** The blocks of a file that may hold data, in order. The last one ends where the file does, and may be empty. */
export async function* dataBlocksOf(
  file: FileHandle,
  sizeHint: number,
): AsyncGenerator<{ offset: number; block: Buffer }> {
  let offset = 0
  if (sizeHint < SEEK_FROM_BYTES || !file.nextData) {
    for await (const block of blocksOf(file, sizeHint)) {
      yield { offset, block }
      offset += block.length
    }
    return
  }
  for (;;) {
    const { start, end }: DataRange = await file.nextData(offset)
    if (start === end) {
      yield { offset: Math.max(offset, end), block: Buffer.alloc(0) }
      return
    }
    offset = Math.floor(start / HOLE_BYTES) * HOLE_BYTES
    const to = Math.ceil(end / HOLE_BYTES) * HOLE_BYTES
    for await (const block of blocksFrom(file, offset, to)) {
      yield { offset, block }
      offset += block.length
    }
    if (offset < to) return
  }
}

/** [start, end) of the parts of a block that are not holes, in order. */
export function* dataRanges(block: Buffer): Generator<[number, number]> {
  let start = -1
  for (let at = 0; at < block.length; at += HOLE_BYTES) {
    const piece = block.subarray(at, at + HOLE_BYTES)
    const isHole = piece.length === HOLE_BYTES && piece.equals(ZEROS)
    if (!isHole && start < 0) start = at
    if (isHole && start >= 0) {
      yield [start, at]
      start = -1
    }
  }
  if (start >= 0) yield [start, block.length]
}
