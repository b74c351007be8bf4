/**
 * The log of this device: when it begins, waits, and goes on as another
 * incarnation.
 *
 *   begins    with an index that was taken in from others, by its first entry
 *   held      no entry is made, since others may have what must come before it:
 *             entries of ours that are lost here (a disk that lied, a backup), or
 *             all that was written since a storage device got what it keeps
 *   goes on   as it was, or as a new incarnation with numbers of its own
 *   rollover  a new incarnation follows a complete log whose counters are high
 *
 * An entry made too early would have a number that is taken, or would not have
 * seen what this device has said that it has. What programs want waits meanwhile,
 * and is done upon what has come: a file that was removed meanwhile comes back
 * with what was appended to it. Entries that touch a file which was written in
 * place, or a database whose journal was changed, wait until the hold is over
 * (inbox.ts), so both versions stay whole.
 */
import type { Timers } from '../clock.js'
import { newIncarnation } from '../keys/device.js'
import type { Journal } from '../log/journal.js'
import type { Log } from '../log/log.js'
import { renumberFacts } from '../log/facts.js'
import { INO_HIGH, writtenAt, type ContentOp, type LinkOp, type Op, type RenameOp } from '../log/ops.js'
import type { HeldOps } from './held-ops.js'
import type { Admission } from './members/admission.js'
import { S_IFREG } from '../log/fields.js'
import type { Database } from '../store/index/database.js'
import { conflictName } from '../tree/conflict-name.js'
import { ROOT_INO, S_IFDIR, S_IFMT, type Inode } from '../tree/inode.js'
import { COPY_INO } from '../tree/merge.js'
import { isCopyNumber } from '../tree/merge/numbers.js'
import type { Outcome, Tree } from '../tree/tree.js'
import { contentOf, originalOf } from '../tree/writer/original.js'
import { TreeWriter } from '../tree/writer/tree-writer.js'
import type { DriveEngine, LocalOps } from '../order/engine.js'
import { Signal } from '../util/signal.js'

/** What others have written is waited for so long at most, by a device that knows it lacks something. */
export const CATCH_UP_MS = 10_000

export interface LocalLogParts {
  db: Database
  canWrite: boolean
  device: Buffer
  deviceName(): string
  /** The name that `dfs devices rename` has set. */
  givenName(): string | undefined
  timers: Timers
  log: Log
  journal: Journal
  engine: DriveEngine
  tree: Tree
  admission: Admission
  heldOps: HeldOps
  /** Whether a resync is under way, which starts a new log anyway. */
  isGivenUp(): boolean
}

export class LocalLog {
  readonly #p: LocalLogParts
  /** What was taken back when it was held. */
  #held: { ops: Op[]; first: number } | null = null
  /** Held until what others have is here. */
  #catchingUp: { stop: () => void; onEnd: (() => void) | undefined } | null = null
  /** The store is being closed, which must not wait for peers. */
  #isEnding = false
  #isRolloverScheduled = false
  #introducedAs: string | undefined
  #lineage: number[]
  /** What waits until entries are made again. */
  readonly #ready: (() => void)[] = []
  /** We go on as this incarnation. */
  readonly renewed = new Signal<[incarnation: Buffer]>()
  /** The redo file is about to be given up. */
  readonly holding = new Signal()
  /** A file that was taken back, or removed meanwhile, is there again. Its object and its number may be new. */
  readonly renumbered = new Signal<[ino: number, to: Inode]>()

  constructor(parts: LocalLogParts) {
    this.#p = parts
    this.#lineage = JSON.parse(parts.db.getMeta('lineage') ?? '[]') as number[]
  }

  /** The current log, preceded by the logs that it continues through rollovers. If others end one of them, they end all. */
  get lineage(): readonly number[] {
    const { incarnation } = this.#p.journal
    return this.#lineage.at(-1) === incarnation ? this.#lineage : [incarnation]
  }

