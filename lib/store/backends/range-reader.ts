/** Reads ranges of objects in whole blocks, from the cache or by merging concurrent reads into few requests. */
import { BLOCK_BYTES, type BlockCache } from './block-cache.js'

/** Blocks per request. The limit lets a sequential reader get its first bytes before the last ones arrive. */
const RUN_BLOCKS = 8

interface Wanted {
  block: number
  resolve(data: Buffer): void
  reject(error: unknown): void
}
export interface ReadObject {
  name: string
  bytes: number
}

export class RangeReader {
  readonly #cache: BlockCache
  readonly #request: (object: ReadObject, offset: number, length: number) => Promise<Buffer>
  /** Blocks that are being fetched, by object and number. */
  readonly #coming = new Map<string, Promise<Buffer>>()
  /** Blocks that were requested in this turn of the event loop. */
  readonly #wanted = new Map<ReadObject, Wanted[]>()

  constructor(cache: BlockCache, request: (object: ReadObject, offset: number, length: number) => Promise<Buffer>) {
    this.#cache = cache
    this.#request = request
  }

  /** Rejects with the errors of `request`. */
  async read(object: ReadObject, offset: number, length: number): Promise<Buffer> {
    const first = Math.floor(offset / BLOCK_BYTES)
    const last = Math.floor((offset + length - 1) / BLOCK_BYTES)
    const blocks = await Promise.all(Array.from({ length: last - first + 1 }, (_, i) => this.#block(object, first + i)))
    const from = offset - first * BLOCK_BYTES
    return blocks.length === 1
      ? blocks[0].subarray(from, from + length)
      : Buffer.concat(blocks).subarray(from, from + length)
  }

  #block(object: ReadObject, block: number): Promise<Buffer> {
    const key = `${object.name} ${block}`
    const known = this.#coming.get(key)
    if (known) return known
    const coming = this.#cache
      .get(object.name, block)
      .then((data) => data ?? this.#fetch(object, block))
      .finally(() => this.#coming.delete(key))
    this.#coming.set(key, coming)
    return coming
  }

  #fetch(object: ReadObject, block: number): Promise<Buffer> {
    return new Promise((resolve, reject) => {
      const list = this.#wanted.get(object)
      if (list) return void list.push({ block, resolve, reject })
      this.#wanted.set(object, [{ block, resolve, reject }])
      setImmediate(() => {
        const all = this.#wanted.get(object)!.sort((a, b) => a.block - b.block)
        this.#wanted.delete(object)
        for (let from = 0; from < all.length;) {
          let to = from + 1
          while (to < all.length && to - from < RUN_BLOCKS && all[to].block === all[to - 1].block + 1) to++
          void this.#run(object, all.slice(from, to))
          from = to
        }
      })
    })
  }

  async #run(object: ReadObject, run: Wanted[]): Promise<void> {
    const start = run[0].block * BLOCK_BYTES
    try {
      const data = await this.#request(object, start, Math.min(run.length * BLOCK_BYTES, object.bytes - start))
      run.forEach(({ block, resolve }, i) => {
        const part = data.subarray(i * BLOCK_BYTES, (i + 1) * BLOCK_BYTES)
        void this.#cache.put(object.name, block, part)
        resolve(part)
      })
    } catch (error) {
      for (const { reject } of run) reject(error)
    }
  }
}
