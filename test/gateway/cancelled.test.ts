/** A cancelled or malformed request releases its resources and does not affect other requests. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { FileHandle } from '../../lib/api.js'
import { writeFile } from '../../lib/client/whole-file.js'
import { fail } from '../../lib/errors.js'
import { form, httpNode, namesIn, tokenOf, writerOf } from '../helpers/http.js'
import { until } from '../helpers/until.js'
import { contents, davNode, fill, type AnyNode } from '../helpers/webdav.js'

/** Larger than the buffers of a loopback connection. */
const LARGE = Buffer.concat(Array<Buffer>(24).fill(randomBytes(1 << 20)))

/** Tracks the open files among those opened after this call. `beforeRead` can delay their reads. */
function watchFiles({ drive }: AnyNode, beforeRead = async (): Promise<void> => {}): Set<FileHandle> {
  const files = new Set<FileHandle>()
  const watched = <F extends FileHandle>(file: F): F => {
    const [read, close] = [file.read.bind(file), file.close.bind(file)]
    files.add(file)
    return Object.assign(file, {
      read: (offset: number, length: number) => beforeRead().then(() => read(offset, length)),
      close: () => close().then(() => void files.delete(file)),
    })
  }
  const [open, createUnnamed] = [drive.open.bind(drive), drive.createUnnamed.bind(drive)]
  drive.open = async (...args) => watched(await open(...args))
  drive.createUnnamed = async (...args) => watched(await createUnnamed(...args))
  return files
}

/** Sends requests and reads no response. */
function send({ server, access }: AnyNode, requests: string[], body: Buffer | string = ''): Socket {
  const socket = connect(Number(server.address.split(':')[1]), '127.0.0.1').on('error', () => {})
  for (const request of requests) {
    const [line, ...headers] = request.split('\n')
    socket.write(
      [
        `${line} HTTP/1.1`,
        `Host: ${server.address}`,
        `Authorization: Bearer ${tokenOf(access)}`,
        ...headers,
        '',
        '',
      ].join('\r\n'),
    )
  }
  socket.write(body)
  return socket
}

/** If a file stays open, the test times out. */
test('cancelled downloads and archives close their files, also those that wait in a pipeline', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/large', LARGE)
  const files = watchFiles(node)
  const [file, archive] = ['GET /files/large', 'GET /archive?path=/']
  for (const requests of [[file], [archive], [file, file, archive]]) {
    const socket = send(node, requests)
    await until('the files are open', () => files.size === requests.length)
    socket.destroy()
    await until('the files are closed', () => files.size === 0)
  }
  node.drive.open = () => Promise.reject(new Error('HEAD reads nothing'))
  t.is((await node.ask('HEAD', '/archive?path=/')).status, 200)
  t.alike(node.faults, [])
})

test('cancelled uploads close their files and leave nothing', async (t) => {
  const [http, dav] = [await httpNode(t), await davNode(t)]
  const length = `Content-Length: ${LARGE.length}`
  const { headers, body } = form([{ name: 'f', data: LARGE }])
  const tus = ['Tus-Resumable: 1.0.0', `Upload-Length: ${LARGE.length}`, 'Upload-Metadata: filename Zg==']
  const uploads = [
    [dav, `PUT /f\n${length}`],
    [http, `PUT /files/f\n${length}`],
    [http, `POST /upload\n${length}\nContent-Type: ${headers!['content-type']}`],
    [http, ['POST /uploads', length, ...tus, 'Content-Type: application/offset+octet-stream'].join('\n')],
  ] as const
  for (const [node, request] of uploads) {
    const files = watchFiles(node)
    const socket = send(node, [request], (body as Buffer).subarray(0, 500_000))
    await until('a file is open', () => files.size > 0)
    await sleep(50)
    socket.destroy()
    // A resumable upload is kept, so that it can be continued.
    await until(
      'the upload is gone',
      async () => files.size === 0 && (await namesIn(node)).every((name) => name === '.dfs-uploads'),
    )
    t.alike(node.faults, [], request.split('\n')[0])
  }
})

