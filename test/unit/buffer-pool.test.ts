/** Node's shared pool of buffers is never reused, moved or freed. */
import test from 'brittle'
import { createHash, randomBytes } from 'node:crypto'
import { Digests } from '../../lib/gateway/s3/digests.js'
import { blockOf, takeBlock } from '../../lib/util/spare-blocks.js'
import { FramePool } from '../../lib/swarm/net/frame-pool.js'
import { transferListOf } from '../../lib/util/transfer.js'
import { first, joined, read, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'

const SIZES = [1, 100, 4000, 5000, 16_384, 20_000, 32_000, 40_000, 65_536, 65_600, 300_000]

test('the tests run with a large pool', (t) => {
  t.ok(Buffer.allocUnsafe(32_000).buffer.byteLength >= 65_600)
})

test('only a buffer that has its memory to itself is transferred', (t) => {
  const own = Buffer.alloc(20_000)
  const others = [Buffer.allocUnsafe(20_000), own.subarray(1), new Uint8Array(new SharedArrayBuffer(20_000))]
  t.alike(transferListOf(others), [])
  t.is(transferListOf([own])[0], own.buffer)
})

test('a pool of frames takes back only its own memory', (t) => {
  const pool = new FramePool(4)
  const small = pool.take(Buffer.alloc(10)).frame
  pool.release(small)
  const large = pool.take(Buffer.alloc(60_000)).frame
  t.ok(large.buffer !== small.buffer, "Node's pool is not overwritten")
  pool.release(large)
  t.ok(pool.take(Buffer.alloc(60_000)).frame.buffer === large.buffer, 'its own memory is reused')
})

test('the hashing thread takes over blocks, and copies any other memory', async (t) => {
  const digests = new Digests()
  t.teardown(() => digests.close())
  // The thread does not keep the process alive.
  const alive = setInterval(() => {}, 1000)
  t.teardown(() => clearInterval(alive))
  const block = takeBlock(1 << 17).fill(1)
  const others = [Buffer.from('pooled'), Buffer.alloc(1 << 18, 2).subarray(5)]
  const parts = [block.subarray(0, 1000), ...others]
  const expected = createHash('md5').update(Buffer.concat(parts)).digest()
  t.absent(others.some(blockOf))
  const digest = digests.begin(['md5'], 1 << 20)
  for (const part of parts) await digest.update(part)
  t.alike((await digest.end()).md5, expected)
  t.is(block.length, 0)
  t.ok(others.every(({ length }) => length > 0))
})

test('files of all sizes reach another device, and no link fails', async (t) => {
  const desk = await first(t)
  const laptop = await joined(t, desk)
  const contents = [...SIZES, ...SIZES, ...SIZES].map((size) => randomBytes(size))
  for (const [i, content] of contents.entries()) await write(desk.drive, `/${i}`, content)
  for (const [i, content] of contents.entries())
    await until(`file ${i} has arrived`, async () => (await read(laptop.drive, `/${i}`)).equals(content))
  for (const { drive } of [desk, laptop]) t.alike(drive.swarmHost.tasks.log.faults, [])
})
