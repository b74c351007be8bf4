/**
 * Stalled clients, dropped connections, a full disk and a killed daemon: other clients are still served, and no partial
 * files remain.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '../../lib/client/client.js'
import { writeFile } from '../../lib/client/whole-file.js'
import { makeCli } from '../helpers/cli.js'
import { accessOf, askOwn, httpNode, namesIn, tokenOf } from '../helpers/http.js'
import { isAlive } from '../helpers/mount.js'
import { freePort } from '../helpers/ports.js'
import { onSmallDisk } from '../helpers/small-disk.js'
import { until } from '../helpers/until.js'

const DOWNLOADS = 20
const uploadWith = (token: string): string =>
  `Host: localhost\r\nAuthorization: Bearer ${token}\r\nContent-Length: 1000000\r\n\r\n`

/** Opens a connection and sends `text`. The connection ends with the test. */
function begun(address: string, text: string): Promise<{ socket: Socket; ended: Promise<unknown> }> {
  const [host, port] = address.split(':')
  return new Promise((resolve, reject) => {
    const socket = connect(Number(port), host)
    const ended = new Promise((done) => socket.once('close', done))
    socket
      .on('error', reject)
      .resume()
      .on('connect', () => socket.write(text, () => resolve({ socket, ended })))
  })
}

test('a thousand connections that stall keep nobody waiting, and end after their silence', async (t) => {
  const idleMs = 10_000
  const node = await httpNode(t, [], { idleMs })
  await writeFile(node.drive, '/a', 'content')
  const upload = uploadWith(tokenOf(node.access))
  const starts = [
    '',
    'GET /files/a HT',
    `PUT /files/b HTTP/1.1\r\n${upload}half`,
    `POST /upload HTTP/1.1\r\nContent-Type: multipart/form-data; boundary=b\r\n${upload}--b\r\n`,
  ]
  const stalled = await Promise.all(
    Array.from({ length: 1000 }, (_, i) => begun(node.server.address, starts[i % starts.length])),
  )
  t.teardown(() => stalled.forEach(({ socket }) => socket.destroy()), { force: true })
  t.is(stalled.filter(({ socket }) => !socket.destroyed).length, 1000)
  t.is((await node.ask('GET', '/files/a')).body.toString(), 'content')
  t.is((await node.ask('PUT', '/files/c', { body: 'x' })).status, 201)
  t.ok(
    stalled.some(({ socket }) => !socket.destroyed),
    'others are served meanwhile',
  )
  await Promise.all(stalled.map(({ ended }) => ended))
  await until('the stalled uploads are gone', async () => (await namesIn(node)).length === 2)
  t.alike(await namesIn(node), ['a', 'c'])
  t.alike(node.faults, [])
})

test(
  'a full disk is told, leaves no half file, and the daemon goes on',
  { skip: process.getuid!() !== 0 },
  async (t) => {
    const m = await onSmallDisk(t, 'tmpfs', 96)
    const address = `127.0.0.1:${await freePort()}`
    t.is((await m.dfs('http', 'on', address)).code, 0)
    const names = async (): Promise<string[]> =>
      (await askOwn(m.store!, 'GET', '/files/')).json<{ entries: { name: string }[] }>().entries.map(({ name }) => name)
    const large = await askOwn(m.store!, 'PUT', '/files/large', { body: randomBytes(120 << 20) })
    t.is(large.status, 507)
    t.is(large.json<{ code: string }>().code, 'ENOSPC')
    t.alike(await names(), [])
    const small = randomBytes(1 << 20)
    t.is((await askOwn(m.store!, 'PUT', '/files/small', { body: small })).status, 201, 'what fits is stored')
    t.ok((await askOwn(m.store!, 'GET', '/files/small')).body.equals(small))
  },
)

test('a daemon that is killed during uploads has no half file when it starts again, and resumable ones go on', async (t) => {
  const cli = makeCli(t)
  await cli.ok('create')
  await cli.serve()
  const address = `127.0.0.1:${await freePort()}`
  await cli.ok('http', 'on', address)
  t.is((await askOwn(cli.store, 'PUT', '/files/whole', { body: 'x' })).status, 201)
  const data = randomBytes(9_000_000)
  const tus = { 'tus-resumable': '1.0.0', 'content-type': 'application/offset+octet-stream' }
  const wish = {
    'upload-length': String(data.length),
    'upload-metadata': `filename ${Buffer.from('later').toString('base64')}`,
  }
  const {
    headers: { location = '' },
  } = await askOwn(cli.store, 'POST', '/uploads', { headers: { 'tus-resumable': '1.0.0', ...wish } })
  const patch = (from: number, to: number) =>
    askOwn(cli.store, 'PATCH', location, {
      headers: { ...tus, 'upload-offset': String(from) },
      body: data.subarray(from, to),
    })
  t.is((await patch(0, 3_000_000)).status, 204)
  const resumable = patch(3_000_000, 8_000_000).catch(() => {})
  // Only a large upload gets a temporary name.
  const upload = await begun(
    address,
    `PUT /files/half HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${tokenOf(await accessOf(cli.store))}\r\nContent-Length: 90000000\r\n\r\n${'x'.repeat(16 << 20)}`,
  )
  const client = (await Client.connect(cli.store))!
  const names = async (drive: Client): Promise<string[]> => {
    const found: string[] = []
    for await (const { name } of drive.opendir('/')) found.push(name.toString())
    return found.sort()
  }
  await until('the uploads have begun', async () => (await names(client)).length === 3)
  t.is((await names(client)).length, 3, 'they are under way')
  await client.sync()
  const { pid } = await client.status()
  process.kill(pid, 'SIGKILL')
  await Promise.all([upload.ended, resumable])
  await client.close().catch(() => {})
  while (isAlive(pid)) await sleep(20)

  await cli.serve()
  await cli.ok('http', 'on', address)
  const again = (await Client.connect(cli.store))!
  await until('the half files are gone', async () => (await names(again)).length === 2)
  const offset = Number((await askOwn(cli.store, 'HEAD', location, { headers: tus })).headers['upload-offset'])
  t.ok(offset >= 3_000_000, `what the client was told has come is there; ${offset} bytes`)
  t.is((await patch(offset, data.length)).status, 204)
  t.ok((await askOwn(cli.store, 'GET', '/files/later')).body.equals(data))
  t.alike(await names(again), ['later', 'whole'])
  await again.close()
})

test('downloads take turns: however fast their clients are, others are served between two pieces', async (t) => {
  const node = await httpNode(t)
  const data = randomBytes(1 << 20)
  await writeFile(node.drive, '/a', data)
  await node.drive.sync()
  /** The number of pieces in each turn of the event loop that read any. */
  const pieces = [0]
  const open = node.drive.open.bind(node.drive)
  node.drive.open = async (...args) => {
    const file = await open(...args)
    const readInto = file.readInto!.bind(file)
    return Object.assign(file, {
      readInto: (offset: number, target: Buffer) => {
        pieces[pieces.length - 1]++
        return readInto(offset, target)
      },
    })
  }
  let isOver = false
  const turn = (): void => {
    if (pieces.at(-1) !== 0) pieces.push(0)
    if (!isOver) setImmediate(turn)
  }
  turn()
  const answers = await Promise.all(Array.from({ length: DOWNLOADS }, () => node.ask('GET', '/files/a')))
  isOver = true
  t.ok(answers.every(({ body }) => body.equals(data)))
  const most = Math.max(...pieces)
  // Each response reads its first piece immediately, so these may all fall in one turn.
  t.ok(most <= DOWNLOADS, `${most} of ${pieces.reduce((sum, n) => sum + n)} pieces in one turn`)
})
