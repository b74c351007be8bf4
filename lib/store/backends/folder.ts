/**
 * Stores objects as files in a folder: on another disk, a NAS, or anything else that is mounted.
 *
 * An unmounted file system leaves an empty folder on the underlying disk. So a folder that is in use has a marker file,
 * without which nothing is read or written. The folder may also hang or be hostile, so every access goes through
 * `withFolder`, to the calls of confined-folder.ts.
 */
import { randomBytes } from 'node:crypto'
import { fileURLToPath } from 'node:url'
import { systemTimers } from '../../clock.js'
import { codeOf } from '../../errors.js'
import { freeNow } from '../../util/free-now.js'
import { BackendError, type Backend, type BackendModule, type Fault, type Pace, type StoredObject } from './backend.js'
import { pacedStreamOf, type Body } from './body.js'
import { MARKER, type FileKind, type FolderCalls } from './confined-folder.js'
import { folderAccess, ignoreFileError, withFolder } from './folder-process.js'

/** Part of the error for a folder that lacks its marker. */
export const UNMARKED = 'is not mounted or has been replaced'

const PARALLEL_LISTINGS = 32
const PARALLEL_READS = 8
/** Even a slow folder must transfer this much within the timeout. */
const STEP_BYTES = 256 << 10
/** Syncs become rarer while they take less than the first share of the timeout, and more frequent above the second. */
const FAST_SHARE = 1 / 16
const SLOW_SHARE = 1 / 3
/** Reads of a whole pack reuse their memory, because fresh pages cost more than the copy. */
const REUSED = { fromBytes: 12 << 20, bytes: 17 << 20, count: 2 }

export class FolderBackend implements Backend {
  readonly usesPace = true
  readonly #dir: string
  readonly #isMarked: boolean
  readonly #running = new Set<Promise<unknown>>()
  /** Temporary files of failed puts that could not be removed yet. */
  readonly #leftovers = new Set<string>()
  /** Bytes to write between syncs. A single sync of a whole object on a slow link would look like a hang. */
  #syncBytes = STEP_BYTES
  readonly #spare: Buffer[] = []
  /** The whole buffers behind the results of `read`. */
  readonly #lent = new WeakMap<Buffer, Buffer>()

  /** `isMarked`: whether the marker file is required. */
  constructor(dir: string, { isMarked = true } = {}) {
    this.#dir = dir
    this.#isMarked = isMarked
  }

  /** Creates the folder and its marker file. */
  begin(signal?: AbortSignal): Promise<void> {
    return understood(() =>
      withFolder(this.#dir, signal, async (fs) => {
        await fs.mark(
          'dfs stores encrypted data in this folder. Do not delete this file: without it, dfs assumes that the folder is not mounted.\n',
        )
        await fs.syncFolder('')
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
      const part = `${name}.${randomBytes(4).toString('hex')}.part`
      const changed = [folderOf(name)]
      try {
        const { handle, isInNewFolder } = await fs.create(part)
        while (isInNewFolder && changed[0] !== '') changed.unshift(folderOf(changed[0].slice(0, -1)))
        await this.#write(fs, handle, body, signal).finally(() => fs.close(handle))
        signal.throwIfAborted()
        await fs.finish(part)
      } catch (error) {
        this.#syncBytes = STEP_BYTES
        this.#leftovers.add(part)
        await this.#removeLeftovers(fs).catch(() => {})
        throw error
      }
      for (const folder of changed.reverse()) await fs.syncFolder(folder)
    })
  }

