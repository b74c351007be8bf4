/** Small content travels before large content, in the order in which it was written. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { ChunkExchange } from '../../lib/swarm/chunks/chunk-exchange.js'
import { SmallFirst } from '../../lib/swarm/chunks/small-first.js'
import { LinkedDrive } from '../helpers/linked-drive.js'

const SMALL_FILES = 100

for (const how of ['while connected', 'after a restart', 'in a pinned folder'] as const) {
  test(`small files pass a large one that clogs the link, ${how}`, async (t) => {
    const laptop = await LinkedDrive.create(t)
    const desk = await laptop.join(t, how === 'in a pinned folder' ? { cacheBytes: 64 << 20 } : {})
    laptop.serves = how === 'after a restart' ? 'none' : 'reader'
    await laptop.drive.mkdir('/repo/small', { recursive: true })
    await laptop.write('/repo/video', randomBytes(4 << 20))
    const paths = Array.from({ length: SMALL_FILES }, (_, i) => `/repo/small/${i}`)
    // After a restart, only the sizes of chunks are known, not the sizes of their files.
    const largest = how === 'after a restart' ? 30_000 : 200_000
    for (const [i, path] of paths.entries()) {
      await laptop.drive.fs.writeFile(path, randomBytes(i === 50 ? largest : 500))
    }
    await desk.hears(laptop)
    if (how === 'in a pinned folder') await desk.drive.pin('/repo')
    if (how === 'after a restart') {
      await desk.restart()
      laptop.serves = 'reader'
      await desk.connect(laptop)
    }
    await desk.has('/repo/small')
    t.ok((await desk.drive.locality('/repo/video')).bytesElsewhere > 3 << 20, 'the large file is still on its way')
    const numbers = [...new Set(laptop.served.map((id) => desk.drive.chunks.findById(id)))]
    t.ok(numbers.length >= SMALL_FILES)
    t.alike(
      numbers,
      [...numbers].sort((a, b) => a - b),
      'oldest first',
    )
  })
}

test('small files also pass large content that has not been requested yet', (t) => {
  const exchange = new ChunkExchange({ nextMissing: () => [], likelyHolders: () => [] })
  const small = new SmallFirst(() => true)
  const large = [100_000, 1_000_000, 1_000_000].map((sealedBytes) => ({
    id: randomBytes(32),
    sealedBytes,
    urgency: 'background' as const,
  }))
  exchange.wantAll(0, large, Infinity)
  t.is(exchange.bytes.asked, 0)
  small.named(randomBytes(32), 50)
  t.is(small.next(exchange.wantedBytes).length, 1)
})
