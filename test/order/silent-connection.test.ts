/** A firewall forgets one of a device's connections to a real etcd member, and tells neither end. */
import test, { type Assert } from 'brittle'
import { randomBytes } from 'node:crypto'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { systemTimers } from '../../lib/clock.js'
import { parseEtcdAddress } from '../../lib/order/quorum/address.js'
import { EtcdSequencer } from '../../lib/order/quorum/etcd.js'
import { until } from '../helpers/devices.js'
import { EtcdCluster, HAS_ETCD } from '../helpers/etcd.js'

/** Forwards to a port. `connections`: in the order in which they came. */
async function firewall(t: Assert, to: number): Promise<{ port: number; connections: Socket[][] }> {
  const connections: Socket[][] = []
  const server = createServer((near) => {
    const far = connect(to, '127.0.0.1')
    for (const socket of [near, far]) socket.on('error', () => {})
    near.pipe(far).pipe(near)
    connections.push([near, far])
  })
  await new Promise<void>((go) => { server.listen(0, '127.0.0.1', go) })
  t.teardown(() => {
    server.close()
    for (const socket of connections.flat()) socket.destroy()
  }, { force: true })
  return { port: (server.address() as AddressInfo).port, connections }
}

test('a device notices that either connection is silent', { skip: !HAS_ETCD, timeout: 120_000 }, async (t) => {
  const cluster = await EtcdCluster.start(t)
  const to = cluster.members[0].client
  const driveId = randomBytes(32)
  const sequencerAt = (port: number): EtcdSequencer => {
    const address = parseEtcdAddress(`etcd://127.0.0.1:${port}/family`)
    const made = new EtcdSequencer({ address, driveId, timers: systemTimers, cluster: undefined, onCluster: () => {} })
    t.teardown(() => made.close(), { force: true })
    return made
  }
  const other = sequencerAt(to)
  const first = await other.claim()

  await Promise.all(['requests', 'watch'].map(async (which, index) => {
    const { port, connections } = await firewall(t, to)
    const device = sequencerAt(port)
    const names: string[] = []
    const follower = {
      place: first, awaitsOthers: false, expect: () => {}, changed: () => {},
      take: async (calls: { name: string }[], upTo: number) => {
        names.push(...calls.map(({ name }) => name))
        follower.place = upTo
      },
    }
    device.follow(follower)
    await until('it watches', () => device.state.isUp && connections.length === 2)
    for (const socket of connections[index]) socket.unpipe().pause()

    await other.put(`other-${which}`, Buffer.from('call'))
    await until('it connects anew', () => connections.length > 2 && device.state.isUp)
    await device.put(`own-${which}`, Buffer.from('call'))
    t.ok(await until(which, () => names.includes(`other-${which}`) && names.includes(`own-${which}`)), which)
  }))
})