  async #write(fs: FolderCalls, handle: number, body: Body, signal: AbortSignal): Promise<void> {
    // After an abort, the caller may have released the body.
    signal.throwIfAborted()
    let unsyncedBytes = 0
    let startMs = systemTimers.nowMs()
    const sync = async (): Promise<void> => {
      signal.throwIfAborted()
      await fs.sync(handle)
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
        await fs.append(handle, slice)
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
      const { handle, bytes } = await fs.open(name).catch(async (error: unknown) => {
        // The folder may have been unmounted since the check.
        await this.#check(fs)
        throw error
      })
      const tooShort = (): Error => new BackendError('missing', `${name} ends before byte ${offset + length}`)
      if (offset + length > bytes) {
        await fs.close(handle)
        throw tooShort()
      }
      const out = this.#allocate(length)
      let next = 0
      const lane = async (): Promise<void> => {
        while (next < length) {
          signal?.throwIfAborted()
          const at = next
          const wanted = Math.min(STEP_BYTES, length - at)
          next += wanted
          const count = await fs.read(handle, offset + at, out.subarray(at, next))
          if (count < wanted) throw tooShort()
        }
      }
      const lanes = await Promise.allSettled(
        Array.from({ length: PARALLEL_READS }, () => lane().finally(() => (next = length))),
      )
      await fs.close(handle)
      for (const ended of lanes) if (ended.status === 'rejected') throw ended.reason
      return out
    })
  }

  #allocate(length: number): Buffer {
    if (length < REUSED.fromBytes || length > REUSED.bytes) return Buffer.allocUnsafeSlow(length)
    const whole = this.#spare.pop() ?? Buffer.allocUnsafeSlow(REUSED.bytes)
    const part = whole.subarray(0, length)
    this.#lent.set(part, whole)
    return part
  }

  recycle(bytes: Buffer): void {
    const whole = this.#lent.get(bytes)
    if (this.#lent.delete(bytes) && this.#spare.length < REUSED.count) this.#spare.push(whole!)
    else freeNow(whole ?? bytes)
  }

  async *list(prefix: string, signal?: AbortSignal): AsyncGenerator<StoredObject> {
    yield* await this.#files(prefix, 'object', signal)
  }

  async removeUnfinished(prefix: string, signal?: AbortSignal): Promise<void> {
    for (const { name } of await this.#files(prefix, 'unfinished', signal)) await this.remove(name, signal)
  }

  #files(prefix: string, kind: FileKind, signal: AbortSignal | undefined): Promise<StoredObject[]> {
    return this.#use(signal, async (fs) => {
      const found: StoredObject[] = []
      const unread = [folderOf(prefix)]
      let entries = 0
      const readPages = async (handle: number): Promise<void> => {
        for (let isLast = false; !isLast;) {
          signal?.throwIfAborted()
          const page = await fs.nextPage(handle)
          entries += page.entries
          if (entries > folderAccess.maxListedEntries)
            throw new BackendError('refused', `${this.#dir} has more than ${folderAccess.maxListedEntries} files`)
          found.push(...page.files.filter(({ name }) => name.startsWith(prefix)))
          unread.push(...page.folders)
          isLast = page.isLast
        }
      }
      const read = async (folder: string): Promise<void> => {
        try {
          const handle = await fs.openListing(folder, kind)
          await readPages(handle).finally(() => fs.close(handle))
        } catch (error) {
          if (codeOf(error) !== 'ENOENT') throw error
          // The folder may have been unmounted since the check.
          await this.#check(fs)
        }
      }
      while (unread.length > 0) {
        const listings = await Promise.allSettled(unread.splice(-PARALLEL_LISTINGS).map(read))
        for (const ended of listings) if (ended.status === 'rejected') throw ended.reason
      }
      return found
    })
  }

  remove(name: string, signal?: AbortSignal): Promise<void> {
    return this.#use(signal, (fs) => fs.remove(name))
  }

  /** Waits for the aborted requests, whose callers may still need the store. */
  async close(): Promise<void> {
    await Promise.allSettled(this.#running)
    this.#spare.splice(0).forEach(freeNow)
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
    if (this.#isMarked && !(await fs.isMarked()))
      throw new BackendError('temporary', `${this.#dir} ${UNMARKED}: the file ${MARKER} is missing`)
  }
}

const FULL = new Set(['ENOSPC', 'EDQUOT', 'EFBIG'])
const DENIED = new Set(['EACCES', 'EPERM', 'EROFS'])

async function understood<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    const { code, fault, message } = error as NodeJS.ErrnoException & { fault?: Fault }
    if (error instanceof BackendError) throw error
    if (fault !== undefined) throw new BackendError(fault, message)
    if (code === undefined) throw error
    throw new BackendError(
      code === 'ENOENT' ? 'missing' : FULL.has(codeOf(error)) ? 'full' : DENIED.has(code) ? 'denied' : 'temporary',
      message,
      { cause: error },
    )
  }
}

/** The part of `name` up to and including its last slash. */
function folderOf(name: string): string {
  return name.slice(0, name.lastIndexOf('/') + 1)
}

/** file:///mnt/nas/dfs */
export const module: BackendModule = {
  async open(address) {
    return new FolderBackend(fileURLToPath(address))
  },
}
