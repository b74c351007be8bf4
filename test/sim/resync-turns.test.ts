/** Devices that all have to resync send their snapshots in turn (docs/internals/membership.md, "Who serves a snapshot"). */
import test, { type Assert } from 'brittle'
import { ROOT_INO } from '../../lib/tree/inode.js'
import type { SimDevice } from './devices/device.js'
import { dump } from './devices/dump.js'
import { SimKeeper } from './devices/keeper.js'
import { contentOf, FINAL_MS, numbered, put, threeDevices } from './devices/scripted.js'

type Backup = ReturnType<SimDevice['disk']['copy']>

const isResyncing = (d: SimDevice): boolean => d.live?.peers.resync !== undefined

async function setUp(t: Assert) {
  const three = await threeDevices(t)
  const { world, wait } = three
  const written = new Map<string, string>()
  /** Connects these nodes with each other, and all others with nobody. */
  const meet = (...nodes: { name: string }[]): void => {
    const names = nodes.map(({ name }) => name)
    const others = [...world.devices, ...world.keepers].filter(({ name }) => !names.includes(name))
    world.net.partition([names, ...others.map(({ name }) => [name])])
  }
  const write = async (d: SimDevice, prefix: string, count: number): Promise<void> => {
    for (const name of numbered(`${prefix} ${d.name}`, count)) {
      put(d, name)
      written.set(name, contentOf(d, name))
    }
    await wait(3000)
  }
  const restore = async (d: SimDevice, backup: Backup): Promise<void> => {
    meet()
    d.crash(0)
    d.putBack(backup)
    d.boot()
    await wait(3000)
  }
  const checkRecovery = (...devices: SimDevice[]): void => {
    t.absent(devices.some(isResyncing), 'no device is still waiting')
    for (const d of devices.slice(1)) t.alike(dump(d), dump(devices[0]))
    const names = devices[0].names(ROOT_INO).filter((name) => !['edited', 'kept', 'removed'].includes(name))
    const found = new Map(names.map((name) => [name, contentOf(devices[0], name)]))
    t.alike(found, written, 'each file is there, once')
  }
  return { ...three, meet, write, restore, checkRecovery }
}

/** Each device is restored, and the next one has the entries that it has lost. Each then yields to the next. */
async function forkInCircle(t: Assert) {
  const parts = await setUp(t)
  const { world, wait, ada, bob, cyd, meet, write, restore } = parts
  const devices = [ada, bob, cyd]
  const before = new Map(devices.map((d) => [d, d.disk.copy()]))
  const after = new Map<SimDevice, Backup>()
  for (const [i, author] of devices.entries()) {
    const next = devices[(i + 1) % devices.length]
    meet(author, next)
    await write(author, 'original of', 3)
    after.set(next, next.disk.copy())
    for (const d of [author, next]) await restore(d, before.get(d)!)
  }
  for (const d of devices) await restore(d, after.get(d)!)
  for (const d of devices) await write(d, 'restored by', 6)
  const connect = async (): Promise<void> => {
    world.net.heal()
    await wait(15_000)
    t.ok(devices.every(isResyncing), 'each device has yielded')
  }
  return { ...parts, devices, connect }
}

test('three devices recover if each yields to the next', async (t) => {
  const { wait, devices, connect, checkRecovery } = await forkInCircle(t)
  await connect()
  await wait(3 * FINAL_MS)
  checkRecovery(...devices)
})

test('a device recovers if the device to which it has yielded becomes a clone', async (t) => {
  const { world, wait, ada, bob, cyd, meet, write, restore, checkRecovery } = await setUp(t)
  const sue = new SimKeeper(world, 'sue')
  world.keepers.push(sue)
  sue.boot()
  ada.enroll(sue, 'storage')
  await wait(10_000)
  const loseEntries = async (author: SimDevice, ...witnesses: { name: string }[]): Promise<void> => {
    const backup = author.disk.copy()
    meet(author, ...witnesses)
    await write(author, 'original of', 3)
    await restore(author, backup)
    await write(author, 'restored by', 6)
  }
  await loseEntries(bob, ada)
  await loseEntries(ada, sue, cyd)
  const until = (isDone: () => boolean) => world.run(world.net.nowMs + 30_000, isDone)
  meet(ada, bob)
  t.ok(await until(() => isResyncing(bob)), 'bob has yielded to ada')
  meet(ada, sue)
  t.ok(await until(() => world.counts['became another'] === 1), 'ada continues with another key')
  meet(ada, bob)
  await wait(15_000)
  t.ok([ada, bob].every(isResyncing))
  t.absent(world.counts['begun anew'], 'neither has received a snapshot')

  await wait(FINAL_MS)
  t.absent([ada, bob].some(isResyncing), 'they need no third device')
  world.net.heal()
  await wait(3 * FINAL_MS)
  checkRecovery(ada, bob, cyd)
})
