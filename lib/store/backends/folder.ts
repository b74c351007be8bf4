/**
 * Stores objects as files in a folder: on another disk, a NAS, or anything else that is mounted.
 *
 * An unmounted file system leaves an empty folder on the underlying disk. So a folder that is in use has a marker file,
 * without which nothing is read or written.
 */
import { randomBytes } from 'node:crypto'
import { constants, type Dirent } from 'node:fs'
import {
  copyFile,
  mkdir,
  open,
  readdir,
  rename,
  rm,
  stat,
  truncate,
  writeFile,
  type FileHandle,
} from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import { fileURLToPath } from 'node:url'
import { BackendError, type Backend, type BackendModule, type Pace, type StoredObject } from './backend.js'
import { pacedStreamOf, type Body } from './body.js'

const MARKER = '.dfs-backend'
/** Suffix of files that are being written. */
const PART = '.part'
const PARALLEL_STATS = 32

export class FolderBackend implements Backend {
  readonly usesPace = true
  readonly #dir: string
  readonly #isMarked: boolean

  /** `isMarked`: whether the marker file is required. */
  constructor(dir: string, { isMarked = true } = {}) {
    this.#dir = dir
    this.#isMarked = isMarked
  }

  /** Creates the folder and its marker file. */
  async begin(): Promise<void> {
    await understood(async () => {
      await mkdir(this.#dir, { recursive: true, mode: 0o700 })
      await writeFile(
        join(this.#dir, MARKER),
        'dfs stores encrypted data in this folder. Do not delete this file: without it, dfs assumes that the folder is not mounted.\n',
      )
      await syncDirectory(this.#dir)
    })
  }

  put(name: string, path: string, bytes: number, signal: AbortSignal, pace?: Pace): Promise<void> {
    if (pace?.isLimited) return this.#write(name, { source: path, bytes, pace }, signal)
    return this.#store(name, signal, async (part) => {
      await copyFile(path, part, constants.COPYFILE_FICLONE)
      if ((await stat(part)).size > bytes) await truncate(part, bytes)
      return open(part, 'r+')
    })
  }

  putBytes(name: string, bytes: Buffer, signal: AbortSignal, pace?: Pace): Promise<void> {
    return this.#write(name, { source: bytes, bytes: bytes.length, pace }, signal)
  }

  #write(name: string, body: Body, signal: AbortSignal): Promise<void> {
    return this.#store(name, signal, async (part) => {
      const file = await open(part, 'wx', 0o600)
      try {
        for await (const bytes of pacedStreamOf(body) as AsyncIterable<Buffer>) {
          signal.throwIfAborted()
          for (let done = 0; done < bytes.length;) done += (await file.write(bytes, done)).bytesWritten
        }
        return file
      } catch (error) {
        await file.close()
        throw error
      }
    })
  }

  /** `write` creates the file under its temporary name, and returns it open. */
  #store(name: string, signal: AbortSignal, write: (part: string) => Promise<FileHandle>): Promise<void> {
    return understood(async () => {
      await this.#check()
      const target = join(this.#dir, name)
      const part = `${target}.${randomBytes(4).toString('hex')}${PART}`
      const made = await mkdir(dirname(target), { recursive: true, mode: 0o700 })
      try {
        const file = await write(part)
        try {
          signal.throwIfAborted()
          await file.sync()
        } finally {
          await file.close()
        }
        await rename(part, target)
      } catch (error) {
        await rm(part, { force: true }).catch(() => {})
        throw error
      }
      await syncDirectory(dirname(target))
      if (made !== undefined)
        for (let at = dirname(dirname(target)); at.length >= this.#dir.length; at = dirname(at)) await syncDirectory(at)
    })
  }

  read(name: string, offset: number, length: number): Promise<Buffer> {
    return understood(async () => {
      await this.#check()
      const file = await open(join(this.#dir, name)).catch(async (error: unknown) => {
        // The folder may have been unmounted since the check.
        await this.#check()
        throw error
      })
      try {
        const out = Buffer.allocUnsafeSlow(length)
        for (let done = 0; done < length;) {
          const { bytesRead } = await file.read(out, done, length - done, offset + done)
          if (bytesRead === 0) throw new BackendError('missing', `${name} ends before byte ${offset + length}`)
          done += bytesRead
        }
        return out
      } finally {
        await file.close()
      }
    })
  }

  async *list(prefix: string): AsyncGenerator<StoredObject> {
    const names = (await this.#files(prefix)).filter((name) => !name.endsWith(PART))
    for (let at = 0; at < names.length; at += PARALLEL_STATS) {
      const batch = names.slice(at, at + PARALLEL_STATS)
      const found = await Promise.all(batch.map((name) => stat(join(this.#dir, name)).catch(() => undefined)))
      for (const [i, stats] of found.entries()) if (stats) yield { name: batch[i], bytes: stats.size }
    }
  }

  async removeUnfinished(prefix: string): Promise<void> {
    for (const name of await this.#files(prefix)) if (name.endsWith(PART)) await this.remove(name)
  }

  async #files(prefix: string): Promise<string[]> {
    await understood(() => this.#check())
    const below = join(this.#dir, prefix.slice(0, prefix.lastIndexOf('/') + 1))
    const entries = await understood(() =>
      readdir(below, { recursive: true, withFileTypes: true }).catch((e: NodeJS.ErrnoException): Dirent[] => {
        if (e.code === 'ENOENT') return []
        throw e
      }),
    )
    return entries
      .filter((entry) => entry.isFile() && entry.name !== MARKER)
      .map((entry) => relative(this.#dir, join(entry.parentPath ?? entry.path, entry.name)))
      .filter((name) => name.startsWith(prefix))
  }

  remove(name: string): Promise<void> {
    return understood(async () => {
      await this.#check()
      await rm(join(this.#dir, name), { force: true })
    })
  }

  async #check(): Promise<void> {
    if (this.#isMarked)
      await stat(join(this.#dir, MARKER)).catch(() => {
        throw new BackendError(
          'temporary',
          `${this.#dir} is not mounted or has been replaced: the file ${MARKER} is missing`,
        )
      })
  }
}

const FULL = new Set(['ENOSPC', 'EDQUOT', 'EFBIG'])
const DENIED = new Set(['EACCES', 'EPERM', 'EROFS'])

async function understood<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (error instanceof BackendError || code === undefined) throw error
    throw new BackendError(
      code === 'ENOENT' ? 'missing' : FULL.has(code) ? 'full' : DENIED.has(code) ? 'denied' : 'temporary',
      message,
      { cause: error },
    )
  }
}

async function syncDirectory(path: string): Promise<void> {
  const file = await open(path)
  // Some network file systems refuse to sync a directory, and offer no alternative.
  try {
    await file.sync().catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'EINVAL' && e.code !== 'ENOTSUP') throw e
    })
  } finally {
    await file.close()
  }
}

/** file:///mnt/nas/dfs */
export const module: BackendModule = {
  async open(address) {
    return new FolderBackend(fileURLToPath(address))
  },
}
