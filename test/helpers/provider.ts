/** An in-memory S3 provider on loopback, for responses that a real server cannot be made to send. */
import type { Assert } from 'brittle'
import { createHash } from 'node:crypto'
import http, { type IncomingMessage, type OutgoingHttpHeaders, type RequestListener } from 'node:http'
import https from 'node:https'
import type { AddressInfo } from 'node:net'

export interface Reply {
  status: number
  body?: Buffer | string
  headers?: OutgoingHttpHeaders
}

export function s3Error(status: number, code: string, headers: OutgoingHttpHeaders = {}): Reply {
  return { status, body: `<Error><Code>${code}</Code><Message>as the test wants it</Message></Error>`, headers }
}

/** Runs a server on loopback until the test ends. */
export async function listening(
  t: Pick<Assert, 'teardown'>,
  handle: RequestListener,
  tls?: https.ServerOptions,
): Promise<{ server: http.Server; url: string }> {
  const server = tls ? https.createServer(tls, handle) : http.createServer(handle)
  await new Promise<void>((go) => {
    server.listen(0, '127.0.0.1', go)
  })
  t.teardown(
    () => {
      server.closeAllConnections()
      server.close()
    },
    { order: 999, force: true },
  )
  return { server, url: `${tls ? 'https://localhost' : 'http://127.0.0.1'}:${(server.address() as AddressInfo).port}` }
}

export class Provider {
  /** Keyed by path, including the bucket. */
  objects = new Map<string, Buffer>()
  readonly requests: IncomingMessage[] = []
  url = ''
  /** Overrides the provider's response. `usual` handles the request normally. */
  behaviour: (usual: () => Reply, request: IncomingMessage) => Reply | Promise<Reply> = (usual) => usual()

  static async start(t: Pick<Assert, 'teardown'>, tls?: https.ServerOptions): Promise<Provider> {
    const provider = new Provider()
    const { url } = await listening(
      t,
      (request, response) => {
        provider.requests.push(request)
        request
          .toArray()
          .then((parts: Buffer[]) => provider.behaviour(() => provider.#usual(request, Buffer.concat(parts)), request))
          .then(
            ({ status, headers, body }) => response.writeHead(status, headers).end(body),
            () => response.destroy(),
          )
      },
      tls,
    )
    provider.url = url
    return provider
  }

  get address(): string {
    return `s3://drive/one?endpoint=${this.url}`
  }

  count(method: string): number {
    return this.requests.filter((request) => request.method === method).length
  }

  /** The access key that signed the last request. */
  get lastKey(): string | undefined {
    return /Credential=(\w+)/.exec(this.requests.at(-1)?.headers.authorization ?? '')?.[1]
  }

  #usual({ method, url, headers }: IncomingMessage, body: Buffer): Reply {
    const { pathname, searchParams } = new URL(url!, 'http://provider')
    if (searchParams.has('list-type')) {
      const entries = [...this.objects]
        .map(([path, { length }]) => [path.slice(pathname.length + 1), length] as const)
        .filter(([key]) => key.startsWith(searchParams.get('prefix')!))
        .map(([key, length]) => `<Contents><Key>${key}</Key><Size>${length}</Size></Contents>`)
      return { status: 200, body: `<ListBucketResult>${entries.join('')}</ListBucketResult>` }
    }
    if (method === 'PUT') {
      this.objects.set(pathname, body)
      return { status: 200, headers: { etag: `"${createHash('md5').update(body).digest('hex')}"` } }
    }
    const object = this.objects.get(pathname)
    if (method === 'DELETE') {
      this.objects.delete(pathname)
      return { status: 204 }
    }
    if (!object) return s3Error(404, 'NoSuchKey')
    const [first, last] = headers.range!.match(/\d+/g)!.map(Number)
    if (first >= object.length) return s3Error(416, 'InvalidRange')
    const part = object.subarray(first, last + 1)
    return {
      status: 206,
      body: part,
      headers: { 'content-range': `bytes ${first}-${first + part.length - 1}/${object.length}` },
    }
  }
}
