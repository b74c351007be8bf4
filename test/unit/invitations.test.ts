/** The cryptography, the words and the rules of an invitation, without a network. */
import test from 'brittle'
import { randomBytes } from 'node:crypto'
import { systemTimers, type Timers } from '../../lib/clock.js'
import { Conversation, STEP_MS } from '../../lib/invite/conversation.js'
import { Cpace } from '../../lib/invite/cpace.js'
import { Inviter } from '../../lib/invite/inviter.js'
import { cpaceInputs, meetingPlace } from '../../lib/invite/meeting-place.js'
import { decodeMessage, encodeHello, fromHex, toHex } from '../../lib/invite/messages.js'
import { looksLikeWords, parseWords, type Words } from '../../lib/invite/words.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice } from '../../lib/keys/device.js'
import type { Link } from '../../lib/swarm/net/link.js'

const WORDS: Words = ['orbit', 'velvet', 'canyon', 'maple']
const FOR_MS = 600_000

/** The ristretto255 test vector of draft-irtf-cfrg-cpace. */
const DRAFT = {
  inputs: {
    password: Buffer.from('Password'),
    channel: fromHex('6f630b425f726573706f6e6465720b415f696e69746961746f72'),
    session: fromHex('7e4b4791d6a8ef019b936c79fb7f2c57'),
  },
  g: 'a6fc82c3b8968fbb2e06fee81ca858586dea50d248f0c7ca6a18b0902a30b36b',
  ya: 'da3d23700a9e5699258aef94dc060dfda5ebb61f02a5ea77fad53f4ff0976d08',
  yb: 'd2316b454718c35362d83d69df6320f38578ed5984651435e2949762d900b80d',
  Ya: 'd40fb265a7abeaee7939d91a585fe59f7053f982c296ec413c624c669308f87a',
  Yb: '08bcf6e9777a9c313a3db6daa510f2d398403319c2341bd506a92e672eb7e307',
  isk: '4c5469a16b2364c4b944ebc1a79e51d1674ad47db26e8718154f59faebfaa52d8346f30aa58377117eb20d527f2cbc5c76381f7fd372e89df8239f87f2e02ed1',
}

test('CPace reproduces the test vector of the draft', (t) => {
  const a = new Cpace('initiator', DRAFT.inputs, Buffer.from('ADa'), fromHex(DRAFT.ya))
  const b = new Cpace('responder', DRAFT.inputs, Buffer.from('ADb'), fromHex(DRAFT.yb))
  t.is(toHex(new Cpace('initiator', DRAFT.inputs, Buffer.alloc(0), Buffer.of(1)).share.point), DRAFT.g)
  t.alike([toHex(a.share.point), toHex(b.share.point)], [DRAFT.Ya, DRAFT.Yb])
  const [ofA, ofB] = [a.finish(b.share)!, b.finish(a.share)!]
  t.alike([toHex(ofA.key), toHex(ofB.key)], [DRAFT.isk, DRAFT.isk])
  t.ok(ofA.isConfirmedBy(ofB.tag) && ofB.isConfirmedBy(ofA.tag))
  t.absent(ofA.isConfirmedBy(ofA.tag), 'a reflected tag confirms nothing')
})

test('CPace fails if any input differs, and rejects the identity and invalid points', (t) => {
  const a = new Cpace('initiator', DRAFT.inputs, Buffer.alloc(0))
  for (const name of ['password', 'channel', 'session']) {
    const b = new Cpace('responder', { ...DRAFT.inputs, [name]: Buffer.from('other') }, Buffer.alloc(0))
    t.absent(a.finish(b.share)!.isConfirmedBy(b.finish(a.share)!.tag), name)
  }
  const b = new Cpace('responder', DRAFT.inputs, Buffer.from('storage'))
  t.absent(a.finish({ ...b.share, data: Buffer.from('full') })!.isConfirmedBy(b.finish(a.share)!.tag), 'the role')
  for (const point of [Buffer.alloc(32), Buffer.alloc(32, 0xff), Buffer.alloc(5)])
    t.is(a.finish({ point, data: Buffer.alloc(0) }), undefined)
})

