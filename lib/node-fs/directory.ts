/** Lists the entries of folders, all at once or one by one. */
import type { Dir, Dirent as NodeDirent } from 'node:fs'
import type { Dirent, DriveApi } from '../api.js'
import { encoded } from './arguments.js'
import { nodeError } from './errors.js'
import { joined } from './paths.js'
import { nodeDirent } from './stats.js'

export interface Found extends Dirent {
  /** The folder that contains the entry. */
  at: Buffer
  /** The entry's path, relative to the folder where the listing began. */
  below: Buffer
}

export async function* entriesOf(drive: DriveApi, top: Buffer, isRecursive: boolean): AsyncGenerator<Found, void> {
  const folders: Buffer[] = [Buffer.alloc(0)]
  for (const folder of folders) {
    const at = folder.length > 0 ? joined(top, folder) : top
    for await (const entry of drive.opendir(at)) {
      const below = folder.length > 0 ? joined(folder, entry.name) : entry.name
      yield { ...entry, at, below }
      if (isRecursive && entry.type === 'directory') folders.push(below)
    }
  }
}

export function direntOf({ name, type, at }: Found, encoding: BufferEncoding | 'buffer'): NodeDirent {
  return nodeDirent(encoded(name, encoding), at.toString(), type)
}

/** Node's Dir without the synchronous and callback methods. */
export interface DriveDirectory extends Pick<Dir, 'path'>, AsyncIterable<NodeDirent> {
  read(): Promise<NodeDirent | null>
  close(): Promise<void>
}

export class Directory implements DriveDirectory {
  readonly path: string
  readonly #entries: AsyncGenerator<Found, void>
  readonly #encoding: BufferEncoding | 'buffer'
  #first: IteratorResult<Found, void> | undefined
  #isClosed = false

  private constructor(
    path: string,
    entries: AsyncGenerator<Found, void>,
    encoding: BufferEncoding | 'buffer',
    first: IteratorResult<Found, void>,
  ) {
    this.path = path
    this.#entries = entries
    this.#encoding = encoding
    this.#first = first
  }

  /** Throws ENOENT or ENOTDIR. */
  static async open(
    drive: DriveApi,
    path: Buffer,
    isRecursive: boolean,
    encoding: BufferEncoding | 'buffer',
  ): Promise<Directory> {
    const entries = entriesOf(drive, path, isRecursive)
    return new Directory(path.toString(), entries, encoding, await entries.next())
  }

  async read(): Promise<NodeDirent | null> {
    this.#check()
    const next = this.#first ?? (await this.#entries.next())
    this.#first = undefined
    return next.done ? null : direntOf(next.value, this.#encoding)
  }

  async close(): Promise<void> {
    this.#check()
    this.#isClosed = true
    await this.#entries.return(undefined)
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<NodeDirent> {
    try {
      for (let entry = await this.read(); entry; entry = await this.read()) yield entry
    } finally {
      await this.close()
    }
  }

  #check(): void {
    if (this.#isClosed) throw nodeError('ERR_DIR_CLOSED', 'Directory handle was closed')
  }
}
