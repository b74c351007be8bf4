/**
 * Removal: a device is removed while all write and some are away. The removed one goes on writing to whoever still
 * listens. Afterwards the others must have equal trees, all their durable writes, and nothing that it wrote too late.
 *
 * For most seeds it also signs random records, and offers them to all devices. It must not get any later secret.
 */
import { DriveKeys } from '../../../lib/keys/derive.js'
import type { Epoch } from '../../../lib/keys/epochs.js'
import { encodeZ32 } from '../../../lib/keys/zbase32.js'
import { issueKey } from '../../../lib/membership/member-keys.js'
import type { MembershipRecord } from '../../../lib/membership/record.js'
import { Thief } from '../../helpers/thief.js'
import type { SimDevice } from './device.js'
import { SimKeeper } from './keeper.js'
import { Programs } from './programs.js'
import { cut, settle, type Options, type Result } from './scenario.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd', 'dan', 'eve']
export const VARIANTS = ['all write', 'one is away', 'two at once', 'each other', 'restored backup'] as const

interface RemovalOptions extends Options {
  isHonest?: boolean
  /** All records have version 1. */
  hasOldBoxes?: boolean
}

export async function runRemoval(seed: number, options: RemovalOptions = {}): Promise<Result> {
  const world = worldOf(seed, options, { mayHaveUnits: true })
  world.isCrowded = options.isCrowded ?? false
  world.onBoot = (d) => {
    options.sabotage?.(d)
    if (options.hasOldBoxes) d.s.membership.upgrade = (): void => {}
  }
  try {
    await new Removal(world, options.hasOldBoxes ?? false).run(
      VARIANTS[seed % VARIANTS.length],
      seed % 3 !== 0 && !options.isHonest,
    )
    const { events, counts, syncedWrites: synced } = world
    return { seed, digest: world.digest(), events, counts, simulatedMs: world.net.nowMs, synced }
  } finally {
    world.close()
  }
}

class Removal {
  readonly #world: World
  readonly #programs: Programs
  /** Devices that are neither crashed nor booted by chance. */
  readonly #steady = new Set<SimDevice>()
  readonly #hasOldBoxes: boolean
  #isOver = false
  #thief: Thief | undefined
  /** The epochs in which the owner has sealed data since it removed the thief. */
  readonly #secrets = new Set<Epoch>()

  constructor(world: World, hasOldBoxes: boolean) {
    this.#hasOldBoxes = hasOldBoxes
    this.#world = world
    this.#programs = new Programs(world)
  }

  async run(variant: (typeof VARIANTS)[number], isDishonest: boolean): Promise<void> {
    const world = this.#world
    world.count(variant)
    const reconnect = world.net.every(700, () => world.net.connectAll())
    await this.#populate(variant === 'two at once' ? world.between(4, 5) : world.between(3, 4))
    this.#act(world.chance(0.5) ? world.between(40, 300) : Infinity)
    const [ada, thief, cyd, dan] = world.devices
    if (isDishonest) {
      this.#thief = new Thief(thief.keys, thief.device, world.random)
      this.#attack(this.#thief, ada, thief)
    }
    await this.#pass(2000, 8000)
    const others = world.devices.slice(2)
    if (variant === 'all write') await this.#remove(ada, thief)
    if (variant === 'one is away') await this.#whileAway(ada, thief, others)
    if (variant === 'two at once') await this.#twoAtOnce([ada, thief], [cyd, dan])
    if (variant === 'each other') await this.#eachOther(ada, thief, others)
    if (variant === 'restored backup') await this.#restoredBackup(ada, thief, others)
    for (let n = world.below(3); n > 0; n--) {
      await this.#pass(500, 5000)
      cut(world)
    }
    await this.#pass(500, 5000)
    world.net.heal()
    await this.#pass(2000, 20_000)
    this.#isOver = true
    for (const d of world.devices) if (!d.isOn) d.boot()
    if (variant === 'each other' || isDishonest) await this.#follow(ada)
    await settle(world)
    this.#check()
    if (world.chance(0.4)) await this.#recover(ada)
    reconnect()
  }

