/** Every way to upload a file, on all three servers of one drive. */
import type { Assert } from 'brittle'
import { randomUUID } from 'node:crypto'
import { basename, dirname } from 'node:path'
import { writeFile } from '../../lib/client/whole-file.js'
import type { Drive } from '../../lib/drive.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { ask, form, writerOf, type Answer, type Question } from './http.js'
import { s3NodeFor, uploadParts, type S3Node } from './s3-gateway.js'

/** Sends the request that completes an upload. */
export type Finish = () => Promise<Answer>

export interface Way {
  name: string
  /** It picks another name if the path is taken. */
  neverReplaces?: boolean
  isCopy?: boolean
  /** Does all that precedes the last request. `path` is in a top-level folder, and needs no escaping. */
  prepare(path: string, data: Buffer): Finish | Promise<Finish>
}

type Ask = (method: string, path: string, question?: Question) => Promise<Answer>

export interface Servers {
  ways: Way[]
  http: Ask
  dav: Ask
  s3: S3Node
}

/** The folder with the sources of copies. */
export const SOURCES = '/sources'
export const TUS = { 'tus-resumable': '1.0.0' }

export async function serversOf(t: Assert, drive: Drive): Promise<Servers> {
  const s3 = await s3NodeFor(t, drive)
  const [http, dav] = await Promise.all(
    [serveHttp, serveWebDav].map(async (serve): Promise<Ask> => {
      const server = await serve({
        host: { drive, status: () => drive.status() },
        access: s3.access,
        address: '127.0.0.1:0',
        onFault: (what, error) => t.fail(`${what}: ${(error as Error).stack}`),
      })
      t.teardown(() => server.close(), { order: -1, force: true })
      return (method, path, question) =>
        ask(server.address, method, path, { ...question, headers: { ...writerOf(s3.access), ...question?.headers } })
    }),
  )
  await drive.mkdir(SOURCES)
  const copy = (name: string, send: (from: string, to: string) => Promise<Answer>): Way => ({
    name,
    isCopy: true,
    async prepare(path, data) {
      const from = `${SOURCES}/${randomUUID()}`
      await writeFile(drive, from, data)
      return () => send(from, path)
    },
  })
  const ways: Way[] = [
    { name: 'http-put', prepare: (path, body) => () => http('PUT', `/files${path}`, { body }) },
    {
      name: 'form',
      prepare: (path, data) => () =>
        http('POST', `/upload?replace=true&to=${dirname(path)}`, form([{ name: basename(path), data }])),
    },
    {
      name: 'tus',
      async prepare(path, body) {
        const address = await beginTus(http, path, body.length)
        return () => patchTus(http, address, body)
      },
    },
    {
      name: 'link',
      neverReplaces: true,
      async prepare(path, body) {
        const link = await http('POST', '/shares', { body: { path: dirname(path), upload: true } })
        return () => http('PUT', `${link.json<{ address: string }>().address}/files/${basename(path)}`, { body })
      },
    },
    { name: 'dav-put', prepare: (path, body) => () => dav('PUT', path, { body }) },
    { name: 's3-put', prepare: (path, body) => () => s3.s3('PUT', path, { body }) },
    {
      name: 'multipart',
      prepare: (path, data) => uploadParts(s3, path, [data.subarray(0, 10), data.subarray(10)]),
    },
    copy('http-copy', (from, to) => http('COPY', `/files${from}`, { headers: { destination: `/files${to}` } })),
    copy('api-copy', (from, to) => http('POST', '/api/copy', { body: { from, to } })),
    copy('dav-copy', (from, to) => dav('COPY', from, { headers: { destination: to } })),
    copy('s3-copy', (from, to) => s3.s3('PUT', to, { headers: { 'x-amz-copy-source': from } })),
  ]
  return { ways, http, dav, s3 }
}

/** Returns the address of the upload. */
export async function beginTus(http: Ask, path: string, size: number): Promise<string> {
  const { headers } = await http('POST', `/uploads?replace=true&to=${dirname(path)}`, {
    headers: { ...TUS, 'upload-length': String(size), 'upload-metadata': `filename ${btoa(basename(path))}` },
  })
  return headers.location!
}

export function patchTus(http: Ask, address: string, body: Buffer): Promise<Answer> {
  const headers = { ...TUS, 'upload-offset': '0', 'content-type': 'application/offset+octet-stream' }
  return http('PATCH', address, { body, headers })
}

/** Prepares an upload to `folder`/NAME for each way, in turn. */
export async function prepareAll(ways: Way[], folder: string, dataOf: (way: Way) => Buffer): Promise<Finish[]> {
  const finishes: Finish[] = []
  for (const way of ways) finishes.push(await way.prepare(`${folder}/${way.name}`, dataOf(way)))
  return finishes
}

/** 'ok', or the status of a failure. */
export async function resultOf(finish: Finish): Promise<'ok' | number> {
  const { status } = await finish()
  return status < 300 ? 'ok' : status
}
