/** Which answers about what nobody needs count on a device that cannot read the drive, and what takes a mark back. */
import test from 'brittle'
import type { Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { systemTimers, type Timers } from '../../lib/clock.js'
import type { DeadChunks } from '../../lib/maintenance/unreferenced-chunks.js'
import { isDfsError } from '../../lib/errors.js'
import { prepareJoin } from '../../lib/join/join.js'
import { certify, type Certificate } from '../../lib/keys/certificate.js'
import { DriveKeys } from '../../lib/keys/derive.js'
import { createDevice } from '../../lib/keys/device.js'
import { encodeHeader, entryHash, hashOf } from '../../lib/log/entry.js'
import type { VerifiedHead } from '../../lib/replica/snapshot/manifest.js'
import { GarbageCollector } from '../../lib/storage-peer/garbage-collector.js'
import { signEntry } from '../../lib/seal/entry.js'
import { StoragePeer } from '../../lib/storage-peer/storage-peer.js'
import type { SwarmHost } from '../../lib/swarm/host.js'
import { SENT_IDS, type Peer, type ReleaseMessage } from '../../lib/swarm/messages.js'
import { ReleaseLink } from '../../lib/swarm/unreferenced-query.js'
import { setKnobs } from '../helpers/knobs.js'
import { scratchDir } from '../helpers/scratch.js'
import { first, keepsAll, storing, write } from '../helpers/storing.js'
import { until } from '../helpers/until.js'
import { Tasks } from '../../lib/faults/tasks.js'

const report = () => ({ chunksDropped: 0, bytesFreed: 0, segmentsDropped: 0, segmentsRewritten: 0 })

/** A storage peer with a log of one device, whose entries name chunks. */
async function sealed(t: Assert, timers?: Timers) {
  const keys = DriveKeys.create()
  const dir = scratchDir(t)
  await prepareJoin(dir, keys.capability('storage'))
  const s = await StoragePeer.open(dir)
  const device = createDevice()
  s.members.add(certify(keys, { device: device.publicKey, role: 'full', name: 'x' }))
  let previous: Buffer = Buffer.alloc(32)
  let seq = 0
  const name = { incarnation: device.incarnation, device: device.publicKey }
  const head: { value: VerifiedHead | undefined } = { value: undefined }
  const told = { marks: 0 }
  const garbageCollector = new GarbageCollector({ tasks: new Tasks(), chunks: s.chunks, log: s.log, journal: s.journal, timers: timers ?? s.timers, head: () => head.value, knowsAllChunks: () => true, compact: async () => {}, afterMs: 1,
    keepers: s.garbageCollector.keepers, isShortOfRoom: () => false,
    lacked: (limit) => s.chunks.lacking(limit).map(({ id }) => ({ num: s.chunks.findById(id), id })), marked: () => { told.marks++ } })
  t.teardown(async () => {
    await garbageCollector.close()
    await s.close()
  }, { force: true })
  return {
    s, garbageCollector, name, head, told,
    /** An entry that names these. */
    async entry(chunks: Buffer[]): Promise<void> {
      const ops = randomBytes(100)
      const header = encodeHeader({ drive: keys.driveId, incarnation: name.incarnation, seq: ++seq, previous, clockMs: 1, firstOp: seq, opCount: 1, chunks, opsHash: hashOf(ops), incarnations: [name.incarnation], context: [] })
      const signed = Buffer.concat([header, signEntry(header, device.secretKey)])
      previous = entryHash(signed)
      t.alike(await s.inbox.deliver(name, seq, [{ signed, sealed: ops }]), { accepted: seq })
    },
    knows: (id: Buffer) => s.chunks.findById(id) > 0,
    /** Everything is dead, to one who has applied so much. */
    dead: (at: number) => { garbageCollector.ask = async (ids) => ({ logs: [{ ...name, seq: at }], ids }) },
  }
}

async function refused(t: Assert, garbageCollector: GarbageCollector, why: string): Promise<void> {
  try {
    await garbageCollector.run(report())
    t.fail(why)
  } catch (e) {
    t.ok(isDfsError(e, 'EBUSY'), why)
  }
}

test('an answer counts only if all that it rests on is here', async (t) => {
  const { s, garbageCollector, name, head, entry, knows, dead } = await sealed(t)
  const ids = [randomBytes(32), randomBytes(32)]
  await entry(ids)
  await refused(t, garbageCollector, 'nobody is there')
  const empty: Record<string, DeadChunks> = {
    'more of a log than is here': { logs: [{ ...name, seq: 2 }], ids },
    'a log that is not here': { logs: [{ ...name, seq: 1 }, { incarnation: randomBytes(16), device: name.device, seq: 1 }], ids },
    'the log of another device': { logs: [{ ...name, device: randomBytes(32), seq: 1 }], ids },
  }
  for (const [why, answer] of Object.entries(empty)) {
    garbageCollector.ask = async () => answer
    await refused(t, garbageCollector, why)
  }
  dead(1)
  head.value = { logs: [{ ...name, seq: 2, isEnded: false }] } as unknown as VerifiedHead
  await refused(t, garbageCollector, 'the snapshot that is here has seen more')
  t.ok(ids.every(knows))
  head.value = undefined
  const done = report()
  await garbageCollector.run(done)
  t.is(done.chunksDropped, 2)
  t.absent(ids.some(knows))
  t.is(s.chunks.deadCount, 0)
})

test('what an entry names on which the answer does not rest stays, also if it comes while the answer is on its way', async (t) => {
  const { garbageCollector, name, entry, knows, dead } = await sealed(t)
  const [one, two, three] = [randomBytes(32), randomBytes(32), randomBytes(32)] as [Buffer, Buffer, Buffer]
  await entry([one, two, three])
  await entry([two])
  dead(1)
  await garbageCollector.run(report())
  t.absent(knows(one))
  t.ok(knows(two))
  t.absent(knows(three))
  await entry([one, three])
  t.ok(knows(one), 'named again it is known again')
  let questions = 0
  garbageCollector.ask = async (ids) => {
    // Marked by now, and named before the second answer.
    if (++questions === 2) await entry([three])
    return { logs: [{ ...name, seq: 3 }], ids }
  }
  await garbageCollector.run(report())
  t.is(questions, 2)
  t.ok(knows(three))
  t.absent(knows(one))
})

test('who was told that a chunk is here may rely on it: the mark is taken back', async (t) => {
  const { s, garbageCollector, name, entry, knows } = await sealed(t)
  const ids = [randomBytes(32), randomBytes(32)] as [Buffer, Buffer]
  await entry(ids)
  let questions = 0
  garbageCollector.ask = async (asked) => {
    if (++questions === 2) garbageCollector.counted(s.chunks.findById(ids[0]))
    return { logs: [{ ...name, seq: 1 }], ids: asked }
  }
  const done = report()
  await garbageCollector.run(done)
  t.is(done.chunksDropped, 1)
  t.ok(knows(ids[0]) && !knows(ids[1]))
  t.is(s.chunks.identity(s.chunks.findById(ids[0]))?.refs, 1)
  // Asked a second time, it is not dead any more.
  let isFirst = true
  garbageCollector.ask = async (asked) => {
    const answer = { logs: [{ ...name, seq: 1 }], ids: isFirst ? asked : [] }
    isFirst = false
    return answer
  }
  await garbageCollector.run(report())
  t.ok(knows(ids[0]))
  t.is(s.chunks.deadCount, 0)
})

test('what is lacked for a while is asked about before its turn: nobody waits for what nobody needs', async (t) => {
  let nowMs = 0
  let tick = () => {}
  const timers: Timers = { ...systemTimers, nowMs: () => nowMs, every: (_ms, f) => {
    tick = f
    return () => {}
  } }
  const { s, garbageCollector, name, entry, told } = await sealed(t, timers)
  const [dead, needed] = [randomBytes(32), randomBytes(32)]
  await entry([dead, needed])
  let questions = 0
  garbageCollector.ask = async () => {
    questions++
    return { logs: [{ ...name, seq: 1 }], ids: [dead] }
  }
  const after = async (seconds: number) => {
    nowMs += seconds * 1000
    tick()
    await new Promise((go) => setTimeout(go, 20))
  }
  for (const seconds of [0, 5, 4]) await after(seconds)
  t.is(questions, 0)
  await after(3)
  t.is(questions, 1)
  t.alike(s.chunks.lacking(10).map((c) => c.id), [needed])
  t.is(told.marks, 1)
  // What is needed is asked about less and less often.
  for (let i = 0; i < 60; i++) await after(3)
  t.ok(questions > 2 && questions < 8, `${questions} questions in three minutes`)
  t.is(told.marks, 1)
  await entry([dead])
  t.is(s.chunks.lacking(10).length, 2, 'and what is named again is lacked again')

  await entry(Array.from({ length: 2.5 * SENT_IDS.value }, () => randomBytes(32)))
  garbageCollector.ask = async (ids) => ({ logs: [{ ...name, seq: 3 }], ids })
  for (const seconds of [3, 12]) await after(seconds)
  await until('more than fit into one question are given up together', () => s.chunks.lacking(1).length === 0)
})

test('a round asks only about the chunks that were freed, unless the hints have a gap or a day has passed', async (t) => {
  let nowMs = 0
  let tick = () => {}
  const every = (_ms: number, run: () => void) => ((tick = run), () => {})
  const { s, garbageCollector, name, entry } = await sealed(t, { ...systemTimers, nowMs: () => nowMs, every })
  const ids = Array.from({ length: 20 }, () => randomBytes(32))
  await entry(ids)
  const round = async (hours: number, hinted: Buffer[] | undefined, isAnswered = true) => {
    const seen = { asked: 0, isConfirmed: false }
    garbageCollector.askFreed = async () => ({ ids: hinted, confirm: () => { seen.isConfirmed = true } })
    garbageCollector.ask = async (asked) => {
      seen.asked += asked.length
      return isAnswered ? { logs: [{ ...name, seq: s.log.head(s.log.find(name.incarnation)).seq }], ids: [] } : undefined
    }
    nowMs += hours * 3_600_000
    tick()
    await until('the round has asked', () => seen.asked > 0 && (seen.isConfirmed || !isAnswered))
    await new Promise((go) => setImmediate(go))
    return seen
  }
  const hinted = [ids[3]!, ids[3]!, ids[7]!, randomBytes(32)]
  t.is((await round(7, hinted)).asked, 20, 'after a start')
  t.is((await round(7, hinted)).asked, 2)
  t.alike(await round(7, hinted, false), { asked: 2, isConfirmed: false })
  t.is((await round(1, undefined)).asked, 20)
  t.is((await round(25, hinted)).asked, 20)
})

test('a storage device hears which chunks a full device has freed, and notices when it has missed some', async (t) => {
  setKnobs(t, { 'freed-chunks.KEPT_IDS': 16, 'messages.SENT_IDS': 3 })
  const a = await first(t)
  const box = await storing(t, await a.drive.key('storage'), [a.address])
  await a.drive.addDevice((await box.drive.status()).device, 'storage', 'box')
  const free = async (count: number): Promise<string[]> => {
    for (let i = 0; i < count; i++) await write(a.drive, `/${i}`, randomBytes(100))
    await keepsAll(box, a)
    const ids = a.drive.chunks.scan(0, 100).map(({ id }) => id.toString('hex'))
    for (let i = 0; i < count; i++) await a.drive.rm(`/${i}`)
    await until('they are freed', async () => (await a.drive.gc(undefined, { keepHistory: false }), a.drive.chunks.scan(0, 1).length === 0))
    return ids.sort()
  }
  const hints = async (confirms = true) => {
    const { ids, confirm } = await box.drive.garbageCollector.askFreed!()
    if (confirms) confirm()
    return ids && [...new Set(ids.map((id) => id.toString('hex')))].sort()
  }
  await free(1)
  t.is(await hints(), undefined, 'the first time')
  const freed = await free(8)
  t.alike([await hints(false), await hints(), await hints()], [freed, freed, []])
  await free(17)
  t.alike([await hints(), await hints()], [undefined, []])
})

test('only devices with the full key are asked, each in turn; what others say, and what was not asked about, counts for nothing', async (t) => {
  const { s } = await sealed(t)
  const sent: { peer: Peer; m: ReleaseMessage }[] = []
  const of = (role: 'full' | 'storage') => ({ certificate: { role } as Certificate })
  const peers = new Map<Peer, { certificate: Certificate | undefined }>([['shed', of('storage')], ['one', of('full')], ['two', of('full')], ['guest', { certificate: undefined }]])
  const garbageCollector: Pick<GarbageCollector, 'ask' | 'counted' | 'keepers'> = { ask: null, keepers: s.garbageCollector.keepers, counted: () => {} }
  const link = new ReleaseLink({ drive: { timers: s.timers, journal: s.journal, garbageCollector } as unknown as SwarmHost, peers, isReplaced: () => false, holds: () => false, send: (peer, m) => sent.push({ peer, m }) })
  const [id, other] = [randomBytes(32), randomBytes(32)] as [Buffer, Buffer]
  const logs = [{ incarnation: randomBytes(16), device: randomBytes(32), seq: 1 }]
  const answer = garbageCollector.ask!([id], false)
  t.alike(sent.map(({ peer, m }) => [peer, m.type]), [['one', 'askReleases']])
  for (const liar of ['shed', 'guest', 'two']) link.answered(liar, { type: 'releases', logs, ids: [id] })
  // It cannot say: the next one is asked.
  link.answered('one', { type: 'releases', logs: [], ids: [] })
  await new Promise((go) => setImmediate(go))
  t.alike(sent.map(({ peer }) => peer), ['one', 'two'])
  link.answered('two', { type: 'releases', logs, ids: [other, id] })
  t.alike((await answer)?.ids, [id])
  const again = garbageCollector.ask!([id], false)
  t.is(sent[2]!.peer, 'two', 'who has answered is asked first')
  peers.delete('two')
  link.down('two')
  await new Promise((go) => setImmediate(go))
  t.is(sent[3]!.peer, 'one')
  link.close()
  t.absent(await again)
  t.is(garbageCollector.ask, null)
})
