/**
 * The one limit of memory that the unfinished request bodies of all servers share. A request reserves the least that it
 * needs before its body is read, or is refused. It gets more, for speed, only while there is plenty.
 */
import type { FastifyInstance, FastifyRequest } from 'fastify'
import { fail, type DfsError } from '../errors.js'
import { onClosed } from './cancellation.js'

export const LIMIT_BYTES = 256 << 20
/** Memory that only makes uploads faster must leave room for new ones. */
const PLENTY_BYTES = LIMIT_BYTES / 4
/** A body that is streamed holds its first block (body.ts), and what Node has read ahead. */
export const STREAM_BYTES = 256 << 10
/** Such a body takes less than the headers may. It is never refused, so that other calls work during a rush. */
const FREE_BYTES = 16 << 10
const RETRY_AFTER_S = 5

let usedBytes = 0

/** A share of the limit. Its owner must release it. */
export class Reservation {
  #bytes = 0

  /** Returns false, and stays as it is, if there is no room. */
  growTo(bytes: number, purpose: 'need' | 'speed'): boolean {
    const more = Math.max(0, bytes - this.#bytes)
    if (more > 0 && usedBytes + more > (purpose === 'need' ? LIMIT_BYTES : PLENTY_BYTES)) return false
    usedBytes += more
    this.#bytes += more
    return true
  }

  /** May be called twice. */
  release(): void {
    usedBytes -= this.#bytes
    this.#bytes = 0
  }
}

export function tooManyUploads(): DfsError {
  return fail('EAGAIN', 'the server is receiving too many uploads at once; try again in a few seconds')
}

/** Refuses the bodies for which there is no room. Fastify parses JSON and text of up to `parsedBytes` in memory. */
export function limitBodies(app: FastifyInstance, parsedBytes: number): void {
  app.addHook('preParsing', (request, reply, payload, done) => {
    const bytes = neededBytes(request, parsedBytes)
    if (bytes <= FREE_BYTES) return done(null, payload)
    const reservation = new Reservation()
    if (!reservation.growTo(bytes, 'need')) {
      reply.header('connection', 'close').header('retry-after', RETRY_AFTER_S)
      return done(tooManyUploads())
    }
    onClosed(reply.raw, () => reservation.release())
    done(null, payload)
  })
}

function neededBytes({ method, headers }: FastifyRequest, parsedBytes: number): number {
  const length = Number(headers['content-length'] ?? (headers['transfer-encoding'] === undefined ? 0 : Infinity))
  if (length <= FREE_BYTES) return length
  const isParsed = method !== 'PUT' && /^\s*(application\/json|text\/plain)/i.test(headers['content-type'] ?? '')
  return Math.max(STREAM_BYTES, isParsed ? Math.min(length, parsedBytes) : 0)
}
