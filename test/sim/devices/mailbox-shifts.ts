/**
 * The shifts of shifts.ts, with a faulty mailbox in place of the storage device. The devices meet when they join, and after
 * that only if a status asks for it. In the end they have one tree, and the mailbox is empty.
 *
 * One device may keep only a cache, and one may be linked to a storage device. A removal or a restore must not cost any content
 * that the device has left in the mailbox.
 */
import { chunksIn } from '../../../lib/backup/pack.js'
import { turn } from '../../../lib/clock.js'
import { folderOf } from '../../../lib/mailbox/formats.js'
import { chunkId } from '../../../lib/seal/chunk.js'
import { ELSEWHERE } from '../../../lib/store/chunk-table.js'
import type { SimDevice } from './device.js'
import { SimKeeper } from './keeper.js'
import { Programs } from './programs.js'
import { SimProvider } from './provider.js'
import { settle, type Options, type Result } from './scenario.js'
import { VARIANTS } from './shifts.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd']
const SHIFT_MS = 50_000
/** A limit that a few files exceed. */
const TINY_LIMIT_BYTES = 16 << 10
/** With an even seed the cache is always full, and with an odd one never. */
const CACHE_BYTES = [1, 64 << 20]
const MAX_QUIET_ROUNDS = 12

export async function runMailboxShifts(seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, options, { isWhole: true })
  try {
    await new MailboxShifts(world).run(VARIANTS[seed % VARIANTS.length])
    const { events, counts, syncedWrites: synced } = world
    return { seed, digest: world.digest(), events, counts, simulatedMs: world.net.nowMs, synced }
  } finally {
    world.close()
  }
}

export class MailboxShifts {
  readonly #world: World
  readonly #programs: Programs
  readonly #provider: SimProvider
  #cache: SimDevice | undefined
  #areAllLinked = false
  #restoredKey: Buffer | undefined
  /** The objects that a restored store has posted before it became a new device. */
  readonly #abandoned = new Set<string>()
  /** The folders that the latest statuses offer to give up. */
  #stranded: string[] = []
  /** The chunks in the deleted packs of a removed or restored device that no running device kept, by id in hex. */
  readonly #cleared = new Set<string>()

  constructor(world: World) {
    this.#world = world
    this.#programs = new Programs(world)
    this.#provider = world.provider = new SimProvider(world.seed)
    world.net.isDialed = (...ends) =>
      this.#areAllLinked || [world.keepers[0], world.honest[0]].every((node) => ends.includes(node?.name))
    world.onSought = () => {}
    world.onBoot = ({ s }) => s.timers.soon(() => s.drive!.mailboxJobs.schedule())
  }

  async run(variant: (typeof VARIANTS)[number]): Promise<void> {
    const world = this.#world
    world.count(variant)
    await this.populate(variant === 'removed' ? 3 : world.between(2, 3))
    if (world.chance(0.4)) await this.#addStorageDevice()
    if (variant === 'removed' || world.chance(0.4)) {
      world.count('with a cache')
      await this.#setCache((this.#cache = world.pick(world.devices)), CACHE_BYTES[world.seed % 2])
    }
    this.#provider.faultiness = world.pick([0, 0.01, 0.04])
    await this.#rounds(2)
    const one = world.pick(world.devices)
    // Months pass in both of these, but only a device that is switched off for all of them may be set aside.
    if (variant === 'switched off') await this.#months(world.devices.filter((other) => other !== one))
    if (variant === 'working apart') await this.#months(world.devices)
    if (variant === 'restored') await this.#restore(one)
    if (variant === 'removed') await this.#remove(this.#cache!)
    await this.#rounds(world.between(1, 2))
    this.#provider.faultiness = 0
    const asking = await this.drain()
    if (asking && (variant === 'joining' || variant === 'working apart')) world.violated(`a link is needed: ${asking}`)
    if (asking) {
      world.count('asked for a link')
      await this.#link(world.honest, () => this.#pass(6 * SHIFT_MS))
      await this.#rounds(1)
      let again = await this.drain()
      if (variant === 'restored' && this.#giveUp()) again = await this.drain()
      if (again) world.violated(`a second link is needed: ${again}`)
    }
    if (variant === 'restored') await this.#setFormerAside(one)
    // The former cache has to get everything through the mailbox.
    if (this.#cache && world.honest.includes(this.#cache)) {
      await this.#setCache(this.#cache, 0)
      await this.drain()
    }
    for (const d of world.honest) d.boot()
    this.#checkMailbox()
    if (world.hadAutoHistory && this.#isWaitingInVain()) {
      // A fixed retention gives up history that was freed earlier only when all devices are connected.
      world.count('linked to give up lost history')
      await this.#link(world.honest, () => this.#pass(SHIFT_MS))
      for (const d of world.honest) d.boot()
    }
    await settle(world)
  }

  /** Whether a device needs a chunk that none of them has. */
  #isWaitingInVain(): boolean {
    return this.#world.honest.some(({ s }) => s.chunks.lacking(1 << 20).some(({ id }) => !this.#isHeld(id)))
  }

