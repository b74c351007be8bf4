/** Responses that are generated while they are sent: archives, search results, WebDAV listings. */
import type { FastifyReply } from 'fastify'
import { once } from 'node:events'
import { turn } from '../clock.js'
import { signalOf } from './cancellation.js'

/**
 * Sends what `generate` yields, as fast as the client reads it. An error before the first part is thrown, and so gets
 * an ordinary error response. A later one cuts the connection, which tells the client that the body is incomplete.
 * The generator is always ended, so its `finally` blocks run. It needs `signal` only if it works long between parts.
 */
export async function sendStreamed(
  reply: FastifyReply,
  headers: Record<string, string>,
  generate: (signal: AbortSignal) => AsyncIterable<Buffer | string>,
): Promise<FastifyReply> {
  const { raw: response, request } = reply
  const signal = signalOf(response)
  const begin = (): void => {
    if (response.headersSent) return
    reply.headers(headers).header('x-content-type-options', 'nosniff')
    response.writeHead(reply.statusCode, reply.getHeaders() as Record<string, string>)
    reply.hijack()
  }
  try {
    for await (const part of request.method === 'HEAD' ? [] : generate(signal)) {
      begin()
      if (!response.write(part)) await once(response, 'drain', { signal })
      // A fast client would otherwise keep the event loop from serving the mount.
      await turn()
      signal.throwIfAborted()
    }
    begin()
    response.end()
  } catch (error) {
    if (!response.headersSent && !signal.aborted) throw error
    reply.hijack()
    response.destroy()
  }
  return reply
}
