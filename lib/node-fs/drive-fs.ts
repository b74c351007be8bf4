/**
 * Exposes a drive through the functions of node:fs/promises, for programs and libraries that accept such an object. The
 * functions need no `this`. Errors have Node's codes. Paths are relative to the root of the drive.
 */
import { constants, type CopyOptions, type Mode, type PathLike, type TimeLike } from 'node:fs'
import type * as node from 'node:fs/promises'
import type { Readable, Writable } from 'node:stream'
import type { DriveApi, Path } from '../api.js'
import { fail } from '../errors.js'
import { encoded, modeOf, msOf, optionsOf, pathOf, type Data, type Options } from './arguments.js'
import { copyTree } from './copy.js'
import { Directory, direntOf, entriesOf, type DriveDirectory } from './directory.js'
import { checkAborted, described, nodeError } from './errors.js'
import { OpenFile, openFile, type DriveFileHandle } from './file-handle.js'
import { firstMissing, followed, realPath, rooted } from './paths.js'
import { bigFields, bigStats, nodeStats } from './stats.js'
import { readStream, writeStream, type ReadStreamOptions, type WriteStreamOptions } from './streams.js'
import { watchPath } from './watch.js'

/** The file system type of a mounted drive: FUSE_SUPER_MAGIC (linux/magic.h). */
const FUSE_TYPE = 0x65735546
const BLOCK_BYTES = 4096
/** The same number that a mount reports. */
const MAX_INODES = 2 ** 32
const LETTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789'
const MAX_TRIES = 100

/** A path, or an open file of this drive. */
type Target = PathLike | DriveFileHandle

export interface DriveFs extends Pick<
  typeof node,
  | 'access'
  | 'chmod'
  | 'chown'
  | 'constants'
  | 'copyFile'
  | 'cp'
  | 'lchmod'
  | 'lchown'
  | 'link'
  | 'lstat'
  | 'lutimes'
  | 'mkdir'
  | 'mkdtemp'
  | 'readdir'
  | 'readlink'
  | 'realpath'
  | 'rename'
  | 'rm'
  | 'rmdir'
  | 'stat'
  | 'statfs'
  | 'symlink'
  | 'truncate'
  | 'unlink'
  | 'utimes'
  | 'watch'
> {
  readFile(
    path: Target,
    options?: { encoding?: null; flag?: string | number; signal?: AbortSignal } | null,
  ): Promise<Buffer>
  readFile(
    path: Target,
    options: BufferEncoding | { encoding: BufferEncoding; flag?: string | number; signal?: AbortSignal },
  ): Promise<string>
  readFile(path: Target, options?: Options<{ flag?: string | number; signal?: AbortSignal }>): Promise<string | Buffer>
  writeFile(path: Target, data: Data, options?: Options<Writing>): Promise<void>
  appendFile(path: Target, data: Data, options?: Options<Writing>): Promise<void>
  open(path: PathLike, flags?: string | number, mode?: Mode): Promise<DriveFileHandle>
  opendir(path: PathLike, options?: Options<{ recursive?: boolean; bufferSize?: number }>): Promise<DriveDirectory>
  createReadStream(path: PathLike, options?: ReadStreamOptions): Readable
  createWriteStream(path: PathLike, options?: WriteStreamOptions): Writable
}

interface Writing {
  mode?: Mode
  flag?: string | number
  signal?: AbortSignal
  flush?: boolean
}

