/**
 * Replays the intent ring (lib/log/intents/) when a store is opened. Its ops are applied as they were, under the same
 * numbers. The changes that no op contains then become unflushed changes again, and keep their records.
 *
 * The replay can be interrupted at any point: the index has either the old note with some of the ops, or the new note.
 */
import { isDiskError } from '../faults/causes.js'
import { SMALL_FILE_BYTES, type OpenFile } from '../file/file.js'
import {
  lostIntents,
  type LostChange,
  type LostFile,
  type LostIntents,
  type LostOp,
  type RingDamage,
} from '../log/intents/lost.js'
import { openRuns, readNote, type Note } from '../log/intents/note.js'
import type { FileChange, RecordedOp } from '../log/intents/records.js'
import type { RingFile } from '../log/intents/ring-file.js'
import { COMMIT_STEP, Trial } from '../log/intents/trial.js'
import type { FileChanges } from '../log/intents/unflushed-changes.js'
import { LostWrites } from '../log/journaled-writes.js'
import type { Op } from '../log/ops.js'
import type { IntentReplay } from '../log/recovery.js'
import { EntrySealer } from '../seal/entry.js'
import { NEVER_LINKED, ROOT_INO } from '../tree/inode.js'
import { ChangedPaths } from '../vfs/changed-paths.js'
import { noteDamage, noteSkipped } from '../vfs/skipped-changes.js'
import type { Content } from './content.js'
import type { Disk } from './disk.js'
import type { Metadata } from './metadata.js'
import { hasChunks, salvage } from './salvage.js'

/** Small files are flushed with the replay's commit, up to this many bytes, so that none appears without its content. */
const INLINE_BYTES = 4 << 20
/** If this many starts have replayed changes and ended before they were flushed, the flush may be what ends them. */
const MAX_STARTS = 2
const SALVAGE_STEP = 'salvage'

type Parts = Disk & Metadata & Content
type DueFile = [lost: LostFile, records: FileChanges]

export class Replay implements IntentReplay {
  readonly #p: Parts
  readonly #file: RingFile
  readonly #note: Note | undefined
  readonly #trial: Trial
  #lost: LostIntents | undefined
  #damage: RingDamage | undefined
  /** The files that were created behind the damage. */
  #salvaged: LostFile[] = []
  /** For each file in the records, the first record that no replayed op contains. */
  readonly #covered = new Map<number, number>()
  /** The files whose content ops cannot be applied, because an earlier one was skipped. */
  readonly #broken = new Set<number>()
  /** The broken files whose content the records of their writes do not restore either. */
  readonly #incomplete = new Set<number>()
  /** For each file, the numbers of the records in which it has got a name. */
  readonly #named = new Map<number, number[]>()
  readonly #paths: ChangedPaths
  readonly #replayed: LostFile[] = []
  /** The files whose changes follow the ops of a hold, so that no op may be made of them yet. */
  #postponed: DueFile[] = []
  /** The paths of those among them whose creation is held too, until that has been applied. */
  readonly #unborn = new Map<number, string>()
  #inlineBytes = 0
  #isComplete = true

  constructor(parts: Parts, file: RingFile) {
    this.#p = parts
    this.#file = file
    this.#paths = new ChangedPaths(parts.tree)
    this.#note = readNote(parts.db)
    this.#trial = new Trial(file, this.#note?.runs[0]?.key ?? '')
  }

