/** Sequencers that reach a real etcd member over slow or silent links, and which calls the cluster retains. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { join } from 'node:path'
import { Transform } from 'node:stream'
import { systemTimers } from '../../lib/clock.js'
import { parseEtcdAddress } from '../../lib/order/quorum/address.js'
import { Cluster } from '../../lib/order/quorum/cluster.js'
import type { Era } from '../../lib/order/quorum/era.js'
import { EtcdSequencer } from '../../lib/order/quorum/etcd.js'
import { Sealed, type Follower } from '../../lib/order/quorum/sequencer.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'
import { scratchDir } from '../helpers/scratch.js'
import { until } from '../helpers/until.js'

const WITH_ETCD = { skip: !HAS_ETCD }
const driveId = randomBytes(32)

/** A TCP proxy to port `to`. `connections` lists the socket pairs in the order in which they were accepted. */
async function link(t: Assert, to: number, bytesPerMs = Infinity): Promise<{ port: number; connections: Socket[][] }> {
  const connections: Socket[][] = []
  const slowly = () =>
    new Transform({
      transform: (part: Buffer, _, done) => {
        setTimeout(done, part.length / bytesPerMs, null, part)
      },
    })
  const server = createServer((near) => {
    const far = connect(to, '127.0.0.1')
    for (const [one, other] of [
      [near, far],
      [far, near],
    ])
      one
        .on('error', () => {})
        .on('close', () => other.destroy())
        .pipe(slowly())
        .pipe(other)
    connections.push([near, far])
  })
  await new Promise<void>((go) => {
    server.listen(0, '127.0.0.1', go)
  })
  t.teardown(
    () => {
      server.close()
      for (const socket of connections.flat()) socket.destroy()
    },
    { force: true },
  )
  return { port: (server.address() as AddressInfo).port, connections }
}

/**
 * A device that follows the calls from `place` on. Without `place` it is the drive's first device. `names` collects the
 * names of the calls that it receives.
 */
async function deviceAt(t: Assert, port: number, place?: number, options = '') {
  const address = parseEtcdAddress(`etcd://127.0.0.1:${port}/family${options}`)
  const sequencer = new EtcdSequencer({
    address,
    driveId,
    timers: systemTimers,
    cluster: undefined,
    onCluster: () => {},
  })
  t.teardown(() => sequencer.close(), { force: true })
  const names = new Set<string>()
  const first = place ?? (await sequencer.claim())
  const follower: Follower & { place: number } = {
    place: first,
    isConfirmed: true,
    confirm: () => {},
    expect: () => {},
    changed: () => {},
    take: async (calls) => {
      if (calls.some(({ name }) => name === 'seal')) throw new Sealed()
      for (const call of calls) names.add(call.name)
      follower.place = calls.at(-1)?.place ?? follower.place
    },
  }
  sequencer.follow(follower)
  const put = (name: string, bytes = 10) =>
    until(`${name} is put`, () => sequencer.put(name, Buffer.alloc(bytes)).then(() => true))
  return { sequencer, follower, first, names, put }
}

test('a device notices that its connection is silent', WITH_ETCD, async (t) => {
  const { client } = (await EtcdCluster.start(t)).members[0]
  const other = await deviceAt(t, client)
  const { port, connections } = await link(t, client)
  const device = await deviceAt(t, port, other.first)
  await until('it watches', () => device.sequencer.state.isUp)
  for (const socket of connections.flat()) socket.unpipe().pause()
  await other.put('other')
  await device.put('own')
  t.ok(await until('it has both', () => device.names.has('other') && device.names.has('own')))
})

test('a device notices that its watch is silent although the member answers', WITH_ETCD, async (t) => {
  const { client } = (await EtcdCluster.start(t)).members[0]
  const other = await deviceAt(t, client)
  await other.put('first')
  await until('it watches', () => other.names.has('first'))
  const { watch } = Cluster.prototype
  t.teardown(() => {
    Cluster.prototype.watch = watch
  })
  Cluster.prototype.watch = () => new Promise(() => {})
  const device = await deviceAt(t, client, other.first)
  await until('it has caught up', () => device.sequencer.state.isUp)
  await other.put('second')
  t.ok(await until('it has the call', () => device.names.has('second')))
})

