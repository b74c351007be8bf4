/**
 * Sends the content of files. Downloads take turns: one piece is read per turn of the event loop, so that thousands of
 * downloads do not delay other work. With few downloads, each reads its next piece while the previous one is sent. With
 * many, each holds a single piece, so that their total memory is bounded.
 */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ServerResponse } from 'node:http'
import type { FileHandle } from '../api.js'
import { fail, type DfsError } from '../errors.js'
import { onClosed } from './cancellation.js'
import { conditionOf, contentHeaders, dateOf, etagOf, rangeIn } from './content.js'
import { MIN_DIRECT_BYTES, sendDirectly } from './direct.js'
import { digestField, wantsDigest } from './incoming.js'
import { giveBlock, MAX_BLOCK_BYTES, takeBlock } from '../util/spare-blocks.js'

const MIN_BLOCK_BYTES = 16 << 10
/** Memory for the blocks of all downloads together. */
const BUDGET_BYTES = 32 << 20
/** Up to this size an answer goes out in one piece. */
const WHOLE_BYTES = 64 << 10

let active = 0

/** Whether there is memory for two blocks of each download. */
function isRoomy(): boolean {
  return 2 * active * MIN_BLOCK_BYTES <= BUDGET_BYTES
}

/**
 * Takes a block for a download that has sent `sentBytes`. Blocks start small and grow, because when many downloads
 * start at once, the first cannot know how many will follow.
 */
function blockFor(sentBytes: number): Buffer {
  let size = MIN_BLOCK_BYTES
  while (size < MAX_BLOCK_BYTES && 2 * size <= Math.min(sentBytes, BUDGET_BYTES / active / 2)) size *= 2
  return takeBlock(size)
}

/** Bytes of a file, and the block that holds them. */
interface Piece {
  block: Buffer
  bytes: Buffer
}

async function readPiece(file: FileHandle, at: number, to: number, sentBytes: number): Promise<Piece> {
  const block = blockFor(sentBytes)
  const target = block.subarray(0, Math.min(block.length, to - at))
  const bytes = file.readInto ? target.subarray(0, await file.readInto(at, target)) : await file.read(at, target.length)
  if (bytes.length === 0) throw shorter()
  refuseMixture(file)
  return { block, bytes }
}

/** Call it after each read of a download. Throws EIO if the parts so far may be from two versions of the file. */
export function refuseMixture(file: FileHandle): void {
  if (file.isRewritten?.()) throw fail('EIO', 'the file was changed while it was being read; try again')
}

function shorter(): DfsError {
  return fail('EIO', 'the file was truncated while it was being read; try again')
}

/** Downloads that want to read a piece. */
const waiting: (() => void)[] = []

/** Small reads complete immediately. Without this wait, a fast client would starve the event loop. */
function turnToRead(): Promise<void> {
  return new Promise((resolve) => {
    if (waiting.push(resolve) === 1) setImmediate(nextReads)
  })
}

function nextReads(): void {
  waiting.shift()!()
  if (waiting.length > 0) setImmediate(nextReads)
}

