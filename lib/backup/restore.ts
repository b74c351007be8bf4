/**
 * Creates a store from a set, with nothing but the key and the target. The key file is written last, so an interrupted
 * restore leaves no store, and can simply be repeated.
 */
import type { NamedFiles } from '../api.js'
import type { BackupSet } from '../api/backups.js'
import type { OnProgress } from '../api/basics.js'
import { fail } from '../errors.js'
import { prepareJoin, type JoinOptions } from '../join/join.js'
import { DriveKeys } from '../keys/derive.js'
import { knob } from '../knobs.js'
import { SnapshotSink } from '../replica/snapshot/tables.js'
import { chunkId, plainLength } from '../seal/chunk.js'
import type { Credentials, StoredObject } from '../store/backends/backend.js'
import { ChunkTable } from '../store/chunk-table.js'
import type { Database } from '../store/index/database.js'
import type { SegmentRecord } from '../store/segments/batch.js'
import { openSegments } from '../store/segments/directory.js'
import { RECORD_BYTES } from '../store/segments/record.js'
import type { SegmentStore } from '../store/segments/segments.js'
import { publicSet } from './catalog.js'
import { commit } from './commit.js'
import { PARALLEL_LISTS } from './content.js'
import { isSharedName, type Inventory, type ListedSet } from './layout.js'
import { noteLostDevices } from './lost-devices.js'
import { readMetadata } from './metadata.js'
import { filesIn } from './missing-files.js'
import { neededChunks, type NeededChunks } from './needed-chunks.js'
import { chunksIn, listIn, PACK_BYTES, readList, type PackEntry } from './pack.js'
import { PartReader } from './part-reader.js'
import { prefetch } from './prefetch.js'
import { reportDamage } from './reported-damage.js'
import { isIncomplete, readSetHead, type VerifiedSet } from './set.js'
import { skipArchived, Target, type TargetOptions } from './target.js'
import { SystemClock } from '../clock.js'
import { Membership } from '../membership/membership.js'
import { readMembers } from './members.js'
import { timeText } from '../util/parse-time.js'

const PARALLEL_PACKS = 2
const BATCH_BYTES = 3 << 20
const COMMIT_CHUNKS = knob('restore.COMMIT_CHUNKS', 50_000)

export interface RestoreBackupOptions extends JoinOptions {
  /** The target, as for `addBackup`. */
  address: string
  credentials?: Credentials
  /** Restores the last set from this time or earlier, as a read-only store that never uses the network. */
  atMs?: number
  /** Like `atMs`, but restores the set with this id, or fails. */
  setId?: string
  /** With `atMs` or `setId`: creates a device like any other restore, instead of a read-only copy. */
  isWritable?: boolean
  onProgress?: OnProgress
  /** Once it is aborted, the restore removes what it has written and throws the signal's reason. */
  signal?: AbortSignal
}

export interface RestoredBackup {
  drive: string
  kind: string
  set: BackupSet
  /** The ordering mode of the drive. */
  order: string
  /** Newer sets that were passed over, because their metadata is damaged. */
  damagedSets: BackupSet[]
  /** Sets whose device has been removed, and could have forged them: `set` itself, or newer ones that were passed over. */
  setsOfRemoved: BackupSet[]
  /** Earlier sets with changes that `set` may lack, because its device had been put back to an older state. */
  aheadSets: BackupSet[]
  /** If the set is incomplete, the last complete one before it. */
  completeSet?: BackupSet
  /** Files whose contents are damaged or missing in the target. Everything else was restored. */
  lost: NamedFiles
  /** The key has been removed from the drive. It opens only the sets from before that, and the store cannot sync. */
  isKeyRemoved: boolean
  /** The device does not sync with those that the backup knew until the user decides. */
  isIsolated: boolean
}

