/**
 * The owner and a thief remove each other, and a third device first takes the thief's side. Nothing that it brings back
 * may make the owner resync (docs/internals/removal.md).
 */
import test, { type Assert } from 'brittle'
import { encodeZ32 } from '../../lib/keys/zbase32.js'
import type { Message } from '../../lib/swarm/messages.js'
import { ROOT_INO } from '../../lib/tree/inode.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { SimKeeper } from './devices/keeper.js'
import type { Liar } from './devices/liar.js'
import { FINAL_MS, put } from './devices/scripted.js'
import { devicesWithDatabase, FOLDER, versionsOn } from './devices/scripted-databases.js'
import { Process } from './devices/units/process.js'
import { World } from './devices/world.js'

async function start<Third extends SimDevice | SimKeeper>(t: Assert, addThird: (world: World) => Third) {
  const world = new World(1)
  t.teardown(() => world.close())
  const wait = (ms: number) => world.run(world.net.nowMs + ms)
  const [owner, thief, third] = [world.add('owner'), world.add('thief'), addThird(world)]
  owner.create()
  for (const d of [thief, third]) d.boot()
  if (third instanceof SimKeeper) owner.enroll(third, 'storage')
  world.net.every(700, () => world.net.connectAll())
  await wait(30_000)
  world.net.partition([['owner'], ['thief', 'third']])
  await wait(3000)
  remove(owner, thief)
  world.removed(thief)
  const followOwner = async () => {
    const { membership } = third.live!
    world.net.partition([['owner', 'third'], ['thief']])
    t.ok(await world.run(world.net.nowMs + FINAL_MS, () => membership.rivals.length > 0), 'it was on the other side')
    membership.follow(encodeZ32(owner.publicKey))
  }
  return { world, wait, owner, thief, third, followOwner }
}

function remove({ s }: SimDevice, { publicKey }: SimDevice): void {
  s.replica.remove(s.membership.members().filter(({ key }) => key.equals(publicKey)))
}

/** Drops a device's messages of one type. The returned function ends that, and makes the device reconnect. */
function holdBack(d: SimDevice, held: Message['type']): () => void {
  const liar: Pick<Liar, 'tamper'> = { tamper: ({ type }, bytes) => (type === held ? [] : [bytes]) }
  d.world.liars.set(d, liar as Liar)
  return () => {
    d.world.liars.delete(d)
    for (const peer of [...d.links.keys()]) d.world.net.disconnect(d.name, peer)
  }
}

const hasResynced = (d: SimDevice): boolean => d.notices.some((text) => text.includes('downloading the drive metadata'))

test('the owner does not resync from a snapshot that was made on the side of the thief', async (t) => {
  const { world, wait, owner, thief, third, followOwner } = await start(t, (world) => {
    world.keepers.push(new SimKeeper(world, 'third'))
    return world.keepers[0]
  })
  put(thief, 'late')
  remove(thief, owner)
  await wait(FINAL_MS)
  // A handshake makes the storage device renew its snapshot.
  world.net.disconnect('thief', 'third')
  await wait(10_000)
  const { log, side } = third.live!.sealed
  const isOwners = (id: Buffer) => log.deviceOf(log.find(id)).equals(owner.publicKey)
  t.ok(side.view?.ended.some(isOwners), "the snapshot ends the owner's log")

  await followOwner()
  await wait(2 * FINAL_MS)
  t.absent(hasResynced(owner))
  t.absent(owner.lookup(ROOT_INO, 'late'))
})

test('the owner does not apply an entry from the side of the thief that ends its log', async (t) => {
  const { world, wait, owner, thief, third, followOwner } = await start(t, (world) => world.add('third'))
  // The owner could not apply an entry that depends on those of the thief.
  const sendEntries = holdBack(thief, 'entries')
  remove(thief, owner)
  put(thief, 'late')
  put(third, 'by third')
  await wait(20_000)
  t.ok(third.s.replica.fencing.isAway(owner.publicKey), 'the third device has set the owner aside')
  t.absent(third.lookup(ROOT_INO, 'late'))
  sendEntries()
  t.ok(await world.run(world.net.nowMs + FINAL_MS, () => third.lookup(ROOT_INO, 'late') > 0), 'it then has a late file')

  // The entries of the third device reach the owner before its request for a snapshot does.
  const askForSnapshot = holdBack(third, 'wantSnapshot')
  await followOwner()
  await wait(10_000)
  askForSnapshot()
  await wait(2 * FINAL_MS)
  t.alike([owner, third].map(hasResynced), [false, true])
  t.alike(owner.names(ROOT_INO), ['by third'])
  t.alike(dump(third), dump(owner))
})

