/**
 * What was, within a drive's retention (docs/reference/history.md): rows of
 * what final ops have taken away (steps.ts), written when their undo records go,
 * or at once where nothing is ever taken back.
 *
 * Invariants:
 * - rows are in the order of the ops, `n` ascending; those below `first` are of a time
 *   after which changes were not kept, and go;
 * - each extent of a row holds a reference to its chunk;
 * - an inode without a name whose last name a row has taken is not reaped;
 * - everything from `fromMs` on can be had back, except the versions and files that `evict` has dropped.
 *
 * History is written only when ops are final, so nothing of it is ever undone and merging knows nothing of it. Rows
 * written when ops are applied would be twice the work while entries arrive late, and the retention would have to be
 * equal at the op's place in the order. A snapshot per hour costs by the size of the drive, and misses what lived for
 * less than an hour. A drive with one device keeps no undo records; with a retention it makes one for each op, which
 * becomes history at once.
 */
import { knob } from '../knobs.js'
import type { Op, RepackOp } from '../log/ops.js'
import { INO_HIGH } from '../log/ops.js'
import type { Database, Statement } from '../store/index/database.js'
import type { ChunkTable } from '../store/chunk-table.js'
import { RetentionClock } from '../store/retention-clock.js'
import { RecentMap } from '../util/recent-map.js'
import { CLOCK_TOLERANCE_MS, EntryArrivals, type ArrivedEntry } from './arrivals.js'
import { HistoryFacts } from './history-facts.js'
import { HistoryPermissions, permissionStepsOf } from './history-permissions.js'
import { UnwrittenHistory, type HistoryRow as Row } from './history-rows.js'
import { movedTo, replacedIn } from './repack.js'
import type { Rows } from './rows.js'
import { Settings } from './settings.js'
import { StepClock, type Evidence } from './step-clock.js'
import { stepsOf, type ContentStep, type ExtentBefore, type How, type NameStep, type Step } from './steps.js'
import type { UndoRecord } from './undo-record.js'
import { UnfinishedFiles } from './unfinished-files.js'

/**
 * Writes of one device to one file within `burstMs` of the first are one step, for programs write in pieces; when they
 * are older than `coarseAfterMs`, those within `coarseBurstMs`.
 */
export interface Grain { burstMs: number; coarseBurstMs: number; coarseAfterMs: number }
const GRAIN: Grain = { burstMs: 500, coarseBurstMs: 60_000, coarseAfterMs: 3_600_000 }
/** A longer pause separates two changes of a device (history/recent). */
export const CHANGE_PAUSE_MS = 2000
/** A row that was written so far ahead was written by a clock that was wrong. */
const MAX_AHEAD_MS = 86_400_000
/** A clock that says less than this has not been set since the machine started. */
const UNSET_BEFORE_MS = Date.UTC(2025, 0, 1)
/** An op has no more of them, as far as anybody asks. */
export const OP_ROWS = 16
/** Rows that are looked at before the time is. */
const BATCH_ROWS = knob('history.BATCH_ROWS', 256)
/** Rows whose time was moved, and whose natural time is remembered. */
const MAX_NATURAL_TIMES = knob('history.MAX_NATURAL_TIMES', 4096)

/**
 * In the column `how` of a content row: its time was moved to keep the order. Such rows may be a millisecond apart
 * although the writes were hours apart, so their times do not make them a burst.
 */
const MOVED = 1
/** Also there: the version that the row keeps was only a part of a file that a program was writing. */
const UNFINISHED = 2
const MARK_MOVED = `how = CASE what WHEN 1 THEN ${MOVED} ELSE how END`

const WHAT: Step['what'][] = ['birth', 'content', 'name']
const HOW: How[] = ['other', 'create', 'link', 'unlink', 'rename']

/** Why the automatic history is cut short. */
export type CutReason = 'space' | 'request'

/** The content that a row keeps. */
export interface Holding {
  n: number
  /** 'replaced': another file was renamed over it. */
  kind: 'overwritten' | 'replaced' | 'deleted' | 'none'
  ino: number
  /** 1: a rename has taken the name from a file. */
  isRename: number
  /** Equal for the versions of one file. */
  file: number | string
  bytes: number
  tMs: number
  /** When the row was recorded. */
  sinceMs: number
  /** For a deleted file, the time since it was created or, if that is longer, modified. */
  livedMs: number
}

