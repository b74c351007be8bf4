/** Neither the number of uploads nor the depth of folders takes a server beyond its bounds. */
import test, { type Assert } from 'brittle'
import { connect } from 'node:net'
import type { Drive } from '../../lib/drive.js'
import { LIMIT_BYTES, Reservation, STREAM_BYTES } from '../../lib/gateway/body-memory.js'
import { bodyBlocks } from '../../lib/gateway/body.js'
import { depthFirst, type Level } from '../../lib/gateway/walk.js'
import { httpNode, writerOf } from '../helpers/http.js'
import { IS_LONG } from '../helpers/long.js'
import { s3Node } from '../helpers/s3-gateway.js'
import { until } from '../helpers/until.js'
import { davNode, fill, hrefsIn } from '../helpers/webdav.js'

const DEPTH = IS_LONG ? 3000 : 220
const body = Buffer.alloc(600_000, 'x')

function hasRoomFor(bytes: number): boolean {
  const probe = new Reservation()
  const hasRoom = probe.growTo(bytes, 'need')
  probe.release()
  return hasRoom
}

/** Stands for the uploads of other clients. */
function leaveRoomFor(t: Assert, bytes: number): void {
  const [spared, others] = [new Reservation(), new Reservation()]
  t.teardown(() => others.release(), { force: true })
  spared.growTo(bytes, 'need')
  for (let taken = 0, step = LIMIT_BYTES; step >= 1; step /= 2) if (others.growTo(taken + step, 'need')) taken += step
  spared.release()
}

test('all servers share the memory for uploads, and refuse further ones until there is room', async (t) => {
  const [http, dav, s3] = [await httpNode(t), await davNode(t), await s3Node(t)]
  await s3.ok('PUT', '/bucket')
  leaveRoomFor(t, STREAM_BYTES)
  const uploads = [
    () => http.ask('PUT', '/files/a', { body }),
    () => dav.ask('PUT', '/a', { body }),
    () => s3.s3('PUT', '/bucket/a', { body }),
  ]
  const [host, port] = http.server.address.split(':')
  const slow = connect(Number(port), host).on('error', () => {})
  t.teardown(() => slow.destroy())
  const { authorization } = writerOf(http.access)
  slow.write(`PUT /files/slow HTTP/1.1\r\nHost: localhost\r\nAuthorization: ${authorization}\r\n`)
  slow.write('Content-Length: 5000000\r\n\r\nbegun')
  await until('the slow upload has the rest', () => !hasRoomFor(1))
  for (const upload of uploads) {
    const { status, headers } = await upload()
    t.alike([status, headers['retry-after']], [503, '5'])
  }
  t.is((await http.ask('PUT', '/files/small', { body: 'small' })).status, 201)

  slow.destroy()
  for (const upload of uploads) {
    await until('there is room', () => hasRoomFor(STREAM_BYTES))
    t.ok((await upload()).status < 300)
  }
  t.ok(body.equals(await s3.drive.fs.readFile('/bucket/a')))
  await until('there is room', () => hasRoomFor(STREAM_BYTES))
  t.is((await s3.s3('POST', '/bucket?delete', { body })).status, 503, 'XML is held in memory as a whole')
  t.alike([...http.faults, ...dav.faults, ...s3.faults], [])
})

test('blocks stay small while memory is short', async (t) => {
  leaveRoomFor(t, LIMIT_BYTES / 2)
  const sizes: number[] = []
  for await (const block of bodyBlocks(ReadableStream.from([body]))) sizes.push(block.length)
  t.ok(Math.max(...sizes) < STREAM_BYTES)
})

test('a walk of any depth keeps its order, and ends all its levels if it is given up', async (t) => {
  let ended = 0
  async function* level(depth: number): Level<number> {
    try {
      yield { item: depth }
      yield { below: level(depth + 1) }
    } finally {
      ended++
    }
  }
  let count = 0
  for await (const depth of depthFirst(level(0))) if (depth !== count++ || count === 20_000) break
  t.alike([count, ended], [20_000, 20_000])
})

async function nest(drive: Drive): Promise<string> {
  const deepest = `/bucket${'/loop'.repeat(DEPTH)}`
  await drive.mkdir(deepest, { recursive: true })
  await fill(drive, { '/bucket/report': 'x' })
  await drive.fs.writeFile(`${deepest}/needle`, 'x')
  return `${deepest}/needle`
}

test('deep folders break no listing, search or archive', async (t) => {
  const [http, dav, s3] = [await httpNode(t), await davNode(t), await s3Node(t)]
  const [needle] = await Promise.all([http, dav, s3].map(({ drive }) => nest(drive)))
  t.alike((await s3.ok('GET', '/bucket?list-type=2')).match(/(?<=<Key>)[^<]*/g)?.join(), 'report')
  t.ok((await http.ask('GET', '/find?words=needle')).body.includes(needle))
  t.ok((await http.ask('GET', '/archive?path=/bucket')).body.includes(needle.slice(1)))
  t.ok(hrefsIn(await dav.ask('PROPFIND', '/bucket')).includes(needle))
  t.alike([...http.faults, ...dav.faults, ...s3.faults], [])
})
