/** The objects of one drive in a back end. Retries requests, and turns their failures into errors for the user. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import sodium from 'sodium-native'
import { fail, isDfsError, type DfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import type { Epoch } from '../keys/epochs.js'
import { openRandom, sealRandom } from '../seal/random-nonce.js'
import {
  BackendError,
  faultOf,
  isArchived,
  type Backend,
  type Credentials,
  type Pace,
  type StoredObject,
} from '../store/backends/backend.js'
import { loadModule, parseAddress, shownAddress } from '../store/backends/load.js'
import { FolderBackend } from '../store/backends/folder.js'
import { refuseOwnDrive } from '../store/backends/folder-place.js'
import { ownMountDirs } from '../util/own-mounts.js'
import { retrying } from '../store/backends/retry.js'
import { Throttle, type Limits } from '../store/backends/throttle.js'
import { freeNow } from '../util/free-now.js'
import { DIGEST_BYTES, Inventory } from './layout.js'
import { mkdirSync, rm, writeFile } from '../util/store-fs.js'

/** A wrong address should be reported soon, but a short outage should not end a long transfer. */
const FIRST_RETRY_MS = 5000
const RETRY_MS = 120_000
const PREFIX_BYTES = 8
/**
 * A backup's format also rises with the protocol number, because its sets contain ops. A mailbox keeps its format, so
 * that every device can read the membership records in it, and the protocol numbers of its letters.
 */
const FORMATS = { backup: 3, mailbox: 1 }
/** The head of a set of 100 TiB fits. A larger object is not loaded into memory. */
const MAX_READ_BYTES = 256 << 20
/** Devices combine their objects, so a real mailbox has far fewer. */
const MAX_MAILBOX_OBJECTS = 500_000

export interface TargetOptions {
  address: string
  credentials: Credentials
  keys: DriveKeys
  /** A folder for temporary files. It is created if necessary. */
  scratchDir: string
  /** Once it is aborted, calls throw its reason. */
  signal: AbortSignal
  /** The bandwidth limits of the device, if it exists yet. */
  limits?: Limits
  /** Reads treat an archived object like a missing one, instead of failing. */
  skipsArchived?: boolean
  /** A folder need not have its marker file, which copies of a backup often lack. */
  mayLackMarker?: boolean
  /** Set for a mailbox. `tag` keeps isolated devices apart, and `backend` replaces the address in the simulator. */
  mailbox?: { tag: Buffer; backend?: Backend | undefined }
}

interface OpenedRecord {
  format: number
  contents: Buffer
}

export class Target {
  readonly shown: string
  readonly prefix: string
  readonly signal: AbortSignal
  writtenBytes = 0
  readBytes = 0
  readonly #backend: Backend
  readonly #options: TargetOptions
  readonly #throttle: Throttle
  #hasAnswered = false

  private constructor(backend: Backend, options: TargetOptions) {
    this.#backend = backend
    this.#options = options
    this.#throttle = new Throttle(options.limits, options.address)
    this.shown = shownAddress(options.address)
    this.signal = options.signal
    const hash = Buffer.alloc(32)
    const { mailbox } = options
    const label = mailbox
      ? Buffer.concat([Buffer.from('dfs mailbox prefix'), mailbox.tag])
      : Buffer.from('dfs backup prefix')
    sodium.crypto_generichash(hash, label, options.keys.storageSecret)
    this.prefix = `${hash.toString('hex', 0, PREFIX_BYTES)}/`
  }

  /** Calls `work` with the opened target, and closes it. Throws USAGE for an invalid address. */
  static async use<T>(options: TargetOptions, work: (target: Target) => Promise<T>): Promise<T> {
    const address = parseAddress(options.address)
    // Its folder may have been moved into the drive, and replaced by a link.
    await refuseOwnDrive(options.address, ownMountDirs(), options.signal, 'move it to another disk').catch(
      (error: unknown) => {
        throw error instanceof BackendError
          ? unavailable(shownAddress(options.address), error, options.mailbox && 'mailbox')
          : error
      },
    )
    const unmarked =
      options.mayLackMarker && address.protocol === 'file:'
        ? new FolderBackend(fileURLToPath(address), { isMarked: false })
        : undefined
    const backend =
      options.mailbox?.backend ?? unmarked ?? (await (await loadModule(address)).open(address, options.credentials))
    try {
      return await work(new Target(backend, options))
    } finally {
      await backend.close?.()
    }
  }

