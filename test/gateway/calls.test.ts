/**
 * The API's frames, routes and permissions match the recordings in test/fixtures/calls. A new call needs no recording.
 * After an intended change, run this file with RECORD=1 and review the diff.
 */
import test, { type Assert } from 'brittle'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import type { DriveApi } from '../../lib/api.js'
import { Client } from '../../lib/client/client.js'
import { FrameReader } from '../../lib/client/protocol.js'
import { writeFile } from '../../lib/client/whole-file.js'
import { socketPath } from '../../lib/config.js'
import { scopedTo } from '../../lib/gateway/scoped-drive.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { createToken } from '../../lib/gateway/tokens.js'
import { Connections } from '../../lib/service/connections.js'
import { httpNode, served, type Answer, type Node } from '../helpers/http.js'
import { answering, REST_SAMPLES, SAMPLES } from '../helpers/sample-calls.js'
import { codeOf, scratchDir } from '../helpers/scratch.js'

/** Compares each recorded entry with the actual one. */
function compare(t: Assert, name: string, found: Record<string, unknown>): void {
  const file = new URL(`../../../test/fixtures/calls/${name}.json`, import.meta.url)
  const lines = Object.entries(found).map(([key, value]) => `${JSON.stringify(key)}: ${JSON.stringify(value)}`)
  if (process.env.RECORD) writeFileSync(file, `{\n${lines.join(',\n')}\n}\n`)
  const recorded = JSON.parse(readFileSync(file, 'utf8')) as object
  for (const [key, value] of Object.entries(recorded)) t.alike(plain(found[key]), value, key)
}

/** The value as JSON data, with a description in place of each buffer, signal and function. */
function plain(value: unknown): unknown {
  if (Buffer.isBuffer(value)) return `<bytes ${value.toString('latin1')}>`
  if (value instanceof AbortSignal) return '<signal>'
  if (typeof value === 'function') return '<function>'
  if (Array.isArray(value)) return value.map(plain)
  if (typeof value !== 'object' || value === null) return value === undefined ? '<undefined>' : value
  return Object.fromEntries(Object.entries(value).flatMap(([key, v]) => (v === undefined ? [] : [[key, plain(v)]])))
}

/** A node whose calls change nothing. Only `lstat` is real, because the permission checks look at the tree. */
async function stubbedNode(t: Assert, onCall: (name: string, params: unknown[]) => void = () => {}): Promise<Node> {
  const stub = answering<DriveApi>(onCall)
  const node = await served(t, (options) => {
    const drive = new Proxy(options.host.drive, {
      get(real, name) {
        const value: unknown = Reflect.get(real, name)
        if (typeof value !== 'function') return value
        return (name === 'lstat' ? value.bind(real) : Reflect.get(stub, name)) as unknown
      },
    })
    return serveHttp({ ...options, host: { drive, status: () => stub.status() } })
  })
  await node.drive.mkdir('/in')
  for (const path of ['/in/file', '/in/other', '/out']) await writeFile(node.drive, path, '')
  await node.drive.utimes('/in/file', 1, 1)
  await node.drive.symlink('/out', '/in/link')
  return node
}

function askRest(node: Node, sample: string, path: string, headers: Record<string, string> = {}): Promise<Answer> {
  const [method, given = {}] = REST_SAMPLES[sample]
  const args = JSON.parse(JSON.stringify(given).replace('PATH', path)) as Record<string, string>
  const route = `/api/${sample.split(' ')[0]}`
  if (method === 'POST') return node.ask(method, route, { headers, body: args })
  return node.ask(method, `${route}?${new URLSearchParams(args).toString()}`, { headers })
}

