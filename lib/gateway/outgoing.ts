/**
 * What goes out of a file. Downloads take turns: one piece is read in each turn of the event loop, so that thousands of them hold up
 * nobody else. Few of them read a piece while another is sent; many have one piece each, so that all together take a bounded part of
 * memory.
 */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { ServerResponse } from 'node:http'
import type { FileHandle } from '../api.js'
import { fail, type DfsError } from '../errors.js'
import { onClosed } from './cancellation.js'
import { conditionOf, contentHeaders, dateOf, etagOf, rangeIn } from './content.js'
import { MIN_DIRECT_BYTES, sendDirectly } from './direct.js'
import { digestField, wantsDigest } from './incoming.js'
import { giveBlock, MAX_BLOCK_BYTES, takeBlock } from './spare-blocks.js'

const MIN_BLOCK_BYTES = 16 << 10
/** Blocks of all downloads. */
const BUDGET_BYTES = 32 << 20
/** Up to this size an answer goes out in one piece. */
const WHOLE_BYTES = 64 << 10

let active = 0

/** Whether there is memory for two blocks of each download. */
function isRoomy(): boolean {
  return 2 * active * MIN_BLOCK_BYTES <= BUDGET_BYTES
}

/**
 * For a download that has sent so much: blocks grow as it goes on, for of many that begin at once the first do not know yet of the
 * others.
 */
function blockFor(sentBytes: number): Buffer {
  let size = MIN_BLOCK_BYTES
  while (size < MAX_BLOCK_BYTES && 2 * size <= Math.min(sentBytes, BUDGET_BYTES / active / 2)) size *= 2
  return takeBlock(size)
}

/** Of a file, in the block that holds it. */
interface Piece {
  block: Buffer
  bytes: Buffer
}

async function readPiece(file: FileHandle, at: number, to: number, sentBytes: number): Promise<Piece> {
  const block = blockFor(sentBytes)
  const target = block.subarray(0, Math.min(block.length, to - at))
  const bytes = file.readInto ? target.subarray(0, await file.readInto(at, target)) : await file.read(at, target.length)
  if (bytes.length === 0) throw shorter()
  return { block, bytes }
}

function shorter(): DfsError {
  return fail('EIO', 'the file became shorter while it was read; ask for it again')
}

/** Downloads that want to read a piece. */
const waiting: (() => void)[] = []

/** Small pieces are read at once: without this, a client that is quick enough would keep the event loop from turning. */
function turnToRead(): Promise<void> {
  return new Promise((resolve) => {
    if (waiting.push(resolve) === 1) setImmediate(nextReads)
  })
}

function nextReads(): void {
  waiting.shift()!()
  if (waiting.length > 0) setImmediate(nextReads)
}

/** Closes the file, whatever happens. The connection ends early where the rest cannot be read: the client was told the length. */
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
        // Until then the kernel may read it.
        if (!error) giveBlock(block)
        resolve(!error)
      })
    })
  const read = async (at: number): Promise<Piece | undefined> => {
    if (at >= to) return undefined
    await turnToRead()
    return isGone ? undefined : readPiece(file, at, to, at - from)
  }
  /** By the event loop, up to `until`. Gives how far it came; undefined: the client is gone. */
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
    // The event loop waits for slow clients. So each time that one was too slow for a thread, the loop sends more before the next try.
    let byLoopBytes = first.bytes.length
    let at = await sendPieces(first, from, to - from >= MIN_DIRECT_BYTES ? from + byLoopBytes : to)
    while (at !== undefined && at < to) {
      at = await sendDirectly(file, out, at, to)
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
  /** An ETag that says more than that of the file. */
  tag?: string
  /** The SHA-256 of the whole content, hex: for a client that asks for it. Null: unknown. */
  hash(): Promise<string | null>
  /** In place of those that a browser needs, which tell the type and the name. Others are added to them. */
  headers?: Record<string, string>
}

/** Answers with the content, or the part that is asked for. Closes the file. */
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
    // The hash is that of this content only if nobody wrote meanwhile.
    const isSame = digest !== null && etagOf(await file.stat()) === etagOf(stats)
    // Set one by one: to spread objects into others takes as long as reading a small file.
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
        .send({ code: 'EINVAL', message: `the file has ${stats.size} bytes` })
    const { from, to } = range ?? { from: 0, to: stats.size }
    const begin = (): FastifyReply => {
      headers['content-length'] = to - from
      if (range) headers['content-range'] = `bytes ${from}-${to - 1}/${stats.size}`
      return reply.code(range ? 206 : 200).headers(headers)
    }
    if (request.method === 'HEAD') return await begin().send()
    // Headers go out when there is content: what cannot be read is answered with why.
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
