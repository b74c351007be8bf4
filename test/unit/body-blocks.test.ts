/**
 * Upload bodies are collected into blocks of reused memory. The bytes are the same however the body is split into
 * parts, and the parts are not retained.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, request, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { Readable } from 'node:stream'
import { bodyBlocks, bodyParts, SMALL_BYTES } from '../../lib/gateway/body.js'
import { MAX_BLOCK_BYTES } from '../../lib/util/spare-blocks.js'

const MIB = 1 << 20

/** Copies each block, because a block is valid only until the next one is requested. */
async function blocksOf(parts: AsyncIterable<Buffer>): Promise<Buffer[]> {
  const blocks: Buffer[] = []
  for await (const block of bodyBlocks(parts)) blocks.push(Buffer.from(block))
  return blocks
}

test('parts of any size are joined to few blocks, and a small body is one', async (t) => {
  const content = randomBytes(5 * MIB + 17)
  for (const size of [SMALL_BYTES, SMALL_BYTES + 1, 100_000, MIB, content.length]) {
    for (const part of [1000, 65_536, 3 * MIB]) {
      const whole = content.subarray(0, size)
      const parts = Array.from({ length: Math.ceil(size / part) }, (_, i) => whole.subarray(i * part, (i + 1) * part))
      const blocks = await blocksOf(Readable.from(parts))
      t.ok(
        Buffer.concat(blocks).equals(whole) && blocks.length <= 4 + size / MAX_BLOCK_BYTES,
        `${size} bytes in parts of ${part}`,
      )
      if (size <= SMALL_BYTES) t.is(blocks.length, 1)
    }
  }
  t.alike(await blocksOf(Readable.from([])), [])
})

test(
  'what came from a socket is freed when the next part is asked for',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const server = createServer().listen(0, '127.0.0.1')
    t.teardown(() => server.close())
    await once(server, 'listening')
    const content = randomBytes(3 * MIB)
    const asked = once(server, 'request') as Promise<[IncomingMessage]>
    const client = request({ port: (server.address() as AddressInfo).port, host: '127.0.0.1', method: 'PUT' })
    client.on('error', () => {}).end(content)
    const [incoming] = await asked
    const seen: Buffer[] = []
    const copies: Buffer[] = []
    for await (const part of bodyParts(incoming)) {
      copies.push(Buffer.from(part))
      seen.push(part)
    }
    client.destroy()
    t.ok(Buffer.concat(copies).equals(content))
    const large = seen.filter((_, i) => copies[i].length >= 16 << 10)
    t.ok(large.length > 0 && large.every(({ length }) => length === 0), 'but for small ones')
  },
)
