/** A drive behind the S3 gateway, and signed requests whose every part a test can override. */
import type { Assert } from 'brittle'
import type { Drive } from '../../lib/drive.js'
import { AccessFile } from '../../lib/gateway/access-file.js'
import type { ListenOptions } from '../../lib/gateway/listener.js'
import { createToken, type TokenOptions } from '../../lib/gateway/tokens.js'
import { serveS3 } from '../../lib/gateway/s3/server.js'
import { ALGORITHM, scopeText, sha256, signatureOf, signingKey, timeText } from '../../lib/util/sigv4.js'
import { ask, served, type Answer, type Node } from './http.js'
import { scratchDir } from './scratch.js'

export interface Keys {
  accessKeyId: string
  secretAccessKey: string
}
export interface Asked {
  headers?: Record<string, string>
  body?: Buffer | string
  keys?: Keys
  timeMs?: number
  /** The value to sign in place of the body's hash. */
  payload?: string
}
export interface S3Node extends Omit<Node, 'server'> {
  server: Awaited<ReturnType<typeof serveS3>>
  keys: Keys
  s3(method: string, path: string, asked?: Asked): Promise<Answer>
  /** Like `s3`, but returns the body, and throws if the request fails. */
  ok(method: string, path: string, asked?: Asked): Promise<string>
}

const REGION = { region: 'us-east-1', service: 's3' }

export async function s3Node(t: Pick<Assert, 'teardown'>, more: Partial<ListenOptions> = {}): Promise<S3Node> {
  return withClient(await served(t, (options) => serveS3({ ...options, ...more })))
}

/** A gateway for a drive that the test has opened itself. */
export async function s3NodeFor(t: Pick<Assert, 'teardown'>, drive: Drive): Promise<S3Node> {
  const store = scratchDir(t)
  const access = new AccessFile(store, drive.keys.accessKey)
  const faults: unknown[] = []
  const host = { drive, status: () => drive.status() }
  const server = await serveS3({ host, access, address: '127.0.0.1:0', onFault: (_, error) => faults.push(error) })
  t.teardown(() => server.close(), { order: -1, force: true })
  const visit: Node['visit'] = (...question) => ask(server.address, ...question)
  return withClient({ drive, store, access, server, faults, ask: visit, visit })
}

function withClient(node: Omit<S3Node, 'keys' | 's3' | 'ok'>): S3Node {
  const keys = keysFor(node.access, { mayWrite: true })
  const s3: S3Node['s3'] = (method, path, { keys: own = keys, timeMs, payload, ...question } = {}) => {
    const headers = signed(
      method,
      path,
      { host: node.server.address, ...question.headers },
      payload ?? sha256(question.body ?? ''),
      own,
      timeMs,
    )
    return ask(node.server.address, method, path, { ...question, headers })
  }
  const ok: S3Node['ok'] = async (method, path, asked) => {
    const { status, body } = await s3(method, path, asked)
    if (status >= 300) throw new Error(`${method} ${path}: ${status} ${body.toString()}`)
    return body.toString()
  }
  return { ...node, keys, s3, ok }
}

export function keysFor(access: AccessFile, options: TokenOptions): Keys {
  const { token, secret } = createToken(access, { ...options, kind: 's3' })
  return { accessKeyId: token.accessKeyId!, secretAccessKey: secret }
}

export function signed(
  method: string,
  url: string,
  given: Record<string, string>,
  payload: string,
  keys: Keys,
  timeMs = Date.now(),
): Record<string, string> {
  const time = timeText(timeMs)
  const headers: Record<string, string> = { ...given, 'x-amz-date': time, 'x-amz-content-sha256': payload }
  const [path, query = ''] = url.split(/\?(.*)/s)
  const scope = { date: time.slice(0, 8), region: REGION.region, service: 's3' }
  const request = { method, path, query, headers: Object.entries(headers), payload }
  const signature = signatureOf(signingKey(keys.secretAccessKey, scope), time, scope, request)
  const credential = `Credential=${keys.accessKeyId}/${scopeText(scope)}`
  const names = `SignedHeaders=${Object.keys(headers).sort().join(';')}`
  return { ...headers, authorization: `${ALGORITHM} ${credential}, ${names}, Signature=${signature}` }
}

/** The text of every element with this name. */
export function textsOf(xml: string, name: string): string[] {
  return [...xml.matchAll(new RegExp(`<${name}>([^<]*)</${name}>`, 'g'))].map(([, text]) => text)
}

/** The code of an error, or else the status. */
export function outcomeOf({ status, body }: Answer): string | number {
  return (status >= 400 && textsOf(body.toString(), 'Code')[0]) || status
}

/** Uploads the parts, and returns a function that completes the upload. `headers` go with the initiating request. */
export async function uploadParts(
  node: S3Node,
  path: string,
  parts: readonly (string | Buffer)[],
  { headers = {}, keys = node.keys }: Asked = {},
): Promise<(headers?: Record<string, string>) => Promise<Answer>> {
  const [id] = textsOf(await node.ok('POST', `${path}?uploads`, { headers, keys }), 'UploadId')
  let list = ''
  for (const [i, body] of parts.entries()) {
    const { etag } = (await node.s3('PUT', `${path}?uploadId=${id}&partNumber=${i + 1}`, { body, keys })).headers
    list += `<Part><PartNumber>${i + 1}</PartNumber><ETag>${etag}</ETag></Part>`
  }
  const body = `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`
  return (last = {}) => node.s3('POST', `${path}?uploadId=${id}`, { body, headers: last, keys })
}

/** A presigned URL that is valid for an hour. `base` must not end in a slash. */
export function presigned(
  method: string,
  base: string,
  url: string,
  { accessKeyId, secretAccessKey }: Keys,
  timeMs = Date.now(),
): string {
  const [path, own] = url.split('?') as [string, string?]
  const time = timeText(timeMs)
  const scope = { date: time.slice(0, 8), ...REGION }
  const query =
    `${own ? `${own}&` : ''}X-Amz-Algorithm=${ALGORITHM}` +
    `&X-Amz-Credential=${encodeURIComponent(`${accessKeyId}/${scopeText(scope)}`)}` +
    `&X-Amz-Date=${time}&X-Amz-Expires=3600&X-Amz-SignedHeaders=host`
  const signature = signatureOf(signingKey(secretAccessKey, scope), time, scope, {
    method,
    path,
    query,
    headers: [['host', new URL(base).host]],
    payload: 'UNSIGNED-PAYLOAD',
  })
  return `${base}${path}?${query}&X-Amz-Signature=${signature}`
}
