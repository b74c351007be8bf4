/**
 * A drive with many devices, of which ten write and the others only read. Each device is given the address of one
 * other. While they work, a third of the devices lose power and return, and then the network is cut in two and healed.
 */
import { MESH_SHAPE } from '../../../lib/swarm/mesh/topology.js'
import type { SimDevice, SimNode } from './device.js'
import { Programs } from './programs.js'
import { settle, type Options, type Result } from './scenario.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const WRITERS = 10
const JOINING_AT_ONCE = 20
/** The time within which the devices that are on must find each other. */
const REPAIR_MS = 30_000
/** Links that were made on demand are closed by then. */
const LINGER_MS = 60_000
const WORK_MS = 5000

export async function runMany(devices: number, seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, { ...options, keepsFewLinks: true })
  world.onBoot = options.sabotage ?? (() => {})
  world.maxEvents = 100_000 * devices
  try {
    await new Crowd(world).run(devices)
    const { events, counts, net, syncedWrites } = world
    return { seed, digest: world.digest(), events, counts, simulatedMs: net.nowMs, synced: syncedWrites }
  } finally {
    world.close()
  }
}

class Crowd {
  readonly #world: World
  readonly #programs: Programs
  /** The devices whose addresses each device knows. */
  readonly #addresses = new Map<SimNode, Set<SimNode>>()

  constructor(world: World) {
    this.#world = world
    this.#programs = new Programs(world)
    world.onSought = (from, to) => {
      this.#addresses.get(from)!.add(to)
      world.net.connect(from.name, to.name)
    }
    world.net.every(1000, () => this.#dial())
  }

  async run(devices: number): Promise<void> {
    const world = this.#world
    await this.#grow(devices)
    await this.#work()

    const victims = world.devices.filter((_, i) => i % 3 === 0)
    for (const victim of victims) victim.crash(world.random())
    await this.#expectOneNetwork('a third of the devices lost power')
    await this.#work()
    for (const victim of victims) {
      // Its new link lists then seem older than those that the others have.
      victim.skewMs = -60_000
      victim.boot()
    }
    await this.#expectOneNetwork('they returned')

    const left = world.devices.filter(() => world.chance(0.5))
    const sides = [left, world.devices.filter((device) => !left.includes(device))]
    world.net.partition(sides.map((side) => side.map(({ name }) => name)))
    await this.#work()
    world.net.heal()
    await this.#expectOneNetwork('the network was healed')

    await settle(world)
    await world.run(world.net.nowMs + LINGER_MS)
    world.counts['most links'] = Math.max(...world.devices.map(({ links }) => links.size))
    // A link also stays if the device at its other end would have too few without it.
    const isOptional = ({ to }: { to: SimNode }): boolean => to.links.size > MESH_SHAPE.minLinks
    const most = Math.max(...world.devices.map(({ links }) => [...links.values()].filter(isOptional).length))
    if (devices > MESH_SHAPE.fullMesh && most > 2 * MESH_SHAPE.rings) world.violated(`a device keeps ${most} links`)
  }

  #dial(): void {
    const world = this.#world
    for (const [from, known] of this.#addresses) {
      for (const link of from.links.values()) known.add(link.to)
      for (const to of known)
        if (!from.links.has(to.name) && world.dials(from.name, to.name)) world.net.connect(from.name, to.name)
    }
  }

  async #grow(devices: number): Promise<void> {
    const world = this.#world
    const first = world.add('d0')
    this.#addresses.set(first, new Set())
    first.create()
    while (world.devices.length < devices) {
      const writers = world.devices.filter(({ keys }) => keys.canWrite)
      const room = Math.min(JOINING_AT_ONCE, world.devices.length, devices - world.devices.length)
      for (let i = 0; i < room; i++) this.#add(world.pick(writers))
      const haveJoined = (): boolean => world.devices.every((device) => device.live)
      if (!(await world.run(world.net.nowMs + 120_000, haveJoined))) world.violated('some devices cannot join')
    }
    await this.#expectOneNetwork('they joined')
  }

  #add(through: SimDevice): void {
    const world = this.#world
    const index = world.devices.length
    const device = world.add(`d${index}`, index < WRITERS ? world.keys : world.readKeys)
    if (index >= WRITERS) through.enroll(device, 'read-only')
    this.#addresses.set(device, new Set([through]))
    device.boot()
  }

  async #work(): Promise<void> {
    const world = this.#world
    const writers = world.devices.filter((device) => device.live && device.keys.canWrite)
    const stop = world.net.every(100, () => {
      const device = world.pick(writers)
      if (!device.live) return
      this.#programs.step(device)
      if (world.chance(0.2)) world.fsync(device)
    })
    await world.run(world.net.nowMs + WORK_MS)
    stop()
  }

  async #expectOneNetwork(after: string): Promise<void> {
    const world = this.#world
    const on = world.devices.filter((device) => device.isOn)
    const isApart = ({ live, links }: SimDevice): boolean =>
      !live || links.size + live.peers.mesh.indirect.length !== on.length - 1
    const startMs = world.net.nowMs
    do await world.run(world.net.nowMs + 500)
    while (on.some(isApart) && world.net.nowMs - startMs < REPAIR_MS)
    const apart = on.filter(isApart).map(({ name }) => name)
    if (apart.length > 0) world.violated(`${REPAIR_MS / 1000} s after ${after}, ${apart.join(' ')} miss some devices`)
    world.counts[`ms to one network after ${after}`] = Math.round(world.net.nowMs - startMs)
  }
}
