/**
 * One run of a backup:
 *
 *   1. copy the file contents that the target lacks, while the drive goes on changing
 *   2. take a snapshot of the metadata, and hold its chunks against garbage collection
 *   3. upload the snapshot, and the contents that were written during step 1
 *   4. write the head of the set, and prune
 *
 * The long first step thus holds no disk space, and a run that fails there leaves only packs that the next run reuses.
 */
import { createHash } from 'node:crypto'
import type { BackupKeep, BackupReport } from '../api/backups.js'
import type { OnProgress } from '../api/basics.js'
import type { Clock } from '../clock.js'
import { fail, isDfsError, type DfsError } from '../errors.js'
import type { DriveKeys } from '../keys/derive.js'
import { filesOfChunks } from '../maintenance/affected-paths.js'
import type { Replica } from '../replica/replica.js'
import type { StoredObject } from '../store/backends/backend.js'
import { Bits } from '../util/bits.js'
import { untilAborted } from '../util/until-aborted.js'
import { SetContent, type ContentHost } from './content.js'
import { newSetId, type Inventory, type ListedSet } from './layout.js'
import { beginRead, neededChunks } from './needed-chunks.js'
import { isPruneDue, prune, type Pruned } from './prune.js'
import { readSetHead, writeMetadata, writeSetHead, type SetHead } from './set.js'
import type { Target } from './target.js'
import { listAsWriter, type WriterRecord } from './writer.js'
import { writeMembers } from './members.js'
import type { Membership } from '../membership/membership.js'

const NAMED_FILES = 3

export interface RunHost extends ContentHost {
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
  onProgress: OnProgress
  /** Called as soon as the target has the drive as it was at `timeMs`, even if pruning fails afterwards. */
  onSafe: (timeMs: number) => Promise<void>
}

export class BackupRun {
  readonly #host: RunHost
  readonly #options: RunOptions
  readonly #pruned: Pruned = { removedSets: 0, freedBytes: 0 }

  constructor(host: RunHost, options: RunOptions) {
    this.#host = host
    this.#options = options
  }