test('a cancelled copy stops and keeps the destination', async (t) => {
  const json = JSON.stringify({ from: '/large', to: '/to' })
  const copies = [
    [davNode, 'COPY /large\nDestination: /to', ''],
    [httpNode, 'COPY /files/large\nDestination: /files/to', ''],
    [httpNode, `POST /api/copy\nContent-Type: application/json\nContent-Length: ${json.length}`, json],
  ] as const
  for (const [start, request, body] of copies) {
    const node = await start(t)
    await fill(node.drive, { '/large': 'x'.repeat(2 << 20), '/to': 'kept' })
    let held = Promise.resolve()
    const files = watchFiles(node, () => held)
    const socket = send(node, [request], body).resume()
    held = once(socket, 'close').then(() => sleep(20))
    await until('a file is open', () => files.size > 0)
    socket.end()
    await until('the files are closed', async () => files.size === 0 && (await namesIn(node)).length === 2)
    t.ok((await contents(node.drive))['/to'] === 'kept', request.split('\n')[0])
  }
})

test('a file that cannot be read fails its archive: by an error if nothing was sent, else by a cut', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/large', LARGE.subarray(0, 1 << 20))
  let readsLeft = 0
  const files = watchFiles(node, async () => {
    if (readsLeft-- <= 0) throw fail('EIO', 'damaged')
  })
  const { headers, json } = await node.ask('GET', '/archive?path=/')
  t.alike([json<{ code: string }>().code, headers['content-disposition']], ['EIO', undefined])
  readsLeft = 2
  await t.exception(node.ask('GET', '/archive?path=/'))
  t.is(files.size, 0)
})

test('a form that is cut short or malformed is refused, and stores no part of a file', async (t) => {
  const node = await httpNode(t)
  const { headers, body } = form([
    { name: 'a', data: 'first file' },
    { name: 'b', data: 'second file' },
  ])
  const whole = body as Buffer
  for (let length = 0; length < whole.length - 4; length += 7) {
    const { status } = await node.ask('POST', '/upload', { headers: headers!, body: whole.subarray(0, length) })
    t.ok(status === 400 || status === 201, `${length} bytes: ${status}`)
  }
  const types = ['', '; boundary=', `; boundary=${'b'.repeat(999)}`].map((rest) => `multipart/form-data${rest}`)
  for (const type of types) {
    const { status } = await node.ask('POST', '/upload', { headers: { 'content-type': type }, body: whole })
    t.ok(status >= 400 && status < 500, `${type.slice(0, 40)}: ${status}`)
  }
  t.alike(
    Object.values(await contents(node.drive)).filter((content) => !content.endsWith(' file')),
    [],
  )
  t.alike(node.faults, [])
})

test('a download is cut if its file is overwritten, but not if it grows', async (t) => {
  const { drive, server, access } = await httpNode(t)
  await writeFile(drive, '/f', LARGE)
  const file = await drive.open('/f', 'r+')
  t.teardown(() => file.close())
  const survives = async (path: string, offset: number) => {
    const response = await fetch(`http://${server.address}${path}`, { headers: writerOf(access) })
    await file.write(offset, Buffer.from('x'))
    await file.sync()
    return response.arrayBuffer().then(
      () => response.ok,
      () => false,
    )
  }
  for (const path of ['/files/f', '/archive?path=/f']) {
    t.ok(await survives(path, (await file.stat()).size), path)
    t.absent(await survives(path, 0), path)
  }
})

test('an unfinished upload over a private file is private', async (t) => {
  const node = await httpNode(t)
  await writeFile(node.drive, '/secret', 'old')
  await node.drive.chmod('/secret', 0o600)
  // Only a large upload gets a temporary name.
  const socket = send(node, ['PUT /files/secret\nContent-Length: 100000000'], 'x'.repeat(16 << 20))
  t.teardown(() => void socket.destroy())
  const name = await until('the upload has begun', async () => (await namesIn(node)).find((one) => one !== 'secret'))
  t.is((await node.drive.stat(`/${name}`)).mode & 0o777, 0o600)
})

test('the file of an upload can be closed after its drive', async (t) => {
  const { drive } = await httpNode(t)
  const file = await drive.createUnnamed('/f')
  await drive.close()
  await t.execution(file.close())
})

test('an overwrite from before a download does not cut it when it is flushed together with an append', async (t) => {
  const { drive } = await httpNode(t)
  await writeFile(drive, '/f', Buffer.from('first'))
  await drive.sync()
  const writer = await drive.open('/f', 'r+')
  await writer.write(0, Buffer.from('F'))
  await drive.utimes('/f', 1000, 1000)
  const reader = await drive.open('/f')
  await writer.write(5, Buffer.from(' and more'))
  await writer.close()
  await drive.sync()
  t.is(reader.isRewritten!(), false)
  await reader.close()
})