  #isHeld(id: Buffer): boolean {
    return this.#world.honest.some(({ s }) => (s.chunks.placeOf(s.chunks.findById(id))?.seg ?? ELSEWHERE) !== ELSEWHERE)
  }

  /** Deletes the folders that a status has named, as the user does when their changes cannot be merged. */
  #giveUp(): boolean {
    const { objects } = this.#provider
    const names = [...objects.keys()].filter((name) => this.#stranded.some((folder) => name.startsWith(folder)))
    for (const name of names) objects.delete(name)
    if (names.length > 0) this.#world.count('gave up changes')
    return names.length > 0
  }

  /** A restored store that meets a storage device may become a new device. Its status then names the former one. */
  async #setFormerAside(d: SimDevice): Promise<void> {
    if (d.publicKey.equals(this.#restoredKey!)) return
    d.boot()
    await this.#pass(SHIFT_MS / 3)
    const [{ delays }] = d.s.drive!.mailboxJobs.list()
    if (delays.some((text) => text.includes('dfs devices aside'))) d.s.replica.roster.setAside(this.#restoredKey!)
    await this.#unmount(d, 60_000)
    const asking = await this.drain()
    if (asking) this.#world.violated(`a further link is needed: ${asking}`)
    // Its objects stay until the user removes that device.
    for (const name of this.#inTransit) if (name.includes(folderOf(this.#restoredKey!))) this.#abandoned.add(name)
  }

  #checkMailbox(): void {
    const world = this.#world
    const lacked = world.honest.flatMap(({ s }) => s.chunks.lacking(1 << 20).map(({ id }) => id.toString('hex')))
    // A device that was switched off when the pack was deleted may have the chunk.
    const destroyed = lacked.find((id) => this.#cleared.has(id) && !this.#isHeld(Buffer.from(id, 'hex')))
    if (destroyed) world.violated(`the last copy of the chunk ${destroyed} was deleted from the mailbox`)
    // While content is missing, a damaged pack stays, because it may have that content.
    const left = this.#inTransit.filter((name) => lacked.length === 0 || !name.includes('pack'))
    if (left.length > 0) world.violated(`the mailbox still has ${left.join(' ')}`)
  }

  /** It is always on, and only the first device reaches it. */
  async #addStorageDevice(): Promise<void> {
    const world = this.#world
    const [[first], keeper] = [world.devices, new SimKeeper(world, 'sue')]
    world.count('with a storage device')
    world.keepers.push(keeper)
    keeper.boot()
    first.boot()
    first.enroll(keeper, 'storage')
    world.net.every(2000, () => world.net.connectAll())
    await this.#pass(SHIFT_MS / 3)
    await this.#switchOff(first)
  }

  /** Bypasses the minimum size. With 0, the device keeps everything. */
  async #setCache(d: SimDevice, bytes: number): Promise<void> {
    d.boot()
    if (bytes === 0) await this.#finish(d.s.drive!.cache.setLimit(null))
    else d.s.db.setMeta('cache_bytes', bytes)
    await this.#switchOff(d)
  }

  /** Each device meets the first one, which may have worked in between. */
  async populate(count: number): Promise<void> {
    const world = this.#world
    const first = world.add(NAMES[0])
    first.create()
    for (const name of NAMES.slice(1, count)) {
      await this.#work(first, 2000)
      const d = world.add(name)
      await this.#link([first, d], async () => {
        if (!(await world.run(world.net.nowMs + 10 * SHIFT_MS, () => d.isMember)))
          world.violated(`${name} has not joined`)
        await this.#pass(world.pick([0, 500, 10_000]))
      })
      first.boot()
    }
    for (const d of world.devices) {
      if (!d.isOn) d.boot()
      const limit = world.chance(0.3) && { limitBytes: TINY_LIMIT_BYTES }
      await this.#finish(d.s.drive!.mailboxJobs.add('box', { address: 'plugin:simulated', ...limit }, 0))
      await this.#finish(d.s.drive!.mailboxJobs.close())
      await this.#switchOff(d)
    }
  }

  async #link(devices: SimDevice[], during: () => Promise<void>): Promise<void> {
    const { net } = this.#world
    for (const d of devices) if (!d.isOn) d.boot()
    this.#areAllLinked = true
    const stop = net.every(700, () => net.connectAll())
    await during()
    stop()
    this.#areAllLinked = false
    for (const d of devices) await this.#switchOff(d)
  }

  async #rounds(count: number, devices = this.#world.honest): Promise<void> {
    const world = this.#world
    for (let n = 0; n < count; n++) {
      for (const d of devices) {
        d.boot()
        await this.#work(d, world.chance(0.3) ? world.between(200, 5000) : SHIFT_MS)
        if (!d.live || world.chance(0.2)) await this.#crash(d, world.random())
        else await this.#unmount(d, world.pick([300, 1000, 60_000, 60_000]))
      }
    }
  }

  async #unmount(d: SimDevice, limitMs: number): Promise<void> {
    const drive = d.s.drive!
    const handingOver = drive.mailboxJobs.handOver(drive.leaving.run(), { limitMs })
    // A restored store may reopen as another device meanwhile. The simulator then stops the timers of the former drive.
    const isReopened = () => d.live?.drive !== drive
    await this.#await(handingOver, isReopened)
    if (!isReopened()) await handingOver
    await this.#switchOff(d)
  }

  /** Lets the devices take turns without working, until the mailbox stays as it is. Returns why a link is needed. */
  async drain(): Promise<string | undefined> {
    const world = this.#world
    const state = () => [...this.#provider.objects.keys()].join()
    for (let round = 0; round < MAX_QUIET_ROUNDS; round++) {
      const before = state()
      const reasons: string[] = []
      this.#stranded = []
      for (const d of world.honest) {
        d.boot()
        await this.#pass(SHIFT_MS / 3)
        const [status] = d.s.drive!.mailboxJobs.list()
        world.trace(`${d.name} says ${JSON.stringify(status)}`)
        if (status.needsLink) reasons.push(`${d.name}: ${status.needsLink}`)
        this.#stranded.push(...(status.advice?.match(/(?<=delete the folder )\S+/) ?? []))
        await this.#unmount(d, 60_000)
      }
      if (state() === before) return reasons[0]
    }
    return world.violated('the devices keep posting')
  }

  get #inTransit(): string[] {
    return [...this.#provider.objects.keys()].filter((name) => /pack|entries/.test(name) && !this.#abandoned.has(name))
  }

  async #months(devices: SimDevice[]): Promise<void> {
    const { faultiness } = this.#provider
    for (let month = 0; month < 4; month++) {
      await this.#rounds(1, devices)
      // A provider that fails for two months does get a device set aside.
      this.#provider.faultiness = 0
      for (const d of devices) {
        d.boot()
        await this.#finish(d.s.drive!.mailboxJobs.sync('box'))
        await this.#switchOff(d)
      }
      this.#provider.faultiness = faultiness
      this.#world.warp(19)
    }
    await this.#rounds(1, devices)
  }

  async #restore(d: SimDevice): Promise<void> {
    const backup = d.disk.copy()
    await this.#rounds(this.#world.between(1, 2))
    d.putBack(backup)
    this.#restoredKey = d.publicKey
    this.#watchPacksOf(d)
  }

  #watchPacksOf(d: SimDevice): void {
    const packs = `${folderOf(d.publicKey)}pack`
    this.#provider.onRemoved = (name, bytes) => {
      // A removed device still has the chunks of the packs that it deletes itself.
      if (!name.includes(packs) || (d.isOn && this.#world.gone.has(d))) return
      this.#world.count('watched pack cleared')
      const keepers = this.#world.honest.flatMap((one) => (one !== this.#cache && one.live?.chunks) || [])
      for (const sealed of chunksIn(bytes, undefined)) {
        const id = chunkId(sealed)
        const holders = keepers.filter((chunks) => {
          const num = chunks.findById(id)
          // A restored store may hold a chunk that its tree does not refer to, and would delete it.
          if (chunks === d.live?.chunks && !chunks.identity(num)?.refs) return false
          return (chunks.placeOf(num)?.seg ?? ELSEWHERE) !== ELSEWHERE
        })
        if (holders.length === 0) this.#cleared.add(id.toString('hex'))
        if (holders.length === 1 && holders[0] === d.live?.chunks) this.#world.count('only the sender has the chunk')
      }
    }
  }

  /** The removed device may post, and the third device collect that, before the removal is posted. */
  async #remove(cache: SimDevice): Promise<void> {
    const world = this.#world
    const d = world.pick(world.devices.filter((other) => other !== cache))
    const full = world.devices.find((other) => other !== d && other !== cache)!
    const [owner, third] = world.seed % 3 > 0 ? [cache, full] : [full, cache]
    const { faultiness } = this.#provider
    // The owner has to know everybody who stays.
    this.#provider.faultiness = 0
    await this.drain()
    d.boot()
    const file = await this.#finish(d.s.drive!.paths.open('/last', 'w'))
    await this.#finish(file.write(0, Buffer.from('the last file of the removed device')).then(() => file.close()))
    await this.#unmount(d, 60_000)
    await this.#rounds(1, [d])
    this.#watchPacksOf(d)
    // The third device hears of these changes only with the removal.
    owner.boot()
    await this.#finish(owner.s.drive!.mailboxJobs.sync('box'))
    this.#provider.faultiness = faultiness
    owner.s.replica.remove(owner.s.membership.members().filter(({ key }) => key.equals(d.publicKey)))
    world.trace(`${owner.name} removes ${d.name}`)
    world.removed(d)
    await this.#unmount(owner, world.pick([0, 60_000]))
    await this.#rounds(1, [d, third].slice(0, world.below(3)))
  }

  async #work(d: SimDevice, forMs: number): Promise<void> {
    for (let part = 0; part < 4; part++) {
      for (let n = this.#world.below(4); n > 0 && d.live; n--) this.#programs.step(d)
      if (d.live && this.#world.chance(0.5)) this.#world.fsync(d)
      await this.#pass(forMs / 4)
    }
  }

  async #switchOff(d: SimDevice): Promise<void> {
    d.live?.replica.journal.touched()
    if (d.live) await this.#finish(d.s.replica.journal.settle())
    await this.#crash(d, 1)
  }

  /** Work that yields to the real event loop would otherwise run on, and find its index closed. */
  async #crash(d: SimDevice, keep: number): Promise<void> {
    for (let i = 0; i < 1000; i++) await turn()
    d.crash(keep)
  }

  async #finish<T>(work: Promise<T>): Promise<T> {
    await this.#await(work)
    return work
  }

  async #await(work: Promise<unknown>, isAbandoned = () => false): Promise<void> {
    let isDone = false
    void work.catch(() => {}).then(() => (isDone = true))
    if (!(await this.#world.run(this.#world.net.nowMs + 10 * SHIFT_MS, () => isDone || isAbandoned())))
      this.#world.violated('a call hangs')
  }

  async #pass(ms: number): Promise<void> {
    await this.#world.run(this.#world.net.nowMs + ms)
  }
}
