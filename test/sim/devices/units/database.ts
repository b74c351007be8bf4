/** A program that uses a database with the calls and locks of SQLite (https://sqlite.org/lockingv3.html). */
import {
  addFrame,
  encodeLogHeader,
  encodePage,
  inconsistency,
  logIn,
  PAGE_BYTES,
  pagesIn,
  withLog,
  type Frame,
  type Log,
  type LogSuffix,
  type Page,
  type Pages,
} from './database-format.js'
import { unless, type Descriptor, type Process, type Range } from './process.js'
import type { Outcome, Run, Unit } from './unit.js'

const PENDING: Range = [2 ** 30, 1]
const RESERVED: Range = [2 ** 30 + 1, 1]
const SHARED: Range = [2 ** 30 + 2, 510]
/** In the shared memory: every connection holds this byte. */
const IN_USE: Range = [128, 1]
const MAX_PAGES = 6
const MAX_ROWS = 20
/** The chance that a program is killed at a point where it leaves its journal behind. */
const KILL_CHANCE = 0.15

export class Database implements Unit {
  readonly folder: string
  readonly initial: Unit['initial']
  readonly #path: string
  readonly #suffix: LogSuffix
  /** The transactions whose row a later transaction has seen and deleted. */
  readonly #deleted = new Set<string>()

