/** A test drive behind an HTTP server, and a client that lets tests set every header, which fetch does not allow. */
import type { Assert } from 'brittle'
import { existsSync } from 'node:fs'
import { request, type IncomingHttpHeaders } from 'node:http'
import { connect } from 'node:net'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { connect as connectTls } from 'node:tls'
import { ownSocketPath } from '../../lib/client/http-request.js'
import { Drive } from '../../lib/drive.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import { serveHttp, type HttpOptions } from '../../lib/gateway/server.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { openKeyFile } from '../../lib/keys/keyfile.js'
import { scratchDir } from './scratch.js'

export interface Answer {
  status: number
  headers: IncomingHttpHeaders
  body: Buffer
  json: <T = unknown>() => T
}
export interface Question {
  socketPath?: string
  headers?: Record<string, string>
  body?: Buffer | string | Readable | object
}

export interface Node {
  drive: Drive
  store: string
  access: AccessFile
  server: Awaited<ReturnType<typeof serveHttp>>
  faults: unknown[]
  /** Asks like a program of the daemon's user: on the server's Unix socket, unless the request has credentials. */
  ask(method: string, path: string, question?: Question): Promise<Answer>
  /** Asks over TCP. */
  visit(method: string, path: string, question?: Question): Promise<Answer>
}

export async function httpNode(
  t: Pick<Assert, 'teardown'>,
  allowHosts: string[] = [],
  more: Partial<HttpOptions> = {},
): Promise<Node> {
  return served(t, (options) => serveHttp({ ...options, allowHosts, ...more }))
}

/** Creates a drive and serves it with any of the gateway's servers. */
export async function served<S extends { address: string; close(): Promise<void> }>(
  t: Pick<Assert, 'teardown'>,
  start: (options: HttpOptions) => Promise<S>,
  store = join(scratchDir(t), 'store'),
): Promise<Omit<Node, 'server'> & { server: S }> {
  const drive = await Drive.create(store)
  t.teardown(() => drive.close(), { order: 2 })
  const faults: unknown[] = []
  const host = { drive, status: () => drive.status() }
  const access = new AccessFile(store, drive.keys.accessKey)
  const server = await start({ host, access, address: '127.0.0.1:0', onFault: (_, error) => faults.push(error) })
  t.teardown(() => server.close(), { order: 1 })
  const kind = (['http', 'webdav'] as const).find((one) => existsSync(ownSocketPath(store, one)))
  return {
    drive,
    store,
    access,
    server,
    faults,
    ask: ownAsker(server.address, store, kind),
    visit: (method, path, question) => ask(server.address, method, path, question),
  }
}

/** As `Node.ask`. Without `kind`, the server has no socket. */
export function ownAsker(address: string, store: string, kind: 'http' | 'webdav' | undefined): Node['ask'] {
  return (method, path, question = {}) => {
    const { authorization, cookie } = question.headers ?? {}
    const isOwn = kind && (authorization ?? cookie) === undefined && !/^\/(s\/|session$)/.test(path)
    return ask(address, method, path, { ...question, ...(isOwn && { socketPath: ownSocketPath(store, kind) }) })
  }
}

/** Asks the HTTP server of a store on its Unix socket. */
export function askOwn(store: string, method: string, path: string, question?: Question): Promise<Answer> {
  return ownAsker('localhost:80', store, 'http')(method, path, question)
}

const secrets = new WeakMap<AccessFile, string>()

/** A token that may read and write the whole drive. */
export function tokenOf(access: AccessFile): string {
  if (!secrets.has(access)) secrets.set(access, createToken(access, { mayWrite: true }).secret)
  return secrets.get(access)!
}

/** The header that sends `tokenOf(access)`. */
export function writerOf(access: AccessFile): { authorization: string } {
  return { authorization: `Bearer ${tokenOf(access)}` }
}

/** The tokens and links of a store that has no passphrase. */
export async function accessOf(store: string): Promise<AccessFile> {
  return new AccessFile(store, (await openKeyFile(join(store, 'keys'))).keys.accessKey)
}

export async function namesIn({ drive }: Pick<Node, 'drive'>, path = '/'): Promise<string[]> {
  const names: string[] = []
  for await (const { name } of drive.opendir(path)) names.push(name.toString())
  return names.sort()
}

/** Sends a request. A `body` that is a plain object is sent as JSON. */
export function ask(
  address: string,
  method: string,
  path: string,
  { headers = {}, body, socketPath }: Question = {},
): Promise<Answer> {
  const [host, port] = address.split(':')
  const isPlain = typeof body === 'string' || Buffer.isBuffer(body) || body instanceof Readable || body === undefined
  const content = isPlain ? body : JSON.stringify(body)
  return new Promise((resolve, reject) => {
    const sent = request(
      {
        host,
        port,
        method,
        path,
        ...(socketPath && { socketPath }),
        agent: false,
        headers: { ...(!isPlain && { 'content-type': 'application/json' }), ...headers },
      },
      (answer) => {
        const parts: Buffer[] = []
        answer
          .on('data', (part: Buffer) => parts.push(part))
          .on('error', reject)
          .on('end', () => {
            const all = Buffer.concat(parts)
            resolve({
              status: answer.statusCode!,
              headers: answer.headers,
              body: all,
              json: <T>() => JSON.parse(all.toString()) as T,
            })
          })
      },
    )
    sent.on('error', reject)
    if (content instanceof Readable) content.on('error', (error) => sent.destroy(error)).pipe(sent)
    else sent.end(content)
  })
}

/** Sends the whole body before it looks for a response, like Python's http.client. Returns the status or an error. */
export function statusAfterSending(
  method: string,
  url: string,
  headers: Record<string, string>,
  body: Buffer,
): Promise<number | string> {
  const { protocol, host, hostname, port, pathname } = new URL(url)
  const options = { host: hostname, port: Number(port), allowHalfOpen: true, rejectUnauthorized: false }
  const socket = protocol === 'https:' ? connectTls(options) : connect(options)
  const fields = Object.entries({ host, 'content-length': body.length, ...headers }).map((field) => field.join(': '))
  return new Promise<number | string>((resolve) => {
    socket.on('error', (error: Error) => resolve(error.message)).on('end', () => resolve('no response'))
    socket.setTimeout(20_000, () => resolve('stuck'))
    socket.write([`${method} ${pathname} HTTP/1.1`, ...fields, '', ''].join('\r\n'))
    socket.write(body, (error) => {
      if (error) return
      socket.on('data', (part: Buffer) => {
        const status = /^HTTP\/1.1 ([2-5]\d\d)/m.exec(part.toString())?.[1]
        if (status) resolve(Number(status))
      })
    })
  }).finally(() => socket.destroy())
}

/** A form with files, as curl -F sends it. */
export function form(files: { name: string; data: Buffer | string }[]): Question {
  const boundary = 'dfs-test-boundary'
  const parts = files.flatMap(({ name, data }) => [
    Buffer.from(
      `--${boundary}\r\nContent-Disposition: form-data; name="file"; filename="${name}"\r\nContent-Type: application/octet-stream\r\n\r\n`,
    ),
    Buffer.from(data),
    Buffer.from('\r\n'),
  ])
  return {
    headers: { 'content-type': `multipart/form-data; boundary=${boundary}` },
    body: Buffer.concat([...parts, Buffer.from(`--${boundary}--\r\n`)]),
  }
}
