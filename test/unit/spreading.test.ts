/** When the new chunks of other devices are requested on a drive with many devices. */
import test from 'brittle'
import { createHash } from 'node:crypto'
import { KnownHolders } from '../../lib/swarm/chunks/known-holders.js'
import { Spreading } from '../../lib/swarm/chunks/spreading.js'

const hashOf = (text: string) => createHash('sha256').update(text).digest()
const [AUTHOR, ...SHARERS] = ['author', 'a', 'b', 'c'].map((name) => hashOf(name).toString('hex'))
const chunksOf = (count: number, len: number) => Array.from({ length: count }, (_, i) => ({ id: hashOf(`${i}`), len }))

function device(self: string, linked: string[], chunks: ReturnType<typeof chunksOf>) {
  const known = new KnownHolders()
  let nowMs = 0
  const spreading = new Spreading({
    self,
    known,
    nowMs: () => nowMs,
    random: () => 0.5,
    devices: () => 4,
    roundMs: () => 0,
    isLinked: (peer) => linked.includes(peer),
    sharers: () => SHARERS,
    isWanted: () => false,
    available: () => {},
  })
  for (const { id } of chunks) known.add(AUTHOR, id)
  spreading.named(AUTHOR, chunks)
  const requested = () => {
    const ids: string[] = []
    for (let some = spreading.next(512); some.length > 0; some = spreading.next(512))
      ids.push(...some.map(({ id }) => id.toString('hex')))
    return ids
  }
  /** Returns whether chunks were released. */
  const wait = (ms: number, isIdle: boolean) =>
    Array.from({ length: ms / 200 }, () => ((nowMs += 200), spreading.tick(isIdle))).includes(true)
  const announce = (peer: string, id: Buffer) => {
    known.add(peer, id)
    spreading.announced(peer, id)
  }
  return { spreading, known, requested, wait, announce }
}

test("the author's peers divide its large chunks, and each fetches the small ones", (t) => {
  const shares = SHARERS.map((self) => device(self, [AUTHOR], chunksOf(300, 100_000)).requested())
  t.is(new Set(shares.flat()).size, 300)
  t.is(shares.flat().length, 300)
  t.ok(shares.every(({ length }) => length > 70))
  t.is(device(SHARERS[0], [AUTHOR], chunksOf(300, 1000)).requested().length, 300)
})

test('a chunk that a peer announces is requested from that peer, and not from its author', (t) => {
  const chunks = chunksOf(1, 100_000)
  const { requested, announce, known } = device(SHARERS[0], [SHARERS[1]], chunks)
  t.alike(requested(), [])
  announce(SHARERS[1], chunks[0].id)
  t.is(requested().length, 1)
  t.alike(known.of(chunks[0].id), [SHARERS[1]])
})

test('a peer of the author takes over the chunks of others when it has nothing to do, or the author waits', (t) => {
  const chunks = chunksOf(300, 100_000)
  const idle = device(SHARERS[0], [AUTHOR], chunks)
  const own = idle.requested().length
  idle.wait(60_000, false)
  t.alike(idle.requested(), [], 'not while it is fetching')
  idle.wait(10_000, true)
  t.is(own + idle.requested().length, 300)

  const asked = device(SHARERS[0], [AUTHOR], chunks)
  const ids = chunks.map(({ id }) => id)
  asked.spreading.asked(SHARERS[1], ids)
  t.is(asked.requested().length, own)
  asked.spreading.asked(AUTHOR, ids)
  t.is(own + asked.requested().length, 300)
})

test('chunks stay held back while announcements keep coming, and are released when they stop', (t) => {
  const chunks = chunksOf(50, 100_000)
  const { spreading, wait, announce } = device(SHARERS[0], [SHARERS[1]], chunks)
  for (const { id } of chunks.slice(1)) {
    announce(SHARERS[1], id)
    if (wait(1000, true)) t.fail('released')
  }
  t.ok(spreading.has(chunks[0].id))
  t.ok(wait(2000, true))
  t.absent(spreading.has(chunks[0].id))
})
