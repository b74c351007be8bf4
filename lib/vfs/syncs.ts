/** Implements the waiting in fsync(2) and sync(2): for the redo file, a commit, the quorum, or other devices. */
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { OpenFile } from '../file/file.js'
import { lockLost, type Files } from '../file/files.js'
import type { Journal } from '../log/journal.js'
import type { DriveEngine, OrderEngine } from '../order/engine.js'
import { UNKNOWN_AFTER_MS } from '../order/quorum/proposer.js'
import type { Inode } from '../tree/inode.js'
import type { AckOptions, ReplicatedSync } from './replicated-sync.js'

/** An fsync of up to this many bytes takes the fast path. */
const FSYNC_INLINE_BYTES = 8 << 10
/** The same on a mount: enough for a small transaction of a database. */
export const TRANSACTION_BYTES = 32 << 10
/** The fsync of a folder takes it if the bytes are in this many files at most. */
const FEW_FILES = 4
/** With more than this waiting for the disk, a sync is not expected to be quick. */
const ALONE_BYTES = 4 << 20
/** A sync on the event loop hides those that arrive meanwhile, so one in this many runs in the background. */
const PROBE_SYNCS = 16

export interface SyncHost {
  readonly files: Files
  readonly journal: Journal
  readonly engine: OrderEngine & Pick<DriveEngine, 'ownLog'>
  readonly replicatedSync: ReplicatedSync
  readonly timers: Timers
}

export class Syncs {
  readonly #p: SyncHost
  /** Inodes of the last fsyncs. */
  readonly #last = [0, 0, 0, 0]
  #count = 0
  /** The number of fsyncs since one arrived during another. */
  #inTurn = 0

  constructor(host: SyncHost) {
    this.#p = host
  }

  /** Resolves once all writes to `inode` so far survive a power loss. With `wish`, also waits for other devices. */
  file(inode: Inode, wish?: AckOptions, inlineBytes = FSYNC_INLINE_BYTES): Promise<void> {
    if (!wish?.isOptional) return this.#inTime(this.#file(inode, wish, inlineBytes))
    return this.file(inode, undefined, inlineBytes).then(() => this.#p.replicatedSync.secondCopy(inode, wish))
  }

  #file(inode: Inode, wish: AckOptions | undefined, inlineBytes: number): Promise<void> {
    const { files, replicatedSync } = this.#p
    const file = files.find(inode.ino)
    if (wish)
      return replicatedSync.file(inode, wish, async () => {
        await (file && files.flushSmall(file, FSYNC_INLINE_BYTES))
        throwOnce(file)
      })
    if (!this.#p.engine.ownLog) return this.#decided(file)
    if (!file) return this.#durable()
    const isAlone = this.#isAlone(inode.ino)
    const journaled = inode.nlink > 0 ? this.#journal(file, isAlone) : undefined
    if (journaled) return journaled
    const wait = files.flushSmall(file, inlineBytes)
    const done = wait ? wait.then(() => this.#durable()) : this.#durable(isAlone)
    return done.then(() => throwOnce(file))
  }

  /**
   * Makes small writes durable in the redo file, to be flushed later in a batch. Returns undefined if these writes
   * cannot take that path now.
   */
  #journal(file: OpenFile, isAlone: boolean): Promise<void> | undefined {
    const { files, journal } = this.#p
    const write = file.isDirty ? files.toJournal(file) : undefined
    if (!write) return undefined
    if (write.pieces.length === 0) return this.#durable(isAlone)
    const record = journal.journaled(write, isAlone)
    if (record) files.journaled(file, record.number)
    return record?.done
  }

  /**
   * Waits until a majority has ordered all ops so far and their content is durable here. The index can be rebuilt from
   * those.
   */
  async #decided(file: OpenFile | undefined): Promise<void> {
    const { files, engine, journal } = this.#p
    journal.check()
    const flushed = file && files.flush(file)
    await Promise.all([flushed, engine.settled()])
    throwOnce(file)
  }

  /**
   * Call it before a writer closes the file. A drive with strong order has no intent ring, so the close waits until a
   * majority has the file's content and attributes. Returns undefined if there is nothing to wait for.
   */
  closing(file: OpenFile): Promise<void> | undefined {
    const { engine, files } = this.#p
    if (engine.ownLog || file.inode.nlink === 0 || !(file.isDirty || file.inode.decided)) return undefined
    const flushed = files.flush(file)
    return this.#inTime(Promise.all([flushed, engine.settled()]).then(() => {}))
  }

  /**
   * Whether the last few fsyncs were all for this file or came one after the other, and no bulk write is in progress.
   * Otherwise, concurrent syncs share a commit.
   */
  #isAlone(ino?: number): boolean {
    this.#last[this.#count++ % this.#last.length] = ino ?? 0
    this.#inTurn = this.#p.journal.isSyncing ? 0 : this.#inTurn + 1
    const isInTurn = this.#inTurn > PROBE_SYNCS && this.#inTurn % PROBE_SYNCS !== 0
    return this.#p.files.dirtyBytes < ALONE_BYTES && (isInTurn || this.#last.every((i) => i === ino))
  }

  /** Syncs all ops so far, but not the unflushed content of files. */
  names(): Promise<void> {
    return this.#inTime(this.#durable())
  }

  /** Brings all writes so far into the tree, without making them durable. */
  flushed(): Promise<void> {
    return this.#inTime(this.#p.files.flushAll())
  }

  /** Syncs the whole drive. */
  drive(wish?: AckOptions): Promise<void> {
    return this.#inTime(this.#drive(wish))
  }

  /** As `drive`, for the fsync of a folder. Databases do that in each transaction, with little data to flush. */
  async folder(wish?: AckOptions): Promise<void> {
    const { files, engine } = this.#p
    if (engine.ownLog && files.dirtyBytes <= TRANSACTION_BYTES && files.freshFiles.size <= FEW_FILES) {
      for (const file of [...files.freshFiles]) if (file.isFresh) files.flusher.inline(file, TRANSACTION_BYTES)
      this.#p.journal.hurry()
      if (!wish && files.dirtyFiles().next().done) return this.#durable(this.#isAlone())
    }
    return this.drive(wish)
  }

  /** Adds a timeout: content waits for the quorum indefinitely, but the caller of a sync must not. */
  #inTime(sync: Promise<void>): Promise<void> {
    const { engine, timers } = this.#p
    if (engine.ownLog) return sync
    return new Promise<void>((resolve, reject) => {
      const cancel = timers.after(UNKNOWN_AFTER_MS, () =>
        reject(fail('EIO', 'the quorum of the drive is not responding')),
      )
      sync.then(resolve, reject).finally(cancel)
    })
  }

  async #drive(wish?: AckOptions): Promise<void> {
    const { files, replicatedSync } = this.#p
    if (wish) return replicatedSync.drive(wish, () => files.flushAll())
    await files.flushAll()
    this.#p.journal.hurry()
    await this.#durable()
  }

  /** Waits until all ops so far are decided and durable here. For `alone`, see Journal.durable. */
  #durable(alone = false): Promise<void> {
    const { engine, journal } = this.#p
    const settled = engine.settled()
    return settled ? settled.then(() => journal.durable()) : journal.durable(alone)
  }
}

/** Reports the error of a failed flush to the next caller that syncs the file. */
function throwOnce(file: OpenFile | undefined): void {
  if (file?.isFenced) throw lockLost()
  if (!file?.error) return
  const { error } = file
  file.error = null
  throw error
}