/** Always closes the file. If a read fails, the connection is cut, because the length has already been sent. */
async function pump(file: FileHandle, out: ServerResponse, from: number, to: number, first: Piece): Promise<void> {
  active++
  let isGone = false
  let settle = (_isSent: boolean): void => {}
  onClosed(out, () => {
    isGone = true
    settle(false)
  })
  const write = ({ block, bytes }: Piece): Promise<boolean> =>
    new Promise((resolve) => {
      if (isGone) return resolve(false)
      settle = resolve
      out.write(bytes, (error) => {
        // The kernel may read the block until the write has completed.
        if (!error) giveBlock(block)
        resolve(!error)
      })
    })
  const read = async (at: number): Promise<Piece | undefined> => {
    if (at >= to) return undefined
    await turnToRead()
    return isGone ? undefined : readPiece(file, at, to, at - from)
  }
  /** Sends through the event loop, up to `until`. Returns the offset reached, or undefined if the client is gone. */
  const sendPieces = async (begun: Piece | undefined, start: number, until: number): Promise<number | undefined> => {
    let at = start
    let piece = begun ?? (await read(at))
    while (piece) {
      const sending = write(piece)
      at += piece.bytes.length
      piece = isRoomy() && at < until ? await read(at) : undefined
      if (!(await sending)) {
        if (piece) giveBlock(piece.block)
        return undefined
      }
      if (at < until) piece ??= await read(at)
    }
    return isGone ? undefined : at
  }
  try {
    // Slow clients are served by the event loop. Each time the client was too slow for a thread, the loop sends twice
    // as much before the next attempt.
    let byLoopBytes = first.bytes.length
    let at = await sendPieces(first, from, to - from >= MIN_DIRECT_BYTES ? from + byLoopBytes : to)
    while (at !== undefined && at < to) {
      // The last byte goes through `readPiece`, so that a mixture of versions never looks complete.
      at = await sendDirectly(file, out, at, to - 1)
      byLoopBytes *= 2
      if (at < to) at = await sendPieces(undefined, at, Math.min(to, at + byLoopBytes))
    }
    if (at !== undefined) out.end()
  } catch (error) {
    out.destroy(error as Error)
  } finally {
    active--
    await file.close()
  }
}

export interface SendOptions {
  /** An ETag that is more specific than the file's own. */
  tag?: string
  /** Returns the SHA-256 of the whole content as hex, or null if unknown. Called if the client asks for it. */
  hash(): Promise<string | null>
  /** Replaces the headers that tell a browser the type and the name. Further headers are added to this object. */
  headers?: Record<string, string>
}

/** Responds with the content, or with the requested range. Closes the file. */
export async function send(
  file: FileHandle,
  path: Buffer,
  request: FastifyRequest,
  reply: FastifyReply,
  { tag, hash, headers: own }: SendOptions,
): Promise<FastifyReply> {
  let isPumped = false
  try {
    const stats = await file.stat()
    const etag = tag ?? etagOf(stats)
    const digest = wantsDigest(request.headers) ? await hash() : null
    // The hash matches this content only if the file has not changed in the meantime.
    const isSame = digest !== null && etagOf(await file.stat()) === etagOf(stats)
    // Set one by one, because spreading objects takes as long as reading a small file.
    const headers: Record<string, string | number> = own ?? contentHeaders(path.subarray(path.lastIndexOf('/') + 1))
    headers.etag = etag
    headers['last-modified'] = dateOf(stats.mtimeMs).toUTCString()
    headers['accept-ranges'] = 'bytes'
    headers['cache-control'] ??= 'private, no-cache'
    if (isSame) headers['repr-digest'] = digestField(digest)
    const refused = conditionOf(request.headers, etag, stats.mtimeMs, true)
    if (refused) return await reply.code(refused).headers(headers).send()
    const ifRange = request.headers['if-range']
    const range = ifRange === undefined || ifRange === etag ? rangeIn(request.headers.range, stats.size) : undefined
    if (range === 'none')
      return await reply
        .code(416)
        .header('content-range', `bytes */${stats.size}`)
        .send({ code: 'EINVAL', message: `the requested range is outside the file, which has ${stats.size} bytes` })
    const { from, to } = range ?? { from: 0, to: stats.size }
    const begin = (): FastifyReply => {
      headers['content-length'] = to - from
      if (range) headers['content-range'] = `bytes ${from}-${to - 1}/${stats.size}`
      return reply.code(range ? 206 : 200).headers(headers)
    }
    if (request.method === 'HEAD') return await begin().send()
    // Read before sending the headers, so that a failed read gets a proper error response.
    if (to - from <= WHOLE_BYTES) {
      const content = await file.read(from, to - from)
      if (content.length < to - from) throw shorter()
      return await begin().send(content)
    }
    const first = await readPiece(file, from, to, 0)
    begin()
    reply.raw.writeHead(reply.statusCode, reply.getHeaders() as Record<string, string>)
    reply.hijack()
    isPumped = true
    // Only closing the file can still fail, and the response is over by then.
    pump(file, reply.raw, from, to, first).catch(() => {})
    return reply
  } finally {
    if (!isPumped) await file.close()
  }
}
