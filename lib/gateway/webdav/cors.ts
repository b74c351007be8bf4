/** Lets web pages of chosen origins use WebDAV (https://fetch.spec.whatwg.org/#http-cors-protocol). */
import type { FastifyReply, FastifyRequest } from 'fastify'
import type { Guard, Verdict } from '../guard.js'

const EXPOSED = [
  'accept-ranges',
  'allow',
  'content-disposition',
  'content-range',
  'dav',
  'etag',
  'lock-token',
  'www-authenticate',
  'x-oc-mtime',
].join(', ')
const PREFLIGHT_MAX_AGE_S = 600

export class Cors {
  readonly #origins: ReadonlySet<string>
  readonly #methods: string

  /** `methods`: as in the header Allow. */
  constructor(origins: readonly string[], methods: string) {
    this.#origins = new Set(origins)
    this.#methods = methods
  }

  /** Access-Control-Allow-Credentials is never sent, so a page cannot use a login that the browser remembers. */
  addHeaders(request: FastifyRequest, reply: FastifyReply): void {
    if (this.#origins.size > 0) reply.header('vary', 'Origin')
    if (!this.#isAllowed(request)) return
    const { method, headers } = request
    reply.headers({ 'access-control-allow-origin': headers.origin, 'access-control-expose-headers': EXPOSED })
    if (method !== 'OPTIONS' || headers['access-control-request-method'] === undefined) return
    reply.headers({
      'access-control-allow-methods': this.#methods,
      'access-control-allow-headers': headers['access-control-request-headers'] ?? 'authorization',
      'access-control-max-age': PREFLIGHT_MAX_AGE_S,
    })
  }

  /**
   * Returns the guard's verdict, treating a page of an allowed origin like a program with a token. Returns undefined
   * for an OPTIONS request that may be answered: neither Windows nor a CORS preflight authenticates it.
   */
  judge(guard: Guard, request: FastifyRequest): Promise<Verdict> | Verdict | undefined {
    const { method, raw } = request
    if (!this.#isAllowed(request)) return method === 'OPTIONS' ? guard.refusePublic(raw) : guard.judge(raw)
    const headers = { ...raw.headers, origin: undefined, 'sec-fetch-site': undefined, cookie: undefined }
    const asProgram = { method, headers, socket: raw.socket }
    if (method === 'OPTIONS') return guard.refusePublic(asProgram)
    if (headers.authorization !== undefined) return guard.judge(asProgram)
    return { status: 401, message: 'cross-origin requests require a token; send it as Authorization: Bearer TOKEN' }
  }

  #isAllowed({ headers: { origin } }: FastifyRequest): boolean {
    return origin !== undefined && this.#origins.has(origin)
  }
}
