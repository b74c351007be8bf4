/** `dfs devices recover --to DIR`: saves the files that a read-only device has kept through a resync. */
import { mkdir, open, type FileHandle } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import type { DriveApi } from '../lib/api.js'
import type { KeptFile } from '../lib/api/members.js'
import { fail, isDfsError } from '../lib/errors.js'
import { plural } from '../lib/status/wording.js'
import { dataBlocksOf } from '../lib/transfer/sparse.js'
import type { Context } from './context.js'
import { visible, writeJson } from './output.js'

export async function saveKeptFiles(context: Context, dir: string, { json }: { json?: boolean }): Promise<void> {
  const drive = await context.drive()
  const kept = await drive.keptFiles()
  const folder = kept.length > 0 ? resolve(dir) : null
  const saved: number[] = []
  if (folder !== null) {
    await mkdir(folder, { mode: 0o700 }).catch((error: NodeJS.ErrnoException) => {
      throw error.code === 'EEXIST' ? fail('EEXIST', `${dir} already exists; name a new folder`) : error
    })
    const copies = new Copies(folder)
    for (const file of kept) {
      try {
        await copies.add(drive, file)
        saved.push(file.id)
      } catch (error) {
        if (!isDfsError(error, 'EIO')) throw error
        context.warn(`the copy of ${visible(file.path)} is incomplete, so this device keeps the file: ${error.message}`)
      }
    }
    await copies.sync()
    await drive.releaseKeptFiles(saved)
  }
  if (json) return writeJson({ folder, files: saved.length })
  context.say(
    folder === null
      ? 'There are no files to recover.'
      : `Moved ${plural(saved.length, 'file')} to ${visible(folder)}. Check them before you use them, because a thief may have written them.`,
  )
}

/** Only the user can read the copies. Paths are in latin1. */
class Copies {
  readonly #top: string
  readonly #folders: Set<string>

  constructor(folder: string) {
    this.#top = Buffer.from(folder).toString('latin1')
    this.#folders = new Set([dirname(this.#top), this.#top])
  }

  async add(drive: DriveApi, { id, path, size, mtimeMs }: KeptFile): Promise<void> {
    // Two resyncs may have kept files at one path.
    await using copy = await this.#create(path.toString('latin1')).catch((error: NodeJS.ErrnoException) => {
      if (!['EEXIST', 'ENOTDIR', 'ENAMETOOLONG', 'EINVAL'].includes(error.code!)) throw error
      return this.#create(`/file-${id}`)
    })
    const file = await drive.openKeptFile(id)
    try {
      for await (const { offset, block } of dataBlocksOf(file, size)) await writeAll(copy, offset, block)
    } finally {
      await file.close()
    }
    await copy.truncate(size)
    await copy.utimes(new Date(), new Date(mtimeMs))
    await copy.sync()
  }

  async sync(): Promise<void> {
    for (const folder of this.#folders) {
      await using handle = await open(Buffer.from(folder, 'latin1'))
      await handle.sync()
    }
  }

  async #create(path: string): Promise<FileHandle> {
    const to = resolve(this.#top + path)
    if (!to.startsWith(`${this.#top}/`)) throw fail('EINVAL', 'the path leads out of the folder')
    await mkdir(Buffer.from(dirname(to), 'latin1'), { recursive: true, mode: 0o700 })
    for (let folder = dirname(to); !this.#folders.has(folder); folder = dirname(folder)) this.#folders.add(folder)
    return open(Buffer.from(to, 'latin1'), 'wx', 0o600)
  }
}

async function writeAll(file: FileHandle, offset: number, block: Buffer): Promise<void> {
  for (let done = 0; done < block.length;)
    done += (await file.write(block, done, block.length - done, offset + done)).bytesWritten
}
