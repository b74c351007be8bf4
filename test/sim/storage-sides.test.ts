/** Devices that were set aside are reunited with the others, even through a storage device that has followed them. */
import test from 'brittle'
import { S_IFREG } from '../../lib/log/fields.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { SimKeeper } from './devices/keeper.js'
import { Programs } from './devices/programs.js'
import { World } from './devices/world.js'

function create(world: World, d: SimDevice, name: string) {
  const attributes = { mode: S_IFREG | 0o640, uid: 1, gid: 1, rdev: 0, time: d.clock.now() }
  void d.submit({ type: 'create', parent: ROOT_INO, name: Buffer.from(name), ino: d.newIno(), ...attributes })
  return world.run(world.net.nowMs + 1500)
}

async function beginLog(world: World, d: SimDevice) {
  const { journal } = d.s.replica
  const { incarnation, rolloverAt } = journal
  journal.rolloverAt = 1
  for (let n = 0; n < 100 && journal.incarnation === incarnation; n++) await create(world, d, `old ${n}`)
  journal.rolloverAt = rolloverAt
  if (journal.incarnation === incarnation) throw new Error('the device has not begun a new log')
}

for (const beginsLog of [false, true]) {
  test(`the storage device passes on the changes of the device that resynced${beginsLog ? ' and had begun a log' : ''}`, async (t) => {
    const world = new World(5)
    t.teardown(() => world.close())
    const { net } = world
    const wait = (ms: number) => world.run(net.nowMs + ms)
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
    if (beginsLog) await beginLog(world, loser)
    loser.s.replica.roster.setAside(winner.publicKey)
    await create(world, winner, 'winner')
    for (let n = 0; n < 30; n++) await create(world, loser, `loser ${n}`)
    net.partition([[loser.name, 'sue'], [winner.name]])
    await wait(30_000)
    net.partition([[winner.name, 'sue'], [loser.name]])
    await wait(30_000)
    const { sealed } = sue.live!
    const { id } = sealed.head!
    Object.defineProperty(sealed, 'isDue', { get: () => sealed.head!.id.equals(id) })
    await create(world, winner, 'later')
    await wait(10_000)
    t.absent(sealed.isDue, 'the abandoned logs do not keep it from taking a newer snapshot')
    net.heal()
    await wait(60_000)
    t.ok(winner.lookup(ROOT_INO, 'loser 29') && loser.lookup(ROOT_INO, 'winner'))
    t.alike(dump(ada), dump(bob))
    t.is(world.counts['begun anew'], 1)
    t.is(winner.s.peers.resync, undefined)
  })
}

test('a log that a device began while it was away does not extend its ended one', async (t) => {
  const world = new World(5)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [[ada, bob, cyd], sue] = [['ada', 'bob', 'cyd'].map((name) => world.add(name)), new SimKeeper(world, 'sue')]
  ada.create()
  world.keepers.push(sue)
  for (const d of [sue, bob, cyd]) d.boot()
  ada.enroll(sue, 'storage')
  net.every(700, () => net.connectAll())
  await wait(30_000)

  net.isDialed = (a, b) => [a, b].includes('sue')
  net.partition([['ada'], ['bob'], ['cyd', 'sue']])
  await beginLog(world, cyd)
  await create(world, cyd, 'new')
  await wait(30_000)
  // The end stays undecided while bob is out of reach.
  ada.s.replica.roster.setAside(cyd.publicKey)
  net.partition([['ada', 'sue'], ['bob'], ['cyd']])
  await wait(30_000)
  t.is(ada.lookup(ROOT_INO, 'old 0'), 0)

  net.heal()
  await wait(120_000)
  t.ok(ada.lookup(ROOT_INO, 'old 0') && ada.lookup(ROOT_INO, 'new'))
  for (const d of [bob, cyd]) t.alike(dump(d), dump(ada))
})

test('a device does not recover a log that it began after the end, and has reapplied', async (t) => {
  const world = new World(5)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [[ada, bob, cyd], sue] = [['ada', 'bob', 'cyd'].map((name) => world.add(name)), new SimKeeper(world, 'sue')]
  ada.create()
  world.keepers.push(sue)
  for (const d of [sue, bob]) d.boot()
  ada.enroll(sue, 'storage')
  net.every(700, () => net.connectAll())
  await wait(30_000)

  await wait(100_000)
  net.partition([['ada'], ['bob'], ['cyd', 'sue']])
  await create(world, ada, 'unseen by cyd')
  cyd.boot()
  await wait(30_000)
  net.partition([['ada', 'sue'], ['bob'], ['cyd']])
  const first = cyd.s.replica.log.incarnationId(cyd.s.replica.journal.incarnation)
  await beginLog(world, cyd)
  await create(world, cyd, 'new')
  await wait(30_000)
  // The storage device has both logs of the newcomer, and a snapshot in which ada has ended the first.
  net.partition([
    ['ada', 'bob'],
    ['cyd', 'sue'],
  ])
  await wait(60_000)
  t.is(world.counts['begun anew'], 1)
  t.is(cyd.s.replica.fencing.cap(cyd.s.replica.log.find(first)), 0, 'its first log still ends where ada said')

  net.isDialed = (a, b) => [a, b].includes('sue')
  net.heal()
  await wait(180_000)
  t.ok(ada.lookup(ROOT_INO, 'old 0') && ada.lookup(ROOT_INO, 'new'))
  for (const d of [bob, cyd]) t.alike(dump(d), dump(ada))
  t.is(world.counts['begun anew'], 1)
})