  constructor(folder: string, suffix: LogSuffix) {
    this.folder = folder
    this.#path = `${folder}/app.db`
    this.#suffix = suffix
    const pages = [['', ''], [], []].map((rows, index) => this.#encode({ index, page: { stamp: '', rows } }))
    this.initial = { 'app.db': Buffer.concat(pages) }
  }

  async use(run: Run): Promise<void> {
    const file = await run.process.open(this.#path, 'update')
    await run.process.dawdle()
    await lockShared(run.process, file)
    await (this.#suffix === '-wal' ? this.#useWal(run, file) : this.#useJournal(run, file))
  }

  async check({ process, files, damaged, owed }: Outcome): Promise<string[]> {
    const faults: string[] = []
    const found = new Set<string>()
    for (const path of files.filter((one) => one.endsWith('.db') && !damaged.includes(one + this.#suffix))) {
      const file = await process.open(path, 'read')
      await lockShared(process, file)
      const log = logIn(this.#suffix, await process.readFile(path + this.#suffix))
      const pages = withLog(pagesIn(await process.read(file)), log)
      await process.close(file)
      const fault = inconsistency(pages)
      if (fault) faults.push(`${path} is corrupt: ${fault}`)
      for (const page of pages.slice(1)) for (const row of page?.rows ?? []) found.add(row)
      if (path !== this.#path) process.device.world.count(`conflict copy of a database${log ? ' with a journal' : ''}`)
    }
    // A damaged version may hold any transaction.
    const lost = damaged.length > 0 ? [] : owed.filter((tag) => !found.has(tag) && !this.#deleted.has(tag))
    return [...faults, ...lost.map((tag) => `no database has the fsynced transaction ${tag}`)]
  }

  async #useJournal(run: Run, file: Descriptor): Promise<void> {
    const { process } = run
    const { world } = process.device
    const path = `${this.#path}-journal`
    if ((await process.exists(path)) && !(await process.isLocked(file, RESERVED))) await this.#rollBack(process, file)
    const pages = this.#verified(process, pagesIn(await process.read(file)))
    if (world.chance(0.15)) return
    await process.lock(file, RESERVED, 'write')
    const tag = run.newTag()
    const frames = this.#insert(process, pages, tag)
    const log: Log = { salt: tag, pageCount: pages.length, frames: [] }
    const journal = await process.open(path, 'create')
    await process.write(journal, 0, encodeLogHeader(undefined, log))
    for (const { index } of frames)
      if (index < pages.length) await process.write(journal, ...addFrame(log, { index, page: pages[index] }))
    await process.dawdle()
    await lockExclusive(process, file)
    await process.fsync(journal)
    await process.write(journal, 0, encodeLogHeader('-journal', log))
    await process.fsync(journal)
    if (!(await this.#writePages(process, file, frames))) return
    await process.close(journal)
    await process.unlink(path)
    await process.syncNames()
    await run.synced(tag)
  }

  async #rollBack(process: Process, file: Descriptor): Promise<void> {
    const path = `${this.#path}-journal`
    if (!logIn('-journal', await process.readFile(path))) return
    await lockExclusive(process, file)
    const journal = await process.open(path, 'update')
    const log = logIn('-journal', await process.read(journal))
    if (log) await process.truncate(file, log.pageCount! * PAGE_BYTES)
    for (const frame of log?.frames ?? []) await process.write(file, frame.index * PAGE_BYTES, this.#encode(frame))
    await process.fsync(file)
    await process.close(journal)
    await process.unlink(path)
    await process.lock(file, SHARED, 'read')
    await process.lock(file, PENDING, 'unlock')
    process.device.world.count('rolled back a journal')
  }

  async #useWal(run: Run, file: Descriptor): Promise<void> {
    const { process } = run
    const { world } = process.device
    const wal = await process.open(`${this.#path}-wal`, 'create')
    const memory = await process.open(`${this.#path}-shm`, 'create')
    await process.lock(memory, IN_USE, 'read')
    await process.write(memory, 0, Buffer.from('18e22d0000000000', 'hex'))
    let log = logIn('-wal', await process.read(wal))
    if (log?.frames.length) world.count('recovered a write-ahead log')
    for (let left = world.below(4); ; left--) {
      const pages = this.#verified(process, withLog(pagesIn(await process.read(file)), log))
      if (left === 0) break
      const tag = run.newTag()
      if (!log?.frames.length) {
        log = { salt: tag, frames: [] }
        await process.write(wal, 0, encodeLogHeader('-wal', log))
      }
      const frames = this.#insert(process, pages, tag)
      for (const frame of frames)
        await process.write(wal, ...addFrame(log, { ...frame, isCommit: frame === frames.at(-1) }))
      await process.fsync(wal)
      await run.synced(tag)
      await process.dawdle()
    }
    if (world.chance(KILL_CHANCE)) return
    // The last connection makes a checkpoint when it closes.
    await lockExclusive(process, file)
    if (log?.frames.length && !(await this.#writePages(process, file, log.frames))) return
    await unless('ENOENT', process.unlink(`${this.#path}-shm`), undefined)
    await process.close(memory)
    await process.close(wal)
    await process.unlink(`${this.#path}-wal`)
  }

  /** Returns false if the program is killed halfway. */
  async #writePages(process: Process, file: Descriptor, frames: Frame[]): Promise<boolean> {
    const latest = new Map(frames.map((frame) => [frame.index, frame]))
    for (const frame of latest.values()) {
      await process.write(file, frame.index * PAGE_BYTES, this.#encode(frame))
      if (process.device.world.chance(KILL_CHANCE / latest.size)) return false
    }
    await process.fsync(file)
    await process.dawdle()
    return true
  }

  /** The pages of a transaction that adds a row to an old or a new page. In a full page, it replaces the oldest row. */
  #insert({ device: { world } }: Process, pages: Page[], tag: string): Frame[] {
    const index = world.between(1, Math.min(pages.length, MAX_PAGES - 1))
    const rows = [...(pages[index]?.rows ?? []), tag]
    if (rows.length > MAX_ROWS) this.#deleted.add(rows.shift()!)
    const stamps = [...pages[0].rows]
    stamps[index - 1] = tag
    return [
      { index: 0, page: { stamp: tag, rows: stamps } },
      { index, page: { stamp: tag, rows } },
    ]
  }

  /** A program that holds the lock must see one version at any time. */
  #verified({ device }: Process, pages: Pages): Page[] {
    const fault = inconsistency(pages)
    if (fault) device.world.violated(`${device.name} finds ${this.#path} corrupt: ${fault}`)
    return pages as Page[]
  }

  #encode(frame: Frame): Buffer {
    return encodePage(frame, this.#suffix === '-wal')
  }
}

async function lockShared(process: Process, file: Descriptor): Promise<void> {
  await process.lock(file, PENDING, 'read')
  await process.lock(file, SHARED, 'read')
  await process.lock(file, PENDING, 'unlock')
}

async function lockExclusive(process: Process, file: Descriptor): Promise<void> {
  await process.lock(file, PENDING, 'write')
  await process.lock(file, SHARED, 'write')
}
