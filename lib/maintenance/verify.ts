/**
 * Reads sealed chunks and compares them with their ids. Places that lie close together are read in one go,
 * past the page cache where the file system has that. What that shows to be bad is
 * read once more by itself.
 */
import { closeSync, constants, readSync } from 'node:fs'
import { MAX_CHUNK_BYTES } from '../limits.js'
import { BlockPool, PAGE_BYTES, pageEnd } from '../util/block-pool.js'
import { chunkId, sealedLength } from '../seal/chunk.js'
import { codeOf } from '../errors.js'
import { isDiskDamage } from '../util/damage.js'
import { openSync } from '../util/store-fs.js'

/** `places`: offset, length pairs; `ids`: 32 bytes each. Answered by the index of a verdict for each, or `error`. */
export interface VerifyJob { token: number; path: string; places: Float64Array; ids: Uint8Array }
export interface VerifyAnswer { token: number; verdicts: Uint8Array; error?: string }

const [SOUND, DAMAGED, UNREADABLE] = [0, 1, 2]
/** Read in one go: two of the largest chunks. */
const RUN_BYTES = pageEnd(2 * sealedLength(MAX_CHUNK_BYTES) + 2 * PAGE_BYTES)
/** Bytes between two places that are read rather than skipped. */
const GAP_BYTES = 64 << 10

const blocks = new BlockPool(RUN_BYTES, 1)
/** Taken with the first job. */
let buffer: Buffer
let hasDirect = constants.O_DIRECT !== undefined

function takeBuffer(): Buffer {
  const block = blocks.take()
  // Without memory that begins on a page there is no direct I/O.
  if (!block) hasDirect = false
  return block?.bytes ?? Buffer.alloc(RUN_BYTES)
}

interface File { fd: number; isDirect: boolean }

function open(path: string): File {
  if (hasDirect) {
    try {
      return { fd: openSync(path, constants.O_RDONLY | constants.O_DIRECT), isDirect: true }
    } catch (e) {
      if (codeOf(e) !== 'EINVAL') throw e
      hasDirect = false
    }
  }
  return { fd: openSync(path, 'r'), isDirect: false }
}

/** Bytes [from, to) of the file; fewer at its end. */
function read(file: File, from: number, to: number): Buffer {
  const start = file.isDirect ? from - from % PAGE_BYTES : from
  const end = file.isDirect ? pageEnd(to) : to
  let got = 0
  while (got < to - start) {
    // Direct I/O comes short at the end of the file alone, and then not on a page.
    const n = readSync(file.fd, buffer, got, end - start - got, start + got)
    got += n
    if (n === 0 || (file.isDirect && n % PAGE_BYTES !== 0)) break
  }
  return buffer.subarray(from - start, Math.max(from - start, Math.min(got, to - start)))
}

/** The index of a verdict (verifier.ts) for each place. Throws a system error that says nothing about the data. */
export function verify({ path, places, ids }: VerifyJob): Uint8Array {
  buffer ??= takeBuffer()
  const count = places.length / 2
  const verdicts = new Uint8Array(count).fill(UNREADABLE!)
  let file: File
  try { file = open(path) } catch (e) {
    if (isDiskDamage(e)) return verdicts
    throw e
  }
  const offset = (i: number) => places[2 * i]!
  const length = (i: number) => places[2 * i + 1]!
  const check = (i: number, sealed: Buffer) => {
    verdicts[i] = sealed.length < length(i) ? UNREADABLE! : chunkId(sealed).equals(ids.subarray(32 * i, 32 * i + 32)) ? SOUND! : DAMAGED!
  }
  const one = (i: number) => {
    try { check(i, read(file, offset(i), offset(i) + length(i))) } catch (e) {
      if (!isDiskDamage(e)) throw e
      verdicts[i] = UNREADABLE!
    }
  }
  try {
    for (let first = 0; first < count;) {
      let last = first
      let end = offset(first) + length(first)
      for (let next = first + 1; next < count && offset(next) <= end + GAP_BYTES && offset(next) + length(next) - offset(first) <= RUN_BYTES - 2 * PAGE_BYTES; next++) {
        last = next
        end = Math.max(end, offset(next) + length(next))
      }
      try {
        const bytes = read(file, offset(first), end)
        for (let i = first; i <= last; i++) check(i, bytes.subarray(offset(i) - offset(first), offset(i) - offset(first) + length(i)))
      } catch (e) {
        // A file system that takes the flag and then not the read. Whatever else it is: each for itself.
        if (codeOf(e) === 'EINVAL' && file.isDirect) {
          hasDirect = false
          closeSync(file.fd)
          file = { fd: -1, isDirect: false }
          file.fd = openSync(path, 'r')
        }
      }
      for (let i = first; i <= last; i++) if (verdicts[i] !== SOUND) one(i)
      first = last + 1
    }
  } finally {
    if (file.fd >= 0) closeSync(file.fd)
  }
  return verdicts
}
