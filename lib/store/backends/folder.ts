/**
 * Stores objects as files in a folder: on another disk, a NAS, or anything else that is mounted.
 *
 * An unmounted file system leaves an empty folder on the underlying disk. So a folder that is in use has a marker file,
 * without which nothing is read or written. The folder may also hang, so every access goes through `withFolder`.
 */
import { randomBytes } from 'node:crypto'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { systemTimers } from '../../clock.js'
import { codeOf } from '../../errors.js'
import { BackendError, type Backend, type BackendModule, type Pace, type StoredObject } from './backend.js'
import { pacedStreamOf, type Body } from './body.js'
import type { FolderCalls } from './folder-calls.js'
import { folderAccess, ignoreFileError, withFolder } from './folder-process.js'

export const MARKER = '.dfs-backend'
/** Suffix of files that are being written. */
const PART = '.part'
const PARALLEL_STATS = 32
const PARALLEL_READS = 8
/** Even a slow folder must transfer this much within the timeout. */
const STEP_BYTES = 256 << 10
/** Syncs become rarer while they take less than the first share of the timeout, and more frequent above the second. */
const FAST_SHARE = 1 / 16
const SLOW_SHARE = 1 / 3

export class FolderBackend implements Backend {
  readonly usesPace = true
  readonly #dir: string
  readonly #isMarked: boolean
  readonly #running = new Set<Promise<unknown>>()
  /** Temporary files of failed puts that could not be removed yet. */
  readonly #leftovers = new Set<string>()
  /** Bytes to write between syncs. A single sync of a whole object on a slow link would look like a hang. */
  #syncBytes = STEP_BYTES

  /** `isMarked`: whether the marker file is required. */
  constructor(dir: string, { isMarked = true } = {}) {
    this.#dir = dir
    this.#isMarked = isMarked
  }

