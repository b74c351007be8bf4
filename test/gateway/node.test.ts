/**
 * A node's endpoints other than files (API calls, their OpenAPI document, metrics), and the commands that enable it.
 */
import test from 'brittle'
import { readFileSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { writeFile } from '../../lib/client/whole-file.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { makeCli } from '../helpers/cli.js'
import { accessOf, ask, askOwn, httpNode, writerOf } from '../helpers/http.js'
import { freePort } from '../helpers/ports.js'
import { shell } from '../helpers/run.js'
import { until } from '../helpers/until.js'

interface Document {
  openapi: string
  paths: Record<string, Record<string, { summary?: string; responses: object }>>
}

test('every call is in the OpenAPI document, which says what it takes', async (t) => {
  const node = await httpNode(t)
  const { openapi, paths } = (await node.ask('GET', '/openapi.json')).json<Document>()
  t.is(openapi, '3.0.3')
  const all = Object.entries(paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { summary }]) => ({ path, method, summary })),
  )
  t.ok(all.length > 30)
  t.alike(
    all.filter(({ summary }) => !summary),
    [],
  )
  for (const path of ['/files/{path}', '/upload', '/metrics', '/api/status', '/api/fsck', '/api/restore'])
    t.ok(paths[path], path)
})

test('calls read and change the drive, and refuse what they do not know', async (t) => {
  const node = await httpNode(t)
  t.is((await node.ask('POST', '/api/mkdir', { body: { path: '/a/b', parents: true } })).status, 200)
  t.is((await node.ask('GET', '/api/stat?path=/a/b')).json<{ type: string }>().type, 'directory')
  t.is((await node.ask('POST', '/api/mkdir', { body: { path: '/a/c', parent: true } })).status, 400)
  t.is((await node.ask('POST', '/api/mkdir', { body: {} })).status, 400)
  t.is((await node.ask('POST', '/api/mkdir', { body: { path: '/a/../c' } })).status, 400)
  t.is((await node.ask('POST', '/api/rename', { body: { from: '/a/b', to: '/b' } })).status, 200)
  t.is((await node.ask('POST', '/api/copy', { body: { from: '/a', to: '/c' } })).status, 200)
  t.is((await node.ask('POST', '/api/remove', { body: { path: '/a' } })).status, 409)
  t.is((await node.ask('POST', '/api/remove', { body: { path: '/a', recursive: true } })).status, 200)
  t.is((await node.ask('GET', '/api/stat?path=/a')).status, 404)
  t.is((await node.ask('POST', '/api/setConfig', { body: { name: 'replication', value: '3' } })).status, 200)
  t.is(
    (await node.ask('GET', '/api/config'))
      .json<{ name: string; value: string }[]>()
      .find(({ name }) => name === 'replication')?.value,
    '3',
  )
  t.is((await node.ask('POST', '/api/setConfig', { body: { name: 'replication', value: null } })).status, 200)
  for (const call of ['status', 'peers', 'devices', 'conflicts', 'versions?path=/b', 'locality?path=/b'])
    t.is((await node.ask('GET', `/api/${call}`)).status, 200, call)
  t.is((await node.ask('GET', '/api/nothing')).status, 404)
  t.alike(node.faults, [])
})

test('long work tells how it goes', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/a', 'x')
  const { headers, body } = await node.ask('POST', '/api/fsck', { headers: { accept: 'text/event-stream' } })
  t.is(headers['content-type'], 'text/event-stream')
  const events = body
    .toString()
    .trim()
    .split('\n\n')
    .map((event) => /^event: (\w+)\ndata: (.*)$/.exec(event)!)
  t.is(events[0][1], 'progress')
  const last = events.at(-1)!
  t.is(last[1], 'done')
  t.alike((JSON.parse(last[2]) as { problems: unknown[] }).problems, [])
  const failed = await node.ask('POST', '/api/evict', {
    headers: { accept: 'text/event-stream' },
    body: { path: '/none' },
  })
  t.ok(failed.body.toString().startsWith('event: failed\ndata: {"code":'))
})

