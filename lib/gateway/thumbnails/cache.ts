/**
 * The folder `thumbnails` of a store (docs/internals/formats.md, "Thumbnails"). Both the name and the key of a file
 * derive from the content that it shows, so a thumbnail cannot be decrypted once the drive has forgotten that content.
 * The cache is optional: a file that cannot be read or written only has to be rendered again.
 */
import { createHmac } from 'node:crypto'
import { readdir, readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { openRandom, sealRandom } from '../../seal/random-nonce.js'
import { mkdirSync, rm, utimes, writeFile } from '../../util/store-fs.js'
import { diskSize } from '../../util/disk-size.js'

const LIMIT_BYTES = 256 << 20
/** Nothing is added while the disk has less free space than this. */
const MIN_FREE_BYTES = 256 << 20
const BLOCK_BYTES = 4096
const LABEL = Buffer.from('dfs thumbnail 1')

export class ThumbnailCache {
  readonly #dir: string
  readonly #secret: () => Buffer
  readonly #limitBytes: number
  /** The space that each file takes, by name, the least recently used first. It is read at the first write. */
  #sizes: Promise<Map<string, number>> | undefined
  #totalBytes = 0

  /** `secret` is a function if it changes with the epoch. */
  constructor(dir: string, secret: Buffer | (() => Buffer), limitBytes = LIMIT_BYTES) {
    this.#dir = dir
    this.#secret = typeof secret === 'function' ? secret : (): Buffer => secret
    this.#limitBytes = limitBytes
  }

  /** `id` identifies the content and the variant of the thumbnail. The name does not reveal it. */
  nameOf(id: string): string {
    return this.#derive('name', id).toString('hex', 0, 16)
  }

  async get(id: string): Promise<Buffer | undefined> {
    const name = this.nameOf(id)
    try {
      const picture = openRandom(this.#derive('key', id), await readFile(join(this.#dir, name)), LABEL)
      const sizes = await this.#sizes
      const size = sizes?.get(name)
      if (size !== undefined && sizes?.delete(name)) sizes.set(name, size)
      // The modification times keep the order of use across restarts.
      await utimes(join(this.#dir, name), new Date(), new Date()).catch(() => {})
      return picture
    } catch {
      return undefined
    }
  }

  async put(id: string, picture: Buffer): Promise<void> {
    const name = this.nameOf(id)
    const sealed = sealRandom(this.#derive('key', id), picture, LABEL)
    const sizes = await (this.#sizes ??= this.#scan())
    try {
      if (diskSize(dirname(this.#dir)).freeBytes < MIN_FREE_BYTES) return
      this.#forget(sizes, name)
      this.#count(sizes, name, sealed.length)
      for (const oldest of sizes.keys()) {
        if (this.#totalBytes <= this.#limitBytes) break
        this.#forget(sizes, oldest)
        await rm(join(this.#dir, oldest), { force: true })
      }
      if (!sizes.has(name)) return
      mkdirSync(this.#dir, { recursive: true, mode: 0o700 })
      // A partly written file fails authentication, so it needs no temporary name.
      await writeFile(join(this.#dir, name), sealed, { mode: 0o600 })
    } catch {
      /* the disk is full or read-only */
    }
  }

  async #scan(): Promise<Map<string, number>> {
    const files: { name: string; size: number; mtimeMs: number }[] = []
    for (const name of await readdir(this.#dir).catch(() => [])) {
      const stats = await stat(join(this.#dir, name)).catch(() => undefined)
      if (stats) files.push({ name, size: stats.size, mtimeMs: stats.mtimeMs })
    }
    const sizes = new Map<string, number>()
    for (const { name, size } of files.sort((a, b) => a.mtimeMs - b.mtimeMs)) this.#count(sizes, name, size)
    return sizes
  }

  #count(sizes: Map<string, number>, name: string, size: number): void {
    const takenBytes = Math.ceil(size / BLOCK_BYTES) * BLOCK_BYTES
    sizes.set(name, takenBytes)
    this.#totalBytes += takenBytes
  }

  #forget(sizes: Map<string, number>, name: string): void {
    this.#totalBytes -= sizes.get(name) ?? 0
    sizes.delete(name)
  }

  #derive(purpose: 'name' | 'key', id: string): Buffer {
    return createHmac('sha256', this.#secret()).update(`${purpose} ${id}`).digest()
  }
}
