/**
 * Keeps what programs were told is done, and the index does not have yet, in a ring of sealed records in the page
 * cache: the ops of the open batch as they were applied, and the changes to files that no op contains.
 *
 * Invariant: when a program gets a reply, the last commit and the ring together have its change. If the ring cannot
 * take an op, because it is full or the transaction has a change that is not an op, the journal commits instead.
 */
import { randomBytes } from 'node:crypto'
import type { Timers } from '../../clock.js'
import { INTENT_KEY_BYTES, intentSealer } from '../../seal/intents.js'
import type { Database } from '../../store/index/database.js'
import { Alarm } from '../../util/alarm.js'
import { beforeReply } from '../../util/before-reply.js'
import { Writer } from '../../util/codec.js'
import { Signal } from '../../util/signal.js'
import type { EntrySealer } from '../log.js'
import type { OpBatch } from '../op-batch.js'
import { isFactual, type ContentOp, type Op } from '../ops.js'
import { EndMark } from './end-mark.js'
import { sealRun, writeNote, type Note, type NotedRun } from './note.js'
import { encodeChange, encodeOps, type FileChange, type OpsRecord } from './records.js'
import type { RingFile } from './ring-file.js'
import { MAX_RECORD_BYTES, Ring, RING_START, type Place } from './ring.js'
import { UnflushedChanges, type Mark } from './unflushed-changes.js'

/** A ring that has been empty for this long shrinks. */
const REST_MS = 3000
/** Beyond this share of the ring, `filling` is emitted. */
const FILLING_SHARE = 0.5
const NO_OPS = Buffer.alloc(0)

/** The part of `Journal` that this module uses. */
export interface IntentsJournal {
  readonly stopped: Error | null
  readonly nextOpCounter: number
  /** Whether more ops follow that belong into the same commit. */
  readonly isTogether: boolean
  touched(what: 'derived'): void
  end(): void
}

export interface IntentsParts {
  db: Database
  timers: Timers
  sealer: EntrySealer
  batch: OpBatch
  redo: { readonly number: number }
}

/** Where the ring goes on. `before` is the note of the last commit, and `next` the place after the last record. */
export interface IntentsStart {
  file: RingFile
  before: Note | undefined
  next: Place | undefined
  freeBytes: () => number
}

export class Intents {
  readonly changes = new UnflushedChanges()
  /** The ring is more than half full. Flushing old changes and committing makes room. */
  readonly filling = new Signal()
  /**
   * Whether this session began with everything that the previous one had acknowledged. False if a change was skipped,
   * or the drive has no ring. A power cut can go unnoticed.
   */
  isReplayComplete = false
  readonly #journal: IntentsJournal
  readonly #p: IntentsParts
  readonly #rest: Alarm
  readonly #writer = new Writer()
  #file: RingFile | undefined
  /** Undefined if the device does without a ring, and so without the invariant. */
  #ring: Ring | undefined
  #endMark: EndMark | undefined
  #runs: NotedRun[] = []
  #commit = 0
  #starts = 0
  /** The last record from before this session. */
  #inherited = 0
  /** How many ops of the open batch the ring has, and their size in bytes. */
  #ops = 0
  #opBytes = 0
  /** The content ops that it lacks, and the bytes of their inline chunks. */
  #contents: OpsRecord['contents'][number][] = []
  #inlineBytes = 0
  /** An op that was recorded before the journal got it. */
  #early: Op | undefined
  /** The open transaction has a change that no record expresses, so later ops could not be replayed. */
  #isBlocked = false
  /** What the ring lacks before the next reply. 'wanted' is not worth a commit. */
  #due: 'nothing' | 'wanted' | 'needed' = 'nothing'

  constructor(journal: IntentsJournal, parts: IntentsParts) {
    this.#journal = journal
    this.#p = parts
    this.#rest = new Alarm(parts.timers)
  }