test('words are accepted as people type them, and told apart from keys', async (t) => {
  for (const text of [
    'Orbit-Velvet-Canyon-Maple',
    ' "orbit, velvet, canyon, maple."\r\n',
    'dfs join orbit velvet canyon maple',
  ]) {
    t.ok(looksLikeWords(text), text)
    t.alike(parseWords(text), WORDS)
  }
  await t.exception(() => parseWords('orbit velvet canyon'), /four words, not 3/)
  await t.exception(() => parseWords('orbit velvit canyon maple'), /'velvit'; did you mean 'velvet'/)
  const key = DriveKeys.create().capability()
  for (const text of [key, `drive key: ${key}`, 'key for desk dfs1-abc', 'nonsense', '']) t.absent(looksLikeWords(text))
})

test('the meeting place depends on the first two words only', (t) => {
  const placeOf = (words: Words): Buffer[] => {
    const { driveId, topic, proofKey } = meetingPlace(words, 'joiner')
    return [driveId, topic, proofKey]
  }
  t.alike(placeOf(['orbit', 'velvet', 'zoo', 'zoo']), placeOf(WORDS))
  t.unlike(placeOf(['velvet', 'orbit', 'canyon', 'maple']), placeOf(WORDS))
})

test('malformed messages are rejected', (t) => {
  const device = toHex(createDevice().publicKey)
  const requests = [
    { device: 'zz' },
    { device, name: 7 },
    { device, name: 'x'.repeat(65) },
    { device, name: '\0quorum' },
  ]
  const texts = [
    '',
    'null',
    '[]',
    '{"type":"toString"}',
    ...requests.map((one) => JSON.stringify({ type: 'request', ...one })),
  ]
  for (const text of texts) t.is(decodeMessage(Buffer.from(text)), undefined, text)
})

