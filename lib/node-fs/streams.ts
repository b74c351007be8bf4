/** Read and write streams for files. They never hold the whole content in memory. */
import { Readable, Writable } from 'node:stream'
import type { FileHandle } from '../api.js'

export const PIECE_BYTES = 1 << 20

/** `end` is inclusive. If `autoClose` is false, the file stays open. */
export interface ReadStreamOptions {
  flags?: string
  encoding?: BufferEncoding
  start?: number
  end?: number
  highWaterMark?: number
  autoClose?: boolean
  signal?: AbortSignal
}
/** With `flush`, the data is durable before `finish` is emitted. */
export interface WriteStreamOptions {
  flags?: string
  encoding?: BufferEncoding
  mode?: number
  start?: number
  highWaterMark?: number
  flush?: boolean
  autoClose?: boolean
  signal?: AbortSignal
}

/** An open file. `place` is its current offset. */
interface Source {
  file: FileHandle
  place: number
  sync(): Promise<void>
  close(): Promise<void>
}
type Open = () => Promise<Source>

/** Starts at the file's current offset, unless `start` is given. */
export function readStream(
  open: Open,
  { start, end = Infinity, highWaterMark = PIECE_BYTES, autoClose = true, ...options }: ReadStreamOptions = {},
): Readable {
  const content = async function* (): AsyncGenerator<Buffer> {
    const opened = await open()
    const { file } = opened
    try {
      for (let at = start ?? opened.place; at <= end;) {
        const wanted = Math.min(highWaterMark, end + 1 - at)
        const piece = await file.read(at, wanted)
        if (piece.length > 0) yield piece
        if (piece.length < wanted) return
        at += piece.length
      }
    } finally {
      if (autoClose) await opened.close()
    }
  }
  return Readable.from(content(), { objectMode: false, highWaterMark, ...options })
}

export function writeStream(
  open: Open,
  { start, encoding, flush = false, autoClose = true, ...options }: WriteStreamOptions = {},
): Writable {
  let opened: Source | undefined
  let at = 0
  const write = async (piece: Buffer): Promise<void> => {
    await opened!.file.write(at, piece)
    at += piece.length
  }
  const begin = async (): Promise<void> => {
    opened = await open()
    at = start ?? opened.place
  }
  const told = (work: Promise<unknown>, done: (error?: Error | null) => void): void =>
    void work.then(() => done(), done)
  return new Writable({
    highWaterMark: PIECE_BYTES,
    ...options,
    ...(encoding && { defaultEncoding: encoding }),
    construct: (done) => told(begin(), done),
    write: (piece: Buffer, _encoding, done) => told(write(piece), done),
    writev: (pieces, done) => told(write(Buffer.concat(pieces.map(({ chunk }) => chunk as Buffer))), done),
    final: (done) => told(flush ? opened!.sync() : Promise.resolve(), done),
    destroy: (error, done) =>
      told(
        ((autoClose && opened?.close()) || Promise.resolve()).then(() => {
          if (error) throw error
        }),
        done,
      ),
  })
}
