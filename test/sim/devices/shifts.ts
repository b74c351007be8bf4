/**
 * Shifts: no two full devices are ever connected, and a storage device passes everything on. Devices join, stay away for
 * months, are restored and are removed. In the end they have one tree, unless a device says that it needs a full device.
 */
import type { SimDevice } from './device.js'
import { SimKeeper } from './keeper.js'
import { Programs } from './programs.js'
import { settle, type Options, type Result } from './scenario.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd']
export const VARIANTS = ['joining', 'switched off', 'working apart', 'restored', 'removed'] as const
type Variant = (typeof VARIANTS)[number]
/** Long enough to refuse a log and renew the snapshot, or to resync. */
const SHIFT_MS = 40_000

export async function runShifts(seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, options, { mayHaveUnits: true })
  world.onBoot = options.sabotage ?? (() => {})
  try {
    await new Shifts(world).run(VARIANTS[seed % VARIANTS.length])
    const { events, counts, syncedWrites: synced } = world
    return { seed, digest: world.digest(), events, counts, simulatedMs: world.net.nowMs, synced }
  } finally {
    world.close()
  }
}

class Shifts {
  readonly #world: World
  readonly #programs: Programs
  readonly #keeper: SimKeeper

  constructor(world: World) {
    this.#world = world
    this.#programs = new Programs(world)
    this.#keeper = new SimKeeper(world, 'sue')
  }

  async run(variant: Variant): Promise<void> {
    const world = this.#world
    const { net } = world
    const { isDialed } = net
    world.count(variant)
    net.isDialed = (a, b) => [a, b].includes(this.#keeper.name)
    const reconnect = net.every(700, () => net.connectAll())
    await this.#populate(variant === 'removed' ? 3 : world.between(2, 3))
    await this.#rounds(variant === 'joining' ? 1 : 3)
    const one = world.pick(world.devices)
    if (variant === 'switched off' || variant === 'working apart')
      await this.#staysAway(one, variant === 'switched off')
    if (variant === 'restored') await this.#restore(one)
    if (variant === 'removed') await this.#remove(one)
    await this.#rounds(world.between(1, 2))
    net.heal()
    await this.#pass(10 * SHIFT_MS)
    const waiting = world.honest.find(({ live }) => live?.peers.resync === 'waiting')
    // Others may have accepted the log of a returning device that came too late for this one.
    const cannotMerge = Boolean(waiting?.s.replica.admission.unmergeable.length)
    if (waiting && !cannotMerge && variant !== 'restored' && variant !== 'removed')
      world.violated(`${waiting.name} needs a full device`)
    if (waiting) {
      world.count('asked for a full device')
      net.isDialed = isDialed
    }
    // Concurrent entries become final together, and the shifts may have overlapped from the first to the last.
    for (const d of waiting ? [] : world.honest) await this.#work(d, SHIFT_MS)
    await settle(world)
    reconnect()
  }

  async #populate(count: number): Promise<void> {
    const [world, keeper] = [this.#world, this.#keeper]
    const first = world.add(NAMES[0])
    first.create()
    world.keepers.push(keeper)
    keeper.boot()
    first.enroll(keeper, 'storage')
    world.fsync(first)
    await this.#pass(2000)
    await this.#shift(first, SHIFT_MS)
    for (const name of NAMES.slice(1, count)) {
      const d = world.add(name)
      await this.#shift(d, world.between(8000, SHIFT_MS))
      if (!d.isMember) world.violated(`${name} has not joined`)
    }
  }

  async #rounds(count: number, devices = this.#world.honest): Promise<void> {
    for (let n = 0; n < count; n++)
      for (const d of devices)
        await this.#shift(d, this.#world.chance(0.2) ? this.#world.between(200, 15_000) : SHIFT_MS)
  }

  /** The device may first work without a connection. Then it alone is connected to the storage device. */
  async #shift(d: SimDevice, forMs: number): Promise<void> {
    const world = this.#world
    this.#connect([])
    if (d.live && world.chance(0.2)) d.crash(world.random())
    if (!d.isOn) d.boot()
    if (world.chance(0.5)) await this.#work(d, world.between(100, 12_000))
    world.trace(`${d.name} is on shift`)
    this.#connect([d])
    await this.#work(d, forMs)
  }

  #connect(devices: SimDevice[]): void {
    const others = this.#world.devices.filter((d) => !devices.includes(d))
    this.#world.net.partition([[this.#keeper, ...devices], others].map((group) => group.map(({ name }) => name)))
  }

  async #work(d: SimDevice, forMs: number): Promise<void> {
    for (let part = 0; part < 4; part++) {
      for (let n = this.#world.below(4); n > 0 && d.live; n--) this.#programs.step(d)
      if (d.live && this.#world.chance(0.5)) this.#world.fsync(d)
      await this.#pass(forMs / 4)
    }
  }

  async #pass(ms: number): Promise<void> {
    await this.#world.run(this.#world.net.nowMs + ms)
  }

  /** A device that keeps running sets the others aside too. */
  async #staysAway(d: SimDevice, isOff: boolean): Promise<void> {
    const world = this.#world
    const others = world.devices.filter((other) => other !== d)
    this.#connect([])
    await this.#work(d, 2000)
    if (isOff && d.isOn) d.crash(world.random())
    for (let month = 0; month < 4; month++) {
      await this.#rounds(1, others)
      world.warp(25)
    }
    await this.#rounds(2, others)
  }

  async #restore(d: SimDevice): Promise<void> {
    const backup = d.disk.copy()
    await this.#rounds(this.#world.between(1, 3))
    if (d.isOn) d.crash(this.#world.random())
    d.putBack(backup)
  }

  /** The removed device may reach the storage device, and through it the third device, before the removal does. */
  async #remove(d: SimDevice): Promise<void> {
    const world = this.#world
    const [owner, third] = world.devices.filter((other) => other !== d)
    await this.#rounds(1)
    await this.#shift(owner, SHIFT_MS)
    this.#connect([])
    if (!owner.live || owner.s.replica.isGivenUp) return
    owner.s.replica.remove(owner.s.membership.members().filter(({ key }) => key.equals(d.publicKey)))
    world.trace(`${owner.name} removes ${d.name}`)
    world.removed(d)
    world.fsync(owner)
    await this.#pass(2000)
    await this.#rounds(1, [d, third].slice(0, world.below(3)))
  }
}