/** An invitation whose time and visitors the test controls. */
class Scene {
  nowMs = 0
  readonly enrolled: string[] = []
  enrollError: Error | undefined
  readonly #timers = new Set<{ atMs: number; run: () => void }>()
  readonly #manual: Timers = {
    ...systemTimers,
    after: (ms, run) => {
      const timer = { atMs: this.nowMs + ms, run }
      this.#timers.add(timer)
      return () => this.#timers.delete(timer)
    },
  }
  readonly inviter = new Inviter(
    {
      timers: this.#manual,
      clock: { nowMs: () => this.nowMs },
      whereabouts: () => Promise.resolve({ device: '00'.repeat(32), port: 1, hosts: [] }),
      enrollInvited: (_device, role, name) => {
        this.enrolled.push(`${name} ${role}`)
        return this.enrollError ? Promise.reject(this.enrollError) : Promise.resolve('the key')
      },
    },
    'read-only',
    FOR_MS,
  )

  pass(ms: number): void {
    this.nowMs += ms
    for (const timer of [...this.#timers]) if (timer.atMs <= this.nowMs && this.#timers.delete(timer)) timer.run()
  }

  /** Starts an exchange. `result` is the inviter's refusal, or whether its answer matches the words. */
  async visit({ isRight = true, isRelayed = false } = {}) {
    const { words, place } = this.inviter
    const [near, far] = linkPair()
    const handled = this.inviter.receive(far)
    const conversation = new Conversation(near, systemTimers)
    const typed: Words = isRight ? words : [words[0], words[1], words[2], `${words[3]}x`]
    const link = isRelayed ? { ...near, handshakeHash: randomBytes(64) } : near
    const inputs = cpaceInputs(typed, link, { joiner: far.peer, inviter: place.device.publicKey })
    const cpace = new Cpace('initiator', inputs, Buffer.alloc(0))
    conversation.send({ type: 'start', point: toHex(cpace.share.point) })
    const answer = (await conversation.receive('answer', 'refusal'))!
    const share = answer.type === 'answer' && { point: fromHex(answer.point), data: Buffer.from(answer.role) }
    const agreement = share ? cpace.finish(share) : undefined
    const prove = (): void => conversation.send({ type: 'proof', tag: toHex(agreement!.tag) })
    return {
      result: answer.type === 'refusal' ? answer.reason : agreement!.isConfirmedBy(fromHex(answer.tag)),
      prove,
      /** Returns the key, the reason for a refusal, or undefined if the inviter hangs up. */
      async request(name: string, device = createDevice().publicKey) {
        prove()
        conversation.send({ type: 'request', device: toHex(device), name })
        const reply = await conversation.receive('grant', 'refusal')
        return reply?.type === 'grant' ? reply.key : reply?.reason
      },
      confirm: () => conversation.send({ type: 'done' }),
      leave: () => (conversation.close(), handled),
    }
  }
}

/** Two ends of a link. Messages and the end of the link arrive in order, a turn later. */
function linkPair(): [Link, Link] {
  const handshakeHash = randomBytes(64)
  const ends = [0, 1].map((i) => {
    let isClosed = false
    const end: Partial<Link> = {
      peer: randomBytes(32),
      hello: encodeHello('joiner'),
      handshakeHash,
      send: (bytes) => void (isClosed || setImmediate(() => void ends[1 - i].onMessage(Buffer.from(bytes)))),
      close() {
        if (isClosed) return
        isClosed = true
        ends[i].onClose('closed')
        setImmediate(() => ends[1 - i].close())
      },
    }
    return end as Link
  }) as [Link, Link]
  return ends
}

test('the right words still work after two wrong guesses, and only once', async (t) => {
  const scene = new Scene()
  for (let i = 0; i < 2; i++) t.is(await (await scene.visit({ isRight: false })).request('thief'), undefined)
  const visitor = await scene.visit()
  t.is(await visitor.request('tv'), 'the key')
  visitor.confirm()
  t.is((await scene.inviter.outcome).state, 'joined')
  t.is((await scene.visit()).result, 'used')
  t.alike(scene.enrolled, ['tv read-only'])
})

test('parallel and abandoned exchanges count as guesses', async (t) => {
  const scene = new Scene()
  const visitors = await Promise.all([1, 2, 3, 4, 5].map(() => scene.visit({ isRight: false })))
  t.alike(
    visitors.map(({ result }) => result),
    [false, false, false, 'busy', 'busy'],
  )
  await visitors[0].leave()
  t.is((await scene.visit()).result, 'busy')
  scene.pass(STEP_MS)
  t.alike(await scene.inviter.outcome, { state: 'guessed' })
  t.is((await scene.visit()).result, 'guessed')
  t.alike(scene.enrolled, [])
})

test('a visitor that proves the words and leaves costs no guess', async (t) => {
  const scene = new Scene()
  for (let i = 0; i < 4; i++) {
    const visitor = await scene.visit()
    visitor.prove()
    await visitor.leave()
  }
  t.ok(scene.inviter.cancel(), 'the invitation was still open')
  t.is((await scene.visit()).result, 'canceled')
})

test('an exchange that is relayed between two Noise sessions fails', async (t) => {
  const scene = new Scene()
  const visitor = await scene.visit({ isRelayed: true })
  t.is(visitor.result, false)
  t.is(await visitor.request('thief'), undefined)
})

test('of two devices that have the words, one is enrolled', async (t) => {
  const scene = new Scene()
  const visitors = await Promise.all([scene.visit(), scene.visit()])
  t.alike(await Promise.all(visitors.map((visitor) => visitor.request('tv'))), ['the key', 'used'])
  t.is(scene.enrolled.length, 1)
  await visitors[0].leave()
  t.is((await scene.inviter.outcome).state, 'unconfirmed', 'it left without confirming')
})

test('an invitation expires during an exchange, and while the machine is suspended', async (t) => {
  const scene = new Scene()
  const visitor = await scene.visit()
  scene.nowMs += FOR_MS
  t.is(await visitor.request('late'), 'expired')
  t.is((await scene.visit()).result, 'expired')
  t.alike(await scene.inviter.outcome, { state: 'expired' })
  t.alike(scene.enrolled, [])
})

test('an invalid device key is not enrolled, and a failed enrollment ends the invitation', async (t) => {
  const scene = new Scene()
  t.is(await (await scene.visit()).request('zero', Buffer.alloc(32)), undefined)
  scene.enrollError = new Error('the disk is full')
  t.is(await (await scene.visit()).request('tv'), 'failed')
  t.alike(await scene.inviter.outcome, { state: 'failed', message: 'the disk is full' })
  t.is((await scene.visit()).result, 'failed')
  t.alike(scene.enrolled, ['tv read-only'])
})
