/**
 * Threads read content, decrypt it and write it to a socket. They send it in order, never send damaged data, and stop
 * early if the peer does not read.
 */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { closeSync, openSync, writeSync } from 'node:fs'
import { createConnection, createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { Drive } from '../../lib/drive.js'
import { scratchDir } from '../helpers/scratch.js'

const MIB = 1 << 20
const descriptor = (socket: Socket): number => (socket as Socket & { _handle: { fd: number } })._handle.fd

test(
  'a file is sent from any place, up to what is damaged, and as far as a slow reader takes it',
  { skip: process.platform !== 'linux' },
  async (t) => {
    const store = join(scratchDir(t), 'store')
    const drive = await Drive.create(store)
    t.teardown(() => drive.close())
    const content = randomBytes(40 * MIB)
    const written = await drive.open('/large', 'w')
    await written.write(0, content)
    await written.close()
    await drive.sync()

    const server = createServer().listen(0, '127.0.0.1')
    await once(server, 'listening')
    const accepted = once(server, 'connection') as Promise<[Socket]>
    const reader = createConnection((server.address() as { port: number }).port, '127.0.0.1')
    const [writer] = await accepted
    t.teardown(() => {
      reader.destroy()
      writer.destroy()
      server.close()
    })
    let got: Buffer[] = []
    let bytes = 0
    reader.on('data', (part: Buffer) => {
      got.push(part)
      bytes += part.length
    })
    const file = await drive.open('/large')
    t.teardown(() => file.close())
    /** Calls `sendTo` for as long as it makes progress, checks the received bytes, and returns their number. */
    const send = async (from: number, length: number): Promise<number> => {
      let sent = 0
      for (let went = 1; went > 0 && sent < length; sent += went) {
        went = await file.sendTo!(descriptor(writer), from + sent, length - sent)
        while (bytes < sent + went) await once(reader, 'data')
      }
      t.ok(Buffer.concat(got).equals(content.subarray(from, from + sent)))
      got = []
      bytes = 0
      return sent
    }
    t.is(await send(0, 100 * MIB), content.length, 'to its end')
    t.is(await send(1_234_567, 20 * MIB + 3), 20 * MIB + 3)

    reader.pause()
    const sent = await file.sendTo!(descriptor(writer), 0, content.length)
    t.ok(sent < content.length, 'the rest waits for a reader who does not read')
    reader.resume()
    while (bytes < sent) await once(reader, 'data')
    got = []
    bytes = 0

    // Look up the chunk's position, because flushes reach the segment in any order.
    const [damaged] = drive.tree.rows.extents((await file.stat()).ino, 20 * MIB, 20 * MIB + 1)
    const segment = openSync(drive.store.pathOf(damaged.seg), 'r+')
    writeSync(segment, randomBytes(64), 0, 64, damaged.soff)
    closeSync(segment)
    const good = await send(0, content.length)
    t.ok(good >= damaged.off - MIB && good <= damaged.off, 'nothing of a chunk that is damaged')
  },
)
