/**
 * Creates small files in batches. The cost of a small file is mostly that of its calls, especially through a daemon.
 * `Client.makeFiles` sends a batch in one call, and a drive that is open in this process uses the ordinary calls.
 */
import type { DriveApi, Path } from '../api.js'
import { join } from './host.js'

/** Larger files are better copied with their own calls. */
export const SMALL_FILE_BYTES = 32 * 1024
/** Limits of one call. They keep it below the message size limit (client/protocol.ts), whatever the names contain. */
const MAX_BATCH_BYTES = 192 * 1024
const MAX_BATCH_FILES = 128
const MAX_BATCH_NAME_BYTES = 8 * 1024

type Makes = Pick<DriveApi, 'open' | 'chown' | 'chmod' | 'utimes'>

export interface SmallFile {
  name: Buffer
  /** Includes the setuid, setgid and sticky bits. */
  mode: number
  atimeMs: number
  mtimeMs: number
  /** Defaults to the owner that a new file gets. */
  owner?: { uid: number; gid: number }
  data: Buffer
}

/** A target that accepts batches of small files. A remote node does not. */
export interface TakesFiles {
  /** Returns false, without creating anything, if the target does not support the call. */
  makeFiles(directory: Path, files: readonly SmallFile[]): Promise<boolean>
}

/**
 * Creates files whose names are free in `directory`. They are created concurrently, so that a drive that must ask other
 * devices first can ask for all of them together. Throws the errors of the drive's calls, after every file has finished
 * or failed.
 */
export async function makeSmallFiles(drive: Makes, directory: Path, files: readonly SmallFile[]): Promise<void> {
  const made = await Promise.allSettled(files.map((file) => makeSmallFile(drive, directory, file)))
  for (const one of made) if (one.status === 'rejected') throw one.reason
}

async function makeSmallFile(
  drive: Makes,
  directory: Path,
  { name, mode, atimeMs, mtimeMs, owner, data }: SmallFile,
): Promise<void> {
  const path = join(directory, name)
  const file = await drive.open(path, 'wx', mode & 0o777)
  let isOwners = true
  try {
    if (data.length > 0) await file.write(0, data)
    if (owner) {
      const { uid, gid } = await file.stat()
      isOwners = uid === owner.uid && gid === owner.gid
    }
  } finally {
    await file.close()
  }
  if (!isOwners) await drive.chown(path, owner!.uid, owner!.gid)
  // After chown, which clears these bits.
  if (mode & 0o7000) await drive.chmod(path, mode)
  await drive.utimes(path, atimeMs, mtimeMs)
}

/** Collects the small files of a directory that is being created. */
export class Gatherer {
  readonly #to: Makes & Partial<TakesFiles>
  readonly #directory: Path
  /** A batch could not be created, so any of its files may be missing. */
  hasFailed = false
  #files: SmallFile[] = []
  #bytes = 0
  #nameBytes = 0

  constructor(to: Makes & Partial<TakesFiles>, directory: Path) {
    this.#to = to
    this.#directory = directory
  }

  /** Adds a file. If the batch is full, returns a function that creates its files. */
  add(file: SmallFile): (() => Promise<void>) | undefined {
    this.#files.push(file)
    this.#bytes += file.data.length
    this.#nameBytes += file.name.length
    const isFull =
      this.#files.length >= MAX_BATCH_FILES || this.#bytes > MAX_BATCH_BYTES || this.#nameBytes > MAX_BATCH_NAME_BYTES
    return isFull ? this.take() : undefined
  }

  take(): (() => Promise<void>) | undefined {
    const files = this.#files
    this.#files = []
    this.#bytes = this.#nameBytes = 0
    if (files.length === 0) return undefined
    return async () => {
      try {
        const isMade = await this.#to.makeFiles?.(this.#directory, files)
        if (!isMade) await makeSmallFiles(this.#to, this.#directory, files)
      } catch (error) {
        this.hasFailed = true
        throw error
      }
    }
  }
}
