/** Recreates missing chunks from plaintext that a program offers. Sealing is deterministic, so they get the same ids. */
import type { Path } from '../api/basics.js'
import type { OfferedPart } from '../api/filling.js'
import { isDfsError } from '../errors.js'
import { sealedLength, chunkId, type ChunkSealer } from '../seal/chunk.js'
import { ELSEWHERE, type ChunkTable } from '../store/chunk-table.js'
import type { Inode } from '../tree/inode.js'
import type { Tree } from '../tree/tree.js'
import { BoundedMap } from '../util/bounded-map.js'

const MAX_PARTIAL_CHUNKS = 16

export interface FillerHost {
  readonly tree: Tree
  readonly chunks: ChunkTable
  readonly sealer: ChunkSealer
  readonly arrivals: { keep(num: number, sealed: Buffer, use: 'user'): Promise<boolean> }
}

export class ContentFiller {
  readonly #host: FillerHost
  readonly #fileAt: (path: Path) => Inode
  /** The beginnings of the chunks that continue in the next part, by inode and chunk. */
  readonly #partial = new BoundedMap<string, Buffer>(MAX_PARTIAL_CHUNKS)

  constructor(host: FillerHost, fileAt: (path: Path) => Inode) {
    this.#host = host
    this.#fileAt = fileAt
  }

  /** See FillingApi.offerContent. */
  async offer(parts: readonly OfferedPart[], data: Buffer): Promise<number[]> {
    const { chunks, sealer, arrivals } = this.#host
    const differing = new Set<number>()
    const storing: Promise<boolean>[] = []
    let at = 0
    for (const [i, { path, offset, length }] of parts.entries()) {
      for (const { num, plain } of this.#completed(path, offset, data.subarray(at, (at += length)))) {
        const { id, h } = chunks.identity(num)!
        // The hash is the nonce, so no other bytes may ever be sealed under it.
        if (!sealer.hasHash(plain, h)) {
          differing.add(i)
          break
        }
        const sealed = Buffer.allocUnsafe(sealedLength(plain.length))
        sealer.seal(plain, h, sealed)
        if (chunkId(sealed).equals(id)) storing.push(arrivals.keep(num, sealed, 'user'))
      }
    }
    await Promise.all(storing)
    return [...differing]
  }

  /** The missing chunks that end within `bytes`. A chunk of which the file has only a part cannot be recreated. */
  *#completed(path: Path, offset: number, bytes: Buffer): Generator<{ num: number; plain: Buffer }> {
    const { tree, chunks } = this.#host
    const ino = this.#inoAt(path)
    for (const { off, len, chunk: num } of tree.rows.extentsBetween(ino, offset, offset + bytes.length)) {
      const place = chunks.placeOf(num)
      if (off + len <= offset || place?.len !== len || (place.seg !== ELSEWHERE && !chunks.bad.has(num))) continue
      const key = `${ino} ${num}`
      const start = (off < offset ? this.#partial.get(key) : undefined) ?? Buffer.alloc(0)
      this.#partial.delete(key)
      if (off < offset && off + start.length !== offset) continue
      const plain = Buffer.concat([start, bytes.subarray(Math.max(0, off - offset), off + len - offset)])
      if (plain.length === len) yield { num, plain }
      else this.#partial.set(key, plain)
    }
  }

  #inoAt(path: Path): number {
    try {
      return this.#fileAt(path).ino
    } catch (error) {
      if (isDfsError(error)) return 0
      throw error
    }
  }
}
