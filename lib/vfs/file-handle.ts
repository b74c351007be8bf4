/** The API's file handles, which forward reads and writes to the parts that perform them. */
import type { DataRange, FileHandle, Path, Stats, SyncOptions } from '../api.js'
import { fail, isDfsError } from '../errors.js'
import type { OpenFile } from '../file/file.js'
import type { Files } from '../file/files.js'
import type { ReadEngine } from '../file/read.js'
import type { Inode } from '../tree/inode.js'
import type { ContentHashes } from './content-hashes.js'
import type { Posix } from './posix.js'
import { error, text } from './paths.js'
import { statsOf } from './stats.js'
import type { SyncWishes } from './sync-wishes.js'

export interface HandleHost {
  readonly posix: Pick<Posix, 'setattr' | 'fsync' | 'closing' | 'release' | 'nextData' | 'standIns' | 'watchers'>
  readonly files: Pick<Files, 'append' | 'write'>
  readonly reader: Pick<ReadEngine, 'read' | 'send'>
  readonly contentHashes: Pick<ContentHashes, 'digestOf'>
  changed(inode: Inode, from?: number, length?: number, isShorter?: boolean): void
  readonly wishes: SyncWishes
}

/** A handle on a file that has a name. */
export class Handle implements FileHandle {
  readonly #api: HandleHost
  protected readonly file: OpenFile
  readonly #path: Path
  readonly #writes: boolean
  readonly #appends: boolean
  /** Closing it raises no event. */
  readonly #isQuiet: boolean
  readonly #rewritesAtOpen: number
  #closed = false

  constructor(
    api: HandleHost,
    file: OpenFile,
    path: Path,
    { write, appends = false, isQuiet = false }: { write: boolean; appends?: boolean; isQuiet?: boolean },
  ) {
    this.#api = api
    this.file = file
    this.#path = path
    this.#writes = write
    this.#appends = appends
    this.#isQuiet = isQuiet
    this.#rewritesAtOpen = file.inode.rewrites
  }

  isRewritten(): boolean {
    return this.file.inode.rewrites !== this.#rewritesAtOpen
  }

  async stat(): Promise<Stats> {
    const { inode } = this.file
    const { size, mtimeMs } = statsOf(this.#api.posix.standIns.to.contentFor(inode))
    return { ...statsOf(inode), size, mtimeMs }
  }

  /** The inode to read from. */
  #content(): Inode {
    return this.#api.posix.standIns.to.reading(this.file.inode)
  }

  async read(offset: number, length: number): Promise<Buffer> {
    const parts = await this.#parts(offset, length)
    return parts.length === 1 ? Buffer.from(parts[0]) : Buffer.concat(parts)
  }

  async readInto(offset: number, target: Buffer): Promise<number> {
    let at = 0
    for (const part of await this.#parts(offset, target.length)) at += part.copy(target, at)
    return at
  }

  sendTo(socket: number, offset: number, length: number): Promise<number> {
    return this.#api.reader.send(this.#content(), offset, length, socket)
  }

  nextData(offset: number): Promise<DataRange> {
    return this.#api.posix.nextData(this.#content(), offset)
  }

  identify(): Promise<Buffer> {
    return this.#api.contentHashes.digestOf(this.#content())
  }

  /** The returned buffers are only valid during the current turn of the event loop. */
  async #parts(offset: number, length: number): Promise<Buffer[]> {
    try {
      return await this.#api.reader.read(this.#content(), offset, length)
    } catch (e) {
      if (!isDfsError(e, 'EIO')) throw e
      throw fail(
        'EIO',
        `${text(this.#path)}: ${e.message.split(';')[0]}; to list all damaged files, run dfs fsck --data`,
        e,
      )
    }
  }

  async write(offset: number, data: Buffer): Promise<void> {
    if (!this.#writes) throw fail('EBADF', `${text(this.#path)} is open read-only`)
    const { inode } = this.file
    if (this.#appends) offset = inode.size
    const wait = this.#appends ? this.#api.files.append(inode, data) : this.#api.files.write(inode, offset, data)
    // A mount must know of the new size before it takes its next append.
    this.#api.changed(inode, offset, data.length)
    if (!wait) return
    await wait
    this.#api.changed(inode, offset, data.length)
  }

  async truncate(size: number): Promise<void> {
    const before = this.file.inode.size
    const r = await this.#api.posix.setattr(this.file.inode.ino, { size })
    if (typeof r === 'string') throw error(r, this.#path)
    this.#api.changed(this.file.inode, Math.min(size, before), 0, size < before)
  }

  async sync(options: SyncOptions = {}): Promise<void> {
    const { posix, wishes } = this.#api
    const wish = wishes.of(options) ?? (options.acks === 0 ? undefined : wishes.byDefault(options))
    await posix.fsync(this.file.inode, wish)
  }

  async close(): Promise<void> {
    if (this.#closed) return
    this.#closed = true
    this.#api.posix.release(this.file, this.#writes)
    if (this.#writes && !this.#isQuiet) this.#api.posix.watchers.events.changed('closed', this.file.inode.ino)
    if (this.#writes) await this.#api.posix.closing(this.file)
  }
}

/** The open flags, with the same meaning as in node:fs. */
export const FLAGS: Record<
  string,
  { write: boolean; create: boolean; truncate: boolean; exclusive: boolean; appends?: boolean }
> = {
  r: { write: false, create: false, truncate: false, exclusive: false },
  'r+': { write: true, create: false, truncate: false, exclusive: false },
  w: { write: true, create: true, truncate: true, exclusive: false },
  wx: { write: true, create: true, truncate: true, exclusive: true },
  a: { write: true, create: true, truncate: false, exclusive: false, appends: true },
}