test('a call that waits for a connection does not get into the next era', WITH_ETCD, async (t) => {
  const { client } = (await EtcdCluster.start(t)).members[0]
  const { sequencer, follower, put } = await deviceAt(t, client)
  await put('first')
  const address = `etcd://127.0.0.1:${client}/moved`
  let era: Era | undefined
  const next = () => ({ number: 1, id: '0123456789abcdef', base: follower.place, order: address })
  await sequencer.move({
    order: address,
    isForced: false,
    isRestored: false,
    seal: () => ({ name: 'seal', value: Buffer.alloc(1) }),
    next,
    begin: async (begun) => {
      era = begun
    },
  })

  let known: Era | undefined = undefined
  const late = new EtcdSequencer({
    address: parseEtcdAddress(address),
    era: () => known,
    driveId,
    timers: systemTimers,
    cluster: undefined,
    onCluster: () => {},
  })
  t.teardown(() => late.close(), { force: true })
  late.follow(follower)
  const waiting = late.put('of the first era', Buffer.alloc(1))
  known = era
  await t.exception(waiting, /moved while the change was in progress/)
})

test('a slow link carries a backlog, and calls that take longer than a member may be silent', WITH_ETCD, async (t) => {
  const { client } = (await EtcdCluster.start(t)).members[0]
  const other = await deviceAt(t, client)
  for (let i = 0; i < 60; i++) await other.put(`small ${i}`, 8000)
  await other.put('large', 500_000)
  const [reader, writer] = [await link(t, client, 200), await link(t, client, 200)]
  const behind = await deviceAt(t, reader.port, other.first)
  await until('the last call is there', () => other.names.has('large'))
  const sending = await deviceAt(t, writer.port, other.follower.place)
  await until('it has caught up', () => behind.names.has('large') && behind.sequencer.state.isUp)
  t.is(behind.names.size, 61)
  await sending.put('larger', 700_000)
  t.ok(await until('the large call has its place', () => other.names.has('larger')))
})

test(
  'calls go that two devices have, although no two tell the same place; a retired device does not count',
  WITH_ETCD,
  async (t) => {
    const cluster = await EtcdCluster.start(t)
    const { sequencer, follower, names, put } = await deviceAt(t, cluster.members[0].client)
    const range = { key: btoa('family/op/'), range_end: btoa('family/op0'), count_only: true }
    const kept = async () => Number((await cluster.api<{ count?: string }>('/v3/kv/range', range)).count ?? 0)
    let calls = 0
    const tellsAfter = async (count: number, device: string, retired = '') => {
      for (let i = 0; i < count; i++) await put(String(++calls))
      await until('they came back', () => names.size === calls)
      await sequencer.have(device, follower.place, (other) => other === retired)
      return kept()
    }
    t.is(await tellsAfter(1, 'aa'), 0)
    t.is(await tellsAfter(3, 'bb'), 3)
    t.is(await tellsAfter(2, 'aa'), 2)
    t.is(await tellsAfter(4, 'aa'), 6, 'they stay for a device that is away')
    t.is(await tellsAfter(1, 'aa', 'bb'), 0)
  },
)

test('a device goes on while the cluster begins and stops asking for users', WITH_ETCD, async (t) => {
  const cluster = await EtcdCluster.start(t, 1, ['--bcrypt-cost', '4'])
  const password = join(scratchDir(t), 'password')
  writeFileSync(password, 'secret\n')
  const { put, names } = await deviceAt(t, cluster.members[0].client, undefined, `?user=root&password=${password}`)
  await put('before')
  await cluster.api('/v3/auth/user/add', { name: 'root', password: 'secret' })
  await cluster.api('/v3/auth/user/grant', { user: 'root', role: 'root' })
  await cluster.api('/v3/auth/enable')
  await put('with users')
  await cluster.api(
    '/v3/auth/disable',
    {},
    await cluster.api<{ token: string }>('/v3/auth/authenticate', { name: 'root', password: 'secret' }),
  )
  await put('after')
  t.ok(await until('all came back', () => names.size === 3))
})

test('a voter that is removed while it returns to its own member pauses between rounds', WITH_ETCD, async (t) => {
  const { client } = (await EtcdCluster.start(t)).members[0]
  const { follower } = await deviceAt(t, client)
  const target = `127.0.0.1:${client}`
  let [rounds, inTurn, mostInTurn] = [0, 0, 0]
  const voter = new EtcdSequencer({
    address: parseEtcdAddress(`etcd://${target}/family`),
    reachable: () => [
      { target, name: 'other' },
      { target, name: 'own', isOwn: true },
    ],
    checkAllowed: () => {
      if (rounds++ === 0) return
      setImmediate(() => (inTurn = 0))
      mostInTurn = Math.max(mostInTurn, ++inTurn)
      if (inTurn < 100) throw new Error('removed')
    },
    driveId,
    timers: systemTimers,
    cluster: undefined,
    onCluster: () => {},
  })
  t.teardown(() => voter.close(), { force: true })
  voter.follow(follower)
  await until('it has tried again', () => rounds > 2)
  t.is(mostInTurn, 1)
})
