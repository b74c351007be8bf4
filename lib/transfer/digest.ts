/** Digests by which a local file and a file in the drive are compared. A hole and written zeros give the same digest. */
import blake from '@napi-rs/blake-hash'
import type { DriveApi, Path } from '../api.js'
import { slicer } from '../clock.js'
import { isDfsError } from '../errors.js'
import { forEachAtOnce } from './slots.js'
import { dataBlocksOf, HOLE_BYTES } from './sparse.js'

const ZEROS = Buffer.alloc(HOLE_BYTES)
const FILES_AT_ONCE = 8

/** Null if the file cannot be read. */
export type Digest = string | null

/** A daemon reads its files itself, so that their contents need not be sent. */
export interface DigestsFiles {
  digestFiles(paths: Path[], signal: AbortSignal): Promise<Digest[]>
}

export async function digestFiles(
  files: Pick<DriveApi, 'open'>,
  paths: readonly Path[],
  signal: AbortSignal,
): Promise<Digest[]> {
  const digests: Digest[] = paths.map(() => null)
  const pause = slicer()
  await forEachAtOnce(paths.keys(), FILES_AT_ONCE, async (i) => {
    try {
      const file = await files.open(paths[i], 'r')
      try {
        const hasher = new ContentHasher()
        for await (const { offset, block } of dataBlocksOf(file, (await file.stat()).size)) {
          if (signal.aborted) return
          hasher.add(offset, block)
          await pause()
        }
        digests[i] = hasher.digest()
      } finally {
        await file.close()
      }
    } catch (error) {
      if (!isDfsError(error)) throw error
    }
  })
  return digests
}

export class ContentHasher {
  readonly #hasher = new blake.Blake3Hasher()
  #size = 0

  /** Blocks must come in order, and begin at multiples of HOLE_BYTES. */
  add(offset: number, block: Buffer): this {
    for (let at = 0; at < block.length; at += HOLE_BYTES) {
      const piece = block.subarray(at, at + HOLE_BYTES)
      if (piece.equals(ZEROS.subarray(0, piece.length))) continue
      this.#hasher.update(`${offset + at} ${piece.length} `)
      this.#hasher.update(piece)
    }
    this.#size = offset + block.length
    return this
  }

  digest(): string {
    return `${this.#size} ${this.#hasher.digest('hex')}`
  }
}
