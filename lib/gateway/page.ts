/**
 * Serves the web page (lib/gateway/page/): a few files that `npm run build` generates. They contain no data of the
 * drive, so they need no authentication.
 */
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { readdirSync, readFileSync } from 'node:fs'
import { extname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { fail } from '../errors.js'

const TYPES: Record<string, string> = {
  '.js': 'text/javascript; charset=utf-8',
  '.css': 'text/css; charset=utf-8',
  '.svg': 'image/svg+xml',
  '.png': 'image/png',
  '.webmanifest': 'application/manifest+json',
}
const HEADERS = {
  // Scripts and styles come only from this server. The browser shows PDFs from a blob in memory.
  'content-security-policy':
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' blob: data:; media-src 'self'; connect-src 'self'; frame-src blob:; manifest-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'",
  'referrer-policy': 'no-referrer',
  'cross-origin-opener-policy': 'same-origin',
  'x-content-type-options': 'nosniff',
}

interface Asset {
  type: string
  plain: Buffer
  zipped: Buffer
}

export class Page {
  readonly #dir: string
  readonly #base: string
  /** Read at the first request. */
  #assets: ReadonlyMap<string, Asset> | undefined

  /** `base`: the path below which the server is reached. */
  constructor(base: string, dir = join(fileURLToPath(new URL('.', import.meta.url)), 'page')) {
    this.#dir = dir
    this.#base = base
  }

  /** Whether the request comes from a browser that wants HTML, and not from an API client. */
  isWanted({ headers }: FastifyRequest): boolean {
    return headers.accept?.includes('text/html') ?? false
  }

  send(reply: FastifyReply): FastifyReply {
    const page = this.#find('index.html')
    return reply
      .headers({ ...HEADERS, 'cache-control': 'no-cache' })
      .type('text/html; charset=utf-8')
      .send(page.plain.toString().replaceAll('="/page/', `="${this.#base}/page/`))
  }

  add(app: FastifyInstance): void {
    app.get<{ Params: { name: string } }>(
      '/page/:name',
      { config: { isPublic: true }, schema: { hide: true } },
      async (request, reply) => {
        const { type, plain, zipped } = this.#find(request.params.name)
        const isZipped = /\bgzip\b/.test(String(request.headers['accept-encoding']))
        // Asset names contain a content hash, so they can be cached forever.
        reply.headers({
          ...HEADERS,
          'cache-control': 'public, max-age=31536000, immutable',
          vary: 'accept-encoding',
          ...(isZipped && { 'content-encoding': 'gzip' }),
        })
        return reply.type(type).send(isZipped ? zipped : plain)
      },
    )
  }

  #find(name: string): Asset {
    this.#assets ??= this.#read()
    const asset = this.#assets.get(name)
    if (!asset) throw fail('ENOENT', 'this part of the web page does not exist; reload the page')
    return asset
  }

  #read(): ReadonlyMap<string, Asset> {
    try {
      return new Map(
        readdirSync(this.#dir).map((name) => {
          const plain = readFileSync(join(this.#dir, name))
          return [name, { type: TYPES[extname(name)] ?? 'application/octet-stream', plain, zipped: gzipSync(plain) }]
        }),
      )
    } catch (error) {
      throw fail('ENOENT', 'the web page has not been built; run npm run build', error)
    }
  }
}