test('two removers do not get late changes of their own targets from a third device', async (t) => {
  const world = new World(1)
  t.teardown(() => world.close())
  const { net } = world
  const wait = (ms: number) => world.run(net.nowMs + ms)
  const [ada, bob, cyd, dan, eve] = ['ada', 'bob', 'cyd', 'dan', 'eve'].map((name) => world.add(name))
  const together = (...groups: SimDevice[][]) => {
    const alone = world.devices.filter((d) => !groups.flat().includes(d)).map((d) => [d])
    net.partition([...groups, ...alone].map((group) => group.map(({ name }) => name)))
    return wait(15_000)
  }
  ada.create()
  for (const d of [bob, cyd, dan, eve]) d.boot()
  net.every(700, () => net.connectAll())
  await wait(30_000)

  await together()
  remove(ada, bob)
  remove(cyd, dan)
  for (const d of [bob, dan]) put(d, d.name)
  await together([ada, dan], [bob, eve])
  await together([bob, cyd])
  for (const d of [bob, dan]) world.removed(d)
  for (const d of [ada, cyd, eve]) put(d, d.name)
  for (const d of [cyd, ada, cyd]) await together([d, eve])
  t.ok([ada, cyd, eve].every(({ s }) => s.replica.removedLogs.hasRejected))
  t.alike([ada.lookup(ROOT_INO, 'bob'), cyd.lookup(ROOT_INO, 'dan')], [0, 0])

  await together([ada, cyd, eve])
  await wait(FINAL_MS)
  t.absent([ada, cyd, eve].some(({ s }) => s.replica.removedLogs.hasRejected))
  t.ok(['ada', 'cyd', 'eve'].every((name) => ada.lookup(ROOT_INO, name)))
  for (const d of [cyd, eve]) t.alike(dump(d), dump(ada))
})