  /** From now on, starts a new log whenever a counter is high (docs/internals/counters.md). Call it once, before any change. */
  watchCounters(): void {
    const { canWrite, engine, journal, timers } = this.#p
    if (!canWrite || !engine.ownLog) return
    this.#rollOver()
    journal.committed.on(() => {
      if (!this.#shouldRollOver || this.#isRolloverScheduled) return
      this.#isRolloverScheduled = true
      // A commit may come in the middle of a change.
      timers.soon(() => void journal.whole(() => {
        this.#rollOver()
        this.#isRolloverScheduled = false
      }).catch((e: Error) => journal.stop(e)))
    })
  }

  get #shouldRollOver(): boolean {
    const { journal } = this.#p
    return !journal.stopped && (journal.isRolloverDue || this.#isRenamed) && !this.#held && !this.#isEnding && !this.#p.isGivenUp()
  }

  /** Conflict copies get the name with which a log began, so a new name needs a new log. */
  get #isRenamed(): boolean {
    const { tree, journal } = this.#p
    const name = this.#p.givenName()
    return name !== undefined && name !== this.#introducedAs && ![name, ''].includes(tree.rows.author(journal.incarnation))
  }

  /** Unlike `renew`, this takes no op back, so programs do not wait and inodes keep their numbers. */
  #rollOver(): void {
    const { journal, log } = this.#p
    if (!this.#shouldRollOver) return
    journal.end()
    // The commit of the remaining changes causes the next attempt.
    if (!journal.isDrained) return
    journal.release(this.#newLog(this.lineage))
    this.#introduce()
    journal.commit()
    this.renewed.emit(log.incarnationId(journal.incarnation))
  }

  /** Records a new incarnation as this device's, and returns its local index. */
  #newLog(continued: readonly number[]): number {
    const { db, log, device } = this.#p
    const inc = log.index(newIncarnation(), device)
    this.#lineage = [...continued, inc]
    db.setMeta('incarnation', inc)
    db.setMeta('lineage', JSON.stringify(this.#lineage))
    return inc
  }

  /** Only a device with a log of its own is ever held. */
  get #ops(): LocalOps { return this.#p.engine.ownLog! }

  get isHeld(): boolean { return this.#held !== null }

  /** Once. `replaced`: the index may be older than what this device has written; called when it is not any more. */
  start(replaced?: () => void): void {
    const { db, canWrite, log, journal, admission } = this.#p
    if (!canWrite || !this.#p.engine.ownLog) return replaced?.()
    if (this.#p.heldOps.inherited) this.#hold()
    // It ended while entries of ours were coming back: their numbers are taken.
    if (this.#p.engine.nextOp(journal.incarnation) > journal.nextOpCounter) this.renew()
    const isNew = log.head(journal.incarnation).seq === 0 && journal.nextOpCounter === 1
    if (isNew) admission.isBeginning = true
    // What a storage device keeps is not the newest: who has not seen what the others call final is not taken.
    if (replaced || this.#held || (isNew && db.getMeta('from_keeper') === 1)) this.#catchUp(replaced)
    else if (isNew) this.#introduce()
  }

  #introduce(): void {
    const { engine, journal, admission } = this.#p
    if (admission.isBeginning) admission.begin(engine.has())
    if (engine.isShared) this.#ops.begin(journal.incarnation)
    // A replay of the ops that follow would not restore those rows.
    journal.touched()
    this.#ops.submitNow({ type: 'author', name: Buffer.from((this.#introducedAs = this.#p.deviceName())) })
  }

  #catchUp(onEnd: (() => void) | undefined): void {
    this.#hold()
    this.#catchingUp = { stop: this.#p.timers.after(CATCH_UP_MS, () => this.caughtUp()), onEnd }
  }

  get isCatchingUp(): boolean { return this.#catchingUp !== null }

  /** Calls `run` when entries can be made: at once, or when what others have is here. Never if the session ends before. */
  whenReady(run: () => void): void {
    if (this.#held) this.#ready.push(run)
    else run()
  }

  /** What others have that are within reach is here, or was waited for long enough. */
  caughtUp(): void {
    if (this.#catchingUp && !this.#p.journal.stopped) this.resume()
  }

  /** Whether changes by programs wait until peers have sent back our entries. `isDirty`: files have unflushed bytes. */
  #isWaitedFor(isDirty: boolean): boolean { return this.#held !== null && (isDirty || this.#p.engine.waiting > 0 || this.#held.ops.length > 0) }

  /** Resolves when no change waits any more, or after `limitMs`. */
  settled(isDirty: boolean, limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      if (!this.#isWaitedFor(isDirty)) return resolve()
      const stop = this.#p.timers.after(limitMs, resolve)
      this.whenReady(() => {
        stop()
        resolve()
      })
    })
  }

  /**
   * Waits for `work`, but gives up after a while if the log is held. A hold may last until the drive closes, so a step
   * before the close must not wait for its end. The work goes on, and the close completes it.
   */
  unlessHeld(work: Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      const stop = this.#p.timers.every(CATCH_UP_MS, () => { if (this.#held) resolve() })
      void work.then(resolve, reject).finally(stop)
    })
  }

  /**
   * Call it before the last sync of a session: from then on no change waits. If none waits now, the log stays as it is, and the next session
   * catches up again. `isDirty`: files have unflushed bytes.
   */
  end(isDirty: boolean): void {
    this.#isEnding = true
    if (!this.#held) return
    const { journal } = this.#p
    if (this.#isWaitedFor(isDirty)) return void (this.#catchingUp ? this.caughtUp() : this.renew())
    if (!this.#catchingUp) return
    this.#catchingUp.stop()
    this.#catchingUp = this.#held = null
    this.#ops.goOn(() => '')
    journal.release(journal.incarnation)
  }

  #endCatchUp(): void {
    this.#catchingUp?.stop()
    this.#catchingUp?.onEnd?.()
    this.#catchingUp = null
  }

  /** No entry is made until `renew` or `resume`. */
  hold(): void {
    if (!this.#p.engine.ownLog) return
    this.#hold()
    // Peers may have the next numbers of our log. Waiting for those entries could take for ever, so a new incarnation begins.
    if (this.#isEnding) this.renew()
  }

  #hold(): void {
    // Whoever calls waits for more than that, and ends it.
    this.#endCatchUp()
    if (this.#held) return
    this.holding.emit()
    const { journal, tree } = this.#p
    this.#held = journal.hold()
    this.#ops.hold()
    const { heldOps } = this.#p
    // Recovery has committed, so the batch was empty.
    if (heldOps.inherited) this.#held = heldOps.inherited
    else if (journal.intents.isOn) heldOps.keep(this.#held)
    heldOps.inherited = undefined
    if (this.#held.ops.some((op) => op.type === 'author')) tree.rows.removeAuthor(journal.incarnation)
    journal.commit()
  }

  /** The ops that wait for the end of the hold, except appended lines: those fit any version of their file. */
  waitingOps(): Op[] {
    if (!this.#held) return []
    const ops = [...this.#held.ops, ...this.#ops.waitingOps()]
    return ops.filter((op) => op.type !== 'content' || !op.appends || op.isRaw)
  }

  /** Whether the file with this number was made just before the log was held: it will be there again when that is over. */
  isTakenBack(ino: number): boolean { return this.#held?.ops.some((op) => op.type === 'create' && op.ino === ino) === true }

  /** The size that a file will have when the ops that were taken back are applied again. */
  sizeAfterHold({ ino, size }: Inode): number {
    for (const op of this.#held?.ops ?? []) if (op.type === 'content' && op.ino === ino) size = op.size + (op.appends ? size : 0)
    return size
  }

  /** We go on as we were, unless the log may have too few numbers left for the ops that wait. */
  resume(): void {
    if (this.#held && this.#p.journal.isRolloverDue) this.renew(this.lineage)
    else this.#release(this.#p.journal.incarnation)
  }

  /** What was lost is here again, or can not be: we go on as a new incarnation. Gives its id. */
  renew(continued: readonly number[] = []): Buffer {
    // Each session has numbers of its own there.
    if (!this.#p.engine.ownLog) return this.#p.log.incarnationId(this.#p.journal.incarnation)
    this.#hold()
    const inc = this.#newLog(continued)
    const id = this.#p.log.incarnationId(inc)
    this.#release(inc)
    this.renewed.emit(id)
    return id
  }

  #release(inc: number): void {
    const held = this.#held
    if (!held) return
    this.#held = null
    const { journal, tree, admission, engine } = this.#p
    const old = journal.incarnation
    journal.release(inc)
    if (inc !== old || admission.isBeginning) this.#introduce()
    this.#endCatchUp()
    // What was numbered as the old incarnation's, as the new one's; and what came back, as what it came back as.
    const inos = new Map<number, number>()
    const versions = new Map<number, number>()
    const ino = (n: number) => inos.get(n) ?? (versions.has(n - COPY_INO) ? versions.get(n - COPY_INO)! + COPY_INO : n)
    const again = (op: Op): Op => {
      if (op.type === 'create' && inc !== old && Math.floor(op.ino / INO_HIGH) === old) inos.set(op.ino, journal.newIno())
      if ((op.type === 'content' || op.type === 'link') && this.#isGone(ino(op.ino), op)) {
        const gone = ino(op.ino)
        const back = this.#bringBack(gone, op.type === 'content' ? op.ctime : op.time)
        if (back !== undefined) {
          inos.set(op.ino, back)
          this.renumbered.emit(gone, tree.get(back)!)
        }
      }
      let now = renumber(op, ino)
      if ('facts' in now && now.facts) now.facts = renumberFacts(now.facts, ino)
      if (now.type === 'content') {
        const inode = tree.get(now.ino)
        if (now.appends && (now.isRaw || !engine.isShared)) {
          now = { ...writtenAt(now, (inode?.pending ?? inode)?.size ?? 0), appends: false }
        }
        // What came meanwhile is seen by now.
        now.base = inode?.version ?? now.base
      }
      // Whoever waits for the op looks at it afterwards.
      return Object.assign(op, now)
    }
    // Of what has no name any more nothing is told to others, who may have nothing left of it.
    const isOfNothing = (op: Op): boolean => (op.type === 'setattr' || op.type === 'xattr') && tree.get(op.ino)?.nlink === 0
    // In one commit, or a crash would repeat some of them.
    this.#p.heldOps.forget()
    journal.together(() => held.ops.forEach((op, i) => {
      // The new one has introduced itself.
      if (op.type === 'author' && inc !== old) return
      const made = op.type === 'create' ? op.ino : 0
      again(op)
      if (isOfNothing(op)) return
      versions.set(old * INO_HIGH + held.first + i, journal.newOpId())
      const outcome = this.#redo(op, inos)
      const file = op.type === 'create' ? tree.get(op.ino) : undefined
      if (file) this.renumbered.emit(made, file)
      if (outcome !== '' && op.type !== 'unlink' && op.type !== 'repack') process.emitWarning(`cannot reapply a ${op.type} operation after recovering lost log entries (${outcome})`)
    }))
    this.#ops.goOn((op) => (isOfNothing(again(op)) ? 'ENOENT' : this.#ops.submitNow(op)))
    journal.touched()
    journal.commit()
    for (const run of this.#ready.splice(0)) run()
  }

  /**
   * A program was told that this is done. A name that is taken by now gets company, and what was to be in a directory that is
   * gone is in the root. `inos`: gets the directory that is there in place of one that was made.
   */
  #redo(op: Op, inos: Map<number, number>): Outcome {
    const { tree } = this.#p
    const outcome = this.#ops.submitNow(op)
    // An exchange becomes a move that replaces nothing.
    if (outcome !== '' && op.type === 'rename') return this.#redoRename(op.exchange ? { ...op, over: 0 } : op, inos)
    // The file has lost its other names, so it comes back under the new one.
    if (outcome !== '' && op.type === 'link' && tree.get(op.ino)?.nlink === 0) {
      return this.#redoRename({ ...op, type: 'rename', newParent: op.parent, newName: op.name, over: 0, exchange: false }, inos)
    }
    if (outcome === '' || (op.type !== 'create' && op.type !== 'link')) return outcome
    const dir = tree.get(op.parent)
    const parent = dir?.isDir && dir.nlink > 0 ? dir : tree.get(ROOT_INO)!
    const there = tree.get(tree.lookup(parent, op.name))
    if (op.type === 'create' && (op.mode & S_IFMT) === S_IFDIR && there?.isDir) {
      inos.set(op.ino, there.ino)
      return ''
    }
    const isTaken = (name: Buffer) => tree.lookup(parent, name) !== 0
    const name = isTaken(op.name) ? conflictName(op.name, this.#p.deviceName(), op.time.sec, isTaken) : op.name
    return this.#ops.submitNow({ ...op, parent: parent.ino, name })
  }

  /** Its file has been moved or removed, or its target has changed. As in a merge, the move wins, and replaces nothing unseen. */
  #redoRename(op: RenameOp, inos: Map<number, number>): Outcome {
    const { tree } = this.#p
    let inode = tree.get(op.ino)
    if (inode?.nlink === 0) {
      inode = tree.get(this.#bringBack(op.ino, op.time) ?? 0)
      if (inode) inos.set(op.ino, inode.ino)
      if (inode) this.renumbered.emit(op.ino, inode)
    }
    if (!inode) return 'ENOENT'
    const dir = tree.get(op.newParent)
    const to = dir?.isDir && dir.nlink > 0 ? dir : tree.get(ROOT_INO)!
    const there = tree.lookup(to, op.newName)
    if (there === inode.ino) return ''
    const over = there === op.over && !inode.isDir ? there : 0
    const newName = there === over ? op.newName : conflictName(op.newName, this.#p.deviceName(), op.time.sec, (name) => tree.lookup(to, name) !== 0)
    const places = tree.rows.namesOf(inode).map(({ parent, key }) => ({ parent, name: tree.openName(key, tree.rows.named(parent, key)!.name) }))
    const from = places.find(({ parent, name }) => parent === op.parent && name.equals(op.name)) ?? places[0]!
    const seen = over === 0 ? {} : op
    return this.#ops.submitNow({ ...seen, type: 'rename', ...from, ino: inode.ino, newParent: to.ino, newName, over, exchange: false, time: op.time })
  }

  /**
   * Whether the file of an op has lost its last name, so that others may have reaped it. A copy that merging made and put
   * away comes back by itself. A displaced file that it put away does not, neither by a write nor by a link.
   */
  #isGone(ino: number, op: ContentOp | LinkOp): boolean {
    const { rows } = this.#p.tree
    if ((rows.get(ino)?.nlink ?? 0) > 0) return false
    if (rows.conflicts.has(ino)) return !isCopyNumber(ino)
    return op.type === 'content' && !op.unnamed
  }

  /** A file that was removed meanwhile, as another one in its place, with what it held: for a write that did not know of it. */
  #bringBack(ino: number, time: { sec: number; nsec: number }): number | undefined {
    // Where the removal is final, an op on the removed file would find nothing. So the file is created again with its
    // former content.
    const { tree, journal } = this.#p
    const was = tree.get(ino)
    const grave = tree.rows.orphan(ino)
    const dir = grave && grave.name.length > 0 ? tree.get(grave.parent) : undefined
    const isThere = dir?.isDir === true && dir.nlink > 0
    const parent = isThere ? dir : tree.get(ROOT_INO)!
    const wanted = isThere ? tree.openName(grave!.key, grave!.name) : Buffer.from('recovered')
    const writer = new TreeWriter({ tree, now: () => time, newIno: () => journal.newIno(), submit: (op) => this.#ops.submitNow(op) }, 'recovery')
    const to = writer.freePlace({ parent: parent.ino, name: wanted }, this.#p.deviceName(), time.sec)
    const original = was ? originalOf(tree, was, [], { keepsMarks: true }) : { mode: S_IFREG | 0o600, uid: parent.uid, gid: parent.gid, rdev: 0, mtime: time, xattrs: [], left: [] }
    // Its folder may have been private.
    const back = writer.copy(original, to, was && contentOf(tree, was), { isPrivate: !isThere })
    return typeof back === 'number' ? back : undefined
  }
}

function renumber(op: Op, ino: (n: number) => number): Op {
  switch (op.type) {
    case 'author': case 'aside': case 'call': case 'lock': case 'end': case 'block': case 'record': return op
    case 'stamp': case 'close': return { ...op, ino: ino(op.ino) }
    case 'create': case 'link': case 'unlink': return { ...op, ino: ino(op.ino), parent: ino(op.parent) }
    case 'rename': return { ...op, ino: ino(op.ino), parent: ino(op.parent), newParent: ino(op.newParent), over: ino(op.over) }
    case 'content': case 'setattr': case 'xattr': case 'repack': return { ...op, ino: ino(op.ino) }
  }
}
