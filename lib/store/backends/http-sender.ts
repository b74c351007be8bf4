/**
 * Sends HTTP requests over persistent connections. Uses node:http instead of fetch, because a body from a file needs
 * its length in a header, and must not be sent before the server asks for it.
 */
import http, { type IncomingHttpHeaders } from 'node:http'
import https from 'node:https'
import { BackendError } from './backend.js'
import { pacedStreamOf, type Body } from './body.js'
import { agentFor, firstHop, type Route } from './http-route.js'

/** `isCut`: the body was truncated at the size limit. */
export interface Answer {
  status: number
  headers: IncomingHttpHeaders
  body: Buffer
  isCut: boolean
}

/** Enough for a list of 1000 objects, and for any error. */
export const MAX_ANSWER_BYTES = 4 << 20

/** Idle timeout of a connection, as in the `aws` command. Uploads get longer, since the server's disk may be slow. */
const IDLE_MS = 60_000
const STORING_IDLE_MS = 120_000
const CONNECT_MS = 15_000
/** A server that does not support 'Expect: 100-continue' gets the body after this delay. */
const CONTINUE_MS = 1000

export class HttpSender {
  readonly #route: Route
  /** By origin. */
  readonly #agents = new Map<string, http.Agent>()

  constructor(route: Route) {
    this.#route = route
  }

  /**
   * `file` is the request body. `maxBytes` limits the response body. All transport errors are
   * 'temporary'.
   */
  async send(
    url: URL,
    method: string,
    headers: Record<string, string>,
    file: Body | undefined,
    signal: AbortSignal,
    maxBytes = MAX_ANSWER_BYTES,
  ): Promise<Answer> {
    for (;;) {
      const sent = await this.#once(url, method, headers, file, signal, maxBytes)
      // Retry if the server closed an idle connection just as it was reused.
      if (sent !== 'stale') return sent
    }
  }

  close(): void {
    for (const agent of this.#agents.values()) agent.destroy()
  }

  #once(
    url: URL,
    method: string,
    headers: Record<string, string>,
    file: Body | undefined,
    signal: AbortSignal,
    maxBytes: number,
  ): Promise<Answer | 'stale'> {
    return new Promise((resolve, reject) => {
      const { to, path, headers: forHop } = firstHop(url, this.#route)
      const agent = this.#agents.get(to.origin) ?? agentFor(to, this.#route)
      this.#agents.set(to.origin, agent)
      const timeout = file ? STORING_IDLE_MS : IDLE_MS
      const request = (to.protocol === 'https:' ? https : http).request(to, {
        method,
        path,
        signal,
        agent,
        headers: { ...headers, ...forHop, ...(file && { 'content-length': file.bytes, expect: '100-continue' }) },
      })
      let isAnswered = false
      const lost = (e: Error) =>
        reject(
          new BackendError('temporary', `cannot reach ${to.host}: ${(e as NodeJS.ErrnoException).code ?? e.message}`, {
            cause: e,
          }),
        )
      // A request that has no socket yet, for example behind a silent proxy, emits nothing when it is destroyed.
      const giveUp = (error: Error) => {
        request.destroy(error)
        lost(error)
      }
      const connecting = setTimeout(() => giveUp(new Error(`no connection within ${CONNECT_MS / 1000} s`)), CONNECT_MS)
      request.on('socket', (socket) => {
        if (socket.connecting) socket.once('connect', () => clearTimeout(connecting))
        else clearTimeout(connecting)
      })
      request.on('close', () => clearTimeout(connecting))
      request.setTimeout(timeout, () => giveUp(new Error(`no response for ${timeout / 1000} s`)))
      request.on('error', (e: NodeJS.ErrnoException) => {
        if (isAnswered) return
        if (request.reusedSocket && e.code === 'ECONNRESET') resolve('stale')
        else lost(e)
      })
      request.on('response', (response) => {
        isAnswered = true
        const parts: Buffer[] = []
        let bytes = 0
        const answered = () =>
          resolve({
            status: response.statusCode ?? 0,
            headers: response.headers,
            body: Buffer.concat(parts, Math.min(bytes, maxBytes)),
            isCut: bytes > maxBytes,
          })
        response.on('data', (part: Buffer) => {
          parts.push(part)
          bytes += part.length
          if (bytes <= maxBytes) return
          answered()
          request.destroy()
        })
        response.on('error', lost)
        response.on('end', () => {
          if (!response.complete) return lost(new Error('the response was cut off'))
          // A server may answer before it has the whole body. The connection cannot be reused then.
          if (!request.writableFinished) request.destroy()
          answered()
        })
      })
      if (!file) return void request.end()
      let isBegun = false
      const begin = () => {
        if (isBegun || isAnswered || request.destroyed) return
        isBegun = true
        const body = pacedStreamOf(file)
        body.on('error', (e) => request.destroy(e))
        request.on('close', () => body.destroy())
        body.pipe(request)
      }
      const timer = setTimeout(begin, CONTINUE_MS)
      request.on('continue', begin)
      request.on('close', () => clearTimeout(timer))
      request.flushHeaders()
    })
  }
}
