/**
 * Programs on three devices write lines into the same files, and rename these, while links drop, power is cut, disks are put back
 * to older states and devices are cloned with all that they have. In the end the trees are equal, and each line that was written and
 * fsynced is in a file or a conflict copy, and in none of them twice.
 *
 * Devices are whole drives (whole.ts): lines go through open files, their flushes and the sealing workers.
 */
import { isDfsError } from '../../../lib/errors.js'
import { ELSEWHERE } from '../../../lib/store/chunk-table.js'
import { ROOT_INO } from '../../../lib/tree/inode.js'
import { Sqlite } from '../../../lib/util/sqlite.js'
import { Copies } from './copies.js'
import type { SimDevice } from './device.js'
import { filesBelow } from './race.js'
import { cut, settle, type Options, type Result } from './scenario.js'
import type { SimDrive } from './whole.js'
import { worldOf } from './variation.js'
import type { World } from './world.js'

const NAMES = ['ada', 'bob', 'cyd']
const LOGS = ['/log', '/notes.txt', '/jobs/daily.log']
/** In place of lines whose content is nowhere. */
const LOST = '?'
/** What a program may be told. */
const USUAL = ['ENOENT', 'EEXIST', 'ENOTDIR', 'EISDIR', 'EBUSY'] as const
const HEAL_MS = 300_000

type OpenFile = Awaited<ReturnType<SimDrive['open']>>

export async function runLines(seed: number, options: Options = {}): Promise<Result> {
  const world = worldOf(seed, options, { isWhole: true })
  world.keepLogBytes = 1 << 20
  world.graces = {
    graceMs: 2000,
    freshMs: 1000,
    stating: { settleMs: 500, afterMs: 2000 },
    jobMs: world.pick([20, 200, 1000]),
  }
  world.onBoot = options.sabotage ?? (() => {})
  try {
    return await new Lines(world).run()
  } finally {
    world.close()
  }
}

class Lines {
  readonly #world: World
  /** Lines that an fsync has promised, and the content that they are in, by its hashes. */
  readonly #written = new Map<string, string[]>()
  /** Those of them that have gone to a conflict copy at once. */
  readonly #inCopies = new Set<string>()
  /** With odd seeds, some programs keep their log open for the next line. */
  readonly #open = new Map<SimDrive, Map<string, OpenFile>>()
  #lines = 0
  #isHealing = false

  constructor(world: World) {
    this.#world = world
  }

