/** Equal files are stored once, however the program that writes them divides its writes. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { drive, make } from '../helpers/cut-store.js'

const MIB = 1024 * 1024

test('a copy adds no chunks, whatever the size of its writes and what was written before it', async (t) => {
  const d = await (await drive(t)).open()
  const content = randomBytes(9 * MIB + 12_345)
  const write = async (name: string, step: number) => {
    const inode = make(d, name)
    for (let at = 0; at < content.length; at += step) await d.files.write(inode, at, content.subarray(at, at + step))
    await d.posix.fsync(inode)
  }
  const chunks = () => d.db.sql.prepare('SELECT count(*) FROM chunk').pluck().get() as number
  await write('first', 128 * 1024)
  t.ok(chunks() > 10)
  // Small files first fill the buffer that writes share, up to near its end.
  for (const [step, small] of [
    [MIB, 700_000],
    [MIB - 16, 3 * MIB],
    [100_000, 50_000],
    [64 * 1024, 3_500_000],
    [5 * MIB, 1],
  ] as const) {
    for (let at = 0; at < small; at += 60_000)
      await d.files.write(make(d, `${step}-${at}`), 0, randomBytes(Math.min(60_000, small - at)))
    await d.files.flushAll()
    const known = chunks()
    await write(`copy-${step}`, step)
    t.is(chunks() - known, 0, `${step} bytes a write`)
  }
})
