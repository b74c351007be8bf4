/** Calls that work on many entries of one folder, so that a copy needs no round trip for each file. */
import type { Path, Stats } from '../api.js'
import type { DfsError } from '../errors.js'

/** The limits of one call. They keep it within a frame (client/protocol.ts), even if each byte of a name is escaped. */
export const BATCH = { files: 128, bytes: 256 << 10, nameBytes: 4096 } as const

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

export interface WantedFile {
  name: Buffer
  size: number
}

export interface BuiltFile {
  name: Buffer
  /** The entry that it replaces. Absent if the name must be free. */
  over?: Pick<Stats, 'type' | 'size' | 'mtimeMs'> | undefined
}

/** A daemon offers these calls. transfer/file-batches.ts implements them with the calls for single files. */
export interface FileBatches {
  /** Undefined for a name that does not exist. */
  lstatFiles(folder: Path, names: readonly Buffer[]): Promise<(Stats | undefined)[]>
  /** Undefined for a file that has another size, or cannot be read. */
  readFiles(folder: Path, files: readonly WantedFile[]): Promise<(Buffer | undefined)[]>
  /**
   * The names must be free, unless `replaces` is set. Then each file is built under a temporary name and renamed. Throws
   * the first error, after every file has been created or has failed.
   */
  makeFiles(folder: Path, files: readonly SmallFile[], options?: { replaces?: boolean }): Promise<void>
  /** Moves entries to the same names in another folder. Returns the error of each, EEXIST if `over` does not match. */
  placeFiles(from: Path, to: Path, files: readonly BuiltFile[]): Promise<(DfsError | undefined)[]>
}
