/** Checks the sets in a target, and names the files that damage affects. It changes nothing in the target. */
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import type { BackupCheck } from '../api/backups.js'
import type { OnProgress } from '../api/basics.js'
import { slicer } from '../clock.js'
import type { DriveKeys } from '../keys/derive.js'
import { foldersWithBadNames } from '../maintenance/unreadable-paths.js'
import type { StoredObject } from '../store/backends/backend.js'
import { ChunkTable } from '../store/chunk-table.js'
import { Database } from '../store/index/database.js'
import { treeSealer } from '../tree/sealer.js'
import { inOrder, publicSet } from './catalog.js'
import { PARALLEL_LISTS } from './content.js'
import { isSharedName, type Inventory, type ListedSet } from './layout.js'
import type { Ledger } from './ledger.js'
import { readMetadata } from './metadata.js'
import { filesIn, MAX_NAMED_FILES } from './missing-files.js'
import { neededChunks } from './needed-chunks.js'
import { examinePack, readList } from './pack.js'
import { allOf, PartReader, type SetObjects } from './part-reader.js'
import { prefetch } from './prefetch.js'
import { readSetHead, type VerifiedSet } from './set.js'
import type { Target } from './target.js'
import { listBackup } from './writer.js'
import { recordsIn } from './members.js'
import { mkdirSync, rm } from '../util/store-fs.js'

const PARALLEL_PACKS = 2
/** Naming files takes a temporary index for each set, so it is done for only a few. */
const MAX_EXAMINED_SETS = 8

export interface CheckOptions {
  target: Target
  ledger: Ledger
  keys: DriveKeys
  scratchDir: string
  data: boolean
  /** Objects that were damaged earlier. They are read in full, even without `data`. */
  suspects: ReadonlySet<string>
  onProgress: OnProgress
}

/** A pack, and the first and the last set that use it. */
interface UsedPack extends StoredObject {
  oldest: ListedSet
  newest: ListedSet
}

export class BackupChecker {
  readonly #options: CheckOptions
  /** By the name of the object. */
  readonly #problems = new Map<string, string>()
  readonly #packs = new Map<string, UsedPack>()
  /** For each damaged pack, the ids of its intact chunks. */
  readonly #intact = new Map<string, Buffer>()
  /** The sets that have turned out to lack no chunk. */
  readonly #whole = new Set<ListedSet>()
  /** The damaged parts and lists that sets share, and the last set that uses each. */
  readonly #damagedShared = new Map<string, { object: StoredObject; newest: ListedSet }>()
  #reader!: PartReader

  constructor(options: CheckOptions) {
    this.#options = options
  }