  async #populate(count: number): Promise<void> {
    const world = this.#world
    world.add(NAMES[0]).create()
    for (const name of NAMES.slice(1, count)) world.add(name).boot()
    const keeper = world.chance(0.4) ? new SimKeeper(world, 'sue') : undefined
    const [first] = world.devices
    if (world.chance(0.5)) first.s.replica.settings.set('late-files', 'keep')
    if (keeper) {
      world.keepers.push(keeper)
      keeper.boot()
      first.enroll(keeper, 'storage')
    }
    const knowsAll = (d: SimDevice): boolean => d.live?.replica.members.all().length === count + world.keepers.length
    if (!(await world.run(60_000, () => world.devices.every(knowsAll)))) world.violated('the devices have not met')
  }

  #act(crashes: number): void {
    const world = this.#world
    if (this.#isOver) return
    world.net.after(world.between(1, 300), () => this.#act(crashes))
    const d = world.pick(world.devices)
    if (!this.#steady.has(d) && !d.isOn && world.chance(0.5)) d.boot()
    else if (!this.#steady.has(d) && d.live && world.below(crashes) === 0) d.crash(world.random())
    if (!d.live) return
    for (let n = world.chance(0.1) ? world.below(10) : 1; n > 0; n--) this.#programs.step(d)
    if (world.chance(0.3)) world.fsync(d)
  }

  /** Partitions do not stop the thief. It removes no other device while the owner could still accept that. */
  #attack(thief: Thief, owner: SimDevice, stolen: SimDevice): void {
    const world = this.#world
    if (this.#isOver) return
    const isRemoved = world.gone.has(stolen)
    world.net.after(world.between(100, isRemoved ? 2000 : 6000), () => this.#attack(thief, owner, stolen))
    const { live, name } = world.pick([...world.devices.filter((d) => d !== stolen), ...world.keepers])
    if (owner.live) thief.hear(owner.live.membership.records)
    if (owner.live && isRemoved) this.#secrets.add(owner.keys.epochs.current)
    if (!live || (!isRemoved && world.chance(0.5))) return
    world.trace(`the thief offers records to ${name}`)
    world.count('forged offer')
    thief.attack(
      live.membership,
      ({ key }) => isRemoved && key.equals(owner.publicKey),
      this.#hasOldBoxes ? [1] : [1, 2],
    )
  }

  /** The thief hears of its removal first, and offers its boxes to some of the other devices. */
  #outrun(removal: MembershipRecord): void {
    for (const { live } of this.#thief ? this.#world.honest : []) {
      if (!live || this.#world.chance(0.5)) continue
      const version = this.#world.pick([1, removal.version] as const)
      this.#thief!.offer(live.membership, this.#thief!.repeating(removal, version, live.membership.records))
    }
  }

  async #pass(minMs: number, maxMs: number): Promise<void> {
    await this.#world.run(this.#world.net.nowMs + this.#world.between(minMs, maxMs))
  }

  #part(one: SimDevice[]): void {
    const world = this.#world
    const names = [...one, ...world.keepers.filter(() => world.chance(0.5))].map(({ name }) => name)
    const rest = [...world.devices, ...world.keepers].map(({ name }) => name).filter((name) => !names.includes(name))
    world.net.partition([names, rest])
    world.trace(`apart: ${names.join(' ')}, ${rest.join(' ')}`)
  }

  /** Resolves when the removal is durable. `counts` is false if the owner will overrule it. */
  async #remove(by: SimDevice, removed: SimDevice, counts = true): Promise<void> {
    const world = this.#world
    this.#steady.add(by)
    if (!by.isOn) by.boot()
    const isReady = (): boolean => by.live !== undefined && !by.s.replica.isGivenUp
    if (!(await world.run(world.net.nowMs + 120_000, isReady))) world.violated(`${by.name} is ${by.state.is}`)
    const { replica, membership } = by.s
    const going = membership.members().filter(({ key }) => key.equals(removed.publicKey))
    if (this.#hasOldBoxes) membership.change({ removed: going, ends: replica.removedLogs.heads(), isRepeated: true })
    else replica.remove(going)
    world.trace(`${by.name} removes ${removed.name}`)
    if (counts) world.removed(removed)
    if (by === world.devices[0]) this.#outrun(membership.records.at(-1)!)
    let isDurable = false
    void by.fsync().then(() => (isDurable = true))
    await world.run(world.net.nowMs + 10_000, () => isDurable)
    this.#steady.delete(by)
  }

  async #whileAway(ada: SimDevice, thief: SimDevice, others: SimDevice[]): Promise<void> {
    const world = this.#world
    this.#part([thief, others[0], ...others.slice(1).filter(() => world.chance(0.5))])
    await this.#pass(0, 4000)
    await this.#remove(ada, thief)
    await this.#pass(2000, world.chance(0.3) ? 100_000 : 15_000)
  }

  /** Each remover has more of the other one's target, if that target is on its side. */
  async #twoAtOnce([ada, bob]: SimDevice[], [cyd, dan]: SimDevice[]): Promise<void> {
    const world = this.#world
    this.#part([ada, world.pick([bob, dan]), ...world.devices.slice(4).filter(() => world.chance(0.5))])
    await this.#pass(0, 4000)
    await this.#remove(ada, bob)
    await this.#remove(cyd, world.chance(0.25) ? bob : dan)
    await this.#pass(1000, 10_000)
  }

  async #eachOther(ada: SimDevice, thief: SimDevice, others: SimDevice[]): Promise<void> {
    const world = this.#world
    this.#part([thief, ...others.filter(() => world.chance(0.5))])
    await this.#pass(0, 4000)
    await this.#remove(ada, thief)
    // The unmodified program on the stolen device may have lost its membership to the forged records.
    if (!this.#thief) await this.#remove(thief, ada, false)
    await this.#pass(1000, 10_000)
  }

  /** The owner brings every device that has taken the thief's side over to its own. */
  async #follow(ada: SimDevice): Promise<void> {
    const world = this.#world
    const nodes = [...world.honest, ...world.keepers]
    const areUnited = (): boolean => {
      for (const { live, name } of nodes) {
        if (!live?.membership.rivals.some(({ device }) => device.equals(ada.publicKey))) continue
        live.membership.follow(encodeZ32(ada.publicKey))
        world.trace(`${name} follows ${ada.name}`)
        world.count('followed')
      }
      return nodes.every(({ live }) => live?.membership.digest?.equals(ada.live?.membership.digest ?? Buffer.of()))
    }
    if (!(await world.run(world.net.nowMs + 120_000, areUnited))) world.violated('a device cannot follow the owner')
  }

  /** The thief has an older copy of the store, and meets the devices that have not heard of the removal. */
  async #restoredBackup(ada: SimDevice, thief: SimDevice, others: SimDevice[]): Promise<void> {
    const world = this.#world
    const backup = thief.disk.copy()
    await this.#pass(500, 3000)
    this.#part([thief, ...others.filter(() => world.chance(0.6))])
    await this.#pass(0, 3000)
    await this.#remove(ada, thief)
    thief.crash(1)
    thief.putBack(backup)
    thief.boot()
    await this.#pass(2000, 20_000)
  }

  #check(): void {
    const world = this.#world
    const [first] = world.honest
    const epoch = first.keys.epochs.current
    for (const d of world.honest) {
      if (d.s.replica.removedLogs.hasRejected)
        world.violated(`${d.name} keeps entries that a removed device wrote too late`)
      if (!d.keys.epochs.current.id.equals(epoch.id)) world.violated(`${d.name} and ${first.name} use different epochs`)
    }
    for (const { membership } of [...world.honest, ...world.keepers].map(({ live }) => live!))
      this.#thief?.hear([...membership.records, ...membership.voided.map(({ record }) => record)])
    if ([...this.#secrets, epoch].some((secret) => this.#thief?.opens(secret)))
      world.violated('the thief can decrypt data from after its removal')
    for (const d of world.gone) {
      if (d.keys.epochs.find(epoch.id, 0)) world.violated(`${d.name} has the current secret`)
      if (world.honest.some(({ s }) => s.peers.status().some(({ device }) => device === encodeZ32(d.publicKey))))
        world.violated(`${d.name} is still connected`)
    }
  }

  /** A new device joins with a key that was printed after the removal. */
  async #recover(ada: SimDevice): Promise<void> {
    const world = this.#world
    const key = issueKey({ keys: ada.keys, membership: ada.s.membership }, 'full', world.wallMs)
    const fay = world.add('fay', DriveKeys.fromCapability(key))
    fay.boot()
    this.#thief?.hear(ada.s.membership.records)
    for (let n = 0; n < 10 && fay.state.is === 'joining'; n++)
      this.#thief?.attack(fay.state.at.joiner.membership, () => true)
    world.count('joined with a new key')
    await settle(world)
    this.#check()
  }
}
