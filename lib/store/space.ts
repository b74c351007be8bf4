/**
 * Room on the store's disk. A write is refused with ENOSPC when what is already
 * accepted, the index and a margin would not fit any more, so that nothing that
 * was accepted fails later.
 *
 * Other programs may fill the same disk behind our back, and take at once what
 * is given back to it. So what was accepted has real blocks that only it can
 * come by: content those of a reserve that becomes a segment (segments.ts), the
 * index the log that is written to its length beforehand (database.ts). A second
 * reserve is given back in steps, so that the index can grow and deleting works.
 * Both are taken again when there is room.
 *
 * A commit cannot be retried, so it must always fit. The journal ends a transaction before it outgrows the blocks that
 * are held for it (`fitsCommit`), and changes are refused in this order as the disk fills up: content (`take`), new
 * names (`takeMeta`), other changes (`takeChange`, `hasRoomFor`), and last of all deletions (`takeRemoval`).
 */
import { closeSync, existsSync } from 'node:fs'
import { join } from 'node:path'
import { performance } from 'node:perf_hooks'
import { fail } from '../errors.js'
import { Quota } from './quota.js'
import { Reserve } from './reserve.js'
import { Port } from '../util/port.js'
import { openSync } from '../util/store-fs.js'
import { NO_ROOM_MAKER } from './room-maker.js'
import { diskSize } from '../util/disk-size.js'

/** Free bytes are asked for again after this much was taken or this long. */
const ASK_BYTES = 4 << 20
const ASK_MS = 20
/** Kept free for index and log... */
const MARGIN_BYTES = 32 << 20
/** ...of which even the smallest disk keeps this much: a single op may bring 128 KiB into the index, and again into its log. */
const MIN_MARGIN_BYTES = 1 << 20
/** ...and as real blocks... */
const RESERVE_BYTES = 52 << 20
/** ...of which this share is for what was accepted and not stored yet, the rest for the index. */
const CONTENT_SHARE = 0.72
/** Sealing adds a tag of 16 bytes to each 4 KiB, a header to each chunk and the rest of a page to each batch. */
const SEALED_TIMES = 1.02
/** Writers wait once more than the limit was accepted: by so much each, a few at a time, but not more than this share. */
const OVERSHOOT_BYTES = 4 << 20
const OVERSHOOT_SHARE = 0.2
/** On a small disk, this share of it each. */
const SMALL_SHARE = 0.08
/** On a disk that is nearly full, a transaction may take this share of the margin. */
const COMMIT_SHARE = 1 / 8
/** Otherwise it may take this share of the blocks that are held for the index. */
const HELD_SHARE = 0.75
/** What a write adds to the index when it is flushed, however few bytes it has; and how many writes are counted. */
const WRITE_INDEX_BYTES = 512
const MAX_COUNTED_WRITES = 16_384
/** The second reserve is given back in so many parts. */
const GIVE_STEPS = 4
/** With less than this, not even a lock can be taken. */
const NOTHING_BYTES = 4 << 20
/** While content is refused, a quota is measured again this often. */
const MEASURE_MS = 300_000
/** Name of the file that holds blocks for content. */
const CONTENT = 'reserve.content'

/** The free space below which a disk of this size accepts no content. */
export function marginBytes(diskBytes: number): number {
  return Math.min(MARGIN_BYTES, Math.max(MIN_MARGIN_BYTES, Math.floor(diskBytes * SMALL_SHARE)))
}

export interface SpaceParts {
  /** The index (database.ts). */
  index: { readonly isOpen: boolean; logRoom(): number; growthBytes(): number; reusableBytes(): number }
  segments: { readonly appendingBytes: number }
  /** Whether programs write to the store: they are told that their content is kept before it is. */
  isWritten: boolean
}

export class Space {
  readonly #quota: Quota
  readonly #isWritten: boolean
  #margin = 0
  /** For content; and what is given back in steps. */
  readonly #content: Reserve
  readonly #steps: Reserve
  #commitRoom = 0
  /** Free bytes of the disk, less `#growth` and what is being appended to segments. May be negative. */
  #free = 0
  #taken = 0
  #askedAt = -Infinity
  readonly #index: SpaceParts['index']
  readonly #segments: SpaceParts['segments']
  /** Bytes that the write-ahead log can take whatever happens to the disk. */
  #logRoom = 0
  /** Bytes by which the index grows at its next checkpoint. */
  #growth = 0
  /** Writes accepted since nothing was unflushed. */
  #writes = 0
  #hasInodes = true
  /** When the quota was last measured, and whether content has been refused since. */
  #measuredAt = 0
  #hasRefused = false
  #measuring: Promise<void> | undefined
  #isClosed = false

