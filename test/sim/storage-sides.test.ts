/** Two devices set each other aside, and a storage device that has followed the losing side reunites them. */
import test from 'brittle'
import { S_IFREG } from '../../lib/log/fields.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { SimKeeper } from './devices/keeper.js'
import { World } from './devices/world.js'

test('the storage device passes on the changes of the device that resynced', async (t) => {
  const world = new World(5)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const create = (d: SimDevice, name: string) => {
    const attributes = { mode: S_IFREG | 0o640, uid: 1, gid: 1, rdev: 0, time: d.clock.now() }
    void d.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from(name), ino: d.newIno(), ...attributes })
    return wait(1500)
  }
  const [ada, bob, sue] = [world.add('ada'), world.add('bob'), new SimKeeper(world, 'sue')]
  ada.create()
  world.keepers.push(sue)
  sue.boot()
  ada.enroll(sue, 'storage')
  bob.boot()
  net.every(700, () => net.connectAll())
  await wait(30_000)

  const [winner, loser] = [ada, bob].sort((a, b) => Buffer.compare(a.publicKey, b.publicKey))
  net.isDialed = (a, b) => [a, b].includes('sue')
  net.partition([['ada'], ['bob'], ['sue']])
  await wait(30_000)
  winner.s.replica.roster.setAside(loser.publicKey)
  loser.s.replica.roster.setAside(winner.publicKey)
  await create(winner, 'winner')
  for (let n = 0; n < 30; n++) await create(loser, `loser ${n}`)
  net.partition([[loser.name, 'sue'], [winner.name]])
  await wait(30_000)
  net.partition([[winner.name, 'sue'], [loser.name]])
  await wait(30_000)
  net.heal()
  await wait(60_000)
  t.ok(winner.lookup(ROOT_INO, 'loser 29') && loser.lookup(ROOT_INO, 'winner'))
  t.alike(dump(ada), dump(bob))
  t.is(world.counts['begun anew'], 1)
  t.is(winner.s.peers.resync, undefined)
})
