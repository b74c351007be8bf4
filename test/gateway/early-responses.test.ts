/** A client gets the response to an upload that fails while its body is still on the way. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { connect, type AddressInfo } from 'node:net'
import { join } from 'node:path'
import { lingeringClose } from '../../lib/gateway/lingering-close.js'
import { serveHttp } from '../../lib/gateway/server.js'
import { serveWebDav } from '../../lib/gateway/webdav/server.js'
import { form, httpNode, namesIn, served, statusAfterSending, writerOf, type Node } from '../helpers/http.js'
import { s3Node, signed } from '../helpers/s3-gateway.js'
import { smallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

/** Larger than the buffers of both sockets. */
const BODY = randomBytes(48 << 20)
const STRANGER = { authorization: 'Bearer unknown' }
const CONNECTIONS = ['keep-alive', 'close']

test('an upload that is refused at once gets its response', async (t) => {
  const [http, dav, s3] = [await httpNode(t), await served(t, serveWebDav), await s3Node(t)]
  const tls = await httpNode(t, [], { tls: 'own' })
  await http.drive.mkdir('/inbox')
  const made = await http.ask('POST', '/shares', { body: { path: '/inbox', upload: true, limitBytes: 1 << 20 } })
  const link = made.json<{ address: string }>().address
  for (const connection of CONNECTIONS) {
    for (const [status, method, url, headers] of [
      [401, 'PUT', `http://${http.server.address}/files/a`, STRANGER],
      [401, 'PUT', `https://${tls.server.address}/files/a`, STRANGER],
      [404, 'PUT', `http://${http.server.address}/files/missing/a`, writerOf(http.access)],
      [413, 'PUT', `http://${http.server.address}${link}/files/a`, {}],
      [413, 'PUT', `http://${http.server.address}${link}/files/a`, { expect: '100-continue' }],
      [
        413,
        'POST',
        `http://${http.server.address}/shares`,
        { ...writerOf(http.access), 'content-type': 'application/json' },
      ],
      [401, 'PUT', `http://${dav.server.address}/a`, STRANGER],
      [403, 'PUT', `http://${s3.server.address}/bucket/a`, {}],
    ] as const)
      t.is(await statusAfterSending(method, url, { ...headers, connection }, BODY), status, `${url}, ${connection}`)
  }
  t.alike([...http.faults, ...tls.faults, ...dav.faults, ...s3.faults], [])
})

test('a body that turns out to be malformed gets its response', async (t) => {
  const [http, s3] = [await httpNode(t), await s3Node(t)]
  await s3.ok('PUT', '/bucket')
  const host = s3.server.address
  const chunked = signed('PUT', '/bucket/a', { host }, 'STREAMING-UNSIGNED-PAYLOAD-TRAILER', s3.keys)
  const { headers, body } = form([{ name: '..', data: BODY }])
  for (const connection of CONNECTIONS) {
    t.is(await statusAfterSending('PUT', `http://${host}/bucket/a`, { ...chunked, connection }, BODY), 400)
    const url = `http://${http.server.address}/upload`
    t.is(
      await statusAfterSending('POST', url, { ...headers, ...writerOf(http.access), connection }, body as Buffer),
      400,
    )
  }
  t.alike([await namesIn(http), await namesIn(s3, '/bucket')], [[], []])
})

test('an upload that fills the disk gets its response, and leaves no file', async (t) => {
  const started: Node[] = []
  const disk = await smallDisk(t, 'tmpfs', 64, () => started[0]?.drive.close())
  const node = await served(t, serveHttp, join(disk, 'store'))
  started.push(node)
  const large = randomBytes(160 << 20)
  t.is(await statusAfterSending('PUT', `http://${node.server.address}/files/a`, writerOf(node.access), large), 507)
  t.alike(await namesIn(node), [])
})

test('an internal error in the middle of an upload is answered and reported', async (t) => {
  const node = await httpNode(t)
  const fault = new Error('injected')
  const open = node.drive.open.bind(node.drive)
  node.drive.open = async (...args) => Object.assign(await open(...args), { write: () => Promise.reject(fault) })
  const create = node.drive.createUnnamed.bind(node.drive)
  node.drive.createUnnamed = async (...args) =>
    Object.assign(await create(...args), { write: () => Promise.reject(fault) })
  const resumable = {
    ...writerOf(node.access),
    'tus-resumable': '1.0.0',
    'upload-length': String(BODY.length),
    'upload-metadata': `filename ${btoa('a')}`,
    'content-type': 'application/offset+octet-stream',
  }
  await node.drive.mkdir('/inbox')
  const made = await node.ask('POST', '/shares', { body: { path: '/inbox', upload: true } })
  const url = `http://${node.server.address}`
  t.is(await statusAfterSending('PUT', `${url}${made.json<{ address: string }>().address}/files/a`, {}, BODY), 500)
  t.is(await statusAfterSending('POST', `${url}/uploads`, resumable, BODY), 500)
  t.alike(node.faults, [fault, fault])
})

test('a refused client that never stops sending is disconnected', async (t) => {
  const server = createServer(lingeringClose(100), (_request, response) => {
    response.writeHead(403, { connection: 'close' }).end()
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, allowHalfOpen: true })
  t.teardown(() => {
    socket.destroy()
    server.close()
  })
  let received = ''
  socket.on('data', (part) => (received += part.toString())).on('error', () => {})
  socket.write('PUT / HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1000000000\r\n\r\n')
  await until('the server has disconnected', () => !socket.write('x') && socket.destroyed)
  t.ok(received.startsWith('HTTP/1.1 403'))
})