  constructor(dir: string, { index, segments, isWritten }: SpaceParts) {
    this.#quota = new Quota(dir)
    this.#isWritten = isWritten
    this.#index = index
    this.#segments = segments
    const [steps, content] = this.#plan()
    this.#steps = new Reserve(join(dir, 'reserve'), steps, () => this.didNotFit())
    this.#content = new Reserve(join(dir, CONTENT), content, () => this.didNotFit())
    this.#ask()
  }

  /** Sets the margins for the size of the disk, and returns the sizes of the two reserves. */
  #plan(): [steps: number, content: number] {
    const total = this.totalBytes()
    this.#margin = marginBytes(total)
    this.#commitRoom = Math.floor(this.#margin * COMMIT_SHARE)
    const reserve = Math.min(RESERVE_BYTES, Math.floor(total * SMALL_SHARE))
    const content = this.#isWritten ? Math.floor(reserve * CONTENT_SHARE) : 0
    return [reserve - content, content]
  }

  /** Call it when a write has failed for lack of room, which may reveal a quota. */
  didNotFit(): void {
    if (!this.#measuring && this.#quota.measureAfterFailure()) this.#adaptToQuota()
  }

  #adaptToQuota(): void {
    const [steps, content] = this.#plan()
    this.#steps.resize(steps)
    this.#content.resize(content)
    this.#measuredAt = performance.now()
    this.#hasRefused = false
    this.#ask()
  }

  /** Measuring uses up the quota for a moment, so it is rare. */
  async #measureQuota(): Promise<void> {
    if (this.#measuring || performance.now() - this.#measuredAt < MEASURE_MS) return
    await (this.#measuring = this.#quota.measureGrowth(() => this.#isClosed).finally(() => { this.#measuring = undefined }))
    if (!this.#isClosed) this.#adaptToQuota()
  }

  /** Before a store is opened: on a full disk its reserves go first, or it could not even be locked. */
  static rescue(dir: string): void {
    for (const name of ['reserve', CONTENT]) {
      const path = join(dir, name)
      if (diskSize(dir).freeBytes < NOTHING_BYTES && existsSync(path)) closeSync(openSync(path, 'w'))
    }
  }

  /** Bytes that may be accepted and not stored yet: they fit whatever others do to the disk. */
  get dirtyLimit(): number {
    const { wanted } = this.#content
    return Math.floor(wanted / SEALED_TIMES - Math.min(OVERSHOOT_BYTES, wanted * OVERSHOOT_SHARE))
  }

  /** Blocks for what was accepted and finds no room: a file `path` of them, open for writing. Undefined: they are used up. */
  handOver(path: string): { fd: number; bytes: number } | undefined { return this.#content.handOver(path) }

  /** Something did not fit: gives back a part of the second reserve. False if there is none left to give. */
  makeRoom(): boolean {
    this.didNotFit()
    // In steps: whoever fills the disk may take each of them from us.
    const isGiven = this.#steps.give(Math.ceil(this.#steps.wanted / GIVE_STEPS))
    if (isGiven) this.#ask()
    return isGiven
  }

  /** Takes the reserves, or what was used or given back of them, where others have as much room left as that. Gives whether all is there. */
  async refill(): Promise<boolean> {
    if (this.#hasRefused && this.#quota.isKnown) await this.#measureQuota()
    if (this.#isClosed) return false
    const short = [this.#content, this.#steps].filter((r) => r.missing > 0)
    if (short.length === 0) return true
    this.#ask()
    if (this.#free <= this.#margin + short.reduce((n, r) => n + r.missing, 0) * 2) return false
    for (const r of short) await r.fill()
    this.#ask()
    return short.every((r) => r.missing === 0)
  }

  /** Whether a transaction may write `bytes` to the write-ahead log. Makes no system call: it is asked for every op. */
  fitsCommit(bytes: number): boolean {
    if (bytes <= this.#commitRoom) return true
    return this.#free >= this.#margin * 3 && bytes <= (this.#logRoom + this.#steps.held) * HELD_SHARE
  }

  /** Before a commit of about `bytes`, which must not fail. */
  beforeCommit(bytes: number): void {
    const needed = Math.max(bytes, this.#commitRoom)
    if (this.#logRoom >= needed * 2) return
    this.#ask()
    while (this.#commitBytes < needed && this.makeRoom()) { /* until it fits, or nothing is left */ }
  }

  /** After a commit or a checkpoint. */
  logChanged(): void { if (this.#index.isOpen) this.#logRoom = this.#index.logRoom() }

  /** Bytes that a commit can write now. The index grows only at a checkpoint, which may fail without harm. */
  get #commitBytes(): number { return this.#logRoom + Math.max(0, this.#free + this.#growth) }

  /** Bytes that may still be stored. */
  freeBytes(dirty: number): number {
    this.#ask()
    return this.#lacksFiles ? 0 : Math.max(0, this.#free - this.#margin - this.#content.missing - dirty)
  }

  /** The reserve has become a segment, and no further file can be created. Free blocks are then of no use for content. */
  get #lacksFiles(): boolean { return !this.#hasInodes && this.#content.held === 0 && this.#content.wanted > 0 }

  /** Bytes that programs may still write, as statfs on the mount tells: with what is collected when a write needs it. */
  availableBytes(dirty: number): number {
    this.#ask()
    if (this.#lacksFiles) return 0
    return Math.max(0, Math.floor((this.#free + this.roomMaker.to.reclaimableBytes() + this.roomMaker.to.historyBytes() + this.roomMaker.to.droppableBytes() - this.#margin - this.#content.missing) / SEALED_TIMES) - dirty)
  }

  readonly roomMaker = new Port(NO_ROOM_MAKER)

  totalBytes(): number {
    return this.#quota.size().totalBytes
  }

  /** It will be full soon: time for a cache to become smaller. */
  get isTight(): boolean { return this.isLow && this.#free + this.roomMaker.to.droppableBytes() < this.#margin * 3 }

  /** As isTight, with what a back end has, too. */
  get isLow(): boolean {
    if (this.#isStale()) this.#ask()
    return this.#free < this.#margin * 3
  }

  /** `bytes` of file content are about to be accepted while `dirty` wait. Throws ENOSPC. */
  take(bytes: number, dirty: number): void {
    this.#taken += bytes
    if (this.lackingBytes(bytes, dirty) > 0) throw this.#lacksFiles ? fail('ENOSPC', 'the disk that holds the store has no free inodes') : diskFull()
    this.#writes = Math.min(this.#writes, dirty, MAX_COUNTED_WRITES) + 1
  }

  /** How much has to be freed before `take` accepts these bytes. */
  lackingBytes(bytes: number, dirty: number): number {
    if (this.#isStale()) this.#ask()
    if (this.#lacksFiles) return this.totalBytes()
    const writes = Math.min(this.#writes, dirty, MAX_COUNTED_WRITES)
    const needed = (dirty + bytes) * SEALED_TIMES + writes * WRITE_INDEX_BYTES
    const lacking = Math.max(0, needed + this.#margin + this.#content.missing - this.#free)
    if (lacking > 0) this.#hasRefused = true
    return lacking
  }

  /** The free bytes of the disk including the margin, which compaction may use. */
  diskFreeBytes(): number {
    this.#ask()
    return Math.max(0, this.#free + this.#growth)
  }

  /** A name, an attribute, an xattr is about to be added. Throws ENOSPC. Half the margin is kept for deleting. */
  takeMeta(): void {
    this.takeChange()
    if (this.#free < this.#margin / 2 && this.#free + this.roomMaker.to.reclaimableBytes() + this.#reusable < this.#margin / 2) throw diskFull()
  }

  /** Something is about to be renamed or to get other attributes, which adds a log entry. Throws ENOSPC. */
  takeChange(): void {
    this.#taken += 4096
    if (!this.hasRoomFor(0)) throw diskFull()
  }

  /** Something is about to be deleted. Throws ENOSPC only if that could not be committed. */
  takeRemoval(): void {
    if (this.#isStale()) this.#ask()
    if (this.#commitBytes + this.#steps.held < this.#commitRoom * 2) throw diskFull()
  }

  /** A name is about to be removed. Its history makes the index grow, which must not use up the room for deleting. */
  takeHistory(): void {
    // A disk that another program has filled still has the reserve, so a few deletions there cost no history.
    if (this.#free + this.#steps.held < this.#commitRoom * 2) this.roomMaker.to.dropHistory()
  }

  /** Whether the index can take a transaction of `bytes`, and still has room for deletions after it. */
  hasRoomFor(bytes: number): boolean {
    if (this.#isStale()) this.#ask()
    if (this.#free >= this.#margin + bytes) return true
    const { held } = this.#steps
    if (this.#commitBytes + held < bytes + this.#commitRoom * 2) return false
    return this.#free + held + this.#reusable >= this.#margin / 4
  }

  get #reusable(): number { return this.#index.isOpen ? this.#index.reusableBytes() : 0 }

  /** May be called twice. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#measuring?.catch(() => { /* the caller of refill reports it */ })
    await this.#content.close()
    await this.#steps.close()
  }

  /** A guess is good enough only while there is plenty. */
  #isStale(): boolean {
    return this.#free < this.#margin * 4 || this.#taken > ASK_BYTES || performance.now() - this.#askedAt > ASK_MS
  }

  #ask(): void {
    const disk = this.#quota.size()
    this.#growth = this.#index.isOpen ? this.#index.growthBytes() : 0
    this.#free = disk.freeBytes - this.#growth - this.#segments.appendingBytes
    this.#hasInodes = disk.hasFreeInodes
    this.logChanged()
    this.#taken = 0
    this.#askedAt = performance.now()
  }
}

function diskFull(): Error { return fail('ENOSPC', 'the disk that holds the store is full') }