const HOLDINGS = `WITH batch AS MATERIALIZED (
    SELECT *, CASE WHEN what = 1 THEN (SELECT sum(len) FROM history_extent e WHERE e.n = h.n)
      WHEN gone = 1 THEN (SELECT sum(len) FROM extent e WHERE e.ino = h.was) END AS bytes
    FROM history h WHERE n > ? ORDER BY n LIMIT ?)
  SELECT n, t AS tMs, since AS sinceMs, ifnull(bytes, 0) AS bytes, iif(what = 1, ino, was) AS ino, iif(what = 1, ino, hex(key)) AS file,
    CASE WHEN ifnull(bytes, 0) = 0 THEN 'none' WHEN what = 1 THEN 'overwritten' WHEN how = ${HOW.indexOf('rename')} THEN 'replaced' ELSE 'deleted' END AS kind,
    what = 2 AND how = ${HOW.indexOf('rename')} AND was != 0 AS isRename,
    t - ifnull((SELECT iif(f.what = 0, min(f.t, i.mtime * 1000), 0) FROM history f JOIN inode i ON i.ino = f.ino WHERE f.ino = b.was ORDER BY f.n LIMIT 1), 0) AS livedMs
  FROM batch b ORDER BY n`

export interface HistoryParts {
  db: Database
  chunks: ChunkTable
  nowMs(): number
  rows: Pick<Rows, 'get' | 'retired' | 'flush' | 'flushing' | 'isOrphan'>
  settings: Pick<Settings, 'retentionMs' | 'isRetentionAuto' | 'purgeMark'>
  /** Rows were changed outside of an op. */
  touched(): void
  /** Nothing holds an inode without a name any more. */
  gone(ino: number): void
}

interface Last {
  n: number; what: Step['what']; op: number; tMs: number; after: number; size: number; version: number; isMoved: boolean; isFinished: boolean
}

export class History {
  grain = GRAIN
  /** Rows that have gone so far. */
  dropped = 0
  /** Ops are noted as they happen, in the order in which they really happened: a quorum decides it. */
  isRealOrder = false
  readonly time: RetentionClock
  readonly facts: HistoryFacts
  readonly permissions: HistoryPermissions
  readonly #p: HistoryParts
  readonly #arrivals: EntryArrivals
  readonly #isFolder = (ino: number): boolean => this.#p.rows.get(ino)?.isDir === true
  #clock = new StepClock(-Infinity, this.#isFolder)
  /** The times that recent rows would have had if they had not been moved, by `n`. */
  readonly #naturalMs = new RecentMap<number, number>(MAX_NATURAL_TIMES.value)
  #isOn = false
  #isEmpty = true
  #next = 1
  #first = 1
  #fromMs = Infinity
  #purgeMark: string | undefined
  /** Rows up to this one are as coarse as they get. */
  #coarse = 0
  #rowCount: number | undefined
  readonly #unfinished = new UnfinishedFiles()
  readonly #unwritten: UnwrittenHistory
  readonly #insertExtent: Statement
  readonly #last: Statement
  readonly #grow: Statement
  readonly #retime: Statement
  readonly #delete: Statement
  readonly #extents: Statement
  readonly #deleteExtents: Statement
  readonly #holds: Statement
  readonly #of: Statement
  readonly #from: Statement
  readonly #birth: Statement
  readonly #around: Statement
  readonly #before: Statement

  constructor(parts: HistoryParts) {
    this.#p = parts
    this.time = new RetentionClock({ ...parts, retentionMs: () => this.retentionMs() })
    this.facts = new HistoryFacts(parts.db)
    this.permissions = new HistoryPermissions(parts.db)
    this.#arrivals = new EntryArrivals(parts.db)
    const p = (text: string) => parts.db.sql.prepare(text) as unknown as Statement
    const q = (text: string) => parts.db.sql.prepare(text).raw(true) as unknown as Statement
    this.#unwritten = new UnwrittenHistory(parts.db)
    parts.rows.flushing.on(() => this.flush())
    this.#insertExtent = p('INSERT OR IGNORE INTO history_extent VALUES (?,?,?,?,?)')
    this.#last = q('SELECT n,ino,what,how,op,t,since,after,version,size FROM history WHERE ino=? AND n>=? AND n<? ORDER BY n DESC LIMIT 1')
    this.#grow = p('UPDATE history SET after=? WHERE n=?')
    this.#retime = p(`UPDATE history SET t=?, ${MARK_MOVED} WHERE n>=? AND n<?`)
    this.#delete = p('DELETE FROM history WHERE n=?')
    this.#extents = q('SELECT off,len,chunk,coff FROM history_extent WHERE n=? ORDER BY off')
    this.#deleteExtents = p('DELETE FROM history_extent WHERE n=?')
    this.#holds = q('SELECT 1 FROM history WHERE was=? AND gone=1 LIMIT 1')
    this.#of = q('SELECT * FROM history WHERE ino=? AND n>=? ORDER BY n')
    this.#birth = q('SELECT * FROM history WHERE ino=? AND n>=? ORDER BY n LIMIT 1')
    this.#around = q('SELECT * FROM history WHERE n>=? AND n<=? ORDER BY n')
    this.#before = q('SELECT * FROM history WHERE ino=? AND n>=? AND n<? ORDER BY n DESC LIMIT ?')
    this.#from = q('SELECT * FROM history WHERE n>? ORDER BY n LIMIT ?')
    this.reload()
  }

