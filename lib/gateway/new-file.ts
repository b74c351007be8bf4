/**
 * The one way in which the servers put a file into the drive: for PUT, forms, tus, multipart uploads and copies, over
 * HTTP, S3 and WebDAV. vfs/unnamed-file.ts decides its permissions, and leaves nothing behind if it is not placed.
 *
 *   in memory   Up to SMALL_BYTES. It is created in one step when it is placed.
 *   unnamed     Up to UNNAMED_BYTES. Only this device knows it.
 *   staged      It has a temporary name, so other devices fetch it while it grows. This lets a device with a cache accept
 *               a file that is larger than its disk, and keeps each call to a quorum small.
 */
import type { DriveApi, Path, PlaceCheck, PlaceOptions, Placing, Stats, UnnamedFile, WholeFile } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import { knob } from '../knobs.js'
import { bodyBlocks, SMALL_BYTES } from './body.js'
import { whenThereIsRoom } from './cache-room.js'
import { unlessMajorityIsLost } from './lost-majority.js'

/** The size of the parts that most S3 clients send. */
const UNNAMED_BYTES = knob('new-file.UNNAMED_BYTES', 8 << 20)
/** How often a folder that keeps disappearing is created again. */
const MAX_REMOVALS = 8

export interface NewFileOptions {
  /** The file from which its permissions derive. */
  copyOf?: Path | undefined
  /** Creates the file's folder again if it has been removed. Without it, that is an error. */
  makeFolder?: () => Promise<void>
}

/** A file or folder that has got its name. */
export interface Placed {
  path: Buffer
  stats: Stats
}

/** Runs `work`, which fills a file for `path` and places it. */
export async function withNewFile<T>(
  drive: DriveApi,
  path: Buffer,
  options: NewFileOptions,
  work: (file: NewFile) => Promise<T>,
): Promise<T> {
  const file = new NewFile(drive, path, options)
  const run = async (): Promise<T> => {
    try {
      if (options.copyOf !== undefined) await file.create()
      return await work(file)
    } finally {
      await file.close()
    }
  }
  try {
    return await unlessMajorityIsLost(drive, run())
  } catch (error) {
    file.abandon()
    throw error
  }
}

/** Repeats `step` after `makeFolder` while it fails with ENOENT. Throws EAGAIN if that does not end. */
export async function despiteRemovals<T>(makeFolder: () => Promise<void>, step: () => Promise<T>): Promise<T> {
  for (let removals = 0; ; removals++) {
    try {
      return await step()
    } catch (error) {
      if (!isDfsError(error, 'ENOENT')) throw error
      if (removals === MAX_REMOVALS) throw fail('EAGAIN', 'a folder was removed during the upload; try again', error)
    }
    await makeFolder()
  }
}

export class NewFile {
  readonly path: Buffer
  readonly #drive: DriveApi
  readonly #options: NewFileOptions
  /** The file, until `#file` exists. */
  readonly #small: Omit<WholeFile, 'mtimeMs'> & { mtimeMs?: number } = { data: Buffer.alloc(0), xattrs: [] }
  #file: UnnamedFile | undefined
  #isStaged = false
  #isAbandoned = false
  #size = 0

  constructor(drive: DriveApi, path: Buffer, options: NewFileOptions) {
    this.#drive = drive
    this.path = path
    this.#options = options
  }

  get size(): number {
    return this.#size
  }

  /** Moves the file from memory into the drive. */
  async create(): Promise<UnnamedFile> {
    if (this.#file) return this.#file
    const file = await this.#inFolder(() => this.#drive.createUnnamed!(this.path, undefined, this.#options.copyOf))
    this.#file = file
    const { data, xattrs, mtimeMs, hash } = this.#small
    if (data.length > 0) await file.write(0, data)
    for (const [name, value] of xattrs) await file.setXattr(name, value)
    if (hash !== undefined) await file.keepHash(hash)
    if (mtimeMs !== undefined) await file.setMtime(mtimeMs)
    return file
  }

  /**
   * Takes all of the content: a stream as in body.ts, or a buffer. `onBlock` gets each block after it is written, and may
   * take its memory (body.ts).
   */
  async receive(
    content: AsyncIterable<Buffer> | Buffer,
    onBlock: (block: Buffer) => void | Promise<void> = () => {},
  ): Promise<void> {
    for await (const block of Buffer.isBuffer(content) ? [content] : bodyBlocks(content)) {
      // A small first block is the whole body.
      if (!this.#file && this.#size === 0 && block.length <= SMALL_BYTES) {
        this.#small.data = block
        this.#size = block.length
      } else await this.write(this.#size, block)
      await onBlock(block)
    }
  }

  async write(offset: number, data: Buffer): Promise<void> {
    await whenThereIsRoom(this.#drive, async () => (await this.#growTo(offset + data.length)).write(offset, data))
  }

  /** Extends the file with a hole. */
  async truncate(size: number): Promise<void> {
    await (await this.#growTo(size)).truncate(size)
  }

  /** Appends a range of another file, by sharing its extents. Throws EAGAIN if their content is out of reach. */
  async append(from: Path, offset: number, length: number): Promise<void> {
    const at = this.#size
    const file = await this.#growTo(at + length)
    try {
      await file.cloneFrom(from, offset, at, length)
    } catch (error) {
      throw isDfsError(error, 'EXDEV') ? fail('EAGAIN', `${error.message}; try again later`, error) : error
    }
  }

  async setXattr(name: Buffer, value: Buffer): Promise<void> {
    if (this.#file) await this.#file.setXattr(name, value)
    else this.#small.xattrs.push([name, value])
  }

  /** Call it after the last write. */
  async setMtime(mtimeMs: number): Promise<void> {
    if (this.#file) await this.#file.setMtime(mtimeMs)
    else this.#small.mtimeMs = mtimeMs
  }

  /** Stores the SHA-256 (hex) of the complete content. */
  async keepHash(hash: string): Promise<void> {
    if (this.#file) await this.#file.keepHash(hash)
    else this.#small.hash = hash
  }

  /** Lets other devices fetch the complete file before it gets its name. Returns its inode number. */
  async offer(): Promise<number> {
    const file = await this.create()
    await this.#stage(file)
    await file.sync({ acks: 0 })
    return (await file.stat()).ino
  }

  /** As UnnamedFile.place. After EEXIST, it may be called again with another name. */
  async place(how: Placing, check?: PlaceCheck, options?: PlaceOptions & { at?: Buffer }): Promise<Placed> {
    const file = options ? await this.create() : this.#file
    if (this.#isAbandoned) throw fail('EINTR', 'the upload has failed')
    const stats = await this.#inFolder(() =>
      file
        ? file.place(how, check, options)
        : this.#drive.placeWhole!(this.path, { mtimeMs: Date.now(), ...this.#small }, how, check),
    )
    return { path: options?.at ?? this.path, stats }
  }

  /** Its client has got an error, so the file must not replace that of a later attempt. */
  abandon(): void {
    this.#isAbandoned = true
  }

  async close(): Promise<void> {
    await this.#file?.close()
  }

  async #growTo(size: number): Promise<UnnamedFile> {
    const file = await this.create()
    this.#size = Math.max(this.#size, size)
    if (size > UNNAMED_BYTES.value) await this.#stage(file)
    return file
  }

  async #stage(file: UnnamedFile): Promise<void> {
    if (!this.#isStaged) await this.#inFolder(() => file.stage())
    this.#isStaged = true
  }

  #inFolder<T>(step: () => Promise<T>): Promise<T> {
    const { makeFolder } = this.#options
    return makeFolder ? despiteRemovals(makeFolder, step) : step()
  }
}