  /** Whether a commit of many steps has failed, so that each step is committed by itself. */
  get #isCareful(): boolean {
    return this.#trial.isSkipped(COMMIT_STEP)
  }

  // --- ops ------------------------------------------------------------------

  ops(redo: LostWrites | undefined, lastRedo: number, isRedoDamaged: boolean): number | undefined {
    const { keys, journal, replica } = this.#p
    const note = this.#note
    if (!note) return undefined
    const { lost, damage } = lostIntents(this.#file, note, openRuns(new EntrySealer(keys), note.runs), lastRedo)
    this.#lost = lost && (lost.ops[0]?.counter ?? 0) <= journal.nextOpCounter ? lost : undefined
    // Only ops from behind the damage can build on a lost change.
    if (damage && lost !== damage.before) for (const ino of damage.incomplete) this.#incomplete.add(ino)
    const givenUp = replica.heldOps.recover(journal.nextOpCounter)
    // The ops of a hold come back only when that ends.
    this.#isComplete = this.#lost !== undefined && !replica.heldOps.inherited
    for (const op of givenUp) this.#skip({ op })
    for (const one of this.#lost?.ops ?? []) {
      const { op, cover, number } = one
      if (!this.#apply(one)) continue
      if (cover) this.#covered.set(cover.file, cover.before)
      if (op.type === 'content' && op.covers) redo?.cover({ ino: op.ino, upTo: op.covers })
      const named = op.type === 'rename' ? [op.ino, op.exchange ? op.over : 0] : op.type === 'link' ? [op.ino] : []
      for (const ino of named) this.#named.set(ino, [...(this.#named.get(ino) ?? []), number])
    }
    this.#damage = damage
    // After a power cut, programs rely on the order of their changes: a file that marks a step as done must not outlast the step.
    if (damage) this.#salvage(damage, damage.isSameBoot && !isRedoDamaged && !replica.heldOps.inherited)
    return this.#lost?.redo
  }

  /** Keeps the files that were created behind the damage, if `mayKeep`, and names those that may lack a change. */
  #salvage({ before, behind, incomplete }: RingDamage, mayKeep: boolean): void {
    const { journal, tree } = this.#p
    const isNew = ({ counter }: LostOp): boolean => counter >= journal.nextOpCounter
    const cover = ({ cover }: LostOp): unknown => cover && this.#covered.set(cover.file, cover.before)
    const ops = behind.ops.filter(isNew)
    const isKept = mayKeep && !this.#trial.isSkipped(SALVAGE_STEP) && !this.#isCareful
    noteDamage(this.#p)
    this.#isComplete = false
    for (const one of [...before.ops, ...behind.ops]) if (!isNew(one)) cover(one)
    for (const { op } of [...before.ops.filter(isNew), ...(isKept ? [] : ops)]) this.#report(this.#paths.ofSkipped(op))
    const records = ops.map(({ op, counter }) => ({ number: 0, firstOp: counter, ops: [op], covered: [], writes: [] }))
    const keep = (): Set<number> => salvage(this.#p, { behind: records, incomplete: [] }, new LostWrites(undefined))
    const whole = isKept ? this.#trial.run(SALVAGE_STEP, keep) : new Set<number>()
    this.#salvaged = behind.files.filter(({ ino }) => whole.has(ino))
    for (const one of ops) if (one.op.type === 'content' && whole.has(one.op.ino)) cover(one)

    // The damaged records may have changed any file that was being written.
    const doubtful = new Set(incomplete)
    for (const { op } of before.ops) if (op.type === 'create') doubtful.add(op.ino)
    for (const { ino, changes } of before.files) {
      if (this.#lost && changes.at(-1)!.change.isClosed) doubtful.delete(ino)
      else doubtful.add(ino)
    }
    for (const lost of behind.files)
      if (!whole.has(lost.ino) && this.#lacking(lost, 0).some(isContent)) doubtful.add(lost.ino)
    for (const ino of doubtful) if (tree.get(ino)?.isFile) this.#report(this.#paths.of(ino))
  }

  /** Returns whether the tree has the op now. */
  #apply(lost: LostOp): boolean {
    const { journal, replica } = this.#p
    const { op, counter } = lost
    const step = `op ${counter}`
    const isSkipped = this.#trial.isSkipped(step) || this.#buildsOnSkipped(op)
    // The redo file or an earlier attempt has applied it.
    if (counter < journal.nextOpCounter) return !isSkipped || this.#skip(lost)
    const redo = (one: Op): boolean => journal.redo(one, (...given) => replica.redo(...given)) === ''
    const isApplied =
      !isSkipped &&
      hasChunks(this.#p, op) &&
      this.#trial.run(step, () => {
        const isRedone = redo(op)
        if (this.#isCareful) journal.commit()
        return isRedone
      })
    if (isApplied) return true
    // This op changes nothing. It keeps the numbers of the later ones, by which they refer to each other.
    redo({ type: 'close', ino: ROOT_INO })
    return this.#skip(lost)
  }

  /** A file that lacks some of its content must not replace another. */
  #buildsOnSkipped(op: Op): boolean {
    if (op.type === 'content' || op.type === 'repack') return this.#broken.has(op.ino)
    return op.type === 'rename' && op.over !== 0 && this.#incomplete.has(op.ino)
  }

  #skip({ op, cover }: RecordedOp): false {
    if (op.type === 'content') {
      this.#broken.add(op.ino)
      // The file's records still have these writes.
      if (cover) return false
      this.#incomplete.add(op.ino)
    }
    if ('parent' in op || op.type === 'content' || op.type === 'setattr' || op.type === 'xattr')
      this.#report(this.#paths.ofSkipped(op))
    return false
  }

  // --- changes to files -----------------------------------------------------

  files(redo: LostWrites | undefined): void {
    const { journal, space } = this.#p
    const appended = new Map(redo?.appends.map(({ ino, pieces }) => [ino, sum(pieces.map(({ data }) => data))]))
    const due: DueFile[] = []
    for (const lost of [...(this.#lost?.files ?? []), ...this.#salvaged]) {
      const { file, ino } = lost
      const changes = this.#lacking(lost, appended.get(ino) ?? 0)
      const last = changes.findLast(isContent)
      if (!last || !this.#mayReplay(lost)) continue
      const from = changes[0].place
      due.push([
        { file, ino, changes },
        { file, ino, from, last: last.place.number, replaying: from },
      ])
    }
    for (const [, changes] of due) journal.intents.changes.inherit(changes)
    const freeBytes = (): number => space.freeBytes(this.#p.files.dirtyBytes)
    const next = (this.#damage?.behind ?? this.#lost)?.next
    journal.intents.start({ file: this.#file, before: this.#note, next, freeBytes })
    if (this.#p.replica.heldOps.inherited) return this.#postpone(due)
    // Files with new names come first, while no flush in the background can take half of one.
    due.sort(([a], [b]) => Number(this.#named.has(b.ino)) - Number(this.#named.has(a.ino)))
    for (const [lost, changes] of due) {
      this.#trial.run(stepOf(lost.ino), () => this.#replay(lost, changes))
      this.#replayed.push(lost)
    }
  }

  /** The changes that neither an op nor the `appendedBytes` from the redo file contain. Its other writes can be repeated. */
  #lacking({ file, changes }: LostFile, appendedBytes: number): LostChange[] {
    let leftBytes = appendedBytes
    const lacking = changes
      .filter(({ place }) => place.number >= (this.#covered.get(file) ?? 0))
      .filter(({ change }) => change.kind !== 'append' || (leftBytes -= change.data!.length) < 0)
    return lacking.slice(Math.max(0, lacking.findIndex(isContent)))
  }

  #mayReplay({ file, ino }: LostFile): boolean {
    const inode = this.#p.tree.get(ino)
    const held = this.#p.replica.heldOps.inherited?.ops.find((op) => op.type === 'create' && op.ino === ino)
    if (held?.type === 'create') {
      const path = this.#paths.at(held.parent, held.name)
      if (this.#trial.isSkipped(stepOf(ino))) this.#report([path])
      else this.#unborn.set(ino, path)
      return this.#unborn.has(ino)
    }
    // Otherwise it was deleted, or has been reported.
    if (!inode?.isFile) return false
    // A view has taken over these writes, and ended with its process.
    if (!this.#trial.isSkipped(stepOf(ino)) && !(inode.flags & NEVER_LINKED && file !== ino)) return true
    this.#report(this.#paths.of(ino))
    return false
  }

  /** `size` is the file's size before the changes, if the tree does not have it. */
  #replay({ changes }: LostFile, records: FileChanges, size?: number): void {
    const { ino } = records
    const { files, posix, tree } = this.#p
    // As long as the file has a writer, no flush takes it for a complete version.
    const file = files.open(tree.get(ino)!, true)
    const names = [...(this.#named.get(ino) ?? [])]
    if (size !== undefined && size !== file.inode.size) {
      files.recorder!.replaying = { time: changes[0].change.time, done: () => {} }
      void files.truncate(file.inode, size)
    }
    changes.forEach(({ place, change }, i) => {
      for (; names[0] < place.number; names.shift()) this.#flush(file, SMALL_FILE_BYTES)
      files.recorder!.replaying = { time: change.time, done: () => (records.replaying = changes[i + 1]?.place) }
      this.#repeat(file, change)
      files.recorder!.replaying = undefined
    })
    records.replaying = undefined
    if (changes.findLast(({ change }) => change.kind !== 'date')!.change.isClosed) posix.finish(file)
    else file.version = 'cut off'
    this.#inlineBytes += file.isSmall ? file.dirty.freshBytes : 0
    const isInline = names.length > 0 || (this.#inlineBytes <= INLINE_BYTES && !this.#p.space.isLow)
    if (isInline && !this.#isCareful) this.#flush(file, SMALL_FILE_BYTES)
    // If the store is a copy, only a resync can tell whether the original has passed these lines on. It knows them as recovered.
    const hasLines = changes.some(({ change }) => change.kind === 'append' && !change.data!.includes(0))
    // Another replay could not read across the damage.
    if ((hasLines || this.#damage) && !this.#isCareful && !this.#p.engine.isHeld) this.#flushAll(file)
    files.release(file, true)
  }

  #repeat({ inode }: OpenFile, { kind, time, from, to, data }: FileChange): void {
    const { files } = this.#p
    const { stored } = inode
    const isLater = time.sec > stored.ctime || (time.sec === stored.ctime && time.nsec > stored.ctimeNs)
    const { ctime, ctimeNs } = stored
    // A writer would wait for the flush, whose failure leaves the change in the ring.
    if (kind === 'write') files.write(inode, from, data!)?.catch(() => {})
    else if (kind === 'append') files.append(inode, data!)?.catch(() => {})
    else if (kind === 'truncate') void files.truncate(inode, from)
    else if (kind === 'punch') void files.punch(inode, from, to)
    else if (kind === 'touch') void files.touch(inode)
    else if (kind === 'date' && inode.pending) Object.assign(inode, { mtime: time.sec, mtimeNs: time.nsec })
    // The ops that came after this change have been applied before it.
    if (!isLater) Object.assign(inode, { ctime, ctimeNs })
  }

  /** Flushes the file now if it is small enough. */
  #flush(file: OpenFile, limitBytes: number): void {
    if (file.isFresh) this.#p.flusher.inline(file, limitBytes)
  }

  /** Does not wait for flushes in the background either. On a full disk, only they have room for a large file. */
  #flushAll(file: OpenFile): void {
    if (!this.#p.space.isLow || file.dirty.bytes <= SMALL_FILE_BYTES) this.#p.flusher.overtakeAll(file)
  }

  // --- a hold that the crash has interrupted --------------------------------

  #postpone(due: DueFile[]): void {
    const { journal, replica } = this.#p
    const { changes } = journal.intents
    this.#postponed = due
    // In the commit that creates the file under its new number.
    replica.localLog.renumbered.on((ino, to) => {
      this.#unborn.delete(ino)
      if (ino !== to.ino && this.#postponed.some(([, records]) => records.ino === ino)) changes.renumber(ino, to.ino)
    })
  }

  /** Call it once the log has started, which continues the hold. It replays the files that were waiting for that. */
  resume(): void {
    const { journal, replica } = this.#p
    const { localLog } = replica
    this.#replayPostponed((ino) => !localLog.isTakenBack(ino))
    if (this.#postponed.length === 0) return
    localLog.whenReady(() => {
      try {
        this.#replayPostponed(() => true)
      } catch (error) {
        journal.stop(error as Error)
      }
    })
  }

  #replayPostponed(isDue: (ino: number) => boolean): void {
    const { journal, replica, tree } = this.#p
    const due = this.#postponed.filter(([, { ino }]) => isDue(ino))
    this.#postponed = this.#postponed.filter(([, { ino }]) => !isDue(ino))
    for (const [lost, records] of due) {
      // An entry that has come back may have given its number to another file.
      const unborn = this.#unborn.get(records.ino)
      if (unborn !== undefined) this.#report([unborn])
      const inode = unborn === undefined ? tree.get(records.ino) : undefined
      // Appended data goes to whichever end the file has by then.
      const isPlaced = lost.changes.some((one) => isContent(one) && one.change.kind !== 'append')
      const size = inode && isPlaced ? replica.localLog.sizeAfterHold(inode) : undefined
      if (inode?.isFile) this.#trial.run(stepOf(inode.ino), () => this.#replay(lost, records, size))
      else journal.intents.changes.drop(records.ino)
    }
  }

  // --- the end --------------------------------------------------------------

  commit(): void {
    const { journal, files } = this.#p
    if (this.#isCareful || (!this.#lost?.ops.length && !this.#damage?.behind.ops.length && this.#replayed.length === 0))
      journal.commit()
    else this.#trial.run(COMMIT_STEP, () => journal.commit())
    const isOnTrial = this.#isCareful || (this.#note?.starts ?? 0) >= MAX_STARTS
    for (const { ino } of isOnTrial ? this.#replayed : []) {
      const file = files.find(ino)
      if (!file) continue
      this.#trial.run(stepOf(ino), () => {
        this.#flushAll(file)
        journal.commit()
      })
    }
    if (isOnTrial) void this.#watchFlushes()
    journal.intents.isReplayComplete = this.#isComplete
  }

  /** If the store stops while files are flushed in the background, the first unfinished one is blamed. */
  async #watchFlushes(): Promise<void> {
    const { files, journal } = this.#p
    const isSound = (): boolean => !journal.stopped || isDiskError(journal.stopped)
    for (const { ino } of this.#replayed) {
      const file = files.find(ino)
      if (file && journal.intents.changes.has(ino) && !journal.stopped)
        await this.#trial.during(stepOf(ino), files.flush(file).then(isSound, isSound))
    }
  }

  #report(paths: string[]): void {
    this.#isComplete = false
    for (const path of paths) noteSkipped(this.#p, path)
  }
}

function stepOf(ino: number): string {
  return `file ${ino}`
}

function isContent({ change: { kind } }: LostChange): boolean {
  return kind !== 'date' && kind !== 'close'
}

function sum(buffers: Buffer[]): number {
  return buffers.reduce((bytes, { length }) => bytes + length, 0)
}