  /** Writes the newest rows. Call it, or Rows.flush, before a query of the table. */
  flush(): void { this.#unwritten.flush() }

  retentionMs(): number { return this.#p.settings.retentionMs }

  /** Whether it gives way when space is short (lib/history/history-budget.ts). */
  get isAuto(): boolean { return this.#p.rows.retired.isOn }

  /** At open, and after the tables were filled from outside (a snapshot). */
  reload(): void {
    this.flush()
    const { db } = this.#p
    const max = (db.sql.prepare('SELECT max(n) AS n FROM history').get() as { n: number | null }).n
    this.#isEmpty = max === null
    this.#first = (db.getMeta('history_first') as number | undefined) ?? 1
    this.#fromMs = (db.getMeta('history_from') as number | undefined) ?? Infinity
    this.#isOn = this.#fromMs !== Infinity && db.getMeta('history_on') === 1
    this.#next = Math.max((max ?? 0) + 1, this.#first)
    this.#coarse = 0
    this.#rowCount = undefined
    this.#purgeMark = this.#p.settings.purgeMark
    this.#resetClock()
  }

  #resetClock(): void {
    this.flush()
    const recent = this.#from.all(Math.max(this.#first, this.#next - BATCH_ROWS.value) - 1, BATCH_ROWS.value) as Row[]
    this.#clock = new StepClock(Math.max(...recent.map((row) => row[5])), this.#isFolder)
  }

  /**
   * Whether what goes is kept. Asked before each op where nothing is taken back, and where it is before ops become
   * final; `fromMs`: all from this time on is or will be kept, if nothing was so far.
   */
  isOn(fromMs?: number): boolean {
    const on = this.retentionMs() > 0
    if (on !== this.#isOn) this.#switch(on, Math.min(fromMs ?? Infinity, this.#p.nowMs()))
    const { settings, rows, touched } = this.#p
    if (settings.purgeMark !== this.#purgeMark) this.#purge()
    if (settings.isRetentionAuto !== this.isAuto) {
      rows.flush()
      rows.retired.turn(settings.isRetentionAuto)
      touched()
    }
    return on
  }

  /**
   * Gives up all rows so far; `sweep` drops them. It runs when the purge is applied, and again when it is final. Rows
   * are of final ops, so both times they all precede the purge, whatever the clocks say.
   */
  #purge(): void {
    const { db, settings, nowMs, touched } = this.#p
    this.#purgeMark = settings.purgeMark
    if (!this.#isOn) return
    this.#first = this.#next
    this.#fromMs = Math.max(this.#fromMs, Math.floor(Math.min(nowMs(), Number(this.#purgeMark) || Infinity)))
    db.setMeta('history_first', this.#first)
    db.setMeta('history_from', this.#fromMs)
    db.setMeta('history_cut', 0)
    db.setMeta('history_cut_for_space', 0)
    touched()
  }

  #switch(on: boolean, fromMs: number): void {
    const { db, touched } = this.#p
    this.#isOn = on
    db.setMeta('history_on', on ? 1 : 0)
    // What is there is of before a gap.
    this.#first = this.#next
    this.#resetClock()
    if (!on) this.#arrivals.clear()
    this.#fromMs = on ? Math.floor(fromMs) : Infinity
    db.setMeta('history_first', this.#first)
    db.setMeta('history_from', on ? this.#fromMs : 0)
    touched()
  }

  /** Times from here on are known; Infinity: none is. */
  get fromMs(): number { return this.#isOn ? this.#fromMs : Infinity }

  // --- times --------------------------------------------------------------

  /** Entries of other devices are about to be applied. */
  arriving(entries: readonly ArrivedEntry[]): void {
    if (this.isRealOrder || this.retentionMs() <= 0) return
    this.#followClock()
    this.#arrivals.add(entries, Math.floor(this.#p.nowMs()))
  }

  /** What is known about the time of the op `id`, whose entry has the key `keyMs`. */
  evidence(id: number, keyMs: number): Evidence {
    const { isRealOrder } = this
    const nowMs = Math.floor(this.#p.nowMs())
    const arrival = isRealOrder ? { clockMs: keyMs, atMs: nowMs, offsetMs: nowMs - keyMs } : this.#arrivals.of(id)
    return { keyMs, arrival, isRealOrder, nowMs }
  }

  /** A clock for the steps that follow those of the history. */
  forkClock(): StepClock {
    this.#followClock()
    return this.#clock.fork()
  }

  /** The time of an inode's last step. */
  lastMs(ino: number): number | undefined { return this.#isEmpty ? undefined : this.#lastOf(ino, Infinity)?.tMs }

  /**
   * Steps that are far in the future were timed by a clock that has been corrected since. They are moved to before
   * now, or all later steps would have to follow them there.
   */
  #followClock(): void {
    const { db, touched } = this.#p
    const nowMs = Math.floor(this.#p.nowMs())
    const latestMs = Math.max(this.#clock.latestMs, this.#isOn ? this.#fromMs : -Infinity)
    if (latestMs <= nowMs + (this.#isEmpty ? CLOCK_TOLERANCE_MS : MAX_AHEAD_MS)) return
    if (nowMs < UNSET_BEFORE_MS && latestMs >= UNSET_BEFORE_MS) return
    this.flush()
    const shiftMs = latestMs - nowMs + 1
    const earlierMs = db.sql.prepare('SELECT max(t) FROM history WHERE t <= ?').pluck().get(nowMs) as number | null
    const times = db.sql.prepare('SELECT DISTINCT t FROM history WHERE t > ? ORDER BY t').pluck().all(nowMs) as number[]
    // Each time stays distinct, and after those that were right.
    const moved = times.map((t, i) => [t, Math.max(t - shiftMs, (earlierMs ?? -Infinity) + 1 + i)])
    db.sql.prepare(`WITH moved(was, t) AS MATERIALIZED (SELECT value ->> 0, value ->> 1 FROM json_each(?))
      UPDATE history SET t = moved.t, ${MARK_MOVED} FROM moved WHERE history.t = moved.was`).run(JSON.stringify(moved))
    if (this.#isOn && this.#fromMs > nowMs) db.setMeta('history_from', (this.#fromMs -= shiftMs))
    this.#resetClock()
    touched()
  }

  // --- keeping ------------------------------------------------------------

  /**
   * An op is final: keeps of its record what it has taken away. The record's references to chunks go over to the
   * history, or go. `keyMs`: the place of its entry in the order.
   */
  note(op: Op, id: number, record: UndoRecord, keyMs: number): void {
    const evidence = this.evidence(id, keyMs)
    this.#arrivals.release(id)
    if (Settings.isPurge(op)) this.#purge()
    const isFinished = op.type !== 'content' || !this.#unfinished.has(op.ino)
    this.#unfinished.note(op)
    if (record.length === 0) return
    if (op.type === 'repack') return this.#noteRepack(op, record)
    const { chunks } = this.#p
    const nowMs = this.time.read().recordedMs
    const kept = new Set<ExtentBefore>()
    const steps = stepsOf(op, id, record, 0)
    this.#followClock()
    this.#clock.place(op, steps, evidence, { lastMs: (ino) => this.lastMs(ino), record: (naturalMs) => {
      const from = this.#next
      for (const s of steps) {
        if (s.what === 'content') {
          for (const [, old] of this.#addContent(s, naturalMs, nowMs, isFinished)) kept.add(old)
        } else this.#add(s, nowMs)
      }
      this.facts.add(op, steps)
      const to = this.#next
      if (steps.some((s) => s.tMs !== naturalMs)) for (let n = from; n < to; n++) this.#naturalMs.set(n, naturalMs)
      return (toMs) => this.#move(from, to, toMs)
    } })
    this.#notePermissions(op, record, evidence, nowMs)
    // By identity: an op may come to an offset twice.
    for (const im of record) if (im.t === 'extent' && im.old && !kept.has(im.old)) chunks.ref(im.old.chunk, -1)
  }

  #notePermissions(op: Op, record: UndoRecord, evidence: Evidence, nowMs: number): void {
    for (const step of permissionStepsOf(op, record)) {
      const last = this.#isEmpty ? undefined : this.#lastOf(step.ino, Infinity)
      step.tMs = this.#clock.timeOf(op, evidence, last?.tMs)
      // Programs set the mode of a new file last, and it has no earlier version to protect.
      const isNewFile = last?.what === 'birth' && step.tMs - last.tMs <= this.grain.burstMs && !this.#isFolder(step.ino)
      if (!isNewFile) this.permissions.add(step, nowMs)
    }
  }

  /** A repack gets no row. The file's last row gets the old boundaries of the extents, within the new chunk (see `withRepacks`). */
  #noteRepack(op: RepackOp, record: UndoRecord): void {
    const { chunks } = this.#p
    const { ino, version, extents } = replacedIn(record)!
    const [last, chunk] = [this.#lastOf(ino, Infinity), chunks.findByHash(op.chunk.h)]
    if (last?.after === version) chunks.ref(chunk, this.#addExtents(last, new Map(movedTo(chunk, extents).map((e) => [e.off, e]))).length)
    for (const old of extents) chunks.ref(old.chunk, -1)
  }

  #move(from: number, to: number, toMs: number): void {
    this.flush()
    this.#retime.run(toMs, from, to)
  }

  #add(s: Exclude<Step, ContentStep>, nowMs: number): void {
    this.#isEmpty = false
    this.#count(1)
    if (s.what === 'name' && s.isGone && this.#p.rows.isOrphan(s.was)) this.#p.rows.retired.add(s.was)
    if (s.what === 'birth') this.#unwritten.add(this.#next++, s.ino, 0, HOW.indexOf(s.how), s.op, s.tMs, nowMs, s.after, 0, 0, 0, 0, null, null, 0, 0)
    else this.#unwritten.add(this.#next++, s.ino, 2, HOW.indexOf(s.how), s.op, s.tMs, nowMs, 0, 0, 0, 0, 0, s.key, s.name, s.was, s.isGone ? 1 : 0)
  }

  /** Gives the extents that it has taken over. */
  #addContent(s: ContentStep, naturalMs: number, nowMs: number, isFinished: boolean): [number, ExtentBefore][] {
    const last = this.#lastOf(s.ino, Infinity)
    const lastMs = last && (this.#naturalMs.get(last.n) ?? (last.isMoved ? -Infinity : last.tMs))
    if (last && isBurst({ ...last, tMs: lastMs! }, { ...s, tMs: naturalMs }, this.grain.burstMs)) {
      if (!this.#unwritten.grow(last.n, s.after)) this.#grow.run(s.after, last.n)
      return this.#addExtents(last, s.extents)
    }
    this.#isEmpty = false
    this.#count(1)
    const n = this.#next++
    const how = s.tMs !== naturalMs ? MOVED : isFinished ? 0 : UNFINISHED
    this.#unwritten.add(n, s.ino, 1, how, s.op, s.tMs, nowMs, s.after, s.version, s.size, s.mtime, s.mtimeNs, null, null, 0, 0)
    return this.#addExtents({ n, what: 'content', size: s.size }, s.extents)
  }

  /** What a row does not have yet, of what lies below its size. */
  #addExtents(row: Pick<Last, 'n' | 'what' | 'size'>, extents: ReadonlyMap<number, ExtentBefore>): [number, ExtentBefore][] {
    if (row.what !== 'content') return []
    const taken: [number, ExtentBefore][] = []
    for (const [off, old] of extents) {
      if (off < row.size && this.#insertExtent.run(row.n, off, old?.len ?? 0, old?.chunk ?? 0, old?.coff ?? 0).changes > 0) taken.push([off, old])
    }
    if (this.#p.rows.retired.hasVersion(row.n)) for (const [, old] of taken) if (old) this.#p.chunks.spare.count(old.chunk, 1)
    return taken
  }

  /** The last birth or content before row `n`; of files. */
  #lastOf(ino: number, n: number): Last | undefined {
    if (n !== Infinity) this.flush()
    const r = this.#unwritten.lastOf(ino) ?? this.#last.get(ino, this.#first, Math.min(n, Number.MAX_SAFE_INTEGER)) as Row | undefined
    if (!r || r[0] < this.#first) return undefined
    return { n: r[0], what: WHAT[r[2]]!, op: r[4], tMs: r[5], after: r[7], size: r[9], version: r[8], isMoved: r[2] === 1 && r[3] === MOVED, isFinished: r[2] === 1 && r[3] !== UNFINISHED }
  }

  /** Whether an inode without a name is kept for what it was. */
  holds(ino: number): boolean {
    return !this.#isEmpty && (this.#unwritten.holds(ino) || this.#holds.get(ino) !== undefined)
  }

  // --- looking ------------------------------------------------------------

  /** What has happened to a file, or to the names in a directory, in order. */
  stepsOf(ino: number): Step[] {
    this.flush()
    if (this.#isEmpty) return []
    return (this.#of.all(ino, this.#first) as Row[]).map((r) => this.#stepOf(r))
  }

  /** After the last row. */
  get end(): number { return this.#next }

  /** The last `limit` rows before row `n`, the last first: by number, and without the extents of what a file held. */
  before(ino: number, n: number, limit: number): [n: number, step: Step][] {
    this.flush()
    if (this.#isEmpty) return []
    return (this.#before.all(ino, this.#first, n, limit) as Row[]).map((r) => [r[0], this.#stepOf(r, false)])
  }

  /** The names that the op of a step has changed. */
  siblings(s: NameStep): NameStep[] {
    this.flush()
    return (this.#around.all(s.n! - OP_ROWS, s.n! + OP_ROWS) as Row[]).filter((r) => r[4] === s.op && r[0] >= this.#first).map((r) => this.#stepOf(r)).filter((o) => o.what === 'name')
  }

  /** Undefined: it began before what is kept. */
  birthOf(ino: number): (Step & { what: 'birth' }) | undefined {
    this.flush()
    const row = this.#isEmpty ? undefined : this.#birth.get(ino, this.#first) as Row | undefined
    const s = row && WHAT[row[2]] === 'birth' ? this.#stepOf(row) : undefined
    return s?.what === 'birth' ? s : undefined
  }

  #stepOf(r: Row, hasExtents = true): Step {
    const [n, ino, what, how, op, tMs, , after, version, size, mtime, mtimeNs, key, name, was, gone] = r
    switch (WHAT[what]) {
      case 'birth': return { what: 'birth', ino, op, tMs, how: HOW[how]!, after }
      case 'content': return { what: 'content', ino, op, tMs, version, after, size, mtime, mtimeNs, extents: hasExtents ? this.#extentsOf(n) : new Map() }
      default: return { what: 'name', ino, op, tMs, how: HOW[how]!, key: key!, name: name!, was, isGone: gone === 1, n }
    }
  }

  #extentsOf(n: number): Map<number, ExtentBefore> {
    const out = new Map<number, ExtentBefore>()
    for (const [off, len, chunk, coff] of this.#extents.all(n) as [number, number, number, number][]) out.set(off, len === 0 ? null : { len, chunk, coff })
    return out
  }

  // --- letting go ---------------------------------------------------------

  /**
   * Drops what is past the retention, and makes what is older than an hour coarser, for about as long as `isOver` says
   * no. True: there may be more to do.
   */
  sweep(isOver: () => boolean): boolean {
    this.flush()
    if (this.isOn()) this.time.read()
    this.#followClock()
    if (this.#dropPermissions(isOver)) return true
    if (this.#isEmpty) return false
    return this.#drop(isOver) || this.#thin(isOver)
  }

  #dropPermissions(isOver: () => boolean): boolean {
    const recordedMs = this.#isOn ? this.time.read().trustedMs - this.retentionMs() : Infinity
    for (let fromMs; (fromMs = this.permissions.expire(this.fromMs, recordedMs)) !== undefined;) {
      if (fromMs > this.fromMs) this.#p.db.setMeta('history_from', (this.#fromMs = fromMs))
      this.#p.touched()
      if (isOver()) return true
    }
    return false
  }

  #drop(isOver: () => boolean): boolean {
    const { db, touched } = this.#p
    const retention = this.retentionMs()
    const { trustedMs, recordedMs: now } = this.time.read()
    const reached = this.#fromMs
    for (;;) {
      const rows = this.#from.all(0, BATCH_ROWS.value) as Row[]
      let dropped = 0
      for (const row of rows) {
        const [n, , , , , , since] = row
        if (n >= this.#first && since > trustedMs - retention) {
          if (since > now + MAX_AHEAD_MS) db.sql.prepare('UPDATE history SET since=? WHERE since>?').run(Math.floor(now), Math.floor(now))
          break
        }
        this.#expire(row)
        dropped++
      }
      if (dropped > 0) touched()
      if (this.#fromMs !== reached) db.setMeta('history_from', this.#fromMs)
      this.#isEmpty = dropped === rows.length && rows.length < BATCH_ROWS.value
      if (dropped < BATCH_ROWS.value) return false
      if (isOver()) return true
    }
  }

  /** Drops the oldest row. The caller stores `#fromMs`. */
  #expire([n, , what, , op, tMs, , , , , , , , , was, isGone]: Row): void {
    if (WHAT[what] !== 'content') this.facts.remove(op)
    this.#remove(n)
    if (n >= this.#first) this.#fromMs = Math.max(this.#fromMs, tMs)
    if (!isGone || this.#holds.get(was)) return
    this.#p.rows.retired.remove(was)
    this.#p.gone(was)
  }

  #remove(n: number): void {
    this.#removeExtents(n)
    this.#delete.run(n)
    this.#count(-1)
    this.dropped++
  }

  #removeExtents(n: number): void {
    const { chunks, rows } = this.#p
    const isSpare = rows.retired.removeVersion(n)
    for (const [, len, chunk] of this.#extents.all(n) as [number, number, number, number][]) {
      if (len === 0) continue
      chunks.ref(chunk, -1)
      if (isSpare) chunks.spare.count(chunk, -1)
    }
    this.#deleteExtents.run(n)
  }

  // --- cutting the automatic history short --------------------------------

  get rowCount(): number {
    this.flush()
    return (this.#rowCount ??= this.#p.db.sql.prepare('SELECT count(*) FROM history').pluck().get() as number)
  }

  #count(rows: number): void { if (this.#rowCount !== undefined) this.#rowCount += rows }

  /** The time of the newest change that was cut before the retention was over; 0: there is none within the retention. */
  cutMs(reason?: 'space'): number {
    const tMs = (this.#p.db.getMeta(reason ? 'history_cut_for_space' : 'history_cut') as number | undefined) ?? 0
    return tMs > this.#p.nowMs() - this.retentionMs() ? tMs : 0
  }

  #noteCut(tMs: number, reason: CutReason): void {
    const { db, touched } = this.#p
    db.setMeta('history_cut', Math.max(this.cutMs(), Math.ceil(tMs)))
    if (reason === 'space') db.setMeta('history_cut_for_space', Math.max(this.cutMs(reason), Math.ceil(tMs)))
    touched()
  }

  /** Drops a few of the oldest rows, up to the first one that holds content. Returns false if there are none, or if the next is a deletion that was recorded after `sparedSinceMs`, or any row after `keptSinceMs`. */
  dropOldest(reason: CutReason, sparedSinceMs = Infinity, keptSinceMs = Infinity): boolean {
    const rows = this.#droppable(sparedSinceMs, keptSinceMs)
    let cutMs = 0
    for (const row of rows) {
      const [n, , what, , , tMs, , , , , , , , , , isGone] = row
      this.#expire(row)
      if (n >= this.#first) cutMs = tMs
      if (isGone || WHAT[what] === 'content') break
    }
    if (cutMs > 0) {
      this.#p.db.setMeta('history_from', this.#fromMs)
      this.#noteCut(cutMs, reason)
    }
    if (rows.length > 0) this.#p.touched()
    return rows.length > 0
  }

  #droppable(sparedSinceMs: number, keptSinceMs: number): Row[] {
    this.flush()
    const rows = this.#from.all(0, OP_ROWS) as Row[]
    const end = rows.findIndex(([n, , , , , , since, , , , , , , , , isGone]) => n >= this.#first && (since > keptSinceMs || (isGone && since > sparedSinceMs)))
    return end < 0 ? rows : rows.slice(0, end)
  }

  /** A batch of the rows after row `n`. */
  holdings(n: number): Holding[] {
    this.flush()
    return this.#p.db.sql.prepare(HOLDINGS).all(Math.max(n, this.#first - 1), BATCH_ROWS.value) as Holding[]
  }

  /** Drops the content of a row before its time, with all earlier versions of that file. */
  evict({ n, ino, kind, tMs }: Holding, reason: CutReason): void {
    this.flush()
    const { db, rows, gone } = this.#p
    if (kind !== 'overwritten') {
      // The row keeps the inode's number, so that a restore of that time fails instead of leaving the file out.
      if (!rows.isOrphan(ino) || db.sql.prepare('UPDATE history SET gone = 0 WHERE n = ? AND gone = 1').run(n).changes === 0) return
      if (this.#holds.get(ino)) return this.#p.touched()
      rows.retired.remove(ino)
      gone(ino)
    }
    this.#dropVersions(ino, n)
    this.dropped++
    this.#noteCut(tMs, reason)
  }

  /** The last of these rows stays as a gap in the chain of versions, so that a time before it gives an error and not a later version. */
  #dropVersions(ino: number, upTo: number): void {
    const { sql } = this.#p.db
    const rows = sql.prepare('SELECT n FROM history WHERE ino = ? AND n >= ? AND n <= ? AND what = 1 ORDER BY n').pluck().all(ino, this.#first, upTo) as number[]
    const gap = rows.pop()
    if (gap === undefined) return
    for (const n of rows) this.#remove(n)
    this.#removeExtents(gap)
    sql.prepare(`UPDATE history SET after = version, how = ${MOVED} WHERE n = ?`).run(gap)
  }

  /** Of the versions of a minute, the first finished one and the last one stay. */
  #thin(isOver: () => boolean): boolean {
    const before = this.#p.nowMs() - this.grain.coarseAfterMs
    for (;;) {
      const rows = this.#from.all(this.#coarse, BATCH_ROWS.value) as Row[]
      for (const row of rows) {
        if (row[6] > before) return false
        this.#coarse = row[0]
        if (WHAT[row[2]] === 'content' && row[3] !== MOVED) this.#merge(row)
      }
      if (rows.length < BATCH_ROWS.value) return false
      if (isOver()) return true
    }
  }

  /** Into the step before, if they are one burst. */
  #merge(row: Row): void {
    const s = this.#stepOf(row) as ContentStep
    const last = this.#lastOf(s.ino, row[0])
    // What it has laid behind a smaller size is not known any more.
    if (!last || last.isMoved || s.size < last.size || !isBurst(last, s, this.grain.coarseBurstMs)) return
    const first = last.isFinished ? this.#lastOf(s.ino, last.n) : undefined
    const hasFirst = first !== undefined && !first.isMoved && isBurst(first, last, this.grain.coarseBurstMs)
    if (row[3] !== UNFINISHED && (!hasFirst || this.#separatesBulkChange(last, s, row[0]))) return
    this.#grow.run(s.after, last.n)
    const taken = new Set(this.#addExtents(last, s.extents).map(([off]) => off))
    for (const [off, old] of s.extents) if (old && taken.has(off)) this.#p.chunks.ref(old.chunk, 1)
    this.#remove(row[0])
    this.#p.touched()
  }

  /** Whether a pause lies between the two, and either has changed other files too. An undo could not tell them apart once combined. */
  #separatesBulkChange(last: Last, s: ContentStep, n: number): boolean {
    // A row has the time of its first write. The file's time before `s` tells of the last one.
    if ([last.tMs, s.mtime * 1000 + s.mtimeNs / 1e6].some((ms) => Math.abs(s.tMs - ms) <= CHANGE_PAUSE_MS)) return false
    return [last, { n, op: s.op, tMs: s.tMs }].some((own) => (this.#around.all(own.n - OP_ROWS, own.n + OP_ROWS) as Row[]).some(([, ino, , , op, tMs]) =>
      ino !== s.ino && Math.floor(op / INO_HIGH) === Math.floor(own.op / INO_HIGH) && Math.abs(tMs - own.tMs) <= CHANGE_PAUSE_MS))
  }
}

/** Whether `s` goes on with what `last` has begun. */
function isBurst(last: Last, s: Pick<ContentStep, 'op' | 'version' | 'tMs'>, ms: number): boolean {
  if (Math.floor(last.op / INO_HIGH) !== Math.floor(s.op / INO_HIGH)) return false
  const goesOn = last.after === s.version || (last.what === 'birth' && s.version === 0)
  return goesOn && s.tMs >= last.tMs && s.tMs - last.tMs <= ms
}
