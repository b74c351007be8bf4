/** Large downloads, which threads write to the socket: sparse and unflushed files, slow and departing clients. */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { connect } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { httpNode, tokenOf } from '../helpers/http.js'

const MIB = 1 << 20
const sum = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex')

test('a large file with a hole, and a tail that is not flushed, arrives as it is', async (t) => {
  const node = await httpNode(t)
  const content = Buffer.concat([randomBytes(9 * MIB + 77), Buffer.alloc(3 * MIB), randomBytes(8 * MIB + 5)])
  const file = await node.drive.open('/large', 'w')
  await file.write(0, content.subarray(0, 9 * MIB + 77))
  await file.sync()
  await file.write(12 * MIB + 77, content.subarray(12 * MIB + 77))
  const whole = await node.ask('GET', '/files/large')
  t.is(sum(whole.body), sum(content))
  await file.close()
  await node.drive.sync()
  const [from, to] = [1234567, 17 * MIB + 3]
  const part = await node.ask('GET', '/files/large', { headers: { range: `bytes=${from}-${to - 1}` } })
  t.is(sum(part.body), sum(content.subarray(from, to)))
  t.alike(node.faults, [])
})

test('a connection that was kept serves the next request; a slow client gets all of it, and one that goes costs nothing', async (t) => {
  const node = await httpNode(t)
  const content = randomBytes(24 * MIB)
  const file = await node.drive.open('/large', 'w')
  await file.write(0, content)
  await file.close()
  await node.drive.sync()
  const [host, port] = node.server.address.split(':')
  const request = `GET /files/large HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer ${tokenOf(node.access)}\r\n\r\n`
  const socket = connect(Number(port), host)
  t.teardown(() => socket.destroy())
  const parts: Buffer[] = []
  let bytes = 0
  socket.on('data', (part: Buffer) => {
    parts.push(part)
    bytes += part.length
  })
  const arrived = async (): Promise<Buffer> => {
    while (!Buffer.concat(parts.slice(0, 2)).includes('\r\n\r\n')) await sleep(5)
    const start = Buffer.concat(parts.slice(0, 2)).indexOf('\r\n\r\n') + 4
    while (bytes < start + content.length) await sleep(5)
    const all = Buffer.concat(parts.splice(0)).subarray(start)
    bytes = 0
    return all
  }
  for (let i = 0; i < 2; i++) {
    socket.write(request)
    t.is(sum(await arrived()), sum(content))
  }
  socket.write(request)
  for (let i = 0; i < 8; i++) {
    socket.pause()
    await sleep(60)
    socket.resume()
    await sleep(5)
  }
  t.is(sum(await arrived()), sum(content), 'slowly')
  socket.write(request)
  await sleep(10)
  socket.destroy()
  await sleep(100)
  t.is((await node.ask('GET', '/files/large')).body.length, content.length)
  t.alike(node.faults, [])
})