  async run(): Promise<Result> {
    const world = this.#world
    for (const [i, name] of NAMES.entries()) {
      const d = world.add(name)
      if (i === 0) d.create()
      else d.boot()
    }
    const reconnect = world.net.every(700, () => {
      if (world.chance(0.8)) world.net.connectAll()
    })
    world.net.connectAll()
    await world.run(20_000, () => world.devices.every((d) => d.live))
    const copies = new Copies(world, world.below(3))
    const copying = world.between(15, 100)
    const crashes = world.chance(0.5) ? world.between(30, 300) : Infinity
    const cuts = world.between(10, 60)
    const act = () => {
      if (this.#isHealing) return
      world.net.after(world.between(1, 200), act)
      const d = world.pick(world.devices)
      if (world.below(copying) === 0) return this.#copy(copies, d)
      if (!d.isOn) return world.chance(0.3) ? d.boot() : undefined
      if (world.below(cuts) === 0) return cut(world)
      if (d.isMember && world.below(crashes) === 0) return d.crash(world.random())
      if (d.live) this.#step(d)
    }
    act()
    await world.run(world.net.nowMs + world.between(5_000, 30_000))
    this.#isHealing = true
    this.#closeLogs()
    world.net.heal()
    for (const d of world.devices) if (!d.isOn) d.boot()
    await this.#flushed()
    await settle(world, true)
    await this.#look()
    reconnect()
    return {
      seed: world.seed,
      digest: world.digest(),
      events: world.events,
      counts: world.counts,
      simulatedMs: world.net.nowMs,
      synced: this.#written.size,
    }
  }

  /** What was only on a disk that is put back is gone with that. */
  #copy(copies: Copies, d: SimDevice): void {
    const { counts, devices } = this.#world
    const before = counts['put back'] ?? 0
    copies.step(d)
    if ((counts['put back'] ?? 0) === before) return
    const there = contentsOf(devices)
    for (const [line, chunks] of this.#written) {
      if (chunks.every((h) => there.has(h))) continue
      this.#written.delete(line)
      if (this.#inCopies.has(line)) this.#world.count('excused a line in a conflict copy')
    }
  }

  #step(d: SimDevice): void {
    this.#world.stepped.emit(d)
    const drive = d.s.drive!
    this.#write(d, drive).catch((e: Error) => {
      if (d.live?.drive !== drive) return
      if (USUAL.some((code) => isDfsError(e, code))) return this.#world.count(`told ${(e as { code?: string }).code}`)
      this.#world.broken(d, e)
    })
  }

  async #write(d: SimDevice, drive: SimDrive): Promise<void> {
    const world = this.#world
    const path = world.pick(LOGS)
    if (world.chance(0.04)) return drive.rename(path, `${path}.${d.name}${++this.#lines}`)
    if (path.startsWith('/jobs/')) await drive.mkdir('/jobs', { recursive: true })
    const open = this.#open.get(drive) ?? new Map<string, OpenFile>()
    this.#open.set(drive, open)
    const kept = open.get(path)
    open.delete(path)
    const file = kept ?? (await drive.open(path, 'a'))
    const inode = drive.tree.get((await file.stat()).ino)!
    const lines = Array.from({ length: world.chance(0.1) ? 5 : 1 }, () => `${d.name} ${++this.#lines}`)
    for (const line of lines) {
      await drive.files.append(inode, Buffer.from(`${line}\n`))
      world.trace(`${d.name} appends "${line}" to ${path}`)
    }
    if (world.chance(0.5)) {
      await file.sync()
      world.count('fsync')
      // Lines that were written while the log was held may have gone to a conflict copy.
      const holders = new Set([inode.ino, (await file.stat()).ino])
      const extents = [...holders].flatMap((ino) => drive.tree.rows.allExtents(ino))
      const chunks = [...new Set(extents.map((e) => d.s.chunks.identity(e.chunk)!.h.toString('hex')))]
      if (d.live?.drive === drive) for (const line of lines) this.#written.set(line, chunks)
      if (holders.size > 1) for (const line of lines) this.#inCopies.add(line)
    }
    if (world.seed % 2 === 1 && !this.#isHealing && !open.has(path) && world.chance(0.5)) open.set(path, file)
    else await file.close()
  }

  #closeLogs(): void {
    for (const d of this.#world.devices) {
      const drive = d.live?.drive
      for (const file of (drive && this.#open.get(drive)?.values()) ?? [])
        file.close().catch((e: Error) => d.live?.drive === drive && this.#world.broken(d, e))
    }
  }

  async #flushed(): Promise<void> {
    const world = this.#world
    const isDone = () => world.honest.every((d) => d.live?.drive?.files.dirtyBytes === 0)
    if (!(await world.run(world.net.nowMs + HEAL_MS, isDone))) world.violated('what programs wrote is not flushed')
  }

  async #look(): Promise<void> {
    const world = this.#world
    const [first, ...others] = world.honest as [SimDevice, ...SimDevice[]]
    const files = await this.#contents(first)
    for (const d of others) {
      const there = await this.#contents(d)
      for (const [path, text] of files)
        if (there.get(path) !== text) world.violated(`${path} is another on ${first.name} and on ${d.name}`)
    }
    const found = new Set<string>()
    for (const [path, text] of files) {
      const lines = text
        .split('\n')
        .slice(0, -1)
        .filter((line) => line !== LOST)
      const twice = lines.filter((line, i) => lines.indexOf(line) !== i)
      if (twice.length > 0) world.violated(`${path} has lines twice: ${twice.slice(0, 5).join(', ')}`)
      if (text.includes('\0')) world.violated(`${path} has zeros`)
      for (const line of lines) found.add(line)
      if (path.includes('(conflict')) world.count('conflict copy')
    }
    const lost = [...this.#written.keys()].filter((line) => !found.has(line))
    if (lost.length > 0)
      world.violated(
        `${lost.length} of ${this.#written.size} fsynced lines are nowhere: ${lost.slice(0, 5).join(', ')}`,
      )
  }

  async #contents(d: SimDevice): Promise<Map<string, string>> {
    const world = this.#world
    const drive = d.s.drive!
    const texts = new Map<string, string>()
    let isDone = false
    let at = ''
    const read = async () => {
      for (const path of filesBelow(d, ROOT_INO, '')) {
        at = path
        // Not by path: a device shows a former version of a file whose content is nowhere.
        const inode = path
          .split('/')
          .slice(1)
          .reduce((dir, name) => drive.tree.get(drive.tree.lookup(dir, Buffer.from(name)))!, drive.tree.get(ROOT_INO)!)
        // What went with a disk that was put back is known by name alone.
        const parts = drive.tree.rows.allExtents(inode.ino).map(async ({ off, len, chunk }) => {
          const isLost =
            d.s.chunks.get(chunk)!.seg === ELSEWHERE && world.isExcused(d.s.chunks.identity(chunk)!.h.toString('hex'))
          return isLost ? `${LOST}\n` : Buffer.concat(await drive.reader.read(inode, off, len)).toString()
        })
        texts.set(path, (await Promise.all(parts)).join(''))
      }
    }
    read().then(
      () => {
        isDone = true
      },
      (e: Error) => world.broken(d, e),
    )
    await new Promise((resolve) => setImmediate(resolve))
    if (!isDone && !(await world.run(world.net.nowMs + HEAL_MS, () => isDone)))
      world.violated(`${d.name} does not get to read ${at}`)
    return texts
  }
}

/** Hashes of the content that is on their disks. */
function contentsOf(devices: readonly SimDevice[]): Set<string> {
  const found = new Set<string>()
  for (const { disk } of devices) {
    for (const image of [disk.image, disk.before]) {
      if (!image) continue
      const db = new Sqlite(image.bytes)
      for (const h of db.prepare('SELECT lower(hex(h)) FROM chunk WHERE seg >= 0').pluck().all() as string[])
        found.add(h)
      db.close()
    }
  }
  return found
}
