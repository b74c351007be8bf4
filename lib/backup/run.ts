/**
 * One run of a backup:
 *
 *   1. copy the file contents that the target lacks, while the drive goes on changing
 *   2. take a snapshot of the metadata, and hold its chunks against garbage collection
 *   3. upload the parts of the snapshot that the target lacks, and the contents that were written during step 1
 *   4. write the head of the set, and prune
 *
 * The long first step thus holds no disk space, and a run that fails there leaves only objects that the next run reuses.
 */
import { createHash } from 'node:crypto'
import type { BackupKeep, BackupReport, LeftOutChanges } from '../api/backups.js'
import type { OnProgress } from '../api/basics.js'
import type { Clock } from '../clock.js'
import { fail, isDfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { filesOfChunks } from '../maintenance/affected-paths.js'
import type { Replica } from '../replica/replica.js'
import type { StoredObject } from '../store/backends/backend.js'
import { Bits } from '../util/bits.js'
import { untilAborted } from '../util/until-aborted.js'
import { nextSetNumber, publicSet, type Catalog } from './catalog.js'
import { SetContent, type ContentHost } from './content.js'
import { IncompleteBackup } from './incomplete.js'
import type { Ledger } from './ledger.js'
import { newestFirst, newSetId, type Inventory, type ListedSet } from './layout.js'
import { leftOutChanges, type LeftOutHost } from './left-out.js'
import { writeMetadata, type WrittenMetadata } from './metadata.js'
import { beginRead, neededChunks } from './needed-chunks.js'
import { allOf, PartReader } from './part-reader.js'
import { PartWriter } from './part-writer.js'
import { isPruneDue, prune, type Pruned } from './prune.js'
import { verifyReports } from './reported-damage.js'
import { INCOMPLETE, readSetHead, writeSetHead, type SetHead } from './set.js'
import type { Target } from './target.js'
import { listAsWriter, type WriterRecord } from './writer.js'
import { writeMembers } from './members.js'
import type { Membership } from '../membership/membership.js'
import { refuseWithLostRows } from '../store/index/lost-rows.js'

const NAMED_FILES = 3

export type RunHost = ContentHost &
  LeftOutHost & {
    readonly keys: DriveKeys
    readonly clock: Clock
    readonly replica: Replica
    readonly membership: Membership
    readonly posix: { sync(): Promise<void> }
    readonly collector: { rouse(): void }
  }

export interface RunOptions {
  target: Target
  writer: WriterRecord
  keep: BackupKeep | null
  /** The names of objects that a check has found to be damaged. */
  damaged: ReadonlySet<string>
  /** Called with objects that a restore has reported. It must add them to `damaged`. */
  onDamaged: (objects: string[]) => void
  onProgress: OnProgress
  ledger: Ledger
  /** Whether to write a set even if the contents of some files are unavailable. The run fails in either case. */
  mayBeIncomplete: boolean
  /** Called as soon as `set` has the drive as it was at `timeMs`, even if pruning fails afterwards. */
  onSaved: (set: ListedSet, timeMs: number, leftOut?: LeftOutChanges) => Promise<void>
}

interface Listing {
  inventory: Inventory
  catalog: Catalog
}

export class BackupRun {
  readonly #host: RunHost
  readonly #options: RunOptions
  readonly #pruned: Pruned = { removedSets: 0, freedBytes: 0 }
  #incomplete: IncompleteBackup | undefined
  #leftOut: LeftOutChanges | undefined

  constructor(host: RunHost, options: RunOptions) {
    this.#host = host
    this.#options = options
  }

  /** Throws IncompleteBackup if the contents of a file are unavailable. */
  async run(): Promise<BackupReport> {
    const { target, keep, ledger, onSaved } = this.#options
    const { set, unchangedMs } = await this.#makingRoom(() => this.#save())
    ledger.forgetReported()
    await onSaved(set, unchangedMs ?? set.timeMs, this.#leftOut)
    const isUnchanged = unchangedMs !== undefined
    if (!isUnchanged && keep) await this.#makingRoom(() => this.#prune('always'))
    if (this.#incomplete) throw this.#incomplete
    return {
      set: publicSet(set),
      isUnchanged,
      writtenBytes: target.writtenBytes,
      ...this.#pruned,
      ...(this.#leftOut && { leftOut: this.#leftOut }),
    }
  }

  /** If `work` finds the target full, deletes the unused objects and tries once more. */
  async #makingRoom<T>(work: () => Promise<T>): Promise<T> {
    try {
      return await work()
    } catch (error) {
      const { freedBytes } = this.#pruned
      if (isDfsError(error, 'ENOSPC')) await this.#prune('urgently')
      if (this.#pruned.freedBytes === freedBytes) throw error
      return work()
    }
  }

  /** `unchangedMs` is set if the newest set was still current at that time. */
  async #save(): Promise<{ set: ListedSet; unchangedMs?: number }> {
    const { target, keep, ledger, damaged } = this.#options
    const listing = await this.#prune('if due')
    // The set would otherwise include contents that have long been overwritten.
    await this.#host.replica.finalize()
    await this.#flush()
    await writeMembers(target, listing.inventory, this.#host.membership, keep !== null, damaged)
    const unchangedMs = this.#host.clock.nowMs()
    const caughtUp = await ledger.caughtUp()
    this.#leftOut = leftOutChanges(this.#host)
    const current = await this.#currentSet(listing, this.#fingerprint())
    if (current) {
      ledger.release(caughtUp)
      return { set: { ...current, isAhead: undefined }, unchangedMs }
    }
    // A target that forbids deleting just keeps them.
    await target.removeUnfinished().catch(() => {})
    const set = await this.#writeSet(listing, caughtUp)
    ledger.add(set)
    if (!set.isIncomplete) ledger.release(caughtUp)
    return { set }
  }

  #list(): Promise<Inventory> {
    return listAsWriter(this.#options.target, this.#options.writer)
  }

  async #survey(): Promise<Listing> {
    const { target, keep, damaged, onDamaged, ledger } = this.#options
    const inventory = await this.#list()
    onDamaged(await verifyReports(target, inventory, { store: this.#host, known: damaged, isPruned: keep !== null }))
    return { inventory, catalog: await ledger.read(inventory) }
  }

  /** Returns what the target holds afterwards. */
  async #prune(when: 'if due' | 'always' | 'urgently'): Promise<Listing> {
    const { target, keep, ledger } = this.#options
    const { clock, keys } = this.#host
    const listing = await this.#survey()
    if (!keep) return listing
    const { inventory, catalog } = listing
    const options = { keep, catalog, nowMs: clock.nowMs(), driveId: keys.driveId, isUrgent: when === 'urgently' }
    // A set that has been damaged must not displace an intact one.
    if (isPruneDue(inventory, options)) options.catalog = await ledger.read(inventory, { rereads: true })
    else if (when === 'if due') return listing
    const { removedSets, freedBytes } = await prune(target, inventory, options)
    this.#pruned.removedSets += removedSets
    this.#pruned.freedBytes += freedBytes
    return removedSets + freedBytes > 0 ? this.#survey() : listing
  }

  /** Commits everything that programs have written. */
  async #flush(): Promise<void> {
    const { db, posix, replica, journal } = this.#host
    // Changes may wait for a quorum, or for other devices.
    await untilAborted(
      this.#options.target.signal,
      posix.sync().then(() => journal.entered()),
    )
    refuseWithLostRows(db, 'make a backup')
    if (db.getMeta('anew') === 1 || replica.isGivenUp)
      throw fail('EBUSY', 'this device is resyncing with the others; run the backup when it has finished')
    // A snapshot needs this, and it makes chunks findable by their ids.
    replica.share()
    journal.end()
  }

  /** Changes with every log entry that is written or applied. */
  #fingerprint(): Buffer {
    const { log, engine } = this.#host.replica
    const logs = [...log.heads().keys()].map((inc) =>
      [log.incarnationId(inc).toString('hex'), log.head(inc).hash.toString('hex'), engine.applied(inc)].join(),
    )
    return createHash('sha256').update(logs.sort().join('\n')).digest()
  }

  async #newestHead({ sets }: Catalog): Promise<SetHead | undefined> {
    const newest = sets.at(-1)
    return newest && readSetHead(this.#options.target, newest, this.#host.keys.driveId)
  }

  /** The newest set, if it is complete and has this fingerprint. */
  async #currentSet({ inventory, catalog }: Listing, fingerprint: Buffer): Promise<ListedSet | undefined> {
    const { target, damaged } = this.#options
    const [newest, head] = [catalog.sets.at(-1), await this.#newestHead(catalog)]
    if (!newest || !head?.fingerprint.equals(fingerprint)) return undefined
    const reader = new PartReader(target, inventory)
    const objects = [newest.head, ...allOf(await reader.objectsOf(head))]
    if (reader.damaged.size > 0) return undefined
    return objects.every((object) => inventory.has(object) && !damaged.has(object.name)) ? newest : undefined
  }

  /** `caughtUp`: see Ledger.caughtUp. */
  async #writeSet({ inventory, catalog }: Listing, caughtUp: ReadonlySet<string>): Promise<ListedSet> {
    const { chunks, clock, collector, journal } = this.#host
    const { target, keep, damaged, onProgress } = this.#options
    const setNumber = nextSetNumber(catalog)
    const newest = await this.#newestHead(catalog)
    const previous = newest && (await new PartReader(target, inventory).objectsOf(newest))
    const parts = new PartWriter({ target, inventory, setNumber, damaged })
    journal.end()
    const options = { target, setNumber, isPruned: keep !== null, previous: previous?.packs ?? [], onProgress }
    const content = new SetContent(this.#host, options, new Bits())
    const ownParts: StoredObject[] = []
    let release: (() => void) | undefined
    let setId: string
    let head: SetHead
    try {
      await this.#copyAhead(inventory, content)
      await this.#flush()
      setId = newSetId(setNumber, clock.nowMs())
      const { last } = chunks
      release = chunks.hold((num) => num <= last && !content.stored.has(num))
      head = await this.#copySnapshot(setId, content, parts, ownParts)
      const now = await this.#list()
      // A removal during the run has changed the key of the objects since.
      await writeMembers(target, now, this.#host.membership, keep !== null, damaged)
      if (![...content.reused, ...parts.reused].every((object) => now.has(object)))
        throw fail('EIO', `data was removed from ${target.shown} during the backup; run the backup again`)
    } catch (error) {
      // Shared objects stay for the next run, unless they fill the target: then not even a smaller set would fit.
      const useless = isDfsError(error, 'ENOSPC') ? [...ownParts, ...parts.written, ...content.written] : ownParts
      if (keep) await this.#discard(useless).catch(() => {})
      throw error
    } finally {
      release?.()
      collector.rouse()
    }
    const ahead = catalog.sets.filter(({ id, isAhead }) => isAhead && (this.#incomplete ?? !caughtUp.has(id)))
    const unseen = [...catalog.unreadable, ...catalog.missing].filter((set) => inventory.hasMetadataOf(set))
    return writeSetHead(target, setId, { ...head, lacks: [...ahead, ...unseen].map(({ id }) => id) })
  }

  async #discard(objects: readonly StoredObject[]): Promise<void> {
    if (objects.length === 0) return
    // A device that has taken over may be using them.
    await this.#list()
    for (const { name } of objects) await this.#options.target.remove(name)
  }

  async #copyAhead(inventory: Inventory, content: SetContent): Promise<void> {
    const { db } = this.#host
    const { target, damaged, mayBeIncomplete } = this.#options
    const index = beginRead(db.reader())
    const needed = await neededChunks(index, target.signal).finally(() => index.close())
    await content.reuse(
      inventory.packs.filter(({ name }) => !damaged.has(name)),
      needed,
    )
    await content.write(needed)
    if (mayBeIncomplete) return
    const lacking = await this.#filesOf(needed.required)
    // Files that were deleted meanwhile do not matter.
    if (lacking.files > 0) throw new IncompleteBackup(lacking, content.shortage.why)
  }

  /** Adds the set's own part to `ownParts` as soon as it is uploaded. */
  async #copySnapshot(
    setId: string,
    content: SetContent,
    writer: PartWriter,
    ownParts: StoredObject[],
  ): Promise<SetHead> {
    const { db, replica, journal } = this.#host
    const { target, onProgress } = this.#options
    await replica.finishSettling()
    this.#leftOut = leftOutChanges(this.#host)
    // Nothing may run between these four steps, so that they all see the same state.
    journal.end()
    const fingerprint = this.#fingerprint()
    const index = beginRead(db.reader())
    const taking = replica.snapshot()
    const [gift, scan] = await Promise.allSettled([taking, neededChunks(index, target.signal, content.stored)])
    index.close()
    if (gift.status === 'rejected') throw gift.reason
    let metadata: WrittenMetadata
    try {
      if (scan.status === 'rejected') throw scan.reason
      let done = 0
      const onPart = (part: StoredObject): void => {
        done += part.bytes
        onProgress({ phase: 'backing up metadata', done, total: Math.max(done, gift.value.totalBytes), unit: 'bytes' })
      }
      metadata = await writeMetadata(gift.value, { target, writer, setId, onPart })
      ownParts.push(metadata.own)
    } finally {
      gift.value.close()
    }
    await content.write(scan.value)
    const { required } = scan.value
    this.#incomplete =
      required.size > 0 ? new IncompleteBackup(await this.#filesOf(required), content.shortage.why, true) : undefined
    return {
      fingerprint: this.#incomplete ? INCOMPLETE : fingerprint,
      signed: metadata.signed,
      partItems: [...(await writer.storeLists(metadata.shared)), metadata.own],
      // The order must be the same in every run, so that the lists can be reused.
      packItems: await writer.storeLists(newestFirst([...content.reused, ...content.written])),
    }
  }

  #filesOf(nums: Bits): ReturnType<typeof filesOfChunks> {
    return filesOfChunks({ db: this.#host.db, tree: this.#host.replica.tree }, nums, NAMED_FILES)
  }
}
