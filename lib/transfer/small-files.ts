/**
 * Many small files at once: what each of them costs is the calls for it, above all where these go to a daemon.
 * `Client.makeFiles` sends them in one call, and a drive that is open here takes them as they are.
 */
import type { DriveApi, Path } from '../api.js'
import { join } from './host.js'

/** Larger ones are better off with calls of their own. */
export const SMALL_FILE_BYTES = 32 * 1024
/** Of one call: below what a message takes (client/protocol.ts), whatever the names hold. */
const MAX_BATCH_BYTES = 192 * 1024
const MAX_BATCH_FILES = 128
const MAX_BATCH_NAME_BYTES = 8 * 1024

type Makes = Pick<DriveApi, 'open' | 'chown' | 'chmod' | 'utimes'>

export interface SmallFile {
  name: Buffer
  /** With its special bits. */
  mode: number
  atimeMs: number
  mtimeMs: number
  /** Absent: those that a new file has. */
  owner?: { uid: number; gid: number }
  data: Buffer
}

/** What takes small files: a daemon that is older than this command does not. */
export interface TakesFiles {
  /** False if it knows no such call: nothing was made. */
  makeFiles(directory: Path, files: readonly SmallFile[]): Promise<boolean>
}

/**
 * In a directory where nothing has their names. Side by side: where others are asked before there is a file, they are asked
 * for all together. Throws as the calls of the drive do, when no file is being made any more.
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

/** Gathers the small files of one directory that is being made. */
export class Gatherer {
  readonly #to: Makes & Partial<TakesFiles>
  readonly #directory: Path
  #files: SmallFile[] = []
  #bytes = 0
  #nameBytes = 0

  constructor(to: Makes & Partial<TakesFiles>, directory: Path) {
    this.#to = to
    this.#directory = directory
  }

  /** The files that are to be made now, if it is time. */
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
      const isMade = await this.#to.makeFiles?.(this.#directory, files)
      if (!isMade) await makeSmallFiles(this.#to, this.#directory, files)
    }
  }
}
