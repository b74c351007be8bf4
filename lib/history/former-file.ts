/** A read-only handle for a past version of a file. Its chunks are kept for the drive's retention period. */
import type { FileHandle, Stats } from '../api.js'
import { toMs } from '../clock.js'
import { fail } from '../errors.js'
import type { ReadEngine } from '../file/read.js'
import type { Inode } from '../tree/inode.js'
import type { ContentThen } from '../tree/past.js'
import type { Permissions } from '../tree/permissions.js'
import { statsOf } from '../vfs/path-api.js'

export interface Former {
  inode: Inode
  content: ContentThen
  permissions: Permissions
}

export class FormerFile implements FileHandle {
  readonly #content: ContentThen
  readonly #stats: Stats
  readonly #reader: ReadEngine

  constructor({ inode, content, permissions: { mode, uid } }: Former, reader: ReadEngine) {
    this.#content = content
    const mtimeMs = toMs(content.mtime.sec, content.mtime.nsec)
    this.#stats = { ...statsOf(inode), mode, uid, size: content.size, mtimeMs, ctimeMs: mtimeMs }
    this.#reader = reader
  }

  async stat(): Promise<Stats> {
    return this.#stats
  }
  async read(offset: number, length: number): Promise<Buffer> {
    return Buffer.concat(await this.#reader.readThen(this.#content, offset, length))
  }
  write(): Promise<void> {
    return refused()
  }
  truncate(): Promise<void> {
    return refused()
  }
  async sync(): Promise<void> {
    /* nothing was written */
  }
  async close(): Promise<void> {
    /* nothing is held */
  }
}

async function refused(): Promise<never> {
  throw fail('EBADF', 'a previous version is read-only; restore it first')
}
