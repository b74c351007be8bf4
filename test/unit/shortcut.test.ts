/** Puts past node:http2: with that module as the server, and with servers that send anything. */
import test, { type Assert } from 'brittle'
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from 'node:http2'
import type { AddressInfo, Socket } from 'node:net'
import { PassThrough } from 'node:stream'
import { GrpcClient, RESOURCE_EXHAUSTED, type GrpcError } from '../../lib/order/quorum/grpc.js'
import { Shortcut } from '../../lib/order/quorum/shortcut.js'
import { until } from '../helpers/devices.js'
import { seeded } from '../sim/network.js'

/** { header: { revision: 7 } } */
const ANSWER = Buffer.from([0, 0, 0, 0, 4, 0x0a, 0x02, 0x18, 0x07])

function answerWell(stream: ServerHttp2Stream): void {
  stream.respond({ ':status': 200 }, { waitForTrailers: true })
  stream.on('wantTrailers', () => stream.sendTrailers({ 'grpc-status': '0' }))
  stream.end(ANSWER)
}

/** A server, and a client whose shortcut is open. `ways`: by which connection each request came. */
async function create(t: Assert) {
  const seen = { ways: [] as ('usual' | 'shortcut')[], headers: {} as IncomingHttpHeaders, onShortcut: answerWell }
  const server = createServer()
  let first: unknown
  server.on('stream', (stream, headers) => {
    const isUsual = stream.session === (first ??= stream.session)
    stream.on('error', () => {}).resume().on('end', () => {
      seen.ways.push(isUsual ? 'usual' : 'shortcut')
      seen.headers = headers
      ;(isUsual ? answerWell : seen.onShortcut)(stream)
    })
  })
  await new Promise<void>((go) => { server.listen(0, '127.0.0.1', go) })
  const client = await GrpcClient.at(`127.0.0.1:${(server.address() as AddressInfo).port}`)
  t.teardown(() => {
    client.close()
    server.close()
  })
  /** Gives the ways that it took. */
  const put = async (bytes = 200, token?: string): Promise<string> => {
    seen.ways = []
    const request = { success: [{ requestPut: { key: Buffer.from('k'), value: Buffer.alloc(bytes) } }] }
    const { header } = await client.askRepeatable<{ header: { revision: string } }>('KV/Txn', request, 5000, token)
    if (header.revision !== '7') throw new Error(`revision ${header.revision}`)
    return seen.ways.join(', ')
  }
  const open = () => until('the shortcut is taken', async () => await put() === 'shortcut')
  await open()
  return { client, seen, put, open }
}

test('small puts take the shortcut, beyond the first window; large ones do not', async (t) => {
  const { seen, put } = await create(t)
  const ways = new Set<string>()
  for (let i = 0; i < 100; i++) ways.add(await put(8000))
  t.alike([...ways], ['shortcut'])
  t.is(await put(20_000), 'usual')
  for (const length of [126, 127, 128, 255, 1000]) {
    t.is(await put(200, 't'.repeat(length)), 'shortcut')
    t.is(seen.headers.token?.length, length)
  }
  t.is(seen.headers[':path'], '/etcdserverpb.KV/Txn')
})

test('a put without a plain answer is repeated the usual way', async (t) => {
  const { seen, put, open } = await create(t)
  const unusual: Record<string, (stream: ServerHttp2Stream) => void> = {
    refusal: (s) => s.respond({ ':status': 200, 'grpc-status': String(RESOURCE_EXHAUSTED) }, { endStream: true }),
    reset: (s) => s.close(7),
    'half a message': (s) => {
      s.respond({ ':status': 200 })
      s.end(ANSWER.subarray(0, 6))
    },
    'the connection ends': (s) => s.session!.destroy(),
    silence: () => {},
  }
  for (const [what, answer] of Object.entries(unusual)) {
    seen.onShortcut = answer
    t.is(await put(), 'shortcut, usual', what)
    seen.onShortcut = answerWell
    await open()
  }
})

test('a client that is closed repeats nothing', async (t) => {
  const { client, seen, put } = await create(t)
  seen.onShortcut = () => client.close()
  t.is(await put().catch((e: GrpcError) => e.details), 'the connection was closed')
  t.alike(seen.ways, ['shortcut'])
})

test('random frames never throw, and leave no request waiting', async (t) => {
  const random = seeded(1)
  const below = (n: number) => Math.floor(random() * n)
  let asked = 0
  for (let round = 0; round < 2000; round++) {
    const socket = Object.assign(new PassThrough(), { setNoDelay: () => socket, setTimeout: () => socket, write: () => true })
    const shortcut = new Shortcut(() => socket as unknown as Socket)
    const answers = [0, 1].map(() => shortcut.ask(Buffer.of(0), Buffer.of(0)))
    socket.emit('data', Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]))
    for (let i = 0; i < 8; i++) {
      answers.push(shortcut.ask(Buffer.of(0), Buffer.of(0)))
      const payload = Array.from({ length: below(13) }, () => below(6))
      const bytes = Buffer.from([0, below(20) === 0 ? below(256) : 0, payload.length, below(10), below(16), 0, 0, 0, below(4), ...payload])
      const cut = below(bytes.length)
      for (const part of [bytes.subarray(0, cut), bytes.subarray(cut)]) socket.emit('data', part)
    }
    shortcut.close()
    asked += answers.filter(Boolean).length
    for (const answer of answers) await answer
  }
  t.ok(asked >= 2000, `${asked} requests`)
})
