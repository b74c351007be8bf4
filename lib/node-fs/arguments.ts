/** Normalizes the arguments that node:fs accepts in several forms. */
import type { Mode, PathLike, TimeLike } from 'node:fs'
import { fileURLToPath } from 'node:url'
import type { Path } from '../api.js'
import { fail } from '../errors.js'

/** Options, or an encoding alone. */
export type Options<T> =
  (T & { encoding?: BufferEncoding | 'buffer' | null }) | BufferEncoding | 'buffer' | null | undefined

export function optionsOf<T>(options: Options<T>): T & { encoding?: BufferEncoding | 'buffer' | null } {
  return (typeof options === 'string' ? { encoding: options } : (options ?? {})) as T & {
    encoding?: BufferEncoding | 'buffer' | null
  }
}

/** Throws EINVAL for anything but a path, such as one of Node's file handles, which refer to local files. */
export function pathOf(path: PathLike): Path {
  if (path instanceof URL) return fileURLToPath(path)
  if (typeof path !== 'string' && !Buffer.isBuffer(path))
    throw fail('EINVAL', 'the path must be a string, a Buffer or a file: URL')
  return path
}

export function modeOf(mode: Mode | null | undefined): number | undefined {
  return typeof mode === 'string' ? parseInt(mode, 8) : (mode ?? undefined)
}

/** Converts seconds since 1970, or a date, to milliseconds. */
export function msOf(time: TimeLike): number {
  const ms = time instanceof Date ? time.getTime() : Number(time) * 1000
  if (!Number.isFinite(ms)) throw fail('EINVAL', 'the time must be a Date or a number of seconds since 1970')
  return ms
}

export function encoded(bytes: Buffer, encoding: BufferEncoding | 'buffer' | null | undefined): Buffer | string {
  return encoding === 'buffer' || !encoding ? bytes : bytes.toString(encoding)
}

export type Data =
  | string
  | NodeJS.ArrayBufferView
  | Iterable<string | NodeJS.ArrayBufferView>
  | AsyncIterable<string | NodeJS.ArrayBufferView>

export function bytesOf(
  data: string | NodeJS.ArrayBufferView,
  encoding: BufferEncoding | 'buffer' | null | undefined,
): Buffer {
  if (typeof data === 'string') return Buffer.from(data, encoding === 'buffer' ? undefined : (encoding ?? undefined))
  if (!ArrayBuffer.isView(data)) throw fail('EINVAL', 'the data must be a string, a Buffer, a TypedArray or a DataView')
  return Buffer.from(data.buffer, data.byteOffset, data.byteLength)
}

export async function* piecesOf(
  data: Data,
  encoding: BufferEncoding | 'buffer' | null | undefined,
): AsyncGenerator<Buffer> {
  if (typeof data === 'string' || ArrayBuffer.isView(data)) yield bytesOf(data, encoding)
  else for await (const part of data) yield bytesOf(part, encoding)
}