  /** The names in `problems` do not include the prefix of the drive. */
  async check(): Promise<BackupCheck> {
    const { target, ledger, data, suspects } = this.#options
    const inventory = await listBackup(target)
    this.#reader = new PartReader(target, inventory)
    const catalog = await ledger.read(inventory)
    for (const set of catalog.sets) await this.#checkSet(inventory, set)
    for (const { head } of catalog.missing) this.#noteDamage(head.name, 'missing')
    const unreadable = catalog.unreadable.filter((set) => inventory.hasMetadataOf(set))
    for (const { head, mayNeedKey } of unreadable)
      this.#noteDamage(head.name, mayNeedKey && 'damaged, or needs a newer key')
    for (const object of inventory.members)
      if (!(await recordsIn(target, object))) this.#problems.set(object.name, 'the list of members is damaged')
    if (!data) await this.#checkLists()
    await this.#checkPacks([...this.#packs.values()].filter(({ name }) => data || suspects.has(name)))

    const examined = new Set(data ? catalog.sets.slice(-1) : [])
    const damaged = [...this.#packs.values()].filter(({ name }) => this.#problems.has(name))
    for (const set of [...damaged.map(({ newest }) => newest), ...damaged.map(({ oldest }) => oldest)])
      examined.add(set)
    for (const set of catalog.sets) if (suspects.has(set.head.name)) examined.add(set)
    const paths = new Set<string>()
    for (const set of [...examined].slice(0, MAX_EXAMINED_SETS)) {
      for (const path of await this.#missingFiles(set)) paths.add(path)
    }

    const repaired = [
      ...(paths.size === 0 ? await this.#takeRepaired(catalog.sets, damaged) : []),
      ...(await this.#takeReplaced(catalog.sets.at(-1))),
    ]

    const sets: BackupCheck['sets'] = []
    for (const set of inOrder([...catalog.sets, ...catalog.missing, ...unreadable]))
      sets.push({ ...publicSet(set), isDamaged: await this.#isDamaged(set) })
    return {
      sets,
      problems: [...this.#problems].map(([object, problem]) => ({ object, problem })),
      ...(repaired.length > 0 && { repaired }),
      paths: [...paths].sort().slice(0, MAX_NAMED_FILES),
      readBytes: target.readBytes,
    }
  }

  /** Damaged packs are no problem once the newest set does without them, and other packs have all that the older sets need. */
  async #takeRepaired(sets: readonly ListedSet[], damaged: readonly UsedPack[]): Promise<string[]> {
    const spans = damaged.map(({ oldest, newest }) => [sets.indexOf(oldest), sets.indexOf(newest)])
    if (spans.some(([, last]) => last === sets.length - 1)) return []
    for (const set of sets.filter((_, i) => spans.some(([first, last]) => i >= first && i <= last))) {
      if (!this.#whole.has(set)) await this.#missingFiles(set)
      if (!this.#whole.has(set)) return []
    }
    return damaged.map(({ name }) => name).filter((name) => this.#problems.delete(name))
  }

  /** A damaged part or list is no problem once the newest set does without it, and it has an intact copy. */
  async #takeReplaced(newestSet: ListedSet | undefined): Promise<string[]> {
    const replaced: string[] = []
    for (const [name, { object, newest }] of this.#damagedShared) {
      if (newest !== newestSet && (await this.#reader.isReadable(object))) replaced.push(name)
    }
    return replaced.filter((name) => this.#problems.delete(name))
  }

  /** Heads are read again when they are needed, because all of them together may not fit in memory. */
  #headOf(set: ListedSet): Promise<VerifiedSet | undefined> {
    return readSetHead(this.#options.target, set, this.#options.keys.driveId)
  }

  async #isDamaged(set: ListedSet): Promise<boolean> {
    if (this.#problems.size === 0) return false
    const head = await this.#headOf(set)
    if (!head) return true
    return [set.head, ...allOf(await this.#reader.objectsOf(head))].some(({ name }) => this.#problems.has(name))
  }

  #noteDamage(name: string, problem = 'damaged'): void {
    if (!this.#problems.has(name)) this.#problems.set(name, problem)
  }

  async #checkSet(inventory: Inventory, set: ListedSet): Promise<void> {
    const { keys, data, suspects } = this.#options
    const head = await this.#headOf(set)
    if (!head) return this.#noteDamage(set.head.name)
    const objects = await this.#reader.objectsOf(head)
    for (const { name, bytes } of allOf(objects)) {
      const listedBytes = inventory.bytesOf(name)
      if (listedBytes !== bytes) this.#noteDamage(name, listedBytes === undefined ? 'missing' : 'wrong size')
    }
    for (const pack of objects.packs) {
      this.#packs.set(pack.name, { ...pack, oldest: this.#packs.get(pack.name)?.oldest ?? set, newest: set })
    }
    if (data || objects.parts.some(({ name }) => suspects.has(name)))
      await readMetadata(this.#reader, head, { keys, onPart: () => this.#tell('metadata') })
    this.#noteDamagedMetadata(set, objects)
  }

  #noteDamagedMetadata(set: ListedSet, { lists, parts }: SetObjects): void {
    for (const object of [...lists, ...parts]) {
      const { name } = object
      if (this.#reader.damaged.has(name)) this.#noteDamage(name)
      if (!isSharedName(name) || !this.#problems.has(name)) continue
      const known = this.#damagedShared.get(name)
      if (!known || known.newest.id < set.id) this.#damagedShared.set(name, { object, newest: set })
    }
  }

  #tell(what: string): void {
    const { target, onProgress } = this.#options
    onProgress({ phase: `checking ${what}`, done: target.readBytes, total: 0, unit: 'bytes' })
  }

  async #checkLists(): Promise<void> {
    const { target } = this.#options
    for await (const [{ name }, list] of prefetch(this.#packs.values(), PARALLEL_LISTS, (p) => readList(target, p))) {
      if (!list) this.#noteDamage(name)
      this.#tell('the lists of contents')
    }
  }

  async #checkPacks(packs: readonly StoredObject[]): Promise<void> {
    const { target, onProgress } = this.#options
    const total = packs.reduce((sum, { bytes }) => sum + bytes, 0)
    let done = 0
    for await (const [pack, bytes] of prefetch(packs, PARALLEL_PACKS, (pack) => target.read(pack))) {
      const { isIntact, ids } = await examinePack(target, pack, bytes)
      if (!isIntact) {
        this.#noteDamage(pack.name)
        this.#intact.set(pack.name, Buffer.concat(ids))
      }
      onProgress({ phase: 'checking file contents', done: (done += pack.bytes), total, unit: 'bytes' })
    }
  }

  /** The ids of the chunks that a restore would get from the pack. */
  async #idsIn(pack: StoredObject): Promise<Buffer[]> {
    const ids = this.#intact.get(pack.name)
    if (ids) return Array.from({ length: ids.length / 32 }, (_, i) => ids.subarray(i * 32, (i + 1) * 32))
    return (await readList(this.#options.target, pack))?.map(({ id }) => id) ?? []
  }

  /** Loads the set into a temporary index, and returns the files whose contents a restore would not find. */
  async #missingFiles(set: ListedSet): Promise<string[]> {
    const { target, keys, scratchDir } = this.#options
    const head = await this.#headOf(set)
    if (!head) return []
    const dir = join(scratchDir, randomBytes(8).toString('hex'))
    mkdirSync(dir, { recursive: true, mode: 0o700 })
    let db: Database | undefined
    try {
      db = Database.create(join(dir, 'index.db'))
      db.sql.pragma('synchronous = OFF')
      db.sql.pragma('cache_size = -8192')
      const chunks = new ChunkTable(db)
      chunks.indexIds()
      const objects = await this.#reader.objectsOf(head)
      const isRead = await readMetadata(this.#reader, head, { keys, into: db, onPart: () => this.#tell('the files') })
      this.#noteDamagedMetadata(set, objects)
      if (!isRead || !objects.hasAllPacks) return []
      if (keys.canRead && (await foldersWithBadNames(db, treeSealer(keys))).length > 0) {
        this.#noteDamage(set.head.name, 'has damaged file names')
        return []
      }
      const { required } = await neededChunks(db.sql, target.signal)
      const pause = slicer()
      const isExplained = objects.packs.some(({ name }) => this.#problems.has(name))
      // A restore looks for a damaged chunk in the other packs too.
      const packs = isExplained ? [...this.#packs.values()] : objects.packs
      for await (const [, ids] of prefetch(packs, PARALLEL_LISTS, (pack) => this.#idsIn(pack))) {
        for (const id of ids) {
          required.delete(chunks.findById(id))
          await pause()
        }
      }
      if (required.size === 0) this.#whole.add(set)
      if (set.isIncomplete && !isExplained) return []
      if (required.size > 0 && !isExplained) this.#noteDamage(set.head.name, 'incomplete')
      return (await filesIn(db, chunks, keys, required)).paths
    } finally {
      db?.close()
      await rm(dir, { recursive: true, force: true })
    }
  }
}