  /** Creates the folder and its marker file. */
  begin(signal?: AbortSignal): Promise<void> {
    return understood(() =>
      withFolder(this.#dir, signal, async (fs) => {
        await fs.mkdir(this.#dir)
        await fs.writeText(
          join(this.#dir, MARKER),
          'dfs stores encrypted data in this folder. Do not delete this file: without it, dfs assumes that the folder is not mounted.\n',
        )
        await syncDirectory(fs, this.#dir)
      }),
    )
  }

  put(name: string, path: string, bytes: number, signal: AbortSignal, pace?: Pace): Promise<void> {
    return this.#store(name, { source: path, bytes, pace }, signal)
  }

  putBytes(name: string, bytes: Buffer, signal: AbortSignal, pace?: Pace): Promise<void> {
    return this.#store(name, { source: bytes, bytes: bytes.length, pace }, signal)
  }

  #store(name: string, body: Body, signal: AbortSignal): Promise<void> {
    return this.#use(signal, async (fs) => {
      await this.#removeLeftovers(fs)
      const target = join(this.#dir, name)
      const part = `${target}.${randomBytes(4).toString('hex')}${PART}`
      const isInNewFolder = await fs.mkdir(dirname(target))
      try {
        const fd = await fs.open(part, 'wx')
        await this.#write(fs, fd, body, signal).finally(() => fs.close(fd))
        signal.throwIfAborted()
        await fs.rename(part, target)
      } catch (error) {
        this.#syncBytes = STEP_BYTES
        this.#leftovers.add(part)
        await this.#removeLeftovers(fs).catch(() => {})
        throw error
      }
      await syncDirectory(fs, dirname(target))
      if (isInNewFolder)
        for (let at = dirname(dirname(target)); at.length >= this.#dir.length; at = dirname(at))
          await syncDirectory(fs, at)
    })
  }

  async #write(fs: FolderCalls, fd: number, body: Body, signal: AbortSignal): Promise<void> {
    // After an abort, the caller may have released the body.
    signal.throwIfAborted()
    let unsyncedBytes = 0
    let startMs = systemTimers.nowMs()
    const sync = async (): Promise<void> => {
      signal.throwIfAborted()
      await fs.sync(fd)
      const share = (systemTimers.nowMs() - startMs) / folderAccess.timeoutMs
      if (share < FAST_SHARE) this.#syncBytes = Math.max(this.#syncBytes, 2 * unsyncedBytes)
      else if (share > SLOW_SHARE) this.#syncBytes = Math.max(STEP_BYTES, Math.floor(unsyncedBytes / 2))
      unsyncedBytes = 0
      startMs = systemTimers.nowMs()
    }
    for await (const bytes of pacedStreamOf(body) as AsyncIterable<Buffer>) {
      for (let done = 0; done < bytes.length;) {
        if (unsyncedBytes >= this.#syncBytes) await sync()
        signal.throwIfAborted()
        const slice = bytes.subarray(done, done + this.#syncBytes - unsyncedBytes)
        done += slice.length
        unsyncedBytes += slice.length
        await fs.append(fd, slice)
      }
    }
    await sync()
  }

  async #removeLeftovers(fs: FolderCalls): Promise<void> {
    for (const part of this.#leftovers) {
      await fs.remove(part).catch(ignoreFileError)
      this.#leftovers.delete(part)
    }
  }

  read(name: string, offset: number, length: number, signal?: AbortSignal): Promise<Buffer> {
    return this.#use(signal, async (fs) => {
      const out = Buffer.allocUnsafeSlow(length)
      const fd = await fs.open(join(this.#dir, name), 'r').catch(async (error: unknown) => {
        // The folder may have been unmounted since the check.
        await this.#check(fs)
        throw error
      })
      let next = 0
      const lane = async (): Promise<void> => {
        while (next < length) {
          signal?.throwIfAborted()
          const at = next
          const wanted = Math.min(STEP_BYTES, length - at)
          next += wanted
          const count = await fs.read(fd, offset + at, out.subarray(at, next))
          if (count < wanted) throw new BackendError('missing', `${name} ends before byte ${offset + length}`)
        }
      }
      const lanes = await Promise.allSettled(
        Array.from({ length: PARALLEL_READS }, () => lane().finally(() => (next = length))),
      )
      await fs.close(fd)
      for (const ended of lanes) if (ended.status === 'rejected') throw ended.reason
      return out
    })
  }

  async *list(prefix: string, signal?: AbortSignal): AsyncGenerator<StoredObject> {
    const names = (await this.#files(prefix, signal)).filter((name) => !name.endsWith(PART))
    for (let at = 0; at < names.length; at += PARALLEL_STATS) {
      const batch = names.slice(at, at + PARALLEL_STATS)
      const found = await this.#use(signal, (fs) =>
        Promise.all(batch.map((name) => fs.stat(join(this.#dir, name)).catch(ignoreFileError))),
      )
      for (const [i, stats] of found.entries()) if (stats) yield { name: batch[i], bytes: stats.size }
    }
  }

  async removeUnfinished(prefix: string, signal?: AbortSignal): Promise<void> {
    for (const name of await this.#files(prefix, signal)) if (name.endsWith(PART)) await this.remove(name, signal)
  }

  #files(prefix: string, signal: AbortSignal | undefined): Promise<string[]> {
    return this.#use(signal, async (fs) => {
      const names: string[] = []
      const unread = [prefix.slice(0, prefix.lastIndexOf('/') + 1)]
      const read = async (below: string): Promise<void> => {
        try {
          const { files, folders } = await fs.readdir(join(this.#dir, below))
          for (const name of files) if (name !== MARKER) names.push(below + name)
          for (const name of folders) unread.push(`${below}${name}/`)
        } catch (error) {
          if (codeOf(error) !== 'ENOENT') throw error
          // The folder may have been unmounted since the check.
          await this.#check(fs)
        }
      }
      while (unread.length > 0) {
        signal?.throwIfAborted()
        await Promise.all(unread.splice(0, PARALLEL_STATS).map(read))
      }
      return names.filter((name) => name.startsWith(prefix))
    })
  }

  remove(name: string, signal?: AbortSignal): Promise<void> {
    return this.#use(signal, (fs) => fs.remove(join(this.#dir, name)))
  }

  /** Waits for the aborted requests, whose callers may still need the store. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#running)
  }

  /** Runs `work` if the folder is mounted. */
  #use<T>(signal: AbortSignal | undefined, work: (fs: FolderCalls) => Promise<T>): Promise<T> {
    const running = understood(() =>
      withFolder(this.#dir, signal, async (fs) => {
        await this.#check(fs)
        signal?.throwIfAborted()
        return work(fs)
      }),
    )
    this.#running.add(running)
    return running.finally(() => this.#running.delete(running))
  }

  async #check(fs: FolderCalls): Promise<void> {
    if (this.#isMarked && !(await fs.stat(join(this.#dir, MARKER)).catch(ignoreFileError)))
      throw new BackendError(
        'temporary',
        `${this.#dir} is not mounted or has been replaced: the file ${MARKER} is missing`,
      )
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

async function syncDirectory(fs: FolderCalls, path: string): Promise<void> {
  const fd = await fs.open(path, 'r')
  // Some network file systems refuse to sync a directory, and offer no alternative.
  try {
    await fs.sync(fd).catch((e: NodeJS.ErrnoException) => {
      if (e.code !== 'EINVAL' && e.code !== 'ENOTSUP') throw e
    })
  } finally {
    await fs.close(fd)
  }
}

/** file:///mnt/nas/dfs */
export const module: BackendModule = {
  async open(address) {
    return new FolderBackend(fileURLToPath(address))
  },
}