/** Throws ENOENT if the target has no suitable set, KEY_KIND for a storage key, and as `prepareJoin` does. */
export async function restoreBackup(
  storeDir: string,
  key: string,
  options: RestoreBackupOptions,
): Promise<RestoredBackup> {
  const { onProgress = () => {} } = options
  if (options.atMs !== undefined && options.setId !== undefined)
    throw fail('USAGE', '--at cannot be combined with --set')
  const isCopy = (options.atMs ?? options.setId) !== undefined && !options.isWritable
  const keys = readingKeys(key)
  if (options.isWritable && !keys.canWrite) throw fail('KEY_KIND', '--writable requires the full key')
  return useForRestore({ ...options, keys, scratchDir: storeDir }, async (target, inventory) => {
    const restore = new Restore({ target, keys, inventory, onProgress }, candidates(target, inventory, options))
    let restored!: Omit<RestoredBackup, 'drive' | 'kind'>
    const ownKey = isCopy ? keys.capability('read-only') : key
    const joined = await prepareJoin(storeDir, ownKey, options, async (db, dir, device) => {
      const membership = new Membership({ db, keys, device, clock: new SystemClock() })
      await readMembers(target, inventory, membership)
      const isKeyRemoved = membership.isRemoved
      if (!isKeyRemoved)
        await restore.checkSigners(membership, { mayPassOver: (options.atMs ?? options.setId) === undefined })
      restored = { ...(await restore.into(db, dir, isKeyRemoved)), isKeyRemoved, isIsolated: false }
      // The copy keeps only the read-only key, which may have been removed.
      if (isCopy && keys.canWrite && membership.digest && membership.standing.isOpen)
        membership.change({ added: [{ key: device.publicKey, role: 'read-only', kind: 'added', name: '', knows: [] }] })
      if (!isCopy) noteLostDevices(db, restored.set.timeMs)
      else db.setMeta('backup_copy_ms', restored.set.timeMs)
      if (!isCopy) membership.isolation.begin(device.publicKey)
      restored.isIsolated = membership.isolation.isActive
    })
    return { ...joined, ...restored }
  })
}

/** Throws KEY_KIND for a storage key. */
export function readingKeys(key: string): DriveKeys {
  const keys = DriveKeys.fromCapability(key)
  if (!keys.canRead) throw fail('KEY_KIND', 'a storage key cannot read a backup; use the full or the read-only key')
  return keys
}

/** Calls `work` with the opened target and its listing. A folder may lack its marker. */
export function useForRestore<T>(
  options: Pick<RestoreBackupOptions, 'address' | 'credentials' | 'signal'> &
    Pick<TargetOptions, 'keys' | 'scratchDir'>,
  work: (target: Target, inventory: Inventory) => Promise<T>,
): Promise<T> {
  const { address, credentials = {}, keys, scratchDir, signal = new AbortController().signal } = options
  const where = { address, credentials, keys, scratchDir, signal }
  return Target.use({ ...where, mayLackMarker: true }, async (target) => {
    const inventory = await target.list()
    // The marker tells an empty folder from one whose disk is not mounted.
    if (inventory.totalBytes === 0) await Target.use(where, (marked) => marked.list())
    return work(target, inventory)
  })
}

/** Newest first. They are not authenticated yet, because that may need the membership records. */
function candidates(target: Target, { sets, writer }: Inventory, { atMs, setId }: RestoreBackupOptions): ListedSet[] {
  // A later set from a clock that was behind must not hide the set of the requested time.
  const byTime = sets.toSorted((a, b) => a.timeMs - b.timeMs)
  const found =
    atMs === undefined ? sets.filter(({ id }) => id === (setId ?? id)) : byTime.filter(({ timeMs }) => timeMs <= atMs)
  if (found.length > 0) return found.reverse()
  if (setId !== undefined && sets.length > 0)
    throw fail('ENOENT', `${target.shown} has no set with that id; dfs backup list --from TARGET shows the ids`)
  if (sets.length > 0) {
    const oldest = timeText(byTime[0].timeMs)
    throw fail('ENOENT', `${target.shown} has no backup from that time or earlier; the oldest is from ${oldest}`)
  }
  if (writer) throw fail('ENOENT', `no backup to ${target.shown} has finished yet; there is nothing to restore`)
  throw fail('ENOENT', `${target.shown} has no backup of this drive; check the target and the key`)
}

interface Source {
  target: Target
  keys: DriveKeys
  inventory: Inventory
  onProgress: OnProgress
}

