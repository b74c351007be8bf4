/**
 * Runs the programs whose files belong together, and checks what they have left (docs/internals/simulation.md).
 *
 * After each fsynced piece of work, its program creates an empty file as a receipt. A device passes its changes on in
 * order, so the work must have survived if the receipt has, even if the device's disk was destroyed.
 */
import { ROOT_INO, S_IFDIR, type Inode } from '../../../../lib/tree/inode.js'
import { entriesOf } from '../../../../lib/tree/walk.js'
import { seeded } from '../../network.js'
import type { SimDevice } from '../device.js'
import type { World } from '../world.js'
import { Database } from './database.js'
import { CallError, Process } from './process.js'
import { Repository } from './repository.js'
import type { Unit } from './unit.js'
import { WholeFolder } from './whole-folder.js'

/** The folder at the top of the drive that holds all units. The other programs leave it alone. */
export const UNITS = 'units'
const RECEIPTS = `${UNITS}/receipts`

const MODELS = {
  journal: (folder: string): Unit => new Database(folder, '-journal'),
  wal: (folder: string): Unit => new Database(folder, '-wal'),
  git: (folder: string): Unit => new Repository(folder),
  whole: (folder: string): Unit => new WholeFolder(folder),
}
export type UnitKind = keyof typeof MODELS
export const UNIT_KINDS = Object.keys(MODELS) as UnitKind[]

/** The share of all steps that goes to these programs. */
const STEP_SHARE = 0.4
/** The longest time that a device waits before it runs the same program again. It keeps the units small. */
const REST_MS = 12_000
const LIMIT_MS = 600_000
/** A file is locked, another device has changed a name meanwhile, or content is out of reach. */
const USUAL = ['EAGAIN', 'ENOLCK', 'EBUSY', 'EEXIST', 'ENOENT', 'ESTALE', 'EIO', 'ENOTCONN']

interface Work {
  kind: UnitKind
  tag: string
  device: SimDevice
  /** Its device has gone back to a backup since. */
  isAtRisk: boolean
}

/** Three quarters of the seeds with all layers have units, and most of those have several. */
export function drawnUnits(seed: number): UnitKind[] {
  const random = seeded(seed ^ 0x0d1b5e)
  return random() < 0.2 ? [] : UNIT_KINDS.filter(() => random() < 0.5)
}

export class Units {
  readonly #world: World
  readonly #units: Map<UnitKind, Unit>
  readonly #synced: Work[] = []
  readonly #running = new Map<Process, UnitKind>()
  /** By the names of the device and the kind. */
  readonly #restsUntilMs = new Map<string, number>()
  /** The receipts that each device had when it gave up its index for a resync. */
  readonly #beforeResync = new Map<SimDevice, string[]>()
  #pids = 0
  #tags = 0

  constructor(world: World, kinds: readonly UnitKind[]) {
    this.#world = world
    this.#units = new Map(kinds.map((kind) => [kind, MODELS[kind](`${UNITS}/${kind}`)]))
  }

  /** Puts the units into a new drive. */
  create(device: SimDevice): void {
    const { posix } = device.s.drive!
    const owner = { uid: 1, gid: 1 }
    const mkdir = (dir: number, name: string): number =>
      device.lookup(dir, name) || (posix.make(dir, Buffer.from(name), S_IFDIR | 0o755, 0, owner) as Inode).ino
    RECEIPTS.split('/').reduce(mkdir, ROOT_INO)
    for (const { folder, initial } of this.#units.values()) {
      for (const [path, data] of Object.entries(initial)) {
        const names = `${folder}/${path}`.split('/')
        const name = names.pop()!
        const dir = names.reduce(mkdir, ROOT_INO)
        const content = { data: Buffer.from(data ?? ''), xattrs: [], mtime: device.clock.now() }
        if (data === null) mkdir(dir, name)
        else posix.makeWhole(dir, Buffer.from(name), owner, content)
      }
    }
  }

  /** The inodes of the folder `UNITS` and of everything in it, also where a resync has copied it. */
  inodesOn(device: SimDevice): Set<number> {
    const query = `WITH RECURSIVE below(ino) AS (SELECT ? UNION SELECT d.ino FROM dentry d JOIN below ON d.parent = below.ino)
      SELECT ino FROM below`
    const below = (dir: number) => device.s.db.sql.prepare(query).pluck().all(device.lookup(dir, UNITS)) as number[]
    return new Set([...below(ROOT_INO), ...recoveredOn(device).flatMap(({ ino }) => [ino, ...below(ino)])])
  }

