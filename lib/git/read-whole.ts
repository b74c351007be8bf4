/** Reads the files of a git directory. */
import { turn } from '../clock.js'
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { Inode } from '../tree/inode.js'
import type { Content } from '../tree/merge/state.js'

const STEP_BYTES = 1 << 20
/** How long to wait for content that is on another device. */
const WAIT_MS = 3000

/** Returns no bytes for anything but a regular file. Throws EIO, and EFBIG before it has read anything. */
export async function readWhole(
  reader: Pick<ReadEngine, 'start'>,
  file: Inode | undefined,
  limitBytes: number,
): Promise<Buffer> {
  if (!file?.isFile) return Buffer.alloc(0)
  return readInSteps(file.size, limitBytes, (at) => reader.start(file, at, STEP_BYTES, { waitMs: WAIT_MS }))
}

/** As `readWhole`, for contents that have been overwritten. */
export function readFormer(
  reader: Pick<ReadEngine, 'startThen'>,
  content: Content,
  limitBytes: number,
): Promise<Buffer> {
  return readInSteps(content.size, limitBytes, (at) => reader.startThen(content, at, STEP_BYTES, WAIT_MS))
}

async function readInSteps(
  size: number,
  limitBytes: number,
  start: (at: number) => ReturnType<ReadEngine['start']>,
): Promise<Buffer> {
  if (size > limitBytes) throw fail('EFBIG', 'a file of a git directory is too large')
  const whole = Buffer.alloc(size)
  let length = 0
  for (let at = 0; at < whole.length; at += STEP_BYTES) {
    if (at > 0) await turn()
    const read = start(at)
    for (const part of Array.isArray(read) ? read : await read.done) length += part.copy(whole, length)
  }
  return whole.subarray(0, length)
}

export async function readText(
  reader: Pick<ReadEngine, 'start'>,
  file: Inode | undefined,
  limitBytes: number,
): Promise<string> {
  return (await readWhole(reader, file, limitBytes)).toString('latin1')
}
