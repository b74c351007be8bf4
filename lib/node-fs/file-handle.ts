/** An open file with the methods of node's FileHandle. */
import { constants, type BigIntStats, type Mode, type Stats, type TimeLike } from 'node:fs'
import type { FileHandle as NodeFileHandle } from 'node:fs/promises'
import { createInterface, type Interface } from 'node:readline'
import type { Readable, Writable } from 'node:stream'
import type { DriveApi, FileHandle, Path } from '../api.js'
import { fail, ifThere, isDfsError } from '../errors.js'
import { bytesOf, encoded, modeOf, msOf, optionsOf, piecesOf, type Data, type Options } from './arguments.js'
import { checkAborted, nodeError } from './errors.js'
import { followed } from './paths.js'
import { bigStats, nodeStats } from './stats.js'
import { PIECE_BYTES, readStream, writeStream, type ReadStreamOptions, type WriteStreamOptions } from './streams.js'

/** Node's FileHandle without the members that need a local file descriptor. */
export type DriveFileHandle = Pick<
  NodeFileHandle,
  | 'appendFile'
  | 'chmod'
  | 'chown'
  | 'close'
  | 'datasync'
  | 'read'
  | 'readFile'
  | 'readLines'
  | 'readv'
  | 'stat'
  | 'sync'
  | 'truncate'
  | 'utimes'
  | 'write'
  | 'writeFile'
  | 'writev'
  | typeof Symbol.asyncDispose
> & {
  createReadStream(options?: ReadStreamOptions): Readable
  createWriteStream(options?: WriteStreamOptions): Writable
}

interface Place {
  offset?: number | null
  length?: number | null
  position?: number | bigint | null
}
type Writing = Options<{ signal?: AbortSignal; flush?: boolean }>

/** The decoded flags of open(2). Write access includes read access. */
interface Wish {
  write?: boolean
  create?: boolean
  exclusive?: boolean
  truncate?: boolean
  append?: boolean
}

const write = true
const create = true
const exclusive = true
const truncate = true
const append = true
/** Node's flag strings, normalized: without 's' (synchronous), and with 'x' after 'a' or 'w'. */
const FLAGS: Record<string, Wish> = {
  r: {},
  'r+': { write },
  w: { write, create, truncate },
  'w+': { write, create, truncate },
  wx: { write, create, exclusive },
  'wx+': { write, create, exclusive },
  a: { write, create, append },
  'a+': { write, create, append },
  ax: { write, create, append, exclusive },
  'ax+': { write, create, append, exclusive },
}

function wishOf(flags: string | number): Wish {
  if (typeof flags === 'string') {
    const wish = FLAGS[flags.replace(/s/, '').replace(/^x([wa])/, '$1x')]
    if (!wish) throw nodeError('ERR_INVALID_ARG_VALUE', `The argument 'flags' is invalid. Received '${flags}'`)
    return wish
  }
  const has = (bits: number): boolean => (flags & bits) !== 0
  const { O_APPEND, O_CREAT, O_EXCL, O_RDWR, O_TRUNC, O_WRONLY } = constants
  return {
    write: has(O_WRONLY | O_RDWR),
    create: has(O_CREAT),
    exclusive: has(O_CREAT) && has(O_EXCL),
    truncate: has(O_TRUNC),
    append: has(O_APPEND),
  }
}

export async function openFile(
  drive: DriveApi,
  path: Path,
  flags: string | number = 'r',
  mode = 0o666,
): Promise<OpenFile> {
  // Apply the usual umask, to get the same mode as Node would.
  return new OpenFile(drive, path, await openAs(drive, path, wishOf(flags), mode & ~0o022))
}

async function openAs(drive: DriveApi, path: Path, wish: Wish, mode: number): Promise<FileHandle> {
  if (wish.create && !wish.exclusive && !wish.append && !wish.truncate) return openOrCreate(drive, path, mode)
  if (wish.exclusive) {
    const file = await drive.open(path, 'wx', mode)
    if (!wish.append) return file
    await file.close()
  } else if (!wish.create) {
    const file = await drive.open(path, wish.write ? 'r+' : 'r')
    if (wish.truncate) await file.truncate(0)
    if (!wish.append) return file
    await file.close()
  }
  return drive.open(path, wish.append ? 'a' : 'w', mode)
}

/** Does not truncate an existing file. */
async function openOrCreate(drive: DriveApi, path: Path, mode: number): Promise<FileHandle> {
  for (;;) {
    const there = await ifThere(drive.open(path, 'r+'))
    if (there) return there
    try {
      return await drive.open(path, 'wx', mode)
    } catch (error) {
      // On EEXIST, another caller has just created the file: open it.
      if (!isDfsError(error, 'EEXIST')) throw error
    }
  }
}

export class OpenFile {
  readonly file: FileHandle
  readonly #drive: DriveApi
  readonly #path: Path
  #at = 0

  constructor(drive: DriveApi, path: Path, file: FileHandle) {
    this.file = file
    this.#drive = drive
    this.#path = path
  }

  /** The current offset, for reads and writes without a position. */
  get place(): number {
    return this.#at
  }