test('each call has its frames, and reaches the drive with its arguments', async (t) => {
  let log: unknown[] = []
  const logFrames = (direction: string) => {
    const reader = new FrameReader()
    return (bytes: Buffer) => {
      for (const { header, payload } of reader.push(bytes)) {
        if (!header.hello) log.push([direction, header, ...(payload.length > 0 ? [payload] : [])])
      }
    }
  }
  const connections = new Connections((_, error) => t.fail(String(error)))
  let accepted: Socket | undefined
  const server = createServer((socket) => {
    accepted = socket.on('data', logFrames('>'))
    const [write, logAnswer] = [socket.write.bind(socket), logFrames('<')]
    socket.write = (bytes: Buffer) => (logAnswer(bytes), write(bytes))
    connections.accept(
      socket,
      answering((name, params) => log.push([name, ...params])),
    )
  })
  const dir = scratchDir(t)
  await once(server.listen(socketPath(dir)), 'listening')
  t.teardown(() => void server.close())

  const found: Record<string, unknown> = {}
  for (const [name, sample] of Object.entries(SAMPLES)) {
    const client = (await Client.connect(dir))!
    log = []
    const result = await sample(client, '/in/file')
    connections.reset()
    found[name] = plain({ log, result, endsWithDrive: accepted!.destroyed })
    await client.close()
    while (connections.count > 0) await new Promise(setImmediate)
  }
  compare(t, 'frames', found)
})

test('the OpenAPI document describes each route', async (t) => {
  const { paths, ...rest } = (await (await httpNode(t)).ask('GET', '/openapi.json')).json<{ paths: object }>()
  compare(t, 'openapi', { ...rest, ...paths })
})

test('each route reaches the drive with its arguments, and has its answer', async (t) => {
  let log: unknown[] = []
  // An option that is false means the same as an absent one.
  const withoutFalse = (params: unknown[]) =>
    JSON.parse(JSON.stringify(plain(params), (_, value: unknown) => (value === false ? undefined : value))) as unknown[]
  const node = await stubbedNode(t, (name, params) => {
    log.push([name, ...withoutFalse(params).filter((param) => param !== '<undefined>')])
  })
  const found: Record<string, unknown> = {}
  // A copy takes many calls of the drive, and has tests of its own.
  for (const name of Object.keys(REST_SAMPLES).filter((sample) => !sample.startsWith('copy'))) {
    log = []
    const answer = await askRest(node, name, '/in/file')
    found[name] = { log, status: answer.status, body: answer.json() }
  }
  compare(t, 'routes', found)
})

test('each kind of token is allowed the same calls, over /control and over REST', async (t) => {
  const node = await stubbedNode(t)
  const paths = ['/in/file', '/in/link', '/in/link/below', '/in', '/', '/out']
  const tokens = {
    read: {},
    write: { mayWrite: true },
    'read /in': { folder: '/in' },
    'write /in': { folder: '/in', mayWrite: true },
  }
  const found: Record<string, Record<string, string>> = {}
  async function judge(call: string, kind: string, hasPath: boolean, isRefused: (path: string) => Promise<boolean>) {
    const allowed: string[] = []
    const tried = hasPath ? paths : paths.slice(0, 1)
    for (const path of tried) if (!(await isRefused(path))) allowed.push(path)
    found[call] = { ...found[call], [kind]: allowed.length === tried.length ? 'yes' : allowed.join(' ') || 'no' }
  }
  for (const [kind, options] of Object.entries(tokens)) {
    const { secret } = createToken(node.access, options)
    const client = await Client.connectNode({ url: `http://${node.server.address}`, token: secret })
    t.teardown(() => client.close())
    for (const [name, sample] of Object.entries(SAMPLES)) {
      const isRefused = async (path: string) => (await codeOf(() => sample(client, path))) === 'EACCES'
      await judge(`control ${name}`, kind, sample.length > 1, isRefused)
    }
    const headers = { authorization: `Bearer ${secret}` }
    for (const [name, [, args = {}]] of Object.entries(REST_SAMPLES)) {
      const isRefused = async (path: string) => (await askRest(node, name, path, headers)).status === 403
      await judge(`rest ${name}`, kind, Object.values(args).includes('PATH'), isRefused)
    }
  }
  compare(t, 'permissions', found)
})

test('a drive that is confined to a folder checks the paths of each call again', async (t) => {
  const { drive } = await stubbedNode(t)
  const confined = scopedTo(drive, { folder: '/in' }) as Client
  for (const [name, sample] of Object.entries(SAMPLES)) {
    // Batches are not methods of a drive. file-batches.test.ts confines them.
    if (sample.length < 2 || /^(lstat|read|make|place|digest)Files/.test(name)) continue
    for (const path of ['/out', '/in/link/below']) t.is(await codeOf(() => sample(confined, path)), 'EACCES', name)
  }
})