  async run(): Promise<BackupReport> {
    const { target, keep, onSafe } = this.#options
    // Pruning comes first, so that a full target can recover.
    const inventory = await this.#prune(await this.#list(), isPruneDue)
    await this.#flush()
    await writeMembers(target, inventory, this.#host.membership, keep !== null)
    const flushedMs = this.#host.clock.nowMs()
    const current = await this.#currentSet(inventory, this.#fingerprint())
    // A target that forbids deleting just keeps them.
    if (!current) await target.removeUnfinished().catch(() => {})
    const { id, timeMs } = current ?? (await this.#writeSet(inventory))
    await onSafe(current ? flushedMs : timeMs)
    if (!current && keep) await this.#prune(await this.#list(), () => true)
    return { set: { id, timeMs }, isUnchanged: Boolean(current), writtenBytes: target.writtenBytes, ...this.#pruned }
  }

  #list(): Promise<Inventory> {
    return listAsWriter(this.#options.target, this.#options.writer)
  }

  /** Returns what the target holds afterwards. */
  async #prune(inventory: Inventory, isDue: typeof isPruneDue): Promise<Inventory> {
    const { target, keep } = this.#options
    const options = keep && { keep, nowMs: this.#host.clock.nowMs(), driveId: this.#host.keys.driveId }
    if (!options || !isDue(inventory, options)) return inventory
    const { removedSets, freedBytes } = await prune(target, inventory, options)
    this.#pruned.removedSets += removedSets
    this.#pruned.freedBytes += freedBytes
    return removedSets + freedBytes > 0 ? this.#list() : inventory
  }

  /** Commits everything that programs have written. */
  async #flush(): Promise<void> {
    const { db, posix, replica, journal } = this.#host
    // Changes may wait for a quorum, or for other devices.
    await untilAborted(
      this.#options.target.signal,
      posix.sync().then(() => journal.entered()),
    )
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

  /** The newest set, if it is complete and has this fingerprint. */
  async #currentSet(inventory: Inventory, fingerprint: Buffer): Promise<ListedSet | undefined> {
    const { target, damaged } = this.#options
    const newest = inventory.sets.at(-1)
    const head = newest && (await readSetHead(target, newest, this.#host.keys.driveId))
    if (!newest || !head?.fingerprint.equals(fingerprint)) return undefined
    const objects = [newest.head, ...head.parts, ...head.packs]
    return objects.every((object) => inventory.has(object) && !damaged.has(object.name)) ? newest : undefined
  }

  async #writeSet(inventory: Inventory): Promise<ListedSet> {
    const { chunks, clock, collector, journal } = this.#host
    const { target, keep, onProgress } = this.#options
    const setNumber = (inventory.sets.at(-1)?.number ?? 0) + 1
    journal.end()
    const options = { target, setNumber, isPruned: keep !== null, onProgress }
    const content = new SetContent(this.#host, options, new Bits(chunks.last))
    const parts: StoredObject[] = []
    let release: (() => void) | undefined
    let setId: string
    let head: SetHead
    try {
      await this.#copyAhead(inventory, content)
      await this.#flush()
      setId = newSetId(setNumber, clock.nowMs())
      const { last } = chunks
      release = chunks.hold((num) => num <= last && !content.stored.has(num))
      head = await this.#copySnapshot(setId, content, parts)
      const now = await this.#list()
      // A removal during the run has changed the key of the objects since.
      await writeMembers(target, now, this.#host.membership, keep !== null)
      if (!content.reused.every((pack) => now.has(pack)))
        throw fail('EIO', `data was removed from ${target.shown} during the backup; run the backup again`)
    } catch (error) {
      // Packs stay for the next run, unless they fill the target: then not even a smaller set would fit.
      const useless = isDfsError(error, 'ENOSPC') ? [...parts, ...content.written] : parts
      if (keep) await this.#discard(useless).catch(() => {})
      throw error
    } finally {
      release?.()
      collector.rouse()
    }
    return writeSetHead(target, setId, head)
  }

  async #discard(objects: readonly StoredObject[]): Promise<void> {
    if (objects.length === 0) return
    // A device that has taken over may be using them.
    await this.#list()
    for (const { name } of objects) await this.#options.target.remove(name)
  }

  async #copyAhead(inventory: Inventory, content: SetContent): Promise<void> {
    const { db } = this.#host
    const { target, damaged } = this.#options
    const index = beginRead(db.reader())
    const needed = await neededChunks(index, target.signal).finally(() => index.close())
    await content.reuse(
      inventory.packs.filter(({ name }) => !damaged.has(name)),
      needed,
    )
    const { failed, why } = await content.write(needed)
    const { files, paths } = await this.#filesOf(failed)
    // Files that were deleted meanwhile do not matter.
    if (files > 0) throw incomplete(paths, files, why)
  }

  /** Adds the parts that it has uploaded to `parts`. */
  async #copySnapshot(setId: string, content: SetContent, parts: StoredObject[]): Promise<SetHead> {
    const { db, replica, journal } = this.#host
    const { target, onProgress } = this.#options
    // Nothing may run between these four steps, so that they all see the same state.
    journal.end()
    const fingerprint = this.#fingerprint()
    const index = beginRead(db.reader())
    const taking = replica.snapshot()
    const [gift, scan] = await Promise.allSettled([taking, neededChunks(index, target.signal, content.stored)])
    index.close()
    if (gift.status === 'rejected') throw gift.reason
    let signed: Buffer
    try {
      if (scan.status === 'rejected') throw scan.reason
      let done = 0
      signed = await writeMetadata(target, setId, gift.value, (part) => {
        parts.push(part)
        done += part.bytes
        onProgress({ phase: 'backing up metadata', done, total: Math.max(done, gift.value.totalBytes), unit: 'bytes' })
      })
    } finally {
      gift.value.close()
    }
    const { failed, why } = await content.write(scan.value)
    if (scan.value.required.size > 0) {
      const { files, paths } = await this.#filesOf(failed)
      throw incomplete(paths, files, why)
    }
    return { fingerprint, signed, parts, packs: [...content.reused, ...content.written] }
  }

  #filesOf(nums: ReadonlySet<number>): ReturnType<typeof filesOfChunks> {
    return filesOfChunks({ db: this.#host.db, tree: this.#host.replica.tree }, nums, NAMED_FILES)
  }
}

function incomplete(paths: string[], files: number, why = 'the data is gone'): DfsError {
  const named =
    files === 0 ? 'a file that has just changed' : paths.join(', ') + (files > paths.length ? ' and more' : '')
  return fail(
    'EIO',
    `cannot back up ${named}: ${why}; make sure that the daemon is running and connected to a device that has the data, or delete the affected files`,
  )
}