  async read<T extends NodeJS.ArrayBufferView>(
    first?: T | (Place & { buffer?: T }) | null,
    second?: number | Place | null,
    length?: number | null,
    position?: number | bigint | null,
  ): Promise<{ bytesRead: number; buffer: T }> {
    const isBuffer = ArrayBuffer.isView(first)
    const buffer = (isBuffer ? first : first?.buffer) ?? (Buffer.alloc(16_384) as unknown as T)
    const place: Place = isBuffer
      ? typeof second === 'object' && second !== null
        ? second
        : { offset: second, length, position }
      : (first ?? {})
    const into = bytesOf(buffer, null).subarray(place.offset ?? 0)
    const wanted = Math.min(place.length ?? into.length, into.length)
    const at = placeOf(place.position)
    const bytes = await this.file.read(at ?? this.#at, wanted)
    bytes.copy(into)
    if (at === undefined) this.#at += bytes.length
    return { bytesRead: bytes.length, buffer }
  }

  async write<T extends NodeJS.ArrayBufferView | string>(
    data: T,
    second?: number | Place | null,
    third?: number | BufferEncoding | null,
    position?: number | null,
  ): Promise<{ bytesWritten: number; buffer: T }> {
    const isText = typeof data === 'string'
    // Text: position, encoding. Bytes: offset, length, position, or these in an object.
    const place: Place =
      typeof second === 'object' && second !== null
        ? second
        : isText
          ? { position: second }
          : { offset: second, length: third as number | null | undefined, position }
    const all = bytesOf(data, isText ? (third as BufferEncoding | null | undefined) : null)
    const from = place.offset ?? 0
    const bytes = all.subarray(from, from + (place.length ?? all.length))
    const at = placeOf(place.position)
    await this.file.write(at ?? this.#at, bytes)
    if (at === undefined) this.#at += bytes.length
    return { bytesWritten: bytes.length, buffer: data }
  }

  async readv<T extends readonly NodeJS.ArrayBufferView[]>(
    buffers: T,
    position?: number | null,
  ): Promise<{ bytesRead: number; buffers: T }> {
    return {
      bytesRead: await this.#each(
        buffers,
        position,
        async (buffer, at) => (await this.read(buffer, 0, undefined, at)).bytesRead,
      ),
      buffers,
    }
  }

  async writev<T extends readonly NodeJS.ArrayBufferView[]>(
    buffers: T,
    position?: number | null,
  ): Promise<{ bytesWritten: number; buffers: T }> {
    return {
      bytesWritten: await this.#each(
        buffers,
        position,
        async (buffer, at) => (await this.write(buffer, 0, undefined, at)).bytesWritten,
      ),
      buffers,
    }
  }

  /** Transfers the buffers in turn, and stops after the first short transfer. */
  async #each(
    buffers: readonly NodeJS.ArrayBufferView[],
    position: number | null | undefined,
    one: (buffer: NodeJS.ArrayBufferView, at: number | undefined) => Promise<number>,
  ): Promise<number> {
    const from = placeOf(position)
    let bytes = 0
    for (const buffer of buffers) {
      const done = await one(buffer, from === undefined ? undefined : from + bytes)
      bytes += done
      if (done < buffer.byteLength) break
    }
    return bytes
  }

  /** Reads from the current offset to the end. */
  async readFile(options?: Options<{ signal?: AbortSignal }>): Promise<Buffer | string> {
    const { encoding, signal } = optionsOf(options)
    const pieces: Buffer[] = []
    for (;;) {
      checkAborted(signal)
      const piece = await this.file.read(this.#at, PIECE_BYTES)
      pieces.push(piece)
      this.#at += piece.length
      if (piece.length < PIECE_BYTES) return encoded(Buffer.concat(pieces), encoding)
    }
  }

  async writeFile(data: Data, options?: Writing): Promise<void> {
    const { encoding, signal, flush } = optionsOf(options)
    for await (const piece of piecesOf(data, encoding)) {
      for (let at = 0; at < piece.length; at += PIECE_BYTES) {
        checkAborted(signal)
        await this.write(piece.subarray(at, at + PIECE_BYTES))
      }
    }
    if (flush) await this.file.sync()
  }

  appendFile(data: Data, options?: Writing): Promise<void> {
    return this.writeFile(data, options)
  }

  async stat({ bigint = false }: { bigint?: boolean } = {}): Promise<Stats | BigIntStats> {
    return (bigint ? bigStats : nodeStats)(await this.file.stat())
  }

  truncate(length = 0): Promise<void> {
    return this.file.truncate(length)
  }
  sync(): Promise<void> {
    return this.file.sync()
  }
  datasync(): Promise<void> {
    return this.file.sync()
  }
  close(): Promise<void> {
    return this.file.close()
  }
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }

  /** A drive changes mode, owner and times by path. Throws ENOENT if the path now names another file. */
  async chmod(mode: Mode): Promise<void> {
    await this.#drive.chmod(await this.#pathNow(), modeOf(mode)!)
  }
  async chown(uid: number, gid: number): Promise<void> {
    await this.#drive.chown(await this.#pathNow(), uid, gid)
  }
  async utimes(atime: TimeLike, mtime: TimeLike): Promise<void> {
    await this.#drive.utimes(await this.#pathNow(), msOf(atime), msOf(mtime))
  }

  async #pathNow(): Promise<Path> {
    const path = await followed(this.#drive, this.#path)
    if ((await this.#drive.lstat(path)).ino !== (await this.file.stat()).ino)
      throw fail('ENOENT', `${path.toString()} was replaced by another file after it was opened`)
    return path
  }

  createReadStream(options?: ReadStreamOptions): Readable {
    return readStream(async () => this, options)
  }
  createWriteStream(options?: WriteStreamOptions): Writable {
    return writeStream(async () => this, options)
  }

  readLines(options: ReadStreamOptions = {}): Interface {
    return createInterface({ input: this.createReadStream({ encoding: 'utf8', ...options }), crlfDelay: Infinity })
  }
}

/** Returns undefined for "the current offset", which Node also accepts as -1. */
function placeOf(position: number | bigint | null | undefined): number | undefined {
  return position === null || position === undefined || position < 0 ? undefined : Number(position)
}
