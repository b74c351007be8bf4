/**
 * Devices whose disks are put back to an older state, and copies of devices that run beside them as if they were the same
 * one. Nothing tells them so: both halves write, each for itself or with others, and in the end all have what both wrote.
 *
 * `Copies` makes such things happen in any scenario.
 */
import type { SimDevice } from './device.js'
import { Programs } from './programs.js'
import { cut, settle, type Options, type Result } from './scenario.js'
import { withoutHashes } from './without-hashes.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd', 'dan']

/** Backups, older states that come back, and clones, by the seed of the world. */
export class Copies {
  readonly #world: World
  readonly #backups = new Map<SimDevice, ReturnType<SimDevice['disk']['copy']>>()
  readonly #maxClones: number
  #clones = 0

  constructor(world: World, maxClones = 2) {
    this.#world = world
    this.#maxClones = maxClones
  }

  /** One thing that may happen to a device that holds the drive: it is copied, cloned, or put back to its last copy. */
  step(d: SimDevice): void {
    const world = this.#world
    if (!d.isMember || world.liars.has(d)) return
    const backup = this.#backups.get(d)
    const kind = world.random()
    if (kind < 0.3 || !backup) {
      this.#backups.set(d, d.disk.copy())
    } else if (kind < 0.7 || this.#clones >= this.#maxClones) {
      // A copy may be put back more than once.
      if (world.chance(0.7)) this.#backups.delete(d)
      if (d.isOn) d.crash(world.random())
      d.putBack(backup)
      if (world.chance(0.7)) d.boot()
    } else {
      this.#clones++
      const twin = d.clone(`${d.name}${this.#clones + 1}`, world.chance(0.5) ? backup : undefined)
      if (world.chance(0.8)) twin.boot()
    }
  }
}

export async function runCopies(seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, options, { mayPlace: true, mayHaveUnits: true })
  world.isCrowded = options.isCrowded ?? false
  // Logs are long compared with what is done in so short a time.
  world.keepLogBytes = 1 << 20
  // Odd seeds run as a drive with an older member does.
  world.onBoot = options.sabotage ?? (seed % 2 === 1 ? withoutHashes : () => {})
  try {
    return await copies(world)
  } finally {
    world.close()
  }
}

async function copies(world: World): Promise<Result> {
  const programs = new Programs(world)
  const count = 2 + world.below(3)
  const clones = world.below(3)
  for (let i = 0; i < count; i++) {
    const d = world.add(NAMES[i])
    if (i === 0) d.create()
    else d.boot()
  }
  let isHealing = false
  const reconnect = world.net.every(700, () => {
    if (world.chance(0.8)) world.net.connectAll()
  })
  await world.run(20_000, () => world.devices.every((d) => d.live))
  const happens = new Copies(world, clones)
  const copying = world.between(8, 60)
  const crashes = world.chance(0.5) ? world.between(30, 300) : Infinity
  const cuts = world.between(10, 60)
  const act = () => {
    if (isHealing) return
    world.net.after(world.between(1, 300), act)
    const d = world.pick(world.devices)
    if (world.below(copying) === 0) return happens.step(d)
    if (!d.isOn) return world.chance(0.3) ? d.boot() : undefined
    if (world.below(cuts) === 0) return cut(world)
    if (d.isMember && world.below(crashes) === 0) return d.crash(world.random())
    if (!d.live) return
    for (let n = world.chance(0.1) ? world.below(20) : 1; n > 0; n--) programs.step(d)
    if (world.chance(0.2)) world.fsync(d)
  }
  act()
  await world.run(world.net.nowMs + world.between(5_000, 40_000))
  isHealing = true
  world.net.heal()
  for (const d of world.devices) if (!d.isOn) d.boot()
  await settle(world, true)
  reconnect()
  return {
    seed: world.seed,
    digest: world.digest(),
    events: world.events,
    counts: world.counts,
    simulatedMs: world.net.nowMs,
    synced: world.syncedWrites,
  }
}