export function fsOf(drive: DriveApi): DriveFs {
  /** The watches that are starting. Calls wait for them, so that their changes are reported. */
  const starting = new Set<Promise<unknown>>()
  const holdCallsFor = (start: Promise<unknown>): void => {
    starting.add(start)
    const release = (): boolean => starting.delete(start)
    start.then(release, release)
  }

  const open = async (path: PathLike, flags?: string | number, mode?: Mode): Promise<OpenFile> => {
    if (starting.size > 0) await Promise.allSettled(starting)
    try {
      return await openFile(drive, pathOf(path), flags, modeOf(mode))
    } catch (error) {
      throw described(error, 'open', path)
    }
  }

  const withFile = async <T>(
    target: Target,
    flags: string | number,
    mode: Mode | undefined,
    work: (file: OpenFile) => Promise<T>,
  ): Promise<T> => {
    if (target instanceof OpenFile) return work(target)
    const file = await open(target as PathLike, flags, mode)
    try {
      return await work(file)
    } finally {
      await file.close()
    }
  }

  const put =
    (standard: string) =>
    async (path: Target, data: Data, options?: Options<Writing>): Promise<void> => {
      const { mode, flag, ...rest } = optionsOf(options)
      checkAborted(rest.signal)
      await withFile(path, flag ?? standard, mode, (file) => file.writeFile(data, rest))
    }

  /** With `recursive`, returns the first folder that had to be created. */
  const mkdir = async (
    path: PathLike,
    options?: Mode | { recursive?: boolean; mode?: Mode } | null,
  ): Promise<string | undefined> => {
    const { recursive = false, mode } = typeof options === 'object' && options !== null ? options : { mode: options }
    const bits = modeOf(mode)
    const target = pathOf(path)
    const first = recursive ? await firstMissing(drive, target) : undefined
    if (recursive && first === undefined) {
      if ((await drive.stat(target)).type !== 'directory') throw fail('EEXIST', `${target.toString()}: already exists`)
      return undefined
    }
    await drive.mkdir(target, { recursive, ...(bits !== undefined && { mode: bits }) })
    return first
  }

  const mkdtemp = async (prefix: string, options?: Options<object>): Promise<Buffer | string> => {
    if (starting.size > 0) await Promise.allSettled(starting)
    for (let n = 0; ; n++) {
      const path =
        prefix + Array.from({ length: 6 }, () => LETTERS[Math.floor(Math.random() * LETTERS.length)]).join('')
      try {
        await drive.mkdir(path, { mode: 0o700 })
        return encoded(Buffer.from(path), optionsOf(options).encoding ?? 'utf8')
      } catch (error) {
        if ((error as { code?: string }).code !== 'EEXIST' || n === MAX_TRIES) throw described(error, 'mkdtemp', path)
      }
    }
  }

  const rm = async (
    path: PathLike,
    { recursive = false, force = false }: { recursive?: boolean; force?: boolean } = {},
  ): Promise<void> => {
    try {
      await drive.rm(pathOf(path), { recursive, force })
    } catch (error) {
      if ((error as { code?: string }).code === 'EISDIR')
        throw nodeError('ERR_FS_EISDIR', `${path.toString()} is a folder; pass { recursive: true }`)
      throw error
    }
  }

  const statfs = async (path: PathLike, { bigint = false }: { bigint?: boolean } = {}): Promise<object> => {
    await drive.stat(pathOf(path))
    const { files, disk } = await drive.status()
    const free = Math.floor(disk.freeBytes / BLOCK_BYTES)
    const blocks = free + Math.ceil((disk.segments + disk.index + disk.wal) / BLOCK_BYTES)
    const found = {
      type: FUSE_TYPE,
      bsize: BLOCK_BYTES,
      frsize: BLOCK_BYTES,
      blocks,
      bfree: free,
      bavail: free,
      files: MAX_INODES,
      ffree: MAX_INODES - files,
    }
    return bigint ? bigFields(found) : found
  }

  const setTimes = async (path: Path, atime: TimeLike, mtime: TimeLike): Promise<void> =>
    drive.utimes(path, msOf(atime), msOf(mtime))

  const calls = {
    mkdir,
    rm,
    statfs,
    readdir: async (path: PathLike, options?: Options<{ withFileTypes?: boolean; recursive?: boolean }>) => {
      const { encoding, withFileTypes = false, recursive = false } = optionsOf(options)
      const found: unknown[] = []
      for await (const entry of entriesOf(drive, Buffer.from(pathOf(path)), recursive))
        found.push(withFileTypes ? direntOf(entry, encoding ?? 'utf8') : encoded(entry.below, encoding ?? 'utf8'))
      return found
    },
    opendir: async (path: PathLike, options?: Options<{ recursive?: boolean }>) => {
      const { encoding, recursive = false } = optionsOf(options)
      return Directory.open(drive, Buffer.from(pathOf(path)), recursive, encoding ?? 'utf8')
    },
    stat: async (path: PathLike, options?: { bigint?: boolean }) =>
      (options?.bigint ? bigStats : nodeStats)(await drive.stat(pathOf(path))),
    lstat: async (path: PathLike, options?: { bigint?: boolean }) =>
      (options?.bigint ? bigStats : nodeStats)(await drive.lstat(pathOf(path))),
    realpath: async (path: PathLike, options?: Options<object>) =>
      encoded(await realPath(drive, pathOf(path)), optionsOf(options).encoding ?? 'utf8'),
    access: async (path: PathLike, mode = constants.F_OK) => {
      // A drive does not check ownership. Everything is allowed, except executing a file without any execute bit.
      const stats = await drive.stat(pathOf(path))
      if (mode & constants.X_OK && stats.type === 'file' && !(stats.mode & 0o111))
        throw fail('EACCES', `${pathOf(path).toString()}: not executable`)
    },
    rmdir: async (path: PathLike, { recursive = false }: { recursive?: boolean } = {}) =>
      drive.rm(pathOf(path), recursive ? { recursive } : { isEmptyDirectory: true }),
    unlink: async (path: PathLike) => drive.rm(pathOf(path)),
    rename: async (from: PathLike, to: PathLike) => drive.rename(pathOf(from), pathOf(to)),
    link: async (existing: PathLike, path: PathLike) => drive.link(pathOf(existing), pathOf(path)),
    symlink: async (target: PathLike, path: PathLike) => drive.symlink(pathOf(target), pathOf(path)),
    readlink: async (path: PathLike, options?: Options<object>) =>
      encoded(await drive.readlink(pathOf(path)), optionsOf(options).encoding ?? 'utf8'),
    chmod: async (path: PathLike, mode: Mode) => drive.chmod(pathOf(path), modeOf(mode)!),
    chown: async (path: PathLike, uid: number, gid: number) =>
      drive.chown(await followed(drive, pathOf(path)), uid, gid),
    lchown: async (path: PathLike, uid: number, gid: number) => drive.chown(pathOf(path), uid, gid),
    utimes: async (path: PathLike, atime: TimeLike, mtime: TimeLike) =>
      setTimes(await followed(drive, pathOf(path)), atime, mtime),
    lutimes: async (path: PathLike, atime: TimeLike, mtime: TimeLike) => setTimes(pathOf(path), atime, mtime),
    copyFile: async (from: PathLike, to: PathLike, mode = 0) => {
      const source = await drive.stat(pathOf(from))
      if (source.type === 'directory') throw fail('EISDIR', `${from.toString()}: is a directory`)
      const target = await openFile(drive, pathOf(to), mode & constants.COPYFILE_EXCL ? 'wx' : 'w', source.mode & 0o777)
      try {
        await target.writeFile(readStream(() => openFile(drive, pathOf(from))))
      } finally {
        await target.close()
      }
    },
  }
  const functions = {
    ...describing(calls, starting),
    constants,
    writeFile: put('w'),
    appendFile: put('a'),
    mkdtemp,
    readFile: async (path: Target, options?: Options<{ flag?: string | number; signal?: AbortSignal }>) => {
      const { flag = 'r', ...rest } = optionsOf(options)
      checkAborted(rest.signal)
      return withFile(path, flag, undefined, (file) => file.readFile(rest))
    },
    truncate: async (path: PathLike, length = 0) => withFile(path, 'r+', undefined, (file) => file.truncate(length)),
    cp: async (from: string | URL, to: string | URL, options: CopyOptions = {}) =>
      copyTree(functions, rooted(pathOf(from)), rooted(pathOf(to)), options),
    // Node does not implement it on Linux either.
    lchmod: async () => {
      throw nodeError('ERR_METHOD_NOT_IMPLEMENTED', 'The lchmod() method is not implemented')
    },
    watch: (path: PathLike, options?: Options<object>) =>
      watchPath(drive, Buffer.from(pathOf(path)), optionsOf(options), holdCallsFor),
    open,
    createReadStream: (path: PathLike, options?: ReadStreamOptions) =>
      readStream(() => open(path, options?.flags), options),
    createWriteStream: (path: PathLike, options?: WriteStreamOptions) =>
      writeStream(() => open(path, options?.flags ?? 'w', options?.mode), options),
    // Return types depend on the options. Node's types use overloads for that, which an object literal cannot have.
  } as unknown as DriveFs
  return functions
}

/** The syscall names in Node's errors, where they differ from the function names. */
const SYSCALLS: Record<string, string> = {
  readdir: 'scandir',
  utimes: 'utime',
  lutimes: 'lutime',
  copyFile: 'copyfile',
  rm: 'lstat',
}
const OF_TWO_PATHS = ['rename', 'link', 'symlink', 'copyFile']

/** Wraps the functions so that they wait for `starting`, and their errors have the same fields as Node's. */
function describing<T extends Record<string, (...args: never[]) => Promise<unknown>>>(
  calls: T,
  starting: ReadonlySet<Promise<unknown>>,
): T {
  return Object.fromEntries(
    Object.entries(calls).map(([name, call]) => [
      name,
      async (...args: never[]) => {
        if (starting.size > 0) await Promise.allSettled(starting)
        try {
          return await call(...args)
        } catch (error) {
          throw described(error, SYSCALLS[name] ?? name, args[0], OF_TWO_PATHS.includes(name) ? args[1] : undefined)
        }
      },
    ]),
  ) as T
}