test('a fault in long work is noted, and ends the events', async (t) => {
  const { drive, access } = await httpNode(t)
  const faults: unknown[] = []
  const fault = new Error('of the test')
  const server = await serveHttp({
    host: { drive, status: () => Promise.reject(fault) },
    access,
    address: '127.0.0.1:0',
    onFault: (_, error) => faults.push(error),
  })
  t.teardown(() => server.close(), { order: 1 })
  const { body } = await ask(server.address, 'GET', '/api/status', {
    headers: { ...writerOf(access), accept: 'text/event-stream' },
  })
  t.ok(body.toString().startsWith('event: failed\ndata: {"code":"DAEMON_FAILED"'))
  t.alike(faults, [fault])
})

test('metrics are as Prometheus reads them', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/a', 'hello')
  await node.drive.sync()
  await node.ask('GET', '/files/a')
  const { headers, body } = await node.ask('GET', '/metrics')
  t.ok(String(headers['content-type']).startsWith('text/plain; version=0.0.4'))
  const lines = body
    .toString()
    .trim()
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'))
  t.alike(
    lines.filter((line) => !/^[a-z_][a-z\d_]*(\{([a-z]+="[^"]*",?)+\})? [\d.e+-]+$/i.test(line)),
    [],
  )
  t.ok(lines.includes('dfs_files 1'))
  t.ok(lines.includes('dfs_content_bytes 5'))
  t.ok(
    lines.some((line) =>
      line.startsWith('dfs_http_request_duration_seconds_count{method="GET",route="/files/:path",status="200"} 1'),
    ),
  )
})

test('commands turn it on and off, and make tokens', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  t.alike((await cli.fails('http', 'on'))[0], 1, 'without a daemon')
  await cli.serve()
  const on = await cli.ok('http', 'on', '0')
  const address = /http:\/\/(\S+)/.exec(on)![1]
  const file = join(cli.dir, 'in.txt')
  writeFileSync(file, 'over HTTP')
  t.is((await ask(address, 'GET', '/files/')).status, 401)
  t.is((await askOwn(cli.store, 'PUT', '/files/in.txt', { body: readFileSync(file) })).status, 201)
  t.is(await cli.ok('cat', '/in.txt'), 'over HTTP')
  t.ok((await shell(/^ +(.*curl .*)$/m.exec(on)![1])).includes('in.txt'), 'the printed command works')
  t.ok((await cli.ok('status')).includes(`http://${address}`))
  t.is((await askOwn(cli.store, 'GET', '/api/status')).json<{ http: string }>().http, address)

  const secret = (await cli.ok('token', 'create', 'phone', '--folder', '/photos', '--expires', '7d')).trim()
  t.is((await ask(address, 'GET', '/files/', { headers: { authorization: `Bearer ${secret}` } })).status, 403)
  t.absent(readFileSync(join(cli.store, 'access'), 'utf8').includes(secret))
  t.ok(/phone +read +\/photos/.test(await cli.ok('token', 'list')))
  await cli.ok('token', 'revoke', 'phone')
  t.is((await cli.fails('token', 'revoke', 'phone'))[0], 3)
  t.is((await cli.fails('token', 'create', '--expires', 'soon'))[0], 2)

  await cli.ok('http', 'off')
  await sleep(50)
  await t.exception(ask(address, 'GET', '/'))
})

test('an upload that reaches the shared port while the daemon starts waits for the server', async (t) => {
  const cli = makeCli(t)
  const port = await freePort()
  const isOpen = (): Promise<boolean> =>
    new Promise((resolve) => {
      const socket = connect(port, '127.0.0.1', () => resolve(Boolean(socket.destroy())))
      socket.on('error', () => resolve(false))
    })
  await cli.ok('create')
  const headers = writerOf(await accessOf(cli.store))
  const serving = cli.serve('--port', String(port), '--http', String(port))
  await until('the port is open', isOpen)
  const body = Buffer.alloc(1 << 20, 'early')
  t.is((await ask(`127.0.0.1:${port}`, 'PUT', '/files/early', { body, headers })).status, 201)
  await serving
  t.ok((await ask(`127.0.0.1:${port}`, 'GET', '/files/early', { headers })).body.equals(body))
})