test('a resync ends although the device that called for it has been restored', async (t) => {
  const world = new World(5)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob] = [world.add('ada'), world.add('bob')]
  ada.create()
  bob.boot()
  net.every(700, () => net.connectAll())
  await wait(30_000)
  net.partition([['ada'], ['bob']])
  await create(world, bob, 'apart')
  await wait(30_000)
  const backup = ada.disk.copy()
  ada.s.replica.roster.setAside(bob.publicKey)
  net.heal()
  t.ok(await world.run(net.nowMs + 30_000, () => bob.s.peers.resync !== undefined))
  ada.crash(0)
  ada.putBack(backup)
  ada.boot()
  await wait(120_000)
  t.is(bob.s.peers.resync, undefined)
  t.ok(ada.lookup(ROOT_INO, 'apart'))
  t.alike(dump(ada), dump(bob))
})

// The order of the keys decides which of two devices gives its metadata first, so each takes both parts.
for (const restoredName of ['ada', 'bob']) {
  test(`a restored ${restoredName} that has set the other device aside does not wait for it forever`, async (t) => {
    const world = new World(5)
    t.teardown(() => world.close())
    const { net } = world
    const wait = (ms: number) => world.run(net.nowMs + ms)
    const [ada, bob, sue] = [world.add('ada'), world.add('bob'), new SimKeeper(world, 'sue')]
    const [restored, other] = restoredName === 'ada' ? [ada, bob] : [bob, ada]
    ada.create()
    world.keepers.push(sue)
    for (const d of [sue, bob]) d.boot()
    ada.enroll(sue, 'storage')
    net.every(700, () => net.connectAll())
    await wait(30_000)
    const backup = restored.disk.copy()
    await create(world, restored, 'before')
    new Programs(world).write(restored, restored.lookup(ROOT_INO, 'before'), true)
    await wait(10_000)

    net.partition([['ada'], ['bob'], ['sue']])
    restored.crash(1)
    restored.putBack(backup)
    restored.boot()
    await wait(30_000)
    await create(world, restored, 'after')
    await create(world, other, 'other')
    restored.s.replica.roster.setAside(other.publicKey)
    // The storage device shows it that it is a copy, and is gone before it can resync from there.
    net.partition([[restored.name, 'sue'], [other.name]])
    await world.run(net.nowMs + 30_000, () => world.counts['became another'] === 1)
    sue.crash(1)
    net.heal()
    await wait(300_000)
    t.is(world.counts['became another'], 1)
    t.ok(['before', 'after', 'other'].every((name) => ada.lookup(ROOT_INO, name)))
    t.alike(dump(ada), dump(bob))
    t.alike([ada.s.peers.resync, bob.s.peers.resync], [undefined, undefined])
  })
}

test('a clone does not replace the snapshot that it needs from the storage device', async (t) => {
  const world = new World(5)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, sue] = [world.add('ada'), new SimKeeper(world, 'sue')]
  ada.create()
  world.keepers.push(sue)
  sue.boot()
  ada.enroll(sue, 'storage')
  net.every(700, () => net.connectAll())
  await wait(30_000)
  const backup = ada.disk.copy()
  await create(world, ada, 'before')

  net.partition([['ada'], ['sue']])
  ada.crash(1)
  ada.putBack(backup)
  ada.boot()
  await wait(30_000)
  await create(world, ada, 'after')
  net.heal()
  await world.run(net.nowMs + 30_000, () => world.counts['became another'] === 1)
  net.partition([['ada'], ['sue']])
  await wait(5000)
  await create(world, ada, 'as a clone')
  // The storage device wants a new snapshot.
  Object.defineProperty(sue.live!.sealed, 'isDue', { value: true })
  const sent = world.counts.snapshotBegin
  net.heal()
  await world.run(net.nowMs + 60_000, () => world.counts['begun anew'] === 1)
  t.is(world.counts.snapshotBegin, sent + 1, 'only the storage device has sent its snapshot')
  await wait(30_000)
  t.ok(ada.lookup(ROOT_INO, 'before') && ada.lookup(ROOT_INO, 'after'))
  t.is(ada.s.peers.resync, undefined)
})
