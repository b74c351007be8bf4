import type { DriveApi, FileHandle, Path } from '../api.js'

const BLOCK_BYTES = 1024 * 1024
const SMALL_BYTES = 256 * 1024
const MIN_READ_BYTES = 4096
/** Hides the round trip to the daemon, and the disk's; holds 4 MiB. */
const BLOCKS_AHEAD = 4

/**
 * The bytes of an open file in order, from its start to where it ends when that is reached. Throws as read does. `sizeHint`: what it is likely to
 * have, bytes. Room for a whole block would cost more than a small file itself.
 */
export async function* blocksOf(file: Pick<FileHandle, 'read'>, sizeHint?: number): AsyncGenerator<Buffer> {
  if (sizeHint !== undefined && sizeHint < SMALL_BYTES) {
    // A byte more shows that it ends there. Files of the kernel say that they are empty.
    const length = Math.max(sizeHint + 1, MIN_READ_BYTES)
    const block = await file.read(0, length)
    if (block.length > 0) yield block
    if (block.length < length) return
    yield* blocksFrom(file, block.length)
  } else {
    yield* blocksFrom(file, 0)
  }
}

/** The bytes from `start` up to `end`, or to the end of the file if that comes first. */
export async function* blocksFrom(file: Pick<FileHandle, 'read'>, start: number, end = Infinity): AsyncGenerator<Buffer> {
  const ahead: Promise<Buffer>[] = []
  let offset = start
  const readOn = () => {
    const block = file.read(offset, Math.min(BLOCK_BYTES, end - offset))
    block.catch(() => {}) // if the reader stops first, nobody waits for it
    ahead.push(block)
    offset += BLOCK_BYTES
  }
  try {
    readOn()
    while (ahead.length > 0) {
      const block = await ahead.shift()!
      if (block.length > 0) yield block
      if (block.length < BLOCK_BYTES) return
      // A small file costs one read.
      while (ahead.length < BLOCKS_AHEAD && offset < end) readOn()
    }
  } finally {
    // The file must not be closed under them.
    await Promise.allSettled(ahead)
  }
}

/** The bytes of a file. Throws as open and read do. */
export async function* contentOf(drive: Pick<DriveApi, 'open'>, path: Path): AsyncGenerator<Buffer> {
  const file = await drive.open(path, 'r')
  try {
    yield* blocksOf(file)
  } finally {
    await file.close()
  }
}
