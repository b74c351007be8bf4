/**
 * One file with unflushed writes or open handles.
 *
 * What a reader sees, from the top: dirty ranges; then the tree's extents, but
 * only below `base`, since a truncation that has not reached the tree yet hides
 * what lies behind it.
 *
 * Flushes of one file are applied in the order in which they were taken, so that
 * after a crash the file holds a prefix of its writes.
 */
import type { Mark } from '../log/intents/unflushed-changes.js'
import type { Inode } from '../tree/inode.js'
import { DirtyMap, type DirtyRange } from './dirty.js'
import type { RemoteRuns } from './prefetch/remote-runs.js'
import type { Slab, SlabPool } from './slab.js'

/** One file's share of a flush: its bytes as they were when it was taken. */
export interface FileFlush {
  readonly file: OpenFile
  ranges: DirtyRange<FileFlush>[]
  readonly cut: number
  readonly size: number
  /** All its bytes were appended, and begin here: they go to where the tree ends. */
  appendedAt?: number | undefined
  /** It has what the redo file has of the file up to this record. */
  readonly journaledTo?: number
  /** It has these changes of the intent ring. */
  readonly mark?: Mark | undefined
  /** Its op is on its way to the quorum, before all that comes from here on. */
  isSubmitted?: boolean
  /** It completes a version that its writers have closed. */
  isClosed?: boolean
  /** Its op has been made, so `isClosed` cannot be added any more. */
  hasOp?: boolean
  /** Settles when the ops are in the tree, or when it failed. Never rejects. */
  done: Promise<Error | null>
}

/** Larger content is worth a segment, and the log entry waits until it is there. */
export const SMALL_FILE_BYTES = 128 << 10

export class OpenFile {
  /** Another one once the file has another number (Files.renumbered). */
  inode: Inode
  readonly dirty: DirtyMap<FileFlush>
  /** Open handles, and those of them that may be written to. */
  opens = 0
  writers = 0
  /** 'closed': unchanged since its last writer finished. 'cut off': a writer has lost its handle without finishing. */
  version: 'open' | 'closed' | 'cut off' = 'open'
  /** The last op that this device has made for the file leaves it unfinished. */
  owesClose = false
  /** When a closed version was last flushed to keep it from being overwritten (monotonic). */
  keptMs = -Infinity
  /** Smallest size since the last flush was taken; Infinity: it never shrank. */
  cut = Infinity
  /** Size, cut or times changed since the last flush was taken. */
  resized = false
  /** All that no flush has taken yet was appended, and begins here; undefined: it was written, or there is nothing. */
  appendedAt: number | undefined
  /** What was written since the redo file has had all that the tree lacks; null: more than an fsync puts there. */
  unjournaled: { off: number; len: number }[] | null = null
  /** The last record of the redo file with bytes of this file. */
  journaledTo = 0
  /** Taken and not applied yet, oldest first. */
  flushes: FileFlush[] = []
  /** Where a reader or writer that goes on sequentially would go on. */
  nextRead = 0
  nextWrite = 0
  /** Of a writer that streams: a slab of its own, aligned with the file. */
  stream: Slab | null = null
  /** The lock under which it was open is lost: nothing is written to it until all have closed it. */
  isFenced = false
  /** It is open in a mount that outlives this process. */
  isKept = false
  /** A failed flush, told to the next fsync. */
  error: Error | null = null
  /** Milliseconds (monotonic) of the first and the last unflushed write. */
  dirtySince = 0
  lastWrite = 0
  /** Bytes read ahead so far in this run of sequential reads. */
  ahead = 0
  /** Where reading ahead has got to. */
  aheadTo = 0
  /** Reading ahead has met content that lies elsewhere. */
  isRemote = false
  remoteRuns: RemoteRuns | undefined

  constructor(inode: Inode, pool: SlabPool) {
    this.inode = inode
    this.dirty = new DirtyMap(pool)
  }

  /** Extents at or behind this offset are hidden. */
  get base(): number {
    let base = this.cut
    for (const f of this.flushes) if (f.cut < base) base = f.cut
    return base
  }

  /** Something that no flush has taken yet. */
  get isFresh(): boolean { return this.dirty.fresh > 0 || this.resized }
  /** Something that the tree does not have yet. */
  get isDirty(): boolean { return this.isFresh || this.flushes.length > 0 }
  /** Whether no program is in the middle of writing what the file has now. */
  get isClosed(): boolean { return this.version === 'closed' || (this.version === 'open' && this.writers === 0) }
  get isSmall(): boolean { return this.dirty.freshBytes <= SMALL_FILE_BYTES }

  /** Whether everything that the tree lacks was appended. */
  get isOnlyAppended(): boolean {
    return this.flushes.every((f) => f.appendedAt !== undefined) && (!this.isFresh || this.appendedAt !== undefined)
  }
}