  /** See Backend.notice. */
  get notice(): string | undefined {
    return this.#backend.notice
  }

  /** See Backend.begin. */
  begin(): Promise<void> {
    return this.#request(async (backend) => backend.begin?.(this.signal))
  }

  async list(): Promise<Inventory> {
    return new Inventory(await this.listObjects())
  }

  listObjects(): Promise<StoredObject[]> {
    return this.#request(async (backend) => {
      const objects: StoredObject[] = []
      for await (const { name, bytes } of backend.list(this.prefix, this.signal)) {
        this.signal.throwIfAborted()
        objects.push({ name: name.slice(this.prefix.length), bytes })
        if (this.#options.mailbox && objects.length > MAX_MAILBOX_OBJECTS)
          throw new BackendError('refused', `it has more than ${MAX_MAILBOX_OBJECTS} objects`)
      }
      return objects
    })
  }

  /** `bytes` must not change until the call has ended. */
  async put(name: string, bytes: Buffer): Promise<StoredObject> {
    if (this.#backend.putBytes) {
      await this.#upload(bytes.length, (backend, pace) =>
        backend.putBytes!(this.prefix + name, bytes, this.signal, pace),
      )
    } else await this.#putAsFile(name, bytes)
    this.writtenBytes += bytes.length
    return { name, bytes: bytes.length }
  }

  #upload(bytes: number, put: (backend: Backend, pace: Pace) => Promise<void>): Promise<void> {
    return this.#request((backend) => this.#throttle.put(backend, bytes, this.signal, (pace) => put(backend, pace)))
  }

  async #putAsFile(name: string, bytes: Buffer): Promise<void> {
    const { scratchDir } = this.#options
    const path = join(scratchDir, randomBytes(8).toString('hex'))
    try {
      mkdirSync(scratchDir, { recursive: true, mode: 0o700 })
      await writeFile(path, bytes, { mode: 0o600 })
      await this.#upload(bytes.length, (backend, pace) =>
        backend.put(this.prefix + name, path, bytes.length, this.signal, pace),
      )
    } finally {
      await rm(path, { force: true })
    }
  }

  /** Reads an object from `offset` to its end. Undefined if it is missing, too short, too large, or on a bad sector. */
  read({ name, bytes }: StoredObject, offset = 0): Promise<Buffer | undefined> {
    return this.#request(async (backend) => {
      if (offset >= bytes || bytes - offset > MAX_READ_BYTES) return undefined
      try {
        const read = await this.#throttle.read(offset, bytes - offset, this.signal, (from, length) =>
          backend.read(this.prefix + name, from, length, this.signal),
        )
        this.readBytes += read.length
        return read
      } catch (error) {
        const isBadSector = (error as { cause?: { code?: unknown } }).cause?.code === 'EIO'
        if (faultOf(error) === 'missing' || isBadSector) return undefined
        if (this.#options.skipsArchived && isArchived(error)) return undefined
        throw error
      }
    })
  }

  /** Frees a result of `read` at once, because large buffers pile up faster than they are collected. */
  release(bytes: Buffer | undefined): void {
    // A plug-in may still be using its buffer.
    if (!bytes || this.#options.address.startsWith('plugin:')) return
    if (this.#backend.recycle) this.#backend.recycle(bytes)
    else freeNow(bytes)
  }

  remove(name: string): Promise<void> {
    return this.#request((backend) => backend.remove(this.prefix + name, this.signal))
  }

  /** See Backend.removeUnfinished. */
  removeUnfinished(folder = ''): Promise<void> {
    return this.#request(async (backend) => backend.removeUnfinished?.(this.prefix + folder, this.signal))
  }

  /** Seals a record. It can be opened only as a part of the object `name`. */
  seal(name: string, plain: Buffer, { isInFirstEpoch = false } = {}): Buffer {
    const { epochs } = this.#options.keys
    const key = isInFirstEpoch ? epochs.first.key('snapshot') : ({ epochs, purpose: 'snapshot' } as const)
    return sealRandom(key, Buffer.concat([Buffer.of(this.#format), plain]), associated(name))
  }

  /** Undefined if the record is damaged. Throws EOPNOTSUPP if a newer version of dfs wrote it. */
  open(name: string, sealed: Buffer): Buffer | undefined {
    return this.#open(name, sealed)?.contents
  }

  #open(name: string, sealed: Buffer): OpenedRecord | undefined {
    let plain: Buffer
    try {
      plain = openRandom({ epochs: this.#options.keys.epochs, purpose: 'snapshot' }, sealed, associated(name))
    } catch {
      return undefined
    }
    if (plain[0] > this.#format)
      throw fail('EOPNOTSUPP', `a newer version of dfs wrote the backup in ${this.shown}; upgrade dfs`)
    return { format: plain[0], contents: plain.subarray(1) }
  }

  /** Stores an object that consists of one sealed record. */
  putRecord(name: string, plain: Buffer): Promise<StoredObject> {
    return this.put(name, this.seal(name, plain))
  }

  /** Undefined if the object is missing or damaged. */
  async readRecord(object: StoredObject): Promise<Buffer | undefined> {
    return (await this.readWithFormat(object))?.contents
  }

  /** Like `readRecord`, and tells in which format the record was written. */
  async readWithFormat(object: StoredObject): Promise<OpenedRecord | undefined> {
    const sealed = await this.read(object)
    return sealed && this.#open(object.name, sealed)
  }

  /** Like `readRecord`, and returns what `digestOf` gave when the record was sealed. */
  async readDigested(object: StoredObject): Promise<{ contents: Buffer; digest: string } | undefined> {
    const { epochs } = this.#options.keys
    const sealed = await this.read(object)
    const contents = sealed && this.open(object.name, sealed)
    return contents && { contents, digest: digestWith(epochs.find(sealed, 0) ?? epochs.first, contents) }
  }

  /** Identifies the contents of a record. It changes with each removal, so a removed device can compute no new one. */
  digestOf(contents: Buffer): string {
    return digestWith(this.#options.keys.epochs.current, contents)
  }

  get #format(): number {
    return this.#options.mailbox ? FORMATS.mailbox : FORMATS.backup
  }

  async #request<T>(work: (backend: Backend) => Promise<T>): Promise<T> {
    // A folder that is not mounted will not appear within seconds.
    const retryMs = this.#options.address.startsWith('file:') ? 0 : this.#hasAnswered ? RETRY_MS : FIRST_RETRY_MS
    try {
      this.signal.throwIfAborted()
      const result = await retrying(() => work(this.#backend), retryMs, this.signal)
      this.#hasAnswered = true
      return result
    } catch (error) {
      this.signal.throwIfAborted()
      throw isDfsError(error) ? error : this.#explain(error as Error)
    }
  }

  #explain(error: Error): DfsError {
    const { mailbox } = this.#options
    const noun = mailbox ? 'mailbox' : 'backup target'
    const target = `the ${noun} ${this.shown}`
    const fault = faultOf(error)
    if (fault === 'full')
      return fail('ENOSPC', `${target} is full; free some space there${mailbox ? '' : ', or keep fewer sets'}`, error)
    if (isArchived(error))
      return fail('EIO', `${target} has archived some of its objects; ask the provider to restore them first`, error)
    if (fault === 'denied')
      return fail('EACCES', `${target} denied access (${error.message}); check its permissions or credentials`, error)
    return unavailable(this.shown, error, noun)
  }
}

/** The error for a target that cannot be reached. */
export function unavailable(shown: string, error: Error, noun = 'backup target'): DfsError {
  return fail(
    'EIO',
    `cannot use the ${noun} ${shown} (${error.message}); check that it is connected and available`,
    error,
  )
}

/** Throws the error of a read again, unless the object is archived. */
export function skipArchived(error: Error): undefined {
  if (!isArchived(error.cause)) throw error
}

function digestWith(epoch: Epoch, contents: Buffer): string {
  const digest = Buffer.alloc(DIGEST_BYTES)
  sodium.crypto_generichash(digest, contents, epoch.key('backupDigest'))
  return digest.toString('hex')
}

function associated(name: string): Buffer {
  return Buffer.from(`dfs backup 1\0${name}`)
}