class Restore {
  readonly #source: Source
  readonly #sets: ListedSet[]
  #setsOfRemoved: BackupSet[] = []
  readonly #damagedPacks: string[] = []
  readonly #reader: PartReader

  constructor(source: Source, sets: ListedSet[]) {
    this.#source = source
    this.#sets = sets
    this.#reader = new PartReader(source.target, source.inventory)
  }

  /** With `mayPassOver`, prefers the newest set of a member to newer ones of removed devices. */
  async checkSigners({ standing, digest }: Membership, { mayPassOver }: { mayPassOver: boolean }): Promise<void> {
    const { target, keys } = this.#source
    const ofRemoved: ListedSet[] = []
    for (const listed of digest ? this.#sets : []) {
      const head = await readSetHead(target, listed, keys.driveId)
      if (!head) continue
      if (standing.mayAuthor(head.snapshot.by.device)) {
        for (const set of ofRemoved) this.#sets.push(...this.#sets.splice(this.#sets.indexOf(set), 1))
        this.#setsOfRemoved = ofRemoved.map(publicSet)
        return
      }
      ofRemoved.push(listed)
      if (!mayPassOver) break
    }
    this.#setsOfRemoved = ofRemoved.slice(0, 1).map(publicSet)
  }

  async into(
    db: Database,
    dir: string,
    isKeyRemoved: boolean,
  ): Promise<Omit<RestoredBackup, 'drive' | 'kind' | 'isKeyRemoved' | 'isIsolated'>> {
    const { target, keys, inventory } = this.#source
    const damagedSets: BackupSet[] = []
    for (const listed of this.#sets) {
      const head = await readSetHead(target, listed, keys.driveId)
      if (!head && !inventory.hasMetadataOf(listed)) continue
      const set = publicSet(listed)
      if (!head || !(await this.#loadMetadata(db, head))) {
        if (!isKeyRemoved) damagedSets.push(set)
        continue
      }
      const chunks = new ChunkTable(db)
      chunks.indexIds()
      const needed = await neededChunks(db.sql, target.signal)
      // The packs of a list that is lost are found among the others.
      const { packs } = await this.#reader.objectsOf(head)
      const own = new Set(packs.map(({ name }) => name))
      const store = openSegments(dir, keys.driveId)
      try {
        const loader = { db, chunks, store, needed }
        await this.#loadPacks(loader, packs, () => true)
        // Another pack may have a good copy of a damaged chunk.
        const others = inventory.packs.filter(({ name }) => !own.has(name))
        if (needed.required.size > 0)
          await this.#loadPacks(loader, await this.#promising(loader, others), () => needed.required.size > 0)
      } finally {
        await store.close()
      }
      await this.#reportDamage(db)
      const lost = await filesIn(db, chunks, keys, needed.required)
      const restored = {
        set,
        order: db.getMeta('order')!,
        damagedSets,
        setsOfRemoved: this.#setsOfRemoved,
        aheadSets: inventory.sets.filter(({ id }) => head.lacks?.includes(id)).map(publicSet),
        lost,
      }
      if (!isIncomplete(head)) return restored
      return { ...restored, set: { ...set, isIncomplete: true }, completeSet: await this.#completeBefore(listed) }
    }
    await this.#reportDamage(db)
    if (isKeyRemoved)
      throw fail('KEY_INVALID', 'this key was removed from the drive before these sets were made; use a newer key')
    if (damagedSets.length === 0) throw fail('ENOENT', `${target.shown} has no such backup of this drive`)
    throw fail('CONTENT_LOST', `the metadata of the backup in ${target.shown} is damaged; restore from another target`)
  }

  #reportDamage(db: Database): Promise<void> {
    const parts = [...this.#reader.damaged].filter(isSharedName)
    return reportDamage(this.#source.target, db, [...this.#damagedPacks, ...parts])
  }

  async #completeBefore({ number }: ListedSet): Promise<BackupSet | undefined> {
    const { target, keys, inventory } = this.#source
    for (const set of inventory.sets.filter((other) => other.number < number).reverse()) {
      const head = await readSetHead(target, set, keys.driveId)
      if (head && !isIncomplete(head)) return publicSet(set)
    }
    return undefined
  }

  /** Returns false if the metadata is damaged. */
  async #loadMetadata(db: Database, head: VerifiedSet): Promise<boolean> {
    const { keys, onProgress } = this.#source
    const { parts } = await this.#reader.objectsOf(head)
    const total = parts.reduce((sum, { bytes }) => sum + bytes, 0)
    let done = 0
    const onPart = ({ bytes }: StoredObject): void =>
      onProgress({ phase: 'restoring metadata', done: (done += bytes), total, unit: 'bytes' })
    if (!(await readMetadata(this.#reader, head, { keys, into: db, onPart }))) return false
    SnapshotSink.check(db)
    return true
  }

  /** The packs that list a missing chunk, or whose lists are damaged. Archived packs are left out. */
  async #promising({ chunks, needed }: Loader, packs: readonly StoredObject[]): Promise<StoredObject[]> {
    const read = (pack: StoredObject): ReturnType<typeof readList> =>
      readList(this.#source.target, pack).catch((error: Error) => skipArchived(error) ?? [])
    const found: StoredObject[] = []
    for await (const [pack, list] of prefetch(packs, PARALLEL_LISTS, read)) {
      if (list?.some(({ id }) => needed.required.has(chunks.findById(id))) ?? pack.bytes < 2 * PACK_BYTES)
        found.push(pack)
    }
    return found
  }

  async #loadPacks(loader: Loader, packs: readonly StoredObject[], isWanted: () => boolean): Promise<void> {
    const { target, inventory, onProgress } = this.#source
    const total = packs.reduce((sum, { bytes }) => sum + bytes, 0)
    let [done, uncommitted] = [0, 0]
    // The beginning of a truncated pack is still useful.
    const listed = packs.map(({ name, bytes }) => ({ name, bytes: Math.min(bytes, inventory.bytesOf(name) ?? bytes) }))
    for await (const [pack, bytes] of prefetch(listed, PARALLEL_PACKS, (pack) => target.read(pack))) {
      if (!loader.db.sql.inTransaction) loader.db.sql.exec('BEGIN')
      const list = bytes && listIn(target, pack, bytes)
      if (bytes) uncommitted += await storeChunks(loader, chunksIn(bytes, list))
      const isLacking = ({ id }: PackEntry): boolean => loader.needed.wanted.has(loader.chunks.findById(id))
      if (!bytes || (loader.needed.wanted.size > 0 && list?.some(isLacking))) this.#damagedPacks.push(pack.name)
      target.release(bytes)
      if (uncommitted >= COMMIT_CHUNKS.value) {
        commit(loader.db)
        uncommitted = 0
      }
      onProgress({ phase: 'restoring file contents', done: (done += pack.bytes), total, unit: 'bytes' })
      if (!isWanted()) break
    }
    commit(loader.db)
  }
}

interface Loader {
  db: Database
  chunks: ChunkTable
  store: SegmentStore
  needed: NeededChunks
}

/** Stores the chunks that are still needed, and returns their number. A damaged chunk has an unknown id. */
async function storeChunks({ chunks, store, needed }: Loader, sealedChunks: Iterable<Buffer>): Promise<number> {
  const batches: (SegmentRecord & { num: number })[][] = []
  const appends: Promise<void>[] = []
  const append = (): void => {
    const batch = batches.at(-1)!
    const appending = store
      .append(batch)
      .then((places) => places.forEach(({ segment, offset }, i) => chunks.move(batch[i].num, segment, offset)))
    appends.push(appending)
  }
  let bytes = 0
  for (const sealed of sealedChunks) {
    const id = chunkId(sealed)
    const num = chunks.findById(id)
    if (!needed.wanted.delete(num)) continue
    needed.required.delete(num)
    if (bytes === 0) batches.push([])
    batches.at(-1)!.push({ num, id, sealed, plainLength: plainLength(sealed.length)! })
    bytes += RECORD_BYTES + sealed.length
    if (bytes < BATCH_BYTES) continue
    append()
    bytes = 0
  }
  if (bytes > 0) append()
  for (const result of await Promise.allSettled(appends)) if (result.status === 'rejected') throw result.reason
  return batches.reduce((sum, batch) => sum + batch.length, 0)
}
