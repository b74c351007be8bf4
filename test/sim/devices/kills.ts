/**
 * Whole drives whose processes are killed while programs write, among power cuts, full disks, lost links and merges. Each
 * device has a folder of its own (random-writer.ts), and all append lines to one log.
 */
import { fail, isDfsError } from '../../../lib/errors.js'
import { RandomWriter } from '../../helpers/random-writer.js'
import type { SimDevice } from './device.js'
import { findings } from './dump.js'
import { SimRing } from './ring.js'
import { compare, heads, type Options, type Result } from './scenario.js'
import { worldOf } from './variation.js'
import type { SimDrive } from './whole.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd']
const BUSY_MS = 3000
const HEAL_MS = 600_000

export async function runKills(seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, options, { isWhole: true })
  world.graces = { stating: { settleMs: 500, afterMs: 2000 }, jobMs: world.pick([5, 50, 500]) }
  world.onBoot = (d) => options.sabotage?.(d)
  try {
    await run(world)
    const { events, counts } = world
    return { seed, digest: world.digest(), events, counts, simulatedMs: world.net.nowMs, synced: 0 }
  } finally {
    world.close()
  }
}

async function run(world: World): Promise<void> {
  const wait = (ms: number, isDone?: () => boolean): Promise<boolean> => world.run(world.net.nowMs + ms, isDone)
  const finish = async (work: Promise<unknown>): Promise<void> => {
    let isDone = false
    void work.then(() => (isDone = true)).catch((error: Error) => world.broken(world.devices[0], error))
    if (!(await wait(HEAL_MS, () => isDone))) world.violated('a call does not end')
  }
  const users = NAMES.slice(0, world.between(1, 3)).map((name) => new User(world.add(name)))
  const [first, ...others] = world.devices
  first.create()
  const setUp = async (drive: SimDrive): Promise<void> => {
    for (const { name } of world.devices) await drive.mkdir(`/${name}`)
    await (await drive.open('/log', 'w')).close()
    await drive.sync()
  }
  await finish(setUp(first.s.drive!))
  for (const d of others) d.boot()
  world.net.every(700, () => world.net.connectAll())
  await wait(HEAL_MS, () => world.devices.every((d) => d.live))

  for (const user of users) user.begin()
  await wait(BUSY_MS)
  for (const user of users) user.end()
  const isEven = (): boolean => new Set(world.devices.map((d) => heads(d))).size === 1
  await wait(5000)
  await wait(HEAL_MS, () => users.every((user) => user.isIdle))
  await finish(Promise.all(world.devices.map((d) => d.s.drive!.sync())))
  await wait(5000)
  if (!(await wait(HEAL_MS, isEven))) world.violated('the devices do not agree')
  for (const d of others) compare(world, first, d)
  for (const d of world.devices) for (const finding of findings(d)) world.violated(`${d.name}: ${finding}`)
  await finish(checkLog(first.s.drive!, users))
}

async function checkLog(drive: SimDrive, users: User[]): Promise<void> {
  const log = await drive.open('/log')
  const lines = (await log.read(0, (await log.stat()).size)).toString().split('\n')
  const found = new Set(lines)
  if (found.size < lines.length) throw new Error('a line of the log is doubled')
  for (const line of users.flatMap((user) => user.lines)) if (!found.has(line)) throw new Error(`"${line}" is lost`)
}

/** The programs and the troubles of one device. */
class User {
  /** The lines that must be in the log. */
  readonly lines: string[] = []
  isIdle = false
  readonly #d: SimDevice
  readonly #ring = new SimRing()
  readonly #writer: RandomWriter
  #syncedLines = 0
  #serial = 0
  #isEnding = false
  /** The power was cut since the writer last checked its folder. */
  #wasCut = false

  constructor(d: SimDevice) {
    this.#d = d
    d.disk.ring = this.#ring
    this.#writer = new RandomWriter(`/${d.name}`, d.world.random)
  }

  begin(): void {
    this.#run()
    this.#troubleLater()
  }

  end(): void {
    this.#isEnding = true
    this.#ring.isFull = false
  }

  #run(): void {
    const d = this.#d
    const { world } = d
    const drive = d.s.drive!
    const pause = (): Promise<void> =>
      new Promise((resolve) => drive.timers.after(world.chance(0.7) ? 0 : world.below(250), resolve))
    const repeat = async (step: () => Promise<void>): Promise<void> => {
      for (; !this.#isEnding; await pause()) await step()
    }
    drive.space.take = () => {
      if (this.#ring.isFull && world.chance(0.3)) throw fail('ENOSPC', 'the disk is full')
    }
    const work = async (): Promise<void> => {
      const fault = await this.#writer.check(drive, this.#wasCut)
      this.#wasCut = false
      if (fault) world.fail(`${d.name}: ${fault}`)
      await Promise.all([repeat(() => this.#writer.step(drive)), repeat(() => this.#append(drive))])
      this.isIdle = true
    }
    work().catch((error: Error) => d.live?.drive === drive && world.broken(d, error))
  }

  async #append(drive: SimDrive): Promise<void> {
    const d = this.#d
    const line = `${d.name} ${++this.#serial}`
    const log = await drive.open('/log', 'a')
    try {
      await log.write(0, Buffer.from(`${line}\n`))
      if (d.live?.drive === drive) this.lines.push(line)
      if (d.world.chance(0.05)) await log.sync().then(() => (this.#syncedLines = this.lines.length))
    } catch (error) {
      if (!isDfsError(error, 'ENOSPC')) throw error
    }
    await log.close()
  }

  #troubleLater(): void {
    const { world } = this.#d
    world.net.after(world.between(1, 500), () => {
      if (this.#isEnding) return
      this.#trouble()
      this.#troubleLater()
    })
  }

  #trouble(): void {
    const d = this.#d
    const { world } = d
    const dice = world.random()
    if (dice < 0.2) return this.#ring.writeBack(world.random)
    if (dice < 0.3) return world.net.disconnect(d.name, world.pick(world.devices).name)
    if (dice < 0.45) {
      this.#ring.isFull = !this.#ring.isFull && world.chance(0.5)
      return world.count(this.#ring.isFull ? 'full disk' : 'room')
    }
    this.#writer.crashed()
    if (dice < 0.85) d.kill()
    else {
      if (world.chance(0.6)) this.#ring.writeBack(world.random)
      d.crash(world.random())
      this.lines.length = this.#syncedLines
      this.#wasCut = true
    }
    d.boot()
    if (dice < 0.85 && !d.s.replica.journal.intents.isReplayComplete) world.fail(`${d.name} has skipped a change`)
    this.#run()
  }
}