test('a log that the thief has removed comes back, although a member has used its name since', async (t) => {
  const { devices, meet, wait, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  const log = `${FOLDER}/app.db-wal`
  const timed = (call: Promise<unknown>) => Promise.all([call, wait(2000)])
  await meet()
  remove(ada, bob)
  for (const suffix of ['-wal', ''] as const) await writeAlone(cyd, suffix)
  await meet(bob, cyd)
  await timed(new Process(bob, 1).unlink(log))
  await meet(bob, cyd)
  await timed(new Process(cyd, 1).writeFile(log, 'create', ''))
  await timed(new Process(cyd, 1).unlink(log))
  ada.world.removed(bob)
  await meet(ada, cyd)
  await wait(FINAL_MS)
  t.ok(hasResynced(cyd))
  t.alike(await versionsOn(ada), ['cyd with cyd'])
})

test('work in a copy that the thief has made does not stay under its temporary name', async (t) => {
  const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  const timed = (call: Promise<unknown>) => Promise.all([call, wait(2000)])
  await meet()
  remove(ada, bob)
  await timed(new Process(bob, 1).mkdir('.dfs-copy-1'))
  await timed(new Process(bob, 1).mkdir('.dfs-copy-1/records'))
  await timed(new Process(bob, 1).rename('.dfs-copy-1', 'app'))
  await meet(bob, cyd)
  await timed(new Process(cyd, 1).writeFile('app/records/work', 'create', 'work', true))
  ada.world.removed(bob)
  await meet(ada, cyd)
  await wait(FINAL_MS)
  t.ok(await new Process(ada, 1).exists('recovered (conflict, cyd, 2024-01-01)/records/work'))
  t.absent(ada.lookup(ROOT_INO, '.dfs-copy-1'))
})

for (const start of ['shared', 'made by the thief', 'with work that the thief deletes']) {
  test(`a whole folder stays whole with work on top of late changes: ${start}`, async (t) => {
    const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
    const [ada, bob, cyd] = devices
    const timed = (call: Promise<unknown>) => Promise.all([call, wait(2000)])
    const write = (d: SimDevice, name: string) => timed(new Process(d, 1).writeFile(`w/${name}`, 'create', name, true))
    const make = async (d: SimDevice) => {
      for (const path of ['w', 'w/app']) await timed(new Process(d, 1).mkdir(path))
      for (const name of ['app/.dfs-whole', 'app/base']) await write(d, name)
    }
    if (start !== 'made by the thief') await make(ada)
    await meet()
    remove(ada, bob)
    if (start === 'made by the thief') await make(bob)
    if (start.startsWith('with work')) {
      await write(cyd, 'app/earlier')
      await meet(bob, cyd)
      await timed(new Process(bob, 1).unlink('w/app/earlier'))
    }
    await write(bob, 'app/late')
    const late = ['w', 'app', 'late'].reduce((dir, name) => bob.lookup(dir, name), ROOT_INO)
    bob.submit({ type: 'setattr', ino: late, mode: 0o4755, ctime: bob.clock.now() })
    await meet(bob, cyd)
    await write(cyd, 'app/work')
    ada.world.removed(bob)
    await meet(ada, cyd)
    await wait(FINAL_MS)

    const top = 'recovered (conflict, cyd, 2024-01-01)'
    const process = new Process(ada, 1)
    const namesIn = async (folder: string) => (await process.filesBelow(folder)).map((f) => f.split('/').at(-1)).sort()
    t.alike(await namesIn(top), ['.dfs-whole', 'base', 'late', 'work'])
    const copy = [top, 'w', 'app', 'late'].reduce((dir, name) => ada.lookup(dir, name), ROOT_INO)
    t.is(ada.s.replica.tree.get(copy)!.mode & 0o7777, 0o755)
    if (start === 'made by the thief') return void t.absent(await process.exists('w/app/work'))
    t.alike(await namesIn('w/app'), ['.dfs-whole', 'base'], 'the work is not put into a folder without its basis')
    const others = (await process.filesBelow('w')).filter((path) => !path.startsWith('w/app/'))
    if (start === 'shared') t.alike(others, [])
    else t.ok(others.some((path) => path.endsWith('/earlier')))
  })
}

for (const side of ['owner', 'thief']) {
  test(`work on top of late changes keeps its basis, on the ${side}'s side`, async (t) => {
    const { devices, meet, wait } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
    const [ada, bob, cyd] = devices
    const timed = (call: Promise<unknown>) => Promise.all([call, wait(2000)])
    const write = (d: SimDevice, path: string) => timed(new Process(d, 1).writeFile(path, 'create', path, true))
    const object = (digit: string) => `w/.git/objects/aa/${digit.repeat(38)}`
    for (const path of ['w', 'w/app', 'w/.git', 'w/.git/refs', 'w/.git/objects', 'w/.git/objects/aa'])
      await timed(new Process(ada, 1).mkdir(path))
    for (const path of ['w/app/.dfs-whole', 'w/.git/HEAD']) await write(ada, path)
    await meet()
    remove(ada, bob)
    if (side === 'thief') remove(bob, ada)
    for (const path of ['w/app/late', object('1')]) await write(bob, path)
    const inoOn = (d: SimDevice, path: string) => path.split('/').reduce((dir, name) => d.lookup(dir, name), ROOT_INO)
    bob.submit({ type: 'setattr', ino: inoOn(bob, object('1')), mode: 0o4755, ctime: bob.clock.now() })
    await meet(bob, cyd)
    if (side === 'thief') await wait(FINAL_MS)
    for (const path of ['w/app/work', object('2')]) await write(cyd, path)
    ada.world.removed(bob)
    await meet(ada, cyd)
    if (side === 'thief') cyd.live!.membership.follow(encodeZ32(ada.publicKey))
    await wait(FINAL_MS)

    const process = new Process(ada, 1)
    const top = 'recovered (conflict, cyd, 2024-01-01)'
    const all = ['w/.git/HEAD', object('1'), object('2'), 'w/app/.dfs-whole', 'w/app/late', 'w/app/work']
    t.alike(
      await process.filesBelow(top),
      all.map((path) => `${top}/${path}`),
    )
    t.alike(await process.filesBelow('w'), all.slice(0, 4), 'the repository has the objects that a commit may need')
    t.is(ada.s.replica.tree.get(inoOn(ada, object('1')))?.mode, 0o100755)
  })
}

test('a change of attributes does not pair a late checkpoint with the earlier log', async (t) => {
  const { devices, meet, wait, writeAlone } = await devicesWithDatabase(t, ['ada', 'bob', 'cyd'])
  const [ada, bob, cyd] = devices
  await meet()
  remove(ada, bob)
  for (const suffix of ['-wal', ''] as const) await writeAlone(cyd, suffix)
  await meet(bob, cyd)
  for (const suffix of ['-wal', ''] as const) await writeAlone(bob, suffix)
  await meet(bob, cyd)
  const databaseOn = (d: SimDevice) =>
    `${FOLDER}/app.db`.split('/').reduce((dir, name) => d.lookup(dir, name), ROOT_INO)
  cyd.submit({ type: 'setattr', ino: databaseOn(cyd), mode: 0o600, ctime: cyd.clock.now() })
  ada.world.removed(bob)
  await meet(ada, cyd)
  await wait(FINAL_MS)
  t.ok(hasResynced(cyd))
  t.alike(await versionsOn(ada), ['cyd with cyd'])
  t.is(ada.s.replica.tree.get(databaseOn(ada))!.mode & 0o777, 0o600)
})
