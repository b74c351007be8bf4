/** Reads segments that are not on this disk: ranges through a cache, and whole segments as temporary files. */
import { join } from 'node:path'
import type { SegmentObject } from '../object-table.js'
import type { Lent } from '../segments/stored-segments.js'
import { asFull, writeAll } from '../segments/write.js'
import { faultOf, type Backend } from './backend.js'
import { BlockCache } from './block-cache.js'
import type { Providers } from './providers.js'
import { RangeReader } from './range-reader.js'
import { retrying } from './retry.js'
import { Unreachable } from './unreachable.js'
import { damageError } from '../../util/damage.js'
import { mkdirSync, open, rm, rmSync } from '../../util/store-fs.js'

/**
 * A program may be waiting for a read, so it is retried only for READ_MS before other devices are asked for the chunk.
 * Once the back end has been failing for that long, the limit is DOWN_MS.
 */
const READ_MS = 10_000
const DOWN_MS = 500
/** A whole segment is downloaded in parts of this size, two at a time. */
const PART_BYTES = 16 << 20
/** Downloaded segments that are kept while unused. Chunks that were written together are spread over two segments. */
const MAX_BORROWED = 3

/** `lent`: the number of users. */
interface Copy {
  path: Promise<string>
  lent: number
}

export class RemoteSegments {
  readonly #providers: Providers
  readonly #root: string
  readonly #dir: string
  #downloads = 0
  readonly blocks: BlockCache
  readonly #reader: RangeReader
  readonly #copies = new Map<string, Copy>()
  /** Copies that are no longer handed out. Each is removed when its last user has released it. */
  readonly #outdated = new Set<Copy>()

  constructor(dir: string, providers: Providers) {
    this.#providers = providers
    this.#root = dir
    this.blocks = new BlockCache(join(dir, 'blocks'))
    this.#dir = join(dir, 'whole')
    rmSync(this.#dir, { recursive: true, force: true })
    mkdirSync(this.#dir, { mode: 0o700 })
    this.#reader = new RangeReader(this.blocks, (object, offset, length) =>
      this.#request(object as SegmentObject, offset, length, 'reader', providers.signal),
    )
  }

  /** Throws EIO if the object is missing or cannot be reached (isUnreachable). */
  async read(object: SegmentObject, offset: number, length: number): Promise<Buffer> {
    const copy = this.#copies.get(object.name)
    if (!copy) return this.#reader.read(object, offset, length)
    copy.lent++
    try {
      const file = await open(await copy.path)
      try {
        const out = Buffer.allocUnsafeSlow(length)
        const { bytesRead } = await file.read(out, 0, length, offset)
        if (bytesRead === length) return out
      } finally {
        await file.close()
      }
    } catch {
      /* fall back to the block cache */
    } finally {
      copy.lent--
      this.#tidy()
    }
    return this.#reader.read(object, offset, length)
  }

  /** Like `read`, but bypasses the caches, and counts as background traffic. */
  readDirectly(object: SegmentObject, offset: number, length: number): Promise<Buffer> {
    return this.#request(object, offset, length, 'background', this.#providers.backgroundSignal)
  }

  /** Like `read`, after that has returned wrong bytes: the caches may be older than a repair of the object. */
  reread(object: SegmentObject, offset: number, length: number): Promise<Buffer> {
    this.forget(object)
    return this.#request(object, offset, length, 'reader', this.#providers.signal)
  }

  /** Drops all cached data of an object. */
  forget(object: SegmentObject): void {
    this.blocks.forget(object.name, object.bytes)
    this.forgetDownload(object)
  }

  /** Makes the next `borrow` download the object again. */
  forgetDownload({ name }: SegmentObject): void {
    const copy = this.#copies.get(name)
    if (!copy) return
    this.#copies.delete(name)
    this.#outdated.add(copy)
    this.#tidy()
  }

  /** Provides the whole object as a file until `release` is called, bypassing the block cache. Throws like `read`. */
  async borrow(object: SegmentObject): Promise<Lent> {
    let copy = this.#copies.get(object.name)
    if (!copy) {
      copy = { path: this.download(object), lent: 0 }
      this.#copies.set(object.name, copy)
    }
    copy.lent++
    const release = () => {
      copy.lent--
      this.#tidy()
    }
    try {
      return { path: await copy.path, release }
    } catch (error) {
      if (this.#copies.get(object.name) === copy) this.#copies.delete(object.name)
      release()
      throw error
    }
  }

  #tidy(): void {
    for (const [name, copy] of this.#copies) {
      if (this.#copies.size <= MAX_BORROWED) break
      if (copy.lent > 0) continue
      this.#copies.delete(name)
      this.#outdated.add(copy)
    }
    for (const copy of this.#outdated) {
      if (copy.lent > 0) continue
      this.#outdated.delete(copy)
      copy.path.then((path) => rm(path, { force: true })).catch(() => {})
    }
  }

  /** Deletes all cached data. */
  close(): void {
    rmSync(this.#root, { recursive: true, force: true })
  }

  /** Downloads the object into a new file and syncs it. The caller owns the file. */
  async download(object: SegmentObject): Promise<string> {
    const path = join(this.#dir, `${object.segment}-${this.#downloads++}`)
    const signal = this.#providers.backgroundSignal
    const file = await open(path, 'w', 0o600)
    try {
      let next = 0
      const lane = async () => {
        while (next < object.bytes) {
          const at = next
          next += PART_BYTES
          const part = await this.#request(object, at, Math.min(PART_BYTES, object.bytes - at), 'background', signal)
          await writeAll(file.fd, [part], at)
        }
      }
      // Wait for both lanes: once the file is closed, a late write could reach another file with the same descriptor.
      const stopping = () =>
        lane().catch((error: unknown) => {
          next = object.bytes
          throw error
        })
      const failed = (await Promise.allSettled([stopping(), stopping()])).find((ended) => ended.status === 'rejected')
      if (failed) throw failed.reason
      await file.sync()
    } catch (error) {
      await rm(path, { force: true })
      throw asFull(error) ?? error
    } finally {
      await file.close()
    }
    return path
  }

  async #request(
    object: SegmentObject,
    offset: number,
    length: number,
    urgency: 'reader' | 'background',
    signal: AbortSignal,
  ): Promise<Buffer> {
    const { trouble } = this.#providers
    const forMs = trouble && Date.now() - trouble.sinceMs > READ_MS ? DOWN_MS : READ_MS
    const throttle = this.#providers.throttleOf(object.backend)
    const request = (from: number, bytes: number): Promise<Buffer> => {
      const read = (backend: Backend) => backend.read(object.name, from, bytes, signal)
      // A program may be waiting, so the first attempt counts too.
      return retrying(
        () => this.#providers.call(object.backend, 'read', read, signal),
        forMs,
        signal,
        performance.now(),
      )
    }
    try {
      signal.throwIfAborted()
      if (urgency === 'background') return await throttle.read(offset, length, signal, request)
      await throttle.admitReader(length, signal)
      return await request(offset, length)
    } catch (error) {
      if (faultOf(error) === 'missing')
        throw damageError(`segment ${object.segment} is missing or incomplete in the back end`, error)
      throw new Unreachable(
        'EIO',
        `cannot read segment ${object.segment} from the back end: ${(error as Error).message}`,
        { cause: error },
      )
    }
  }
}