  /** Returns false if the step is left to the other programs. */
  step(device: SimDevice): boolean {
    const world = this.#world
    if (!world.chance(STEP_SHARE)) return false
    const kind = world.pick([...this.#units.keys()])
    const key = `${device.name} ${kind}`
    const isRunning = this.#alive().some((process) => process.device === device && this.#running.get(process) === kind)
    if (isRunning || world.net.nowMs < (this.#restsUntilMs.get(key) ?? 0)) return true
    this.#restsUntilMs.set(key, world.net.nowMs + world.below(REST_MS))
    this.run(device, kind).catch((error: Error) => world.broken(device, error))
    return true
  }

  /** Runs a program once. */
  async run(device: SimDevice, kind: UnitKind): Promise<void> {
    const world = this.#world
    const process = new Process(device, ++this.#pids)
    const failed = (error: Error): void => {
      if (!(error instanceof CallError) || !USUAL.includes(error.message)) throw error
      world.trace(`${device.name} fails in ${kind}: ${error.message}`)
      world.count(`${kind} told ${error.message}`)
    }
    const newTag = (): string => {
      const tag = `${device.name}-${++this.#tags}`
      world.trace(`${device.name} begins ${kind} ${tag}`)
      return tag
    }
    const synced = async (tag: string): Promise<void> => {
      world.trace(`${device.name} has fsynced ${kind} ${tag}`)
      world.count(`${kind} fsynced`)
      this.#synced.push({ kind, tag, device, isAtRisk: false })
      await process.close(await process.open(`${RECEIPTS}/${tag}`, 'exclusive'))
    }
    this.#running.set(process, kind)
    await this.#units.get(kind)!.use({ process, newTag, synced }).catch(failed)
    await process.exit().catch(failed)
    this.#running.delete(process)
  }

  wentBack(device: SimDevice): void {
    for (const work of this.#synced) work.isAtRisk ||= work.device === device
  }

  /** Call this when a device is about to exchange its index for the one that a resync has downloaded. */
  resyncs(device: SimDevice): void {
    this.#beforeResync.set(device, receiptsOn(device))
  }

  /** After a resync, this counts the units that each side has changed. Call it before the device reapplies its changes. */
  booted(device: SimDevice): void {
    const ours = this.#beforeResync.get(device)
    if (!ours) return
    this.#beforeResync.delete(device)
    const theirs = receiptsOn(device)
    for (const kind of this.#units.keys()) {
      const hasMore = (one: string[], other: string[]): boolean =>
        this.#synced.some((work) => work.kind === kind && one.includes(work.tag) && !other.includes(work.tag))
      if (!hasMore(ours, theirs)) continue
      this.#world.count(`${kind} changed on ${hasMore(theirs, ours) ? 'both sides' : 'one side'} of a resync`)
    }
  }

  /** Waits until all programs have ended. */
  async finish(): Promise<void> {
    const world = this.#world
    if (this.#alive().length === 0 || (await world.run(world.net.nowMs + LIMIT_MS, () => this.#alive().length === 0)))
      return
    const [process] = this.#alive()
    world.violated(`the program ${this.#running.get(process)} hangs on ${process.device.name}`)
  }

  /** Checks the units on one device. Call it when all devices have the same tree. */
  async faults(device: SimDevice): Promise<string[]> {
    const world = this.#world
    let faults: string[] | undefined
    this.#faultsOn(device).then(
      (found) => (faults = found),
      (error: Error) => world.broken(device, error),
    )
    await world.run(world.net.nowMs + LIMIT_MS, () => faults !== undefined)
    return faults ?? [`${device.name} cannot read the units`]
  }

  async #faultsOn(device: SimDevice): Promise<string[]> {
    const world = this.#world
    const process = new Process(device, ++this.#pids)
    const receipts = receiptsOn(device)
    const isOwed = (work: Work): boolean =>
      receipts.includes(work.tag) || (!work.isAtRisk && world.honest.includes(work.device))
    const faults: string[] = []
    for (const [kind, unit] of this.#units) {
      const all = await process.filesBelow(unit.folder)
      // Work on top of a removed device's late changes is saved there. Databases are incomplete there.
      for (const { name } of kind === 'whole' || kind === 'git' ? recoveredOn(device) : [])
        if (await process.exists(`${name}/${unit.folder}`))
          all.push(...(await process.filesBelow(`${name}/${unit.folder}`)))
      const damaged = all.filter((path) => isDamaged(device, path))
      const files = all.filter((path) => !damaged.includes(path))
      const owed = this.#synced.filter((work) => work.kind === kind && isOwed(work)).map(({ tag }) => tag)
      if (world.isVerbose)
        console.log(all.map((path) => path + (damaged.includes(path) ? ' is damaged' : '')).join('\n'))
      world.count(`${kind} checked${damaged.length > 0 ? ' with destroyed content' : ''}`)
      faults.push(...(await unit.check({ process, files, damaged, owed })).map((fault) => `${kind}: ${fault}`))
    }
    await process.exit()
    return faults
  }

  #alive(): Process[] {
    return [...this.#running.keys()].filter((process) => process.isMounted)
  }
}

function inodeAt(device: SimDevice, path: string): number {
  return path.split('/').reduce((dir, name) => device.lookup(dir, name), ROOT_INO)
}

function receiptsOn(device: SimDevice): string[] {
  return device.names(inodeAt(device, RECEIPTS))
}

/** Whether a file lacks content whose only copy was destroyed. */
function isDamaged(device: SimDevice, path: string): boolean {
  const { chunks, replica } = device.s
  return replica.tree.rows
    .allExtents(inodeAt(device, path))
    .some(
      ({ chunk }) => chunks.get(chunk)!.seg < 0 && device.world.isExcused(chunks.identity(chunk)!.h.toString('hex')),
    )
}

/** The folders into which a resync has copied a part of `UNITS`. */
function recoveredOn(device: SimDevice): { name: string; ino: number }[] {
  const { tree } = device.s.replica
  return Array.from(entriesOf(tree, ROOT_INO), ({ name, ino }) => ({ name: name.toString(), ino })).filter(
    ({ name, ino }) => name.startsWith('recovered (') && tree.get(ino)?.isDir && device.lookup(ino, UNITS) !== 0,
  )
}
