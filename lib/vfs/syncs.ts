/** What fsync(2) and sync(2) wait for: the redo file, a commit, the quorum, or other devices. */
import type { Timers } from '../clock.js'
import { fail } from '../errors.js'
import type { OpenFile } from '../file/file.js'
import { lockLost, type Files } from '../file/files.js'
import type { Journal } from '../log/journal.js'
import type { DriveEngine, OrderEngine } from '../order/engine.js'
import { UNKNOWN_AFTER_MS } from '../order/quorum/proposer.js'
import type { Inode } from '../tree/inode.js'
import type { AckOptions, ReplicatedSync } from './replicated-sync.js'

/** What an fsync takes the short way. */
const FSYNC_INLINE_BYTES = 8 << 10
/** With more than this waiting for the disk, a sync is not expected to be quick. */
const ALONE_BYTES = 4 << 20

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

  constructor(host: SyncHost) {
    this.#p = host
  }

  /** Everything written to `inode` so far survives power loss when it resolves; with `wish`, on other devices too. */
  file(inode: Inode, wish?: AckOptions): Promise<void> {
    return this.#inTime(this.#file(inode, wish))
  }

  #file(inode: Inode, wish?: AckOptions): Promise<void> {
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
    const wait = files.flushSmall(file, FSYNC_INLINE_BYTES)
    const done = wait ? wait.then(() => this.#durable()) : this.#durable(isAlone)
    return done.then(() => throwOnce(file))
  }

  /** Small writes are durable in the redo file, and flushed with others. Undefined: not these, or not now. */
  #journal(file: OpenFile, isAlone: boolean): Promise<void> | undefined {
    const { files, journal } = this.#p
    const write = file.isDirty ? files.toJournal(file) : undefined
    if (!write) return undefined
    if (write.pieces.length === 0) return this.#durable(isAlone)
    const record = journal.journaled(write, isAlone)
    if (record) files.journaled(file, record.number)
    return record?.done
  }

  /** All so far has its place, with a majority, and what it needs is here for good: the index can be had from that again. */
  async #decided(file: OpenFile | undefined): Promise<void> {
    const { files, engine, journal } = this.#p
    journal.check()
    const flushed = file && files.flush(file)
    await Promise.all([flushed, engine.settled()])
    throwOnce(file)
  }

  /** Whether the last few fsyncs were all of this file and nothing bulky is under way: several who sync share a round instead. */
  #isAlone(ino: number): boolean {
    this.#last[this.#count++ % this.#last.length] = ino
    return this.#p.files.dirtyBytes < ALONE_BYTES && this.#last.every((i) => i === ino)
  }

  /** All ops so far, without the content that files have beyond them. */
  names(): Promise<void> {
    return this.#inTime(this.#durable())
  }

  /** The whole drive. */
  drive(wish?: AckOptions): Promise<void> {
    return this.#inTime(this.#drive(wish))
  }

  /** Content waits for the quorum for as long as it takes, who syncs it does not. */
  #inTime(sync: Promise<void>): Promise<void> {
    const { engine, timers } = this.#p
    if (engine.ownLog) return sync
    return new Promise<void>((resolve, reject) => {
      const cancel = timers.after(UNKNOWN_AFTER_MS, () =>
        reject(fail('EIO', 'the quorum of the drive does not answer')),
      )
      sync.then(resolve, reject).finally(cancel)
    })
  }

  async #drive(wish?: AckOptions): Promise<void> {
    const { files, replicatedSync } = this.#p
    if (wish) return replicatedSync.drive(wish, () => files.flushAll())
    await files.flushAll()
    await this.#durable()
  }

  /** All ops so far are decided, and here for good. `alone`: as Journal.durable. */
  #durable(alone = false): Promise<void> {
    const { engine, journal } = this.#p
    const settled = engine.settled()
    return settled ? settled.then(() => journal.durable()) : journal.durable(alone)
  }
}

/** What a flush failed with is told to whoever syncs the file next. */
function throwOnce(file: OpenFile | undefined): void {
  if (file?.isFenced) throw lockLost()
  if (!file?.error) return
  const { error } = file
  file.error = null
  throw error
}