  /** The caller closes the file once the journal has stopped. Records can be written after the next commit. */
  start({ file, before, next, freeBytes }: IntentsStart): void {
    const tail = this.changes.oldest()
    const head = (tail && next) ?? { number: next?.number ?? (before?.last ?? 0) + 1, at: RING_START }
    this.#file = file
    this.#ring = new Ring(file, tail ?? head, head, freeBytes)
    this.#runs = before?.runs ?? []
    this.#commit = before?.commit ?? 0
    this.#starts = (before?.starts ?? 0) + 1
    this.#inherited = head.number - 1
    this.#isBlocked = true
    this.#journal.touched('derived')
  }

  get isOn(): boolean {
    return this.#ring !== undefined
  }

  /** Lets the next commit begin a new key. Call it when the drive's keys have changed. */
  renewKey(): void {
    if (this.#ring) this.#ring.sealer = undefined
    if (this.#ring) this.#journal.touched('derived')
  }

  // --- ops ------------------------------------------------------------------

  /** The open transaction has a change that is not an op. */
  block(): void {
    this.#isBlocked = true
  }

  /** The journal has put `op` into the batch. */
  appended(op: Op): void {
    if (!this.#ring) return
    const early = this.#early
    this.#early = undefined
    if (op === early) return this.#caughtUp()
    if (early) this.commitBeforeReply()
    if (op.type === 'content') this.#addContent(op)
    // The ring has the changes from which a flush can be repeated. Nobody waits for the other ops.
    if (op.type === 'close') this.#owe('wanted')
    else if (op.type === 'record' || (isFactual(op) && !(op.type === 'content' && op.isFlush))) this.#owe('needed')
  }

  #addContent(op: ContentOp): void {
    const { mark } = op
    if (mark) this.cover(mark)
    if (this.#isBlocked) return
    this.#contents.push({ op, cover: mark && { file: mark.changes.file, before: mark.place.number } })
    for (const chunk of op.chunks as { data?: Buffer }[]) this.#inlineBytes += chunk.data?.length ?? 0
  }

  #owe(due: 'wanted' | 'needed'): void {
    if (this.#due === 'nothing') beforeReply(this.#secureSoon)
    if (this.#due !== 'needed') this.#due = due
  }

  readonly #secureSoon = (): void => this.secure()

  /** The records so far no longer describe the open transaction. */
  commitBeforeReply(): void {
    if (!this.#ring) return
    this.#isBlocked = true
    this.#journal.touched('derived')
    this.#owe('needed')
  }

  /** Records or commits the ops that a reply may depend on. Not while an op is applied. Throws if the commit fails. */
  secure(): void {
    if (this.#due === 'nothing' || this.#journal.isTogether) return
    if (!this.#record() && this.#due === 'needed') this.#journal.end()
    this.#due = 'nothing'
  }

  /** As `secure`, for all ops so far, including those of flushes. */
  secureAll(): void {
    if (this.#ring && this.#p.batch.count > this.#ops) this.#owe('needed')
    this.secure()
  }

  /** Commits now if the next op would need a commit. One after the creation of a file would part it from its content. */
  unblock(): void {
    if (this.#ring && !this.#journal.isTogether && !this.#record()) this.#journal.end()
  }

  /** Records an op that cannot be refused any more, and is appended next. Returns whether it may be answered now. */
  accepted(op: Op): boolean {
    if (!this.#ring) return true
    if (this.#journal.isTogether || !this.#record(0, op)) return false
    this.#early = op
    return true
  }

  /** Returns whether the redo file may get its next record. It must never have more than the ring. */
  beforeRedo(): boolean {
    return !this.#ring || this.#record(this.#p.redo.number + 1)
  }

  /** Writes one record with the ops that the ring lacks, followed by `next`. */
  #record(redo = 0, next?: Op): boolean {
    const { batch } = this.#p
    const lacking = batch.count - this.#ops
    if (this.#isBlocked || this.#journal.stopped || this.#inlineBytes > MAX_RECORD_BYTES) return false
    if (lacking === 0 && redo === 0 && !next) return true
    const ops = lacking === 0 && !next ? NO_OPS : batch.encodedSince(this.#opBytes, next)
    this.#writer.reset()
    encodeOps(this.#writer, this.#commit, {
      firstOp: this.#journal.nextOpCounter - lacking,
      opCount: next ? lacking + 1 : lacking,
      redo,
      ops,
      table: batch.table,
      contents: this.#contents,
    })
    if (!this.#append()) return false
    this.#caughtUp()
    return true
  }

  #caughtUp(): void {
    this.#ops = this.#p.batch.count
    this.#opBytes = this.#p.batch.bytes
    if (this.#contents.length > 0) this.#contents = []
    this.#inlineBytes = 0
  }

  #append(data?: Uint8Array): boolean {
    const ring = this.#ring!
    const isWritten = ring.append(this.#writer.since(0), data)
    if (isWritten) this.#endMark!.write(ring.next, this.#commit)
    if (ring.shareFrom() > FILLING_SHARE) this.filling.emit()
    return isWritten
  }

  // --- changes to files -----------------------------------------------------

  /** Returns whether the change may be answered now. Otherwise it has to be flushed first. Call `secure` before. */
  recordChange(ino: number, change: FileChange): boolean {
    const ring = this.#ring
    if (!ring) return true
    if (this.#journal.stopped || this.#due === 'needed' || !this.changes.mayRecord(ino)) return false
    const place = ring.next
    this.#writer.reset()
    encodeChange(this.#writer, this.#commit, ino, change)
    if (!this.#append(change.data)) return false
    if (change.kind !== 'date' && change.kind !== 'close') this.changes.add(ino, place)
    return true
  }

  /** Identifies the recorded changes that the file has now, for the flush that takes them. */
  mark(ino: number): Mark | undefined {
    return this.#ring && this.changes.mark(ino, this.#ring.next)
  }

  /** The tree has these changes. */
  cover(mark: Mark): void {
    // A replay could not tell the records of a renumbered file from later ones.
    if (this.changes.cover(mark) && mark.changes.file !== mark.changes.ino) this.commitBeforeReply()
  }

  /** Whether the records from `place` on take more than this share of the ring. */
  isOlderThan(place: Place, share: number): boolean {
    return this.#ring!.shareFrom(place.at) > share
  }

  // --- commits --------------------------------------------------------------

  /** Call it within the transaction of each commit. Nothing may be recorded until that commit has succeeded. */
  note(): void {
    const ring = this.#ring
    if (!ring) return
    if (!ring.isEmpty) this.#rest.cancel()
    const tail = this.changes.oldest()
    ring.release(tail)
    const first = (tail ?? ring.next).number
    if (!ring.sealer) this.#beginRun(ring)
    this.#runs = this.#runs.filter((_, i, runs) => (runs[i + 1]?.first ?? Infinity) > first)
    if (first > this.#inherited) this.#starts = 0
    writeNote(this.#p.db, {
      commit: ++this.#commit,
      last: ring.lastNumber,
      tail: tail ?? ring.next,
      still: this.changes.list(),
      redo: this.#p.redo.number,
      runs: this.#runs,
      starts: this.#starts,
    })
    this.#caughtUp()
    this.#isBlocked = false
    this.#early = undefined
    this.#due = 'nothing'
    if (!tail && ring.isGrown && !this.#rest.isSet)
      this.#rest.after(REST_MS, () => this.#journal.stopped ?? this.shrink())
  }

  #beginRun(ring: Ring): void {
    const key = randomBytes(INTENT_KEY_BYTES)
    const sealer = (ring.sealer = intentSealer(key, this.#file!.addon))
    this.#endMark = new EndMark(this.#file!, key)
    const first = ring.next.number
    const run = sealRun(this.#p.sealer, { first, cipher: sealer.cipher, key })
    this.#runs = [...this.#runs.filter((earlier) => earlier.first < first), run]
  }

  /** Whether a commit would empty the ring. */
  get hasSpareRecords(): boolean {
    return this.#ring?.isEmpty === false && !this.changes.oldest()
  }

  get isGrown(): boolean {
    return this.#ring?.isGrown === true
  }

  /** Call it only if the last commit has succeeded. */
  shrink(): void {
    this.#ring?.shrink()
  }

  close(): void {
    this.#rest.close()
  }
}
