/** Reads the files of a git directory. */
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { Inode } from '../tree/inode.js'

const STEP_BYTES = 1 << 20
/** Larger than the index of a million files. */
const MAX_BYTES = 256 << 20
/** How long to wait for content that is on another device. */
const WAIT_MS = 3000

/** Returns no bytes for anything but a regular file. Throws EIO and EFBIG. */
export async function readWhole(reader: Pick<ReadEngine, 'start'>, file: Inode | undefined): Promise<Buffer> {
  const parts: Buffer[] = []
  if (file && file.size > MAX_BYTES) throw fail('EFBIG', 'a file of a git directory is too large')
  for (let at = 0; file?.isFile && at < file.size; at += STEP_BYTES) {
    const read = reader.start(file, at, STEP_BYTES, { waitMs: WAIT_MS })
    parts.push(Buffer.concat(Array.isArray(read) ? read : await read.done))
  }
  return Buffer.concat(parts)
}

export async function readText(reader: Pick<ReadEngine, 'start'>, file: Inode | undefined): Promise<string> {
  return (await readWhole(reader, file)).toString('latin1')
}
