/**
 * Three to five devices use only the two databases, and meet in changing pairs. A device therefore often merges versions
 * whose writers do not know of the conflict yet. One device may be restored, or be set aside and return late or never.
 */
import { isDfsError } from '../../../lib/errors.js'
import type { SimDevice } from './device.js'
import { settle, type Options, type Result } from './scenario.js'
import { FINAL_MS } from './scripted.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd', 'dan', 'eve']
const ROUND_MS = 2500
const SET_ASIDE_TRIES = 10

export async function runDatabases(seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, { ...options, layers: 'all', units: ['journal', 'wal'] }, { mayHaveUnits: true })
  try {
    await play(world)
    const { events, counts, net, syncedWrites } = world
    return { seed, digest: world.digest(), events, counts, simulatedMs: net.nowMs, synced: syncedWrites }
  } finally {
    world.close()
  }
}

async function play(world: World): Promise<void> {
  const { net } = world
  const wait = (ms: number): Promise<boolean> => world.run(net.nowMs + ms)
  const devices = NAMES.slice(0, world.between(3, 5)).map((name) => world.add(name))
  const meet = (group: SimDevice[]): void => {
    const alone = devices.filter((device) => !group.includes(device)).map((device) => [device])
    net.partition([group, ...alone].map((part) => part.map(({ name }) => name)))
    world.trace(`together: ${group.map(({ name }) => name).join(' ')}`)
  }
  devices[0].create()
  for (const device of devices.slice(1)) device.boot()
  const reconnect = net.every(500, () => net.connectAll())
  await world.run(20_000, () => devices.every((device) => device.live))
  await wait(3000)

  const odd = devices.at(-1)!
  const fate = world.pick(['stays', 'restored', 'returns', 'leaves'] as const)
  const backup = odd.disk.copy()
  const rounds = async (present: SimDevice[], count: number): Promise<void> => {
    for (let n = 0; n < count; n++) {
      meet([...new Set([world.pick(present), world.pick(present)])])
      await wait(world.below(ROUND_MS))
      for (const device of present.filter((one) => one.live && !one.isRestored && world.chance(0.4))) {
        const kind = world.chance(0.65) ? 'wal' : 'journal'
        world.units!.run(device, kind).catch((error: Error) => world.broken(device, error))
      }
      await wait(world.below(ROUND_MS))
      await world.units!.finish()
    }
  }
  await rounds(devices, world.between(4, 14))
  world.trace(`${odd.name}: ${fate}`)
  world.count(`a device ${fate}`)
  if (fate === 'restored') {
    odd.crash(1)
    odd.restore(backup)
    net.heal()
    odd.boot()
  } else if (fate !== 'stays') {
    const others = devices.slice(0, -1)
    await rounds(others, world.below(4))
    meet(others)
    if (fate === 'leaves') {
      odd.crash(1)
      world.goes(odd)
    }
    await wait(15_000)
    for (let tries = 1; ; tries++) {
      try {
        others[0].s.replica.roster.setAside(odd.publicKey)
        break
      } catch (error) {
        // The user is asked to try again if the other device was never heard of, or its entries are still arriving.
        if (!isDfsError(error, 'EBUSY') || tries === SET_ASIDE_TRIES) throw error
        await wait(6000)
      }
    }
    await wait(FINAL_MS)
  }
  net.heal()
  await settle(world, true)
  reconnect()
}
